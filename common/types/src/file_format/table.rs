//! The options of file formats. `traits.rs` lists which format accepts which.
//!
//! A row has the option's name, its field of [`FileFormat`], its [`Syntax`], its default in the first format that accepts it,
//! its feature level and its description.

use super::values::{
    BOOL, CELL_RANGE, CHANGE_FORMAT, CHANGE_VERSION, DATETIME_FORMAT, DECIMAL_SEPARATOR, ENCODING, ESCAPE,
    FIELD_COUNT, GAP, NUMBER, QUOTE, Syntax, TEXT, TEXTS, WIDTHS, keyword,
};
use super::{
    BinaryFormat, Compression, DateOrder, EmptyFieldAs, EncodingErrorMode, EpochUnit, FileFormat, FormatKind,
    MissingFieldAs, NullFieldAs, OptionValue, QuoteStyle,
};
use crate::Result;
use crate::options::{OptionSpec, ValueType, option};

pub(super) struct Row {
    pub(super) spec: OptionSpec,
    pub(super) set: fn(&mut FileFormat, &OptionValue) -> Result<()>,
    pub(super) to_sql: fn(&FileFormat) -> String,
    pub(super) differs: fn(&FileFormat, &FileFormat) -> bool,
}

macro_rules! rows {
    ($($name:literal => $field:ident: $syntax:expr, $($property:ident($value:literal),)* $description:literal;)*) => {
        &[$(Row {
            spec: option($name, $syntax.value_type, $description)$(.$property($value))*,
            set: |format, value| {
                format.$field = ($syntax.parse)($name, value)?;
                Ok(())
            },
            to_sql: |format| ($syntax.to_sql)(&format.$field),
            differs: |format, other| format.$field != other.$field,
        }),*]
    };
}

const TYPE: OptionSpec = option("TYPE", ValueType::Keyword(FormatKind::NAMES), "The type of the files.");

/// The options that unloading honors, or that cannot affect it.
const GENERAL: &[Row] = rows! {
    "COMPRESSION" => compression: keyword!(Compression), default("AUTO"),
        "The codec of a text file, which AUTO detects. Binary formats state their own.";
    "RECORD_DELIMITER" => record_delimiter: TEXT, default(r"'\n'"),
        "One byte or `\\r\\n`, and in CSV up to 20 bytes. `\\n` also accepts `\\r\\n`.";
    "FIELD_DELIMITER" => field_delimiter: TEXT, default("','"),
        "Up to 20 bytes, also as `\\xHH`. In TSV, the default is `\\t`. `''` reads each line as one field.";
    "QUOTE" => quote: QUOTE, default("'\"'"), "The ASCII character that encloses a field, or NONE.";
    "ESCAPE" => escape: ESCAPE, default("''"), "The ASCII character that makes the next one literal, such as `'\\\\'`.";
    "SKIP_HEADER" => skip_header: NUMBER, default("0"),
        "The lines to skip at the start of each file, including empty ones. A multiline field counts once.";
    "TRIM_SPACE" => trim_space: BOOL, default("FALSE"), "Removes white space around fields.";
    "NULL_DISPLAY" => null_display: TEXT, default(r"'\\N'"), "The text that means NULL.";
    "ALLOW_QUOTED_NULLS" => allow_quoted_nulls: BOOL, default("FALSE"), "Applies NULL_DISPLAY and NULL_IF to quoted fields too.";
    "NAN_DISPLAY" => nan_display: TEXT, default("'NaN'"), "Another spelling of NaN. `NaN` and `inf` are always recognized.";
    "EMPTY_FIELD_AS" => empty_field_as: keyword!(EmptyFieldAs), default("NULL"),
        "How to load an empty field. STRING is `''` in VARCHAR and BINARY, and otherwise NULL. FIELD_DEFAULT is the column's \
         default, and is what TSV uses unless you set this.";
    "QUOTED_EMPTY_FIELD_AS" => quoted_empty_field_as: keyword!(EmptyFieldAs), default("STRING"), "Like EMPTY_FIELD_AS, for `\"\"`.";
    "ERROR_ON_COLUMN_COUNT_MISMATCH" => error_on_column_count_mismatch: BOOL, default("TRUE"),
        "Rejects a record with too many or too few fields. FALSE gives missing trailing columns their default, and drops extra \
         fields with a warning.";
    "BINARY_FORMAT" => binary_format: keyword!(BinaryFormat), default("HEX"),
        "How binary values are written as text. A query or expression decodes a CSV field only if you set this; `$1::STRING` is \
         never decoded.";
    "ENCODING" => encoding: ENCODING, default("'UTF-8'"), "Any WHATWG label, such as `GBK`. A byte order mark overrides it.";
    "ENCODING_ERROR_MODE" => encoding_error_mode: keyword!(EncodingErrorMode), default("STRICT"),
        "Invalid bytes make a row bad, or REPLACE substitutes U+FFFD for them.";
    "OUTPUT_HEADER" => output_header: BOOL, default("FALSE"), "When unloading, writes the column names first.";
    "QUOTE_STYLE" => quote_style: keyword!(QuoteStyle), default("NECESSARY"),
        "Which values an unload quotes: the ambiguous ones, all but NULL, all but NULL and numbers, or none.";
    "NULL_FIELD_AS" => null_field_as: keyword!(NullFieldAs), default("NULL"), "How to load a JSON `null`.";
    "MISSING_FIELD_AS" => missing_field_as: keyword!(MissingFieldAs), default("ERROR"),
        "How to load a column that a file or record lacks. NULL is only for text formats. A column with a DEFAULT may be \
         missing without this option.";
    "NULL_IF" => null_if: TEXTS, default("()"), "Strings that load as NULL into any type, except inside nested values.";
    "USE_LOGIC_TYPE" => use_logic_type: BOOL, default("TRUE"),
        "FALSE reads dates and times as their stored integers, and Avro's decimals, durations and byte UUIDs as BINARY.";
    "PARSE_HEADER" => parse_header: BOOL,
        "TRUE takes the names of the fields from the first line that is not skipped, and FALSE loads by position. By default, a \
         load recognizes a header by the names of the table's columns.";
    "COMMENT_PREFIX" => comment_prefix: TEXT, default("''"),
        "Skips the lines that start with this text, except inside quotes.";
    "DECIMAL_SEPARATOR" => decimal_separator: DECIMAL_SEPARATOR, default("'.'"),
        "A period or a comma. A comma also allows periods or spaces between thousands.";
    "DATE_ORDER" => date_order: keyword!(DateOrder), default("YMD"),
        "DMY reads `31/12/2024` and `31-12-24`. MDY reads `12/31/2024 11:59 PM`.";
    "EPOCH_UNIT" => epoch_unit: keyword!(EpochUnit), default("AUTO"),
        "The unit of numbers that are loaded as timestamps.";
    "ERROR_ON_UNKNOWN_FIELD" => error_on_unknown_field: BOOL,
        "By default, a field that matches no column stops its file. FALSE drops the field. TRUE rejects only its record in JSON and \
         XML.";
    "ESCAPE_FORMULAS" => escape_formulas: BOOL, default("FALSE"),
        "When unloading, keeps a spreadsheet from evaluating strings.";
};

/// The options that unloading refuses.
pub(super) const LOAD_ONLY: &[Row] = rows! {
    "CHANGE_FORMAT" => change_format: CHANGE_FORMAT, "The envelope of change events that records are unwrapped from.";
    "CHANGE_VERSION" => change_version: CHANGE_VERSION, default("2"), "The rules of CHANGE_FORMAT. Only 2 is accepted.";
    "CHANGE_TIME_FIELD" => change_time_field: TEXT, default("''"), "The time column of AWS DMS, unless it is dms_timestamp.";
    "MEMBER_PATTERN" => member_pattern: TEXT, default("''"), "Selects the members of an archive.";
    "RECORD_PATH" => record_path: TEXT, default("''"), "The keys that lead to the array of records, separated by dots.";
    "ROW_TAG" => row_tag: TEXT, default("''"), "The XML element that is a row; by default each child of the root.";
    "SHEET" => sheet: TEXT, default("''"),
        "The name of the sheet, even a hidden one. By default, it is the first visible sheet with values, and the warning \
         `unread_parts` lists the others.";
    "SHEET_PATTERN" => sheet_pattern: TEXT, default("''"), "A regular expression for the whole names of visible sheets.";
    "RANGE" => range: CELL_RANGE,
        "The cells to read: `'B3:F100'`, `'B3:F'`, `'B:F'`, or `'B3'` for everything below and to the right.";
    "FIELD_WIDTHS" => field_widths: WIDTHS, "The width of each field of a fixed-width record.";
    "SKIP_FOOTER" => skip_footer: NUMBER, default("0"), "The number of records to skip at the end of each file.";
    "FOOTER_PATTERN" => footer_pattern: TEXT, default("''"), "Skips the last lines as long as they match.";
    "SKIP_RULE_LINES" => skip_rule_lines: BOOL, default("FALSE"), "Skips lines such as `----+---`.";
    "BRACKET_QUOTES" => bracket_quotes: BOOL, default("FALSE"), "Reads `[01/May/2024:10:00:00 +0000]` as one field.";
    "FIELD_GAP" => field_gap: GAP, default("0"), "The number of spaces between fixed-width fields.";
    "SKIP_REPEATED_HEADERS" => skip_repeated_headers: BOOL, default("FALSE"),
        "Skips later copies of the header, and of the lines that SKIP_HEADER skips.";
    "HEADER_PREFIX" => header_prefix: TEXT, default("''"), "Takes the line that starts with this text as the header.";
    "DATE_FORMAT" => date_format: DATETIME_FORMAT, default("AUTO"), "The pattern of dates.";
    "TIMESTAMP_FORMAT" => timestamp_format: DATETIME_FORMAT, default("AUTO"),
        "The pattern of timestamps, such as `'DD-MON-YY HH12.MI.SS.FF AM'`.";
    "THOUSANDS_SEPARATOR" => thousands_separator: TEXT, default("''"), "A comma, period, space, apostrophe or underscore.";
    "CURRENCY_SYMBOL" => currency_symbol: TEXT, default("''"),
        "One symbol, such as `$` or `EUR`, that may precede or follow a number.";
    "SKIP_NULL_RECORDS" => skip_null_records: BOOL, default("FALSE"), "Skips JSON records that are null.";
    "FIELD_COUNT" => field_count: FIELD_COUNT, "The number of fields that every record must have.";
    "ERROR_ON_AMBIGUOUS_NUMBER" => error_on_ambiguous_number: BOOL, default("FALSE"),
        "Rejects a number such as `1.250` unless DECIMAL_SEPARATOR is set. A load does so by default if the delimiter is a \
         semicolon.";
    "HEADER_PATTERN" => header_pattern: TEXT, default("''"),
        "Takes the first matching line as the header, and skips those above it.";
    "FLATTEN_OBJECTS" => flatten_objects: BOOL, default("FALSE"),
        "Reads the members of nested objects as fields, such as `user__login`.";
};

pub(super) fn all_rows() -> impl Iterator<Item = &'static Row> {
    GENERAL.iter().chain(LOAD_ONLY)
}

/// `name` is in upper case.
pub(super) fn find_row(name: &str) -> Option<&'static Row> {
    all_rows().find(|row| row.spec.name == name)
}

impl FileFormat {
    /// The options of all formats.
    pub fn option_specs() -> impl Iterator<Item = &'static OptionSpec> {
        std::iter::once(&TYPE).chain(all_rows().map(|row| &row.spec))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn every_option_of_a_format_has_a_row() {
        for kind in FormatKind::ALL {
            for name in FileFormat::allowed_options(*kind) {
                assert!(find_row(name).is_some(), "{name}");
            }
        }
    }

    #[test]
    fn a_row_states_the_default_of_the_first_format_that_accepts_it() {
        for Row { spec, to_sql, .. } in all_rows() {
            let mut kinds = FormatKind::ALL.iter().copied();
            let kind = kinds.find(|kind| FileFormat::allowed_options(*kind).contains(&spec.name)).unwrap();
            let actual = to_sql(&FileFormat::defaults(kind));
            assert!(spec.default.is_none_or(|text| text.eq_ignore_ascii_case(&actual)), "{spec:?}: {actual}");
        }
    }
}
