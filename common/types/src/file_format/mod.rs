//! File formats: their SQL options, defaults, validation and text form.
//!
//! Takes option names and values from a statement and returns a [`FileFormat`] whose options are valid in combination, so
//! decoders can rely on it. An unknown option or value is an error that names the option and lists the allowed values.

mod check;
mod keywords;
mod traits;

use std::fmt;

pub use keywords::{
    BinaryFormat, Compression, DateOrder, DecimalSeparator, EmptyFieldAs, EncodingErrorMode, EpochUnit,
    FormatKind, MissingFieldAs, NullFieldAs, OptionValue, QuoteStyle,
};
use serde::{Deserialize, Serialize};
pub use traits::{FormatTraits, Parts, Records};

use crate::error::{Error, Result};

/// A file format with every option set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFormat {
    /// TYPE.
    pub kind: FormatKind,
    pub compression: Compression,
    /// RECORD_DELIMITER (CSV, TSV): one byte, or `\r\n`. `\n` also accepts a preceding `\r`.
    pub record_delimiter: String,
    /// FIELD_DELIMITER (CSV, TSV): at most 20 bytes. If empty, each line is one field, verbatim.
    pub field_delimiter: String,
    /// QUOTE (CSV): one ASCII byte. TSV has none.
    pub quote: char,
    /// ESCAPE (CSV): an additional escape byte inside quotes.
    pub escape: Option<char>,
    /// SKIP_HEADER: lines to skip at the start of each file, including empty ones. A quoted field that spans several lines
    /// counts as one.
    pub skip_header: u64,
    pub trim_space: bool,
    pub null_display: String,
    pub allow_quoted_nulls: bool,
    pub nan_display: String,
    pub empty_field_as: EmptyFieldAs,
    pub quoted_empty_field_as: EmptyFieldAs,
    pub error_on_column_count_mismatch: bool,
    pub binary_format: BinaryFormat,
    /// ENCODING: a WHATWG label, as given.
    pub encoding: String,
    pub encoding_error_mode: EncodingErrorMode,
    /// OUTPUT_HEADER (unload only).
    pub output_header: bool,
    /// QUOTE_STYLE (unload only).
    pub quote_style: QuoteStyle,
    /// NULL_FIELD_AS (NDJSON, JSON).
    pub null_field_as: NullFieldAs,
    pub missing_field_as: MissingFieldAs,
    /// NULL_IF: strings that are read as NULL.
    pub null_if: Vec<String>,
    /// USE_LOGIC_TYPE (Parquet, Avro).
    pub use_logic_type: bool,
    /// PARSE_HEADER (CSV, TSV): the first record that is not skipped names the columns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parse_header: bool,
    /// COMMENT_PREFIX (CSV, TSV): lines that start with it are skipped. If empty, there are no comments.
    #[serde(default, skip_serializing_if = "is_default")]
    pub comment_prefix: String,
    /// DECIMAL_SEPARATOR (CSV, TSV).
    #[serde(default, skip_serializing_if = "is_default")]
    pub decimal_separator: DecimalSeparator,
    /// DATE_ORDER (CSV, TSV).
    #[serde(default, skip_serializing_if = "is_default")]
    pub date_order: DateOrder,
    #[serde(default, skip_serializing_if = "is_default")]
    pub epoch_unit: EpochUnit,
    /// ERROR_ON_UNKNOWN_FIELD (NDJSON, JSON): a record with a field that matches no column of the table is rejected.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error_on_unknown_field: bool,
    /// ESCAPE_FORMULAS (CSV, TSV; unload only): a string that a spreadsheet would evaluate gets a leading `'`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub escape_formulas: bool,
    /// The canonical names of the options that were set, in the statement's order. The other options have their defaults.
    pub explicit: Vec<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl FileFormat {
    /// Whether columns have no names and match by position: CSV and TSV without PARSE_HEADER.
    pub fn is_positional(&self) -> bool {
        self.kind.is_delimited() && !self.parse_header
    }

    /// The feature level that a member needs to read files in this format. Older members would ignore some options.
    pub fn level(&self) -> u32 {
        let Self {
            kind,
            compression: _,
            record_delimiter: _,
            field_delimiter,
            quote: _,
            escape: _,
            skip_header: _,
            trim_space: _,
            null_display: _,
            allow_quoted_nulls: _,
            nan_display: _,
            empty_field_as: _,
            quoted_empty_field_as: _,
            error_on_column_count_mismatch: _,
            binary_format: _,
            encoding: _,
            encoding_error_mode: _,
            output_header: _,
            quote_style: _,
            null_field_as: _,
            missing_field_as,
            null_if,
            use_logic_type: _,
            parse_header,
            comment_prefix,
            decimal_separator,
            date_order,
            epoch_unit,
            error_on_unknown_field,
            escape_formulas,
            explicit: _,
        } = self;
        if *epoch_unit != EpochUnit::Auto || *error_on_unknown_field || *escape_formulas {
            return 2;
        }
        let is_new_for_text =
            field_delimiter.is_empty() || !null_if.is_empty() || *missing_field_as != MissingFieldAs::Error;
        let is_new = *parse_header
            || !comment_prefix.is_empty()
            || *decimal_separator != DecimalSeparator::Point
            || *date_order != DateOrder::Ymd;
        u32::from(is_new || (kind.is_delimited() && is_new_for_text)).max(kind.traits().level)
    }

    /// The feature level that a member needs to write files in this format.
    pub fn unload_level(&self) -> u32 {
        if self.escape_formulas { 2 } else { 0 }
    }

    /// The default options of a format type.
    pub fn defaults(kind: FormatKind) -> Self {
        let tsv = kind == FormatKind::Tsv;
        Self {
            kind,
            compression: Compression::Auto,
            record_delimiter: "\n".into(),
            field_delimiter: if tsv { "\t" } else { "," }.into(),
            quote: '"',
            escape: tsv.then_some('\\'),
            skip_header: 0,
            trim_space: false,
            null_display: "\\N".into(),
            allow_quoted_nulls: false,
            nan_display: "NaN".into(),
            empty_field_as: if tsv { EmptyFieldAs::FieldDefault } else { EmptyFieldAs::Null },
            quoted_empty_field_as: EmptyFieldAs::String,
            error_on_column_count_mismatch: true,
            binary_format: BinaryFormat::Hex,
            encoding: "UTF-8".into(),
            encoding_error_mode: EncodingErrorMode::Strict,
            output_header: false,
            escape_formulas: false,
            quote_style: QuoteStyle::Necessary,
            null_field_as: NullFieldAs::Null,
            missing_field_as: MissingFieldAs::Error,
            null_if: Vec::new(),
            use_logic_type: true,
            parse_header: false,
            comment_prefix: String::new(),
            decimal_separator: DecimalSeparator::default(),
            date_order: DateOrder::default(),
            epoch_unit: EpochUnit::default(),
            error_on_unknown_field: false,
            explicit: Vec::new(),
        }
    }

    /// Builds a format from a statement's options, which must include `TYPE`.
    ///
    /// # Errors
    /// Invalid input that names the option and lists the allowed values.
    pub fn from_options(options: &[(String, OptionValue)]) -> Result<Self> {
        let mut kind = None;
        for (name, value) in options {
            if name.eq_ignore_ascii_case("TYPE") {
                kind = Some(FormatKind::parse("TYPE", value.as_text("TYPE")?)?);
            }
        }
        let kind = kind.ok_or_else(|| {
            let kinds: Vec<&str> = FormatKind::ALL.iter().map(|kind| kind.as_str()).collect();
            Error::invalid("a file format needs TYPE = …").hint(format!("allowed: {}", kinds.join(", ")))
        })?;
        let mut format = Self::defaults(kind);
        let mut seen: Vec<String> = Vec::new();
        for (name, value) in options {
            let option = name.to_ascii_uppercase();
            if seen.contains(&option) {
                return Err(Error::invalid(format!("option {option} is given twice")));
            }
            if option != "TYPE" {
                format.set(&option, value)?;
            }
            seen.push(option);
        }
        format.check()?;
        Ok(format)
    }

    /// The options that a format type accepts.
    pub fn allowed_options(kind: FormatKind) -> &'static [&'static str] {
        kind.traits().options
    }

    fn set(&mut self, option: &str, value: &OptionValue) -> Result<()> {
        let allowed = Self::allowed_options(self.kind);
        if !allowed.contains(&option) {
            return Err(Error::invalid(format!("{} files have no option {option}", self.kind))
                .hint(format!("allowed: TYPE, {}", allowed.join(", "))));
        }
        match option {
            "COMPRESSION" => self.compression = Compression::parse(option, value.as_text(option)?)?,
            "RECORD_DELIMITER" => self.record_delimiter = value.as_text(option)?.to_owned(),
            "FIELD_DELIMITER" => self.field_delimiter = value.as_text(option)?.to_owned(),
            "QUOTE" => {
                self.quote = match value.as_text(option)? {
                    "\"" => '"',
                    "'" => '\'',
                    "`" => '`',
                    other => {
                        return Err(Error::invalid(format!("option QUOTE is '{other}'; allowed: \", ', `")));
                    }
                }
            }
            "ESCAPE" => {
                self.escape = match value.as_text(option)? {
                    "" => None,
                    "\\" => Some('\\'),
                    other => {
                        return Err(Error::invalid(format!(
                            "option ESCAPE is '{other}'; allowed: '' (none), '\\\\'"
                        )));
                    }
                }
            }
            "SKIP_HEADER" => self.skip_header = value.as_u64(option)?,
            "TRIM_SPACE" => self.trim_space = value.as_bool(option)?,
            "NULL_DISPLAY" => self.null_display = value.as_text(option)?.to_owned(),
            "ALLOW_QUOTED_NULLS" => self.allow_quoted_nulls = value.as_bool(option)?,
            "NAN_DISPLAY" => self.nan_display = value.as_text(option)?.to_owned(),
            "EMPTY_FIELD_AS" => self.empty_field_as = EmptyFieldAs::parse(option, value.as_text(option)?)?,
            "QUOTED_EMPTY_FIELD_AS" => {
                self.quoted_empty_field_as = EmptyFieldAs::parse(option, value.as_text(option)?)?;
            }
            "ERROR_ON_COLUMN_COUNT_MISMATCH" => {
                self.error_on_column_count_mismatch = value.as_bool(option)?
            }
            "BINARY_FORMAT" => self.binary_format = BinaryFormat::parse(option, value.as_text(option)?)?,
            "ENCODING" => {
                let label = value.as_text(option)?;
                if encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()).is_none() {
                    return Err(Error::invalid(format!(
                        "option ENCODING is '{label}'; expected a WHATWG label such as UTF-8, GBK or windows-1252"
                    )));
                }
                self.encoding = label.to_owned();
            }
            "ENCODING_ERROR_MODE" => {
                self.encoding_error_mode = EncodingErrorMode::parse(option, value.as_text(option)?)?;
            }
            "OUTPUT_HEADER" => self.output_header = value.as_bool(option)?,
            "ESCAPE_FORMULAS" => self.escape_formulas = value.as_bool(option)?,
            "QUOTE_STYLE" => self.quote_style = QuoteStyle::parse(option, value.as_text(option)?)?,
            "NULL_FIELD_AS" => self.null_field_as = NullFieldAs::parse(option, value.as_text(option)?)?,
            "MISSING_FIELD_AS" => {
                self.missing_field_as = MissingFieldAs::parse(option, value.as_text(option)?)?
            }
            "NULL_IF" => {
                self.null_if = match value {
                    OptionValue::List(list) => list.clone(),
                    OptionValue::Text(text) => vec![text.clone()],
                    OptionValue::Word(word) => {
                        return Err(Error::invalid(format!(
                            "option NULL_IF is {word}; expected a list of strings"
                        )));
                    }
                }
            }
            "USE_LOGIC_TYPE" => self.use_logic_type = value.as_bool(option)?,
            "PARSE_HEADER" => self.parse_header = value.as_bool(option)?,
            "COMMENT_PREFIX" => self.comment_prefix = value.as_text(option)?.to_owned(),
            "DECIMAL_SEPARATOR" => {
                self.decimal_separator = DecimalSeparator::parse(option, value.as_text(option)?)?;
            }
            "DATE_ORDER" => self.date_order = DateOrder::parse(option, value.as_text(option)?)?,
            "EPOCH_UNIT" => self.epoch_unit = EpochUnit::parse(option, value.as_text(option)?)?,
            "ERROR_ON_UNKNOWN_FIELD" => self.error_on_unknown_field = value.as_bool(option)?,
            // `allowed_options` and this match must list the same options.
            other => return Err(Error::internal(format!("option {other} is listed but not handled"))),
        }
        self.explicit.push(option.to_owned());
        Ok(())
    }

    /// The value of an option as SHOW FILE FORMATS prints it.
    fn option_text(&self, option: &str) -> String {
        match option {
            "COMPRESSION" => self.compression.to_string(),
            "RECORD_DELIMITER" => quoted(&self.record_delimiter),
            "FIELD_DELIMITER" => quoted(&self.field_delimiter),
            "QUOTE" => quoted(&self.quote.to_string()),
            "ESCAPE" => quoted(&self.escape.map(String::from).unwrap_or_default()),
            "SKIP_HEADER" => self.skip_header.to_string(),
            "TRIM_SPACE" => self.trim_space.to_string(),
            "NULL_DISPLAY" => quoted(&self.null_display),
            "ALLOW_QUOTED_NULLS" => self.allow_quoted_nulls.to_string(),
            "NAN_DISPLAY" => quoted(&self.nan_display),
            "EMPTY_FIELD_AS" => self.empty_field_as.to_string(),
            "QUOTED_EMPTY_FIELD_AS" => self.quoted_empty_field_as.to_string(),
            "ERROR_ON_COLUMN_COUNT_MISMATCH" => self.error_on_column_count_mismatch.to_string(),
            "BINARY_FORMAT" => self.binary_format.to_string(),
            "ENCODING" => quoted(&self.encoding),
            "ENCODING_ERROR_MODE" => self.encoding_error_mode.to_string(),
            "OUTPUT_HEADER" => self.output_header.to_string(),
            "ESCAPE_FORMULAS" => self.escape_formulas.to_string(),
            "QUOTE_STYLE" => self.quote_style.to_string(),
            "NULL_FIELD_AS" => self.null_field_as.to_string(),
            "MISSING_FIELD_AS" => self.missing_field_as.to_string(),
            "NULL_IF" => {
                let list: Vec<String> = self.null_if.iter().map(|text| quoted(text)).collect();
                format!("({})", list.join(", "))
            }
            "USE_LOGIC_TYPE" => self.use_logic_type.to_string(),
            "PARSE_HEADER" => self.parse_header.to_string(),
            "COMMENT_PREFIX" => quoted(&self.comment_prefix),
            "DECIMAL_SEPARATOR" => quoted(self.decimal_separator.as_str()),
            "DATE_ORDER" => self.date_order.to_string(),
            "EPOCH_UNIT" => self.epoch_unit.to_string(),
            "ERROR_ON_UNKNOWN_FIELD" => self.error_on_unknown_field.to_string(),
            _ => String::new(),
        }
    }
}

impl fmt::Display for FileFormat {
    /// `TYPE = CSV SKIP_HEADER = 1`: the type and the options that were set.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TYPE = {}", self.kind)?;
        for option in &self.explicit {
            write!(f, " {option} = {}", self.option_text(option))?;
        }
        Ok(())
    }
}

/// Quotes `text` as a SQL string literal.
fn quoted(text: &str) -> String {
    let mut literal = String::with_capacity(text.len() + 2);
    literal.push('\'');
    for c in text.chars() {
        match c {
            '\\' => literal.push_str("\\\\"),
            '\'' => literal.push_str("\\'"),
            '\n' => literal.push_str("\\n"),
            '\r' => literal.push_str("\\r"),
            '\t' => literal.push_str("\\t"),
            '\0' => literal.push_str("\\0"),
            c if c.is_ascii_control() => literal.push_str(&format!("\\x{:02X}", u32::from(c))),
            c => literal.push(c),
        }
    }
    literal.push('\'');
    literal
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Vec<(String, OptionValue)> {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), OptionValue::Text((*v).to_owned()))).collect()
    }

    #[test]
    fn options_are_checked_by_type() {
        let csv = FileFormat::from_options(&options(&[
            ("type", "csv"),
            ("skip_header", "1"),
            ("FIELD_DELIMITER", "||"),
        ]))
        .unwrap();
        assert_eq!(csv.skip_header, 1);
        assert_eq!(csv.to_string(), "TYPE = CSV SKIP_HEADER = 1 FIELD_DELIMITER = '||'");
        for (pairs, message) in [
            (vec![("TYPE", "PARQUET"), ("SKIP_HEADER", "1")], "PARQUET files have no option SKIP_HEADER"),
            (vec![("TYPE", "CSV"), ("QUOTE", "x")], "allowed: \", ', `"),
            (vec![("TYPE", "CSV"), ("RECORD_DELIMITER", "ab")], "one byte or"),
            (vec![("TYPE", "CSV"), ("SKIP_HEADER", "-1")], "non-negative integer"),
            (vec![("TYPE", "CSV"), ("ENCODING", "replacement")], "option ENCODING is 'replacement'"),
            (vec![("TYPE", "TSV"), ("FIELD_DELIMITER", "\\")], "a TSV delimiter cannot contain a backslash"),
            (
                vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "\\")],
                r"NULL_DISPLAY is '\\N', which contains the FIELD_DELIMITER",
            ),
            (vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "N")], "which contains the FIELD_DELIMITER"),
            (
                vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a,b")],
                "NULL_DISPLAY is 'a,b', which contains the FIELD_DELIMITER",
            ),
            (vec![("TYPE", "CSV"), ("NULL_DISPLAY", "\"")], "which contains a leading QUOTE"),
            (vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\r")], "which contains a line break"),
            (
                vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a;"), ("RECORD_DELIMITER", ";")],
                "the RECORD_DELIMITER",
            ),
            (vec![("TYPE", "TSV"), ("NULL_DISPLAY", "a\tb")], "which contains the FIELD_DELIMITER"),
            (vec![("TYPE", "TSV"), ("NULL_DISPLAY", "a\\")], "which contains a trailing backslash"),
            (
                vec![("TYPE", "CSV"), ("NULL_IF", "a,b")],
                "NULL_IF is 'a,b', which contains the FIELD_DELIMITER",
            ),
            (
                vec![("TYPE", "CSV"), ("COMMENT_PREFIX", "\"#")],
                "COMMENT_PREFIX is '\"#', which starts with the QUOTE",
            ),
            (vec![("TYPE", "TSV"), ("COMMENT_PREFIX", "\t#")], "which contains the FIELD_DELIMITER"),
            (vec![("TYPE", "TSV"), ("COMMENT_PREFIX", "#\n")], "which contains a line break"),
            (
                vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "123456789012345678901")],
                "has 21 bytes; the maximum is 20",
            ),
            (
                vec![("TYPE", "CSV"), ("ENCODING", "klingon")],
                "option ENCODING is 'klingon'; expected a WHATWG label",
            ),
            (vec![("TYPE", "XML")], "allowed: CSV, TSV"),
            (vec![("SKIP_HEADER", "1")], "needs TYPE"),
            (vec![("TYPE", "CSV"), ("TYPE", "CSV")], "given twice"),
            (vec![("TYPE", "PARQUET"), ("COMPRESSION", "GZIP")], "allowed: AUTO, NONE"),
        ] {
            let error = FileFormat::from_options(&options(&pairs)).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn null_displays_that_some_field_can_have_are_taken() {
        for pairs in [
            vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a,b"), ("ALLOW_QUOTED_NULLS", "true")],
            vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\"b")],
            vec![("TYPE", "TSV"), ("FIELD_DELIMITER", ""), ("COMMENT_PREFIX", "\t"), ("NULL_IF", "a\tb")],
            vec![("TYPE", "CSV"), ("FIELD_DELIMITER", ""), ("NULL_DISPLAY", "\"")],
            vec![("TYPE", "CSV"), ("FIELD_DELIMITER", "\\"), ("NULL_DISPLAY", "")],
            vec![("TYPE", "TSV"), ("NULL_DISPLAY", "\"a\"")],
            vec![("TYPE", "CSV"), ("NULL_DISPLAY", "a\n"), ("RECORD_DELIMITER", ";")],
        ] {
            FileFormat::from_options(&options(&pairs)).unwrap();
        }
    }

    #[test]
    fn texts_print_as_literals_of_the_dialect() {
        let format = FileFormat::from_options(&options(&[
            ("TYPE", "CSV"),
            ("FIELD_DELIMITER", "§\u{1}"),
            ("NULL_DISPLAY", "\\N's"),
            ("RECORD_DELIMITER", "\r\n"),
        ]))
        .unwrap();
        let text = r"TYPE = CSV FIELD_DELIMITER = '§\x01' NULL_DISPLAY = '\\N\'s' RECORD_DELIMITER = '\r\n'";
        assert_eq!(format.to_string(), text);
    }

    #[test]
    fn options_that_older_workers_would_ignore_need_level_2() {
        let level =
            |option| FileFormat::from_options(&options(&[("TYPE", "NDJSON"), option])).unwrap().level();
        assert_eq!(level(("EPOCH_UNIT", "ms")), 2);
        assert_eq!(level(("ERROR_ON_UNKNOWN_FIELD", "true")), 2);
        assert_eq!(level(("EPOCH_UNIT", "auto")), 0);
    }

    #[test]
    fn extensions_stand_for_formats() {
        let cases =
            [("a/b.CSV.gz", Some(FormatKind::Csv)), ("x.y.pq", Some(FormatKind::Parquet)), ("a.csv/b", None)];
        for (path, kind) in cases.into_iter().chain([("csv", None), ("b.gz", None), ("b.txt", None)]) {
            assert_eq!(FormatKind::of_path(path), kind, "{path}");
        }
    }

    #[test]
    fn auto_compression_goes_by_extension() {
        assert_eq!(Compression::Auto.resolve("a/b.csv.gz"), Compression::Gzip);
        assert_eq!(Compression::Auto.resolve("a.gz/b.csv"), Compression::None);
        assert_eq!(Compression::None.resolve("b.csv.gz"), Compression::None);
        use Compression::{Brotli, Bz2, Deflate, Gzip, RawDeflate, Xz, Zip, Zstd};
        for codec in [Gzip, Bz2, Brotli, Zstd, Xz, Deflate, RawDeflate, Zip] {
            assert_eq!(codec.extension().map(Compression::of_extension), Some(codec));
        }
    }
}
