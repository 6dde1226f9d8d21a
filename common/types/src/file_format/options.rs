//! Builds a format from the options of a statement.

use super::{
    BinaryFormat, CellRange, ChangeFormat, Compression, DateOrder, DecimalSeparator, EmptyFieldAs,
    EncodingErrorMode, EpochUnit, FileFormat, FormatKind, MissingFieldAs, NullFieldAs, OptionValue,
    QuoteStyle, snowflake,
};
use crate::datetime_pattern::DateTimePattern;
use crate::error::{Error, Result};
use crate::option_names;

/// The widest field of a fixed-width record.
const MAX_FIELD_WIDTH: u32 = 1 << 20;
const MAX_FIELD_COUNT: u64 = 100_000;

impl FileFormat {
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
            Error::invalid("a file format needs TYPE = …")
                .hint(format!("it inherits no options from a stage's format; allowed: {}", kinds.join(", ")))
        })?;
        let mut format = Self::defaults(kind);
        let mut given: Vec<(String, OptionValue)> = Vec::new();
        for (name, value) in options {
            let option = name.to_ascii_uppercase();
            if given.iter().any(|(seen, _)| *seen == option) {
                return Err(Error::invalid(format!("option {option} is given twice")));
            }
            given.push((option, value.clone()));
        }
        given.retain(|(option, _)| option != "TYPE");
        for (option, value) in snowflake::translate(kind, &given, &mut format.warnings)? {
            format.set(&option, &value)?;
        }
        let locates_header = !format.header_prefix.is_empty() || !format.header_pattern.is_empty();
        format.parse_header |= locates_header && !format.is_explicit("PARSE_HEADER");
        format.apply_change_format()?;
        format.check()?;
        Ok(format)
    }

    /// The options that a format type accepts.
    pub fn allowed_options(kind: FormatKind) -> &'static [&'static str] {
        kind.traits().options
    }

    /// Whether any type accepts an option of this name, given in upper case.
    pub fn is_option(name: &str) -> bool {
        name == "TYPE"
            || FormatKind::ALL.iter().any(|kind| {
                Self::allowed_options(*kind).contains(&name) || snowflake::names(*kind).contains(&name)
            })
    }

    fn set(&mut self, option: &str, value: &OptionValue) -> Result<()> {
        let allowed = Self::allowed_options(self.kind);
        if !allowed.contains(&option) {
            let hint =
                option_names::hint(option, &[&["TYPE"], allowed].concat(), &snowflake::names(self.kind));
            return Err(Error::invalid(format!("{} files have no option {option}", self.kind)).hint(hint));
        }
        match option {
            "COMPRESSION" => self.compression = Compression::parse(option, value.as_text(option)?)?,
            "RECORD_DELIMITER" => self.record_delimiter = value.as_text(option)?.to_owned(),
            "FIELD_DELIMITER" => self.field_delimiter = value.as_text(option)?.to_owned(),
            "QUOTE" if value.is_word("NONE") => self.quoting_disabled = true,
            "QUOTE" => {
                self.quote = match value.as_text(option)? {
                    "\"" => '"',
                    "'" => '\'',
                    "`" => '`',
                    other => {
                        return Err(Error::invalid(format!(
                            "option QUOTE is '{other}'; allowed: \", ', `, NONE"
                        )));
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
            "MEMBER_PATTERN" => self.member_pattern = value.as_text(option)?.to_owned(),
            "RECORD_PATH" => self.record_path = value.as_text(option)?.to_owned(),
            "ROW_TAG" => self.row_tag = value.as_text(option)?.to_owned(),
            "SHEET" => self.sheet = value.as_text(option)?.to_owned(),
            "HEADER_PREFIX" => self.header_prefix = value.as_text(option)?.to_owned(),
            "THOUSANDS_SEPARATOR" => self.thousands_separator = value.as_text(option)?.to_owned(),
            "CURRENCY_SYMBOL" => self.currency_symbol = value.as_text(option)?.to_owned(),
            "RANGE" => self.range = Some(CellRange::parse(value.as_text(option)?)?),
            "FIELD_WIDTHS" => self.field_widths = field_widths(value)?,
            "FIELD_GAP" => self.field_gap = width(option, value.as_text(option)?, 0)?,
            "BRACKET_QUOTES" => self.bracket_quotes = value.as_bool(option)?,
            "SKIP_RULE_LINES" => self.skip_rule_lines = value.as_bool(option)?,
            "HEADER_PATTERN" => self.header_pattern = value.as_text(option)?.to_owned(),
            "FOOTER_PATTERN" => self.footer_pattern = value.as_text(option)?.to_owned(),
            "SKIP_FOOTER" => self.skip_footer = value.as_u64(option)?,
            "SKIP_REPEATED_HEADERS" => self.skip_repeated_headers = value.as_bool(option)?,
            "SKIP_NULL_RECORDS" => self.skip_null_records = value.as_bool(option)?,
            "ERROR_ON_AMBIGUOUS_NUMBER" => self.error_on_ambiguous_number = value.as_bool(option)?,
            "CHANGE_FORMAT" => {
                self.change_format = Some(ChangeFormat::parse(option, value.as_text(option)?)?)
            }
            "FIELD_COUNT" => self.field_count = field_count(value)?,
            "DATE_FORMAT" => self.date_format = datetime_format(option, value)?,
            "TIMESTAMP_FORMAT" => self.timestamp_format = datetime_format(option, value)?,
            // `allowed_options` and this match must list the same options.
            other => return Err(Error::internal(format!("option {other} is listed but not handled"))),
        }
        self.explicit.push(option.to_owned());
        Ok(())
    }
}

fn field_count(value: &OptionValue) -> Result<usize> {
    match value.as_u64("FIELD_COUNT")? {
        count @ 1..=MAX_FIELD_COUNT => Ok(count as usize),
        count => {
            Err(Error::invalid(format!("option FIELD_COUNT is {count}; allowed: 1 to {MAX_FIELD_COUNT}")))
        }
    }
}

fn field_widths(value: &OptionValue) -> Result<Vec<u32>> {
    let widths = match value {
        OptionValue::List(widths) => widths.iter().map(String::as_str).collect(),
        OptionValue::Text(text) | OptionValue::Word(text) => text.split(',').collect::<Vec<_>>(),
    };
    widths.into_iter().map(|text| width("FIELD_WIDTHS", text, 1)).collect()
}

fn width(option: &str, text: &str, least: u32) -> Result<u32> {
    text.trim().parse().ok().filter(|width| (least..=MAX_FIELD_WIDTH).contains(width)).ok_or_else(|| {
        Error::invalid(format!(
            "option {option} has the width '{text}'; allowed: {least} to {MAX_FIELD_WIDTH}"
        ))
    })
}

/// The value of DATE_FORMAT or TIMESTAMP_FORMAT. AUTO is stored as an empty string.
fn datetime_format(option: &str, value: &OptionValue) -> Result<String> {
    let text = value.as_text(option)?;
    if text.is_empty() || text.eq_ignore_ascii_case("AUTO") {
        return Ok(String::new());
    }
    DateTimePattern::parse(option, text)?;
    Ok(text.to_owned())
}
