//! The options of file formats. `traits.rs` lists which format accepts which.
//!
//! A row has the option's name, its field of [`FileFormat`], its [`Syntax`], its default in the first format that accepts it,
//! its feature level and its description.

use super::values::{
    BOOL, CELL_RANGE, CHANGE_FORMAT, DATETIME_FORMAT, DECIMAL_SEPARATOR, ENCODING, ESCAPE, FIELD_COUNT, GAP,
    NUMBER, QUOTE, Syntax, TEXT, TEXTS, WIDTHS, keyword,
};
use super::{
    BinaryFormat, ChangeVersion, Compression, DateOrder, EmptyFieldAs, EncodingErrorMode, EpochUnit,
    FileFormat, FormatKind, MissingFieldAs, NullFieldAs, OptionValue, QuoteStyle,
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
    "COMPRESSION" => compression: keyword!(Compression), default("AUTO"), "The compression of the files; AUTO detects it.";
    "RECORD_DELIMITER" => record_delimiter: TEXT, default(r"'\n'"), "What ends a record.";
    "FIELD_DELIMITER" => field_delimiter: TEXT, default("','"), "What separates fields. If empty, each line is one field.";
    "QUOTE" => quote: QUOTE, default("'\"'"), "The character that encloses a field, or NONE.";
    "ESCAPE" => escape: ESCAPE, default("''"), "A further escape character inside quotes.";
    "SKIP_HEADER" => skip_header: NUMBER, default("0"), "The number of lines to skip at the start of each file.";
    "TRIM_SPACE" => trim_space: BOOL, default("FALSE"), "Removes white space around fields.";
    "NULL_DISPLAY" => null_display: TEXT, default(r"'\\N'"), "The text that means NULL.";
    "ALLOW_QUOTED_NULLS" => allow_quoted_nulls: BOOL, default("FALSE"), "Reads NULL_DISPLAY as NULL even inside quotes.";
    "NAN_DISPLAY" => nan_display: TEXT, default("'NaN'"), "The text that means NaN.";
    "EMPTY_FIELD_AS" => empty_field_as: keyword!(EmptyFieldAs), default("NULL"), "The value of an empty field.";
    "QUOTED_EMPTY_FIELD_AS" => quoted_empty_field_as: keyword!(EmptyFieldAs), default("STRING"),
        "The value of an empty field in quotes.";
    "ERROR_ON_COLUMN_COUNT_MISMATCH" => error_on_column_count_mismatch: BOOL, default("TRUE"),
        "Rejects a record with too many or too few fields.";
    "BINARY_FORMAT" => binary_format: keyword!(BinaryFormat), default("HEX"), "How binary values are written as text.";
    "ENCODING" => encoding: ENCODING, default("'UTF-8'"), "The character encoding, as a WHATWG label.";
    "ENCODING_ERROR_MODE" => encoding_error_mode: keyword!(EncodingErrorMode), default("STRICT"),
        "Whether invalid bytes are an error or are replaced.";
    "OUTPUT_HEADER" => output_header: BOOL, default("FALSE"), "Writes a header when unloading.";
    "QUOTE_STYLE" => quote_style: keyword!(QuoteStyle), default("NECESSARY"), "Which fields get quotes when unloading.";
    "NULL_FIELD_AS" => null_field_as: keyword!(NullFieldAs), default("NULL"), "The value of a field that is null.";
    "MISSING_FIELD_AS" => missing_field_as: keyword!(MissingFieldAs), default("ERROR"),
        "The value of a field that a record or file lacks.";
    "NULL_IF" => null_if: TEXTS, default("()"), "Strings that are read as NULL.";
    "USE_LOGIC_TYPE" => use_logic_type: BOOL, default("TRUE"), "Applies the logical types of Parquet and Avro.";
    "PARSE_HEADER" => parse_header: BOOL, default("FALSE"), level(1),
        "Takes the names of columns from the first record that is not skipped.";
    "COMMENT_PREFIX" => comment_prefix: TEXT, default("''"), level(1), "Skips the lines that start with this text.";
    "DECIMAL_SEPARATOR" => decimal_separator: DECIMAL_SEPARATOR, default("'.'"), level(1), "A point or a comma.";
    "DATE_ORDER" => date_order: keyword!(DateOrder), default("YMD"), level(1), "The order of year, month and day in dates.";
    "EPOCH_UNIT" => epoch_unit: keyword!(EpochUnit), default("AUTO"), level(2),
        "The unit of numbers that are loaded as timestamps.";
    "ERROR_ON_UNKNOWN_FIELD" => error_on_unknown_field: BOOL, default("FALSE"), level(2),
        "Rejects a record with a field that matches no column.";
    "ESCAPE_FORMULAS" => escape_formulas: BOOL, default("FALSE"), level(2),
        "When unloading, keeps a spreadsheet from evaluating strings.";
};

/// The options that unloading refuses.
pub(super) const LOAD_ONLY: &[Row] = rows! {
    "CHANGE_FORMAT" => change_format: CHANGE_FORMAT, level(4), "The envelope of change events that records are unwrapped from.";
    "CHANGE_VERSION" => change_version: keyword!(ChangeVersion), default("1"), level(5), "The rules of CHANGE_FORMAT.";
    "CHANGE_TIME_FIELD" => change_time_field: TEXT, default("''"), level(5), "The time column of AWS DMS, unless it is dms_timestamp.";
    "MEMBER_PATTERN" => member_pattern: TEXT, default("''"), level(2), "Selects the members of an archive.";
    "RECORD_PATH" => record_path: TEXT, default("''"), level(2), "The keys that lead to the array of records, separated by dots.";
    "ROW_TAG" => row_tag: TEXT, default("''"), level(2), "The XML element that is a row; by default each child of the root.";
    "SHEET" => sheet: TEXT, default("''"), level(2), "The name of the worksheet.";
    "SHEET_PATTERN" => sheet_pattern: TEXT, default("''"), level(5), "Selects several worksheets.";
    "RANGE" => range: CELL_RANGE, level(2), "The cells to read.";
    "FIELD_WIDTHS" => field_widths: WIDTHS, level(2), "The width of each field of a fixed-width record.";
    "SKIP_FOOTER" => skip_footer: NUMBER, default("0"), level(2), "The number of records to skip at the end of each file.";
    "FOOTER_PATTERN" => footer_pattern: TEXT, default("''"), level(2), "Skips the last lines as long as they match.";
    "SKIP_RULE_LINES" => skip_rule_lines: BOOL, default("FALSE"), level(2), "Skips lines such as ----+---.";
    "BRACKET_QUOTES" => bracket_quotes: BOOL, default("FALSE"), level(2), "Lets square brackets enclose a field.";
    "FIELD_GAP" => field_gap: GAP, default("0"), level(2), "The number of spaces between fixed-width fields.";
    "SKIP_REPEATED_HEADERS" => skip_repeated_headers: BOOL, default("FALSE"), level(2), "Skips records that equal the header.";
    "HEADER_PREFIX" => header_prefix: TEXT, default("''"), level(2), "Takes the line that starts with this text as the header.";
    "DATE_FORMAT" => date_format: DATETIME_FORMAT, default("AUTO"), level(2), "The pattern of dates.";
    "TIMESTAMP_FORMAT" => timestamp_format: DATETIME_FORMAT, default("AUTO"), level(2), "The pattern of timestamps.";
    "THOUSANDS_SEPARATOR" => thousands_separator: TEXT, default("''"), level(2), "The character that groups digits.";
    "CURRENCY_SYMBOL" => currency_symbol: TEXT, default("''"), level(2), "A symbol that is ignored beside numbers.";
    "SKIP_NULL_RECORDS" => skip_null_records: BOOL, default("FALSE"), level(3), "Skips JSON records that are null.";
    "FIELD_COUNT" => field_count: FIELD_COUNT, level(3), "The number of fields in every record.";
    "ERROR_ON_AMBIGUOUS_NUMBER" => error_on_ambiguous_number: BOOL, default("FALSE"), level(3),
        "Rejects a number such as 1.250 unless DECIMAL_SEPARATOR is set.";
    "HEADER_PATTERN" => header_pattern: TEXT, default("''"), level(3),
        "Takes the first matching line as the header, and skips those above it.";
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
    #[doc(hidden)]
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
