//! File formats: their SQL options, defaults, validation and text form.
//!
//! Takes option names and values from a statement and returns a [`FileFormat`] whose options are valid in combination, so
//! decoders can rely on it. An unknown option or value is an error that names the option and lists the allowed values.

mod cell_range;
mod changes;
mod check;
mod display;
pub mod file_names;
mod keywords;
mod options;
mod snowflake;
mod table;
#[cfg(test)]
mod tests;
mod traits;
mod values;

pub use cell_range::CellRange;
pub use changes::FullLoadFile;
pub use keywords::{
    BinaryFormat, Compression, DateOrder, DecimalSeparator, EmptyFieldAs, EncodingErrorMode, EpochUnit,
    FormatKind, MissingFieldAs, NullFieldAs, OptionValue, QuoteStyle,
};
pub use keywords::{ChangeFormat, ChangeVersion};
use serde::{Deserialize, Serialize};
pub use traits::{FormatTraits, Parts, Records};
pub use values::quoted;

/// A file format with every option set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFormat {
    /// TYPE.
    pub kind: FormatKind,
    pub compression: Compression,
    /// RECORD_DELIMITER (CSV, TSV): one byte or `\r\n`, and in CSV up to 20 bytes. `\n` also accepts a preceding `\r`.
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
    /// DECIMAL_SEPARATOR (text formats other than NDJSON and JSON).
    #[serde(default, skip_serializing_if = "is_default")]
    pub decimal_separator: DecimalSeparator,
    /// DATE_ORDER (text formats).
    #[serde(default, skip_serializing_if = "is_default")]
    pub date_order: DateOrder,
    #[serde(default, skip_serializing_if = "is_default")]
    pub epoch_unit: EpochUnit,
    /// ERROR_ON_UNKNOWN_FIELD = TRUE: a field that matches no column of the table is an error. If the option is not set, it is a
    /// warning that stops the file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error_on_unknown_field: bool,
    /// ESCAPE_FORMULAS (CSV, TSV; unload only): a string that a spreadsheet would evaluate gets a leading `'`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub escape_formulas: bool,
    /// MEMBER_PATTERN: the members of an archive to read. If empty, all are read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub member_pattern: String,
    /// RECORD_PATH (NDJSON, JSON): the keys that lead to the array of records, separated by dots.
    #[serde(default, skip_serializing_if = "is_default")]
    pub record_path: String,
    /// ROW_TAG (XML): the element that is a row. If empty, each child of the root is one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub row_tag: String,
    /// SHEET (XLSX): the name of the worksheet. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sheet: String,
    /// RANGE (XLSX).
    #[serde(default, skip_serializing_if = "is_default")]
    pub range: Option<CellRange>,
    /// FIELD_WIDTHS (FIXED_WIDTH): each is at least 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub field_widths: Vec<u32>,
    /// SKIP_FOOTER: records to skip at the end of each file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skip_footer: u64,
    /// FOOTER_PATTERN: the last lines are skipped as long as they match. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub footer_pattern: String,
    /// SKIP_RULE_LINES: lines such as `----+---` are skipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skip_rule_lines: bool,
    /// BRACKET_QUOTES (CSV): `[…]` also encloses a field.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bracket_quotes: bool,
    /// FIELD_GAP (FIXED_WIDTH): the number of spaces between fields.
    #[serde(default, skip_serializing_if = "is_default")]
    pub field_gap: u32,
    /// SKIP_REPEATED_HEADERS: records that equal the header are skipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skip_repeated_headers: bool,
    /// QUOTE = NONE (CSV): `quote` is an ordinary character.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quoting_disabled: bool,
    /// HEADER_PREFIX (CSV, TSV): the line that starts with it is the header. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub header_prefix: String,
    /// DATE_FORMAT. Empty means AUTO.
    #[serde(default, skip_serializing_if = "is_default")]
    pub date_format: String,
    /// TIMESTAMP_FORMAT. Empty means AUTO.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timestamp_format: String,
    /// THOUSANDS_SEPARATOR: one character, or empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub thousands_separator: String,
    /// CURRENCY_SYMBOL. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub currency_symbol: String,
    /// SKIP_NULL_RECORDS (NDJSON, JSON): records that are `null` are skipped.
    #[serde(default, skip_serializing_if = "is_default")]
    pub skip_null_records: bool,
    /// FIELD_COUNT (CSV, TSV, XLSX): the number of fields in every record. 0 if it is not declared.
    #[serde(default, skip_serializing_if = "is_default")]
    pub field_count: usize,
    /// ERROR_ON_AMBIGUOUS_NUMBER (CSV, TSV): a number like `1.250` is invalid unless DECIMAL_SEPARATOR is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error_on_ambiguous_number: bool,
    /// HEADER_PATTERN: the first line with a match is the header, and the lines above it are skipped. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub header_pattern: String,
    /// CHANGE_FORMAT: the envelope that records are unwrapped from.
    #[serde(default, skip_serializing_if = "is_default")]
    pub change_format: Option<ChangeFormat>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub change_version: Option<ChangeVersion>,
    /// CHANGE_TIME_FIELD: the TimestampColumnName of AWS DMS. If empty, it has the usual name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub change_time_field: String,
    /// SHEET_PATTERN (XLSX): the worksheets to read, in place of SHEET. May be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sheet_pattern: String,
    /// FLATTEN_OBJECTS (NDJSON, JSON, XML): the members of nested objects are [fields](crate::flattening) too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub flatten_objects: bool,
    /// The canonical names of the options that were set, in the statement's order. The other options have their defaults.
    pub explicit: Vec<String>,
    /// Notes about options of other systems that the statement set and that have no effect. Not stored.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl FileFormat {
    /// Whether columns have no names and match by position: CSV and TSV without PARSE_HEADER.
    pub fn is_positional(&self) -> bool {
        self.kind.is_delimited() && !self.parse_header
    }

    /// Whether it has a quote, an escape or a line ending that detection would only propose.
    pub fn has_unusual_syntax(&self) -> bool {
        !['"', '\'', '`'].contains(&self.quote)
            || self.escape.is_some_and(|escape| escape != '\\')
            || self.has_long_record_delimiter()
    }

    /// An option of this format that unloading cannot honor. All of them need at least feature level 2.
    pub fn load_only_option(&self) -> Option<&'static str> {
        let defaults = Self::defaults(self.kind);
        let row = table::LOAD_ONLY.iter().find(|row| (row.differs)(self, &defaults));
        row.map(|row| row.spec.name).or_else(|| self.load_only_value())
    }

    /// A value that only loading supports, of an option that unloading has too.
    fn load_only_value(&self) -> Option<&'static str> {
        if self.quoting_disabled {
            Some("QUOTE = NONE")
        } else if self.kind.is_json() && self.date_order != DateOrder::Ymd {
            Some("DATE_ORDER")
        } else {
            None
        }
    }

    pub fn has_footer(&self) -> bool {
        self.skip_footer > 0 || !self.footer_pattern.is_empty()
    }

    pub(crate) fn needs_earlier_lines(&self) -> bool {
        self.skip_repeated_headers
            || self.has_long_record_delimiter()
            || [&self.header_prefix, &self.header_pattern, &self.record_path, &self.member_pattern]
                .iter()
                .any(|text| !text.is_empty())
    }

    /// Whether the option with this canonical name was set, even if to its default.
    pub fn is_explicit(&self, option: &str) -> bool {
        self.explicit.iter().any(|set| set == option)
    }

    /// The default options of a format type.
    pub fn defaults(kind: FormatKind) -> Self {
        let tsv = kind == FormatKind::Tsv;
        Self {
            kind,
            compression: Compression::Auto,
            record_delimiter: "\n".into(),
            field_delimiter: if tsv || kind == FormatKind::Xlsx { "\t" } else { "," }.into(),
            quote: '"',
            escape: tsv.then_some('\\'),
            skip_header: 0,
            trim_space: kind == FormatKind::FixedWidth,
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
            missing_field_as: if kind == FormatKind::Xml {
                MissingFieldAs::Null
            } else {
                MissingFieldAs::Error
            },
            null_if: Vec::new(),
            use_logic_type: true,
            parse_header: false,
            comment_prefix: String::new(),
            decimal_separator: DecimalSeparator::default(),
            date_order: DateOrder::default(),
            epoch_unit: EpochUnit::default(),
            error_on_unknown_field: false,
            member_pattern: String::new(),
            record_path: String::new(),
            row_tag: String::new(),
            sheet: String::new(),
            range: None,
            field_widths: Vec::new(),
            skip_footer: 0,
            footer_pattern: String::new(),
            skip_rule_lines: false,
            bracket_quotes: false,
            field_gap: 0,
            skip_repeated_headers: false,
            quoting_disabled: false,
            header_prefix: String::new(),
            date_format: String::new(),
            timestamp_format: String::new(),
            thousands_separator: String::new(),
            currency_symbol: String::new(),
            skip_null_records: false,
            field_count: 0,
            error_on_ambiguous_number: false,
            header_pattern: String::new(),
            change_format: None,
            change_version: None,
            change_time_field: String::new(),
            sheet_pattern: String::new(),
            flatten_objects: false,
            explicit: Vec::new(),
            warnings: Vec::new(),
        }
    }
}
