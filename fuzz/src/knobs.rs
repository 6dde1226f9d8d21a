//! Derives options, types and columns from a few input bytes. Every choice is reachable, and zeros select the defaults.

use std::sync::Arc;

use arbitrary::{Result, Unstructured};
use stevedore_decode::changes;
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_types::file_format::{ChangeFormat, FileFormat, FormatKind, OptionValue};
use stevedore_types::sql_type::SqlType;

/// The names used for columns and fields.
pub const NAMES: [&str; 8] = ["a", "b", "c", "A", "id", "é", "x y", "nested"];
/// The same under FLATTEN_OBJECTS, where paths can collide, and objects can be columns too.
const NESTED_NAMES: [&str; 8] =
    ["a", "a__b", "a__b__c", "A__B", "id", "nested__a", "nested___text", "nested"];
const TEXTS: [&str; 12] = ["\\N", "", "NULL", "NaN", "-", "\"", "'", "\\", ",", "é", "null", "a"];
const DELIMITERS: [&str; 13] = [",", "\t", ";", "|", "||", "::", "<->", "é", "\u{1}", " ", "a", "aa", ""];
const COMMENTS: [&str; 5] = ["#", "//", "a", " ", ""];
const RECORD_ENDS: [&str; 9] = ["\n", "\r\n", "|", "\u{1e}", ";", "a", ",\n", "@@", "¶"];
const ENCODINGS: [&str; 8] = [
    "UTF-8",
    "utf-16le",
    "utf-16be",
    "gb18030",
    "shift_jis",
    "windows-1252",
    "iso-2022-jp",
    "x-user-defined",
];

fn option(u: &mut Unstructured<'_>, name: &str) -> Result<OptionValue> {
    let text = match name {
        "RECORD_DELIMITER" => u.choose(&RECORD_ENDS)?,
        "FIELD_DELIMITER" => u.choose(&DELIMITERS)?,
        "COMMENT_PREFIX" => u.choose(&COMMENTS)?,
        "DECIMAL_SEPARATOR" => u.choose(&[".", ","])?,
        "DATE_ORDER" => u.choose(&["YMD", "DMY", "MDY"])?,
        "QUOTE" => u.choose(&["\"", "'", "`", "NONE", "^", "a", " "])?,
        "HEADER_PREFIX" => u.choose(&COMMENTS)?,
        "FOOTER_PATTERN" => u.choose(&["^a", "[0-9]$", "^$"])?,
        "SKIP_FOOTER" | "FIELD_GAP" => u.choose(&["0", "1", "2"])?,
        "FIELD_COUNT" => u.choose(&["1", "2", "5"])?,
        "FIELD_WIDTHS" => {
            let widths = (0..u.int_in_range(1..=4)?).map(|_| u.int_in_range(1..=9_u8).map(|n| n.to_string()));
            return Ok(OptionValue::List(widths.collect::<Result<_>>()?));
        }
        "EPOCH_UNIT" => u.choose(&["AUTO", "SECONDS"])?,
        "DATE_FORMAT" | "TIMESTAMP_FORMAT" => u.choose(&["AUTO", "YYYYMMDD"])?,
        "THOUSANDS_SEPARATOR" => u.choose(&["", " "])?,
        "CURRENCY_SYMBOL" => u.choose(&["", "$"])?,
        "RECORD_PATH" => u.choose(&NAMES)?,
        "ESCAPE" => u.choose(&["", "\\", "\"", "!", " "])?,
        "SKIP_HEADER" => u.choose(&["0", "1", "2", "1000000000000"])?,
        "NULL_DISPLAY" | "NAN_DISPLAY" => u.choose(&TEXTS)?,
        "EMPTY_FIELD_AS" | "QUOTED_EMPTY_FIELD_AS" => u.choose(&["NULL", "STRING", "FIELD_DEFAULT"])?,
        "NULL_FIELD_AS" => u.choose(&["NULL", "FIELD_DEFAULT"])?,
        "MISSING_FIELD_AS" => u.choose(&["FIELD_DEFAULT", "NULL", "ERROR"])?,
        "BINARY_FORMAT" => u.choose(&["HEX", "BASE64"])?,
        "ENCODING" => u.choose(&ENCODINGS)?,
        "ENCODING_ERROR_MODE" => u.choose(&["STRICT", "REPLACE"])?,
        "NULL_IF" => {
            let texts = (0..u.int_in_range(0..=2)?).map(|_| u.choose(&TEXTS).map(|text| text.to_string()));
            return Ok(OptionValue::List(texts.collect::<Result<_>>()?));
        }
        _ => u.choose(&["true", "false"])?,
    };
    Ok(OptionValue::Text((*text).to_owned()))
}

/// The options that affect decoding, in the order of the bits that select them.
pub(crate) fn decoding_options(kind: FormatKind) -> impl Iterator<Item = &'static str> {
    FileFormat::allowed_options(kind).iter().copied().filter(|name| {
        !["COMPRESSION", "MEMBER_PATTERN", "OUTPUT_HEADER", "QUOTE_STYLE", "ESCAPE_FORMULAS"].contains(name)
            && !name.starts_with("CHANGE_")
    })
}

/// Generates a valid format of the given kind.
///
/// # Errors
/// Fails if the options contradict each other or the input bytes are unusable.
pub fn format(u: &mut Unstructured<'_>, kind: FormatKind) -> Result<FileFormat> {
    let set: u64 = u.arbitrary()?;
    let mut options = vec![("TYPE".to_owned(), OptionValue::Word(kind.as_str().to_owned()))];
    for (place, name) in decoding_options(kind).enumerate() {
        if set >> place & 1 == 1 || name == "FIELD_WIDTHS" {
            options.push((name.to_owned(), option(u, name)?));
        }
    }
    // Few inputs are change files, so this option takes a whole byte rather than a bit.
    if let Some(producer) = ChangeFormat::ALL.get(usize::from(set.to_le_bytes()[7]).wrapping_sub(1)) {
        options.push(("CHANGE_FORMAT".to_owned(), OptionValue::Word(producer.to_string())));
    }
    FileFormat::from_options(&options).map_err(|_| arbitrary::Error::IncorrectFormat)
}

/// Generates any type of the SQL dialect.
///
/// # Errors
/// Fails if the input bytes are unusable.
pub fn sql_type(u: &mut Unstructured<'_>, depth: usize) -> Result<SqlType> {
    let kinds = if depth < 3 { 23 } else { 19 };
    Ok(match u.int_in_range(0..=kinds - 1)? {
        0 => SqlType::String,
        1 => SqlType::Int64,
        2 => SqlType::Float64,
        3 => SqlType::Boolean,
        4 => SqlType::Timestamp,
        5 => SqlType::Date,
        6 => SqlType::Variant,
        7 => SqlType::Binary,
        8 => SqlType::Decimal(38, 10),
        9 => SqlType::Decimal(4, 4),
        10 => SqlType::Int8,
        11 => SqlType::Int16,
        12 => SqlType::Int32,
        13 => SqlType::UInt8,
        14 => SqlType::UInt16,
        15 => SqlType::UInt32,
        16 => SqlType::UInt64,
        17 => SqlType::Float32,
        18 => SqlType::Vector(2),
        19 => SqlType::Array(Box::new(sql_type(u, depth + 1)?)),
        20 => SqlType::Map(Box::new(SqlType::String), Box::new(sql_type(u, depth + 1)?)),
        21 => SqlType::Map(Box::new(SqlType::Int32), Box::new(sql_type(u, depth + 1)?)),
        _ => SqlType::Tuple(vec![
            ("a".to_owned(), sql_type(u, depth + 1)?),
            ("b".to_owned(), sql_type(u, depth + 1)?),
        ]),
    })
}

/// Generates a decode spec with up to four columns for a text file.
///
/// # Errors
/// Fails if the input bytes are unusable.
pub fn text_spec(u: &mut Unstructured<'_>, format: FileFormat) -> Result<DecodeSpec> {
    let (json, header) = (format.kind.is_json(), format.parse_header);
    let field_names = if format.flatten_objects { NESTED_NAMES } else { NAMES };
    let mut columns = Vec::new();
    let count = u.int_in_range(1..=4)?;
    for place in 0..count {
        let flags: u8 = u.arbitrary()?;
        columns.push(OutputColumn {
            name: format!("c{place}"),
            ty: Some(sql_type(u, 0)?),
            source: match flags >> 4 {
                15 if json => ColumnSource::WholeRow,
                n if json || header && n < 12 => {
                    ColumnSource::Name(field_names[usize::from(n) % field_names.len()].to_owned())
                }
                15 => ColumnSource::Position(3),
                _ => ColumnSource::Position(place),
            },
            nullable: flags & 1 == 0,
            has_default: flags & 2 != 0,
        });
    }
    for (name, ty) in changes::FIELDS.into_iter().filter(|_| format.change_format.is_some()) {
        let source = ColumnSource::Name(name.to_owned());
        columns.push(OutputColumn {
            name: name.to_owned(),
            ty: Some(ty),
            source,
            nullable: true,
            has_default: false,
        });
    }
    let flags: u8 = u.arbitrary()?;
    let mut spec = DecodeSpec::new(format, columns);
    spec.record_fields = (flags & 1 == 0).then_some(count);
    // Only some loads compare a file's column names with a table's.
    let names = || Arc::new(NAMES.map(str::to_owned).to_vec());
    spec.of_table = header && flags & 0x20 != 0;
    spec.table = spec.of_table.then(names);
    spec.raw_records = flags & 0xf0 == 0xf0;
    spec.case_sensitive = flags & 2 != 0;
    spec.cast.truncate = flags & 4 != 0;
    spec.cast.invalid_json_as_null = flags & 8 != 0;
    spec.batch_rows = if flags & 16 == 0 { 8192 } else { 3 };
    spec.max_nesting = 64;
    if flags & 0xc0 == 0x40 {
        spec.rescue_into("rescued");
    }
    Ok(spec)
}
