//! Prints a format as SQL options that parse to the same format.

use std::fmt;

use super::{ChangeFormat, FileFormat};

impl FileFormat {
    /// The value of an option as SHOW FILE FORMATS prints it.
    pub fn option_text(&self, option: &str) -> String {
        match option {
            "COMPRESSION" => self.compression.to_string(),
            "RECORD_DELIMITER" => quoted(&self.record_delimiter),
            "FIELD_DELIMITER" => quoted(&self.field_delimiter),
            "QUOTE" if self.quoting_disabled => "NONE".to_owned(),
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
            "MEMBER_PATTERN" => quoted(&self.member_pattern),
            "RECORD_PATH" => quoted(&self.record_path),
            "ROW_TAG" => quoted(&self.row_tag),
            "SHEET" => quoted(&self.sheet),
            "HEADER_PREFIX" => quoted(&self.header_prefix),
            "THOUSANDS_SEPARATOR" => quoted(&self.thousands_separator),
            "CURRENCY_SYMBOL" => quoted(&self.currency_symbol),
            "RANGE" => quoted(&self.range.map(|range| range.to_string()).unwrap_or_default()),
            "FIELD_WIDTHS" => {
                let widths: Vec<String> = self.field_widths.iter().map(u32::to_string).collect();
                format!("({})", widths.join(", "))
            }
            "FIELD_GAP" => self.field_gap.to_string(),
            "BRACKET_QUOTES" => self.bracket_quotes.to_string(),
            "SKIP_RULE_LINES" => self.skip_rule_lines.to_string(),
            "HEADER_PATTERN" => quoted(&self.header_pattern),
            "FOOTER_PATTERN" => quoted(&self.footer_pattern),
            "SKIP_FOOTER" => self.skip_footer.to_string(),
            "SKIP_REPEATED_HEADERS" => self.skip_repeated_headers.to_string(),
            "SKIP_NULL_RECORDS" => self.skip_null_records.to_string(),
            "ERROR_ON_AMBIGUOUS_NUMBER" => self.error_on_ambiguous_number.to_string(),
            "CHANGE_FORMAT" => self.change_format.map_or("NONE", ChangeFormat::as_str).to_owned(),
            "FIELD_COUNT" => self.field_count.to_string(),
            "DATE_FORMAT" => quoted_or_auto(&self.date_format),
            "TIMESTAMP_FORMAT" => quoted_or_auto(&self.timestamp_format),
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
pub fn quoted(text: &str) -> String {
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

fn quoted_or_auto(text: &str) -> String {
    if text.is_empty() { "AUTO".to_owned() } else { quoted(text) }
}
