//! Checks that a format's options are consistent: special characters must be distinct, and each marker string must be able to
//! occur in a file.

use super::{Compression, FileFormat, FormatKind, MissingFieldAs, quoted};
use crate::error::{Error, Result};
use crate::path_pattern;

/// The lines of a footer are held in memory until the file ends.
const MAX_SKIP_FOOTER: u64 = 10_000;
const MAX_DELIMITER_BYTES: usize = 20;

impl FileFormat {
    pub(super) fn check(&self) -> Result<()> {
        if self.record_delimiter.is_empty() {
            return Err(Error::invalid("option RECORD_DELIMITER is empty"));
        }
        if self.has_long_record_delimiter() && self.kind != FormatKind::Csv {
            return Err(Error::invalid(format!(
                "option RECORD_DELIMITER is {:?}; expected one byte or '\\r\\n' for {}",
                self.record_delimiter, self.kind
            ))
            .hint("only TYPE = CSV takes a longer one"));
        }
        for (option, delimiter) in
            [("FIELD_DELIMITER", &self.field_delimiter), ("RECORD_DELIMITER", &self.record_delimiter)]
        {
            if delimiter.len() > MAX_DELIMITER_BYTES {
                return Err(Error::invalid(format!(
                    "option {option} has {} bytes; the maximum is {MAX_DELIMITER_BYTES}",
                    delimiter.len()
                )));
            }
        }
        if matches!(self.kind, FormatKind::Csv | FormatKind::Tsv) {
            self.check_delimiters()?;
            self.check_comment_prefix()?;
            let nulls = self.null_if.iter().map(|null| ("NULL_IF", null));
            for (option, null) in std::iter::once(("NULL_DISPLAY", &self.null_display)).chain(nulls) {
                self.check_null(option, null)?;
            }
        }
        self.check_layout()?;
        self.check_number_symbols()?;
        if !self.sheet.is_empty() && !self.sheet_pattern.is_empty() {
            return Err(Error::invalid("options SHEET and SHEET_PATTERN exclude each other")
                .hint("remove one of them"));
        }
        for (option, pattern) in [
            ("SHEET_PATTERN", &self.sheet_pattern),
            ("MEMBER_PATTERN", &self.member_pattern),
            ("FOOTER_PATTERN", &self.footer_pattern),
            ("HEADER_PATTERN", &self.header_pattern),
        ] {
            if !pattern.is_empty() {
                path_pattern::compile(option, pattern)?;
            }
        }
        if !self.kind.is_text() && !matches!(self.compression, Compression::Auto | Compression::None) {
            return Err(Error::invalid(format!(
                "option COMPRESSION is {}, but {} files are compressed internally; allowed: AUTO, NONE",
                self.compression, self.kind
            )));
        }
        if self.kind.says_columns() && self.missing_field_as == MissingFieldAs::Null {
            return Err(Error::invalid("option MISSING_FIELD_AS is NULL; allowed: ERROR, FIELD_DEFAULT"));
        }
        Ok(())
    }

    /// Whether lines are split into fields. Without a FIELD_DELIMITER, each line is one field, verbatim.
    pub fn has_fields(&self) -> bool {
        !self.field_delimiter.is_empty()
    }

    /// Whether fields may be enclosed in `quote`.
    pub fn has_quotes(&self) -> bool {
        self.kind == FormatKind::Csv && self.has_fields() && !self.quoting_disabled
    }

    /// Whether RECORD_DELIMITER has several bytes, and is not `\r\n`.
    pub fn has_long_record_delimiter(&self) -> bool {
        self.record_delimiter.len() > 1 && self.record_delimiter != "\r\n"
    }

    /// ESCAPE, unless it only says that quotes are doubled.
    pub fn separate_escape(&self) -> Option<char> {
        self.escape.filter(|escape| *escape != self.quote || self.quoting_disabled)
    }

    /// Checks the options that locate records and fields in a file.
    fn check_layout(&self) -> Result<()> {
        let (message, hint) = if self.skip_footer > MAX_SKIP_FOOTER {
            return Err(Error::invalid(format!(
                "option SKIP_FOOTER is {}; the maximum is {MAX_SKIP_FOOTER}",
                self.skip_footer
            )));
        } else if self.skip_repeated_headers && !self.parse_header && self.skip_header == 0 {
            ("option SKIP_REPEATED_HEADERS needs a header", "add PARSE_HEADER = TRUE or SKIP_HEADER = 1")
        } else if !self.header_prefix.is_empty() && !self.parse_header {
            ("option HEADER_PREFIX needs a header", "set PARSE_HEADER = TRUE")
        } else if !self.header_pattern.is_empty() && !self.parse_header {
            ("option HEADER_PATTERN needs a header", "set PARSE_HEADER = TRUE")
        } else if self.field_count > 0 && !self.error_on_column_count_mismatch {
            ("option FIELD_COUNT contradicts ERROR_ON_COLUMN_COUNT_MISMATCH = FALSE", "remove one of them")
        } else if self.header_prefix.contains(['\r', '\n']) {
            (
                "option HEADER_PREFIX contains a line break",
                "set it to the start of the header line, such as '#Fields:'",
            )
        } else {
            return Ok(());
        };
        Err(Error::invalid(message).hint(hint))
    }

    /// Checks that removing the separators and the symbol cannot change a number.
    fn check_number_symbols(&self) -> Result<()> {
        let (separator, symbol) = (&self.thousands_separator, &self.currency_symbol);

        if !["", ",", ".", " ", "'", "’", "_"].contains(&separator.as_str()) {
            return Err(Error::invalid(format!(
                "option THOUSANDS_SEPARATOR is {}; allowed: a comma, period, space, apostrophe or underscore",
                quoted(separator)
            )));
        }
        if separator == self.decimal_separator.as_str() {
            let other = if separator == "." { "," } else { "." };
            let hint = match Self::allowed_options(self.kind).contains(&"DECIMAL_SEPARATOR") {
                true => format!("set DECIMAL_SEPARATOR = '{other}'"),
                false => "convert such strings with replace() in a SELECT".to_owned(),
            };
            return Err(Error::invalid(format!(
                "option THOUSANDS_SEPARATOR is '{separator}', which is also the decimal separator"
            ))
            .hint(hint));
        }
        let is_reserved = |c: char| c.is_ascii_digit() || c.is_whitespace() || "+-(),".contains(c);
        if symbol.len() > 8 || symbol.contains(is_reserved) || symbol.starts_with('.') {
            return Err(Error::invalid(format!(
                "option CURRENCY_SYMBOL is {}; expected a symbol of up to 8 bytes, such as '$' or 'EUR'",
                quoted(symbol)
            )));
        }
        Ok(())
    }

    /// Checks that the delimiters, quote and escape character are distinct.
    fn check_delimiters(&self) -> Result<()> {
        if !self.has_fields() {
            return Ok(());
        }
        let holds = |c: char| self.field_delimiter.contains(c) || self.record_delimiter.contains(c);
        if self.kind == FormatKind::Tsv && holds('\\') {
            return Err(Error::invalid(
                "a TSV delimiter cannot contain a backslash, which is the escape character",
            )
            .hint("change FIELD_DELIMITER or RECORD_DELIMITER, or use TYPE = CSV"));
        }
        let csv = self.kind == FormatKind::Csv;
        for (name, c) in [("QUOTE", (!self.quoting_disabled).then_some(self.quote)), ("ESCAPE", self.escape)]
        {
            if let Some(c) = c.filter(|c| csv && holds(*c)) {
                return Err(Error::invalid(format!(
                    "option {name} is {c:?}, which is part of a delimiter; they must differ"
                )));
            }
        }
        if self.has_long_record_delimiter() {
            return self.check_long_record_delimiter();
        }
        let record = self.record_delimiter.as_bytes();
        if self.field_delimiter.as_bytes().iter().any(|b| record.contains(b)) {
            return Err(Error::invalid(
                "options FIELD_DELIMITER and RECORD_DELIMITER share a byte; they must differ",
            ));
        }
        Ok(())
    }

    /// The delimiters may share bytes, as `|` and `|\n` do, unless empty fields would end their record.
    fn check_long_record_delimiter(&self) -> Result<()> {
        let empty_fields = self.field_delimiter.repeat(MAX_DELIMITER_BYTES);
        let record = format!("{empty_fields}{}", self.record_delimiter);
        if record.find(&self.record_delimiter) == Some(empty_fields.len()) {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "option RECORD_DELIMITER is {}, which also occurs between empty fields; it must differ from FIELD_DELIMITER",
            quoted(&self.record_delimiter)
        )))
    }

    /// Checks that a line can start with COMMENT_PREFIX, and that the prefix does not collide with quotes or delimiters.
    fn check_comment_prefix(&self) -> Result<()> {
        let prefix = &self.comment_prefix;
        let what = if prefix.is_empty() {
            return Ok(());
        } else if prefix.contains(self.record_delimiter.as_str()) || prefix.contains(['\r', '\n']) {
            "contains a line break, so no line can start with it"
        } else if self.has_quotes() && prefix.starts_with(self.quote) {
            "starts with the QUOTE, so it could match a record"
        } else if self.has_fields() && prefix.contains(&self.field_delimiter) {
            "contains the FIELD_DELIMITER, so it could match a record"
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("option COMMENT_PREFIX is {}, which {what}", quoted(prefix)))
            .hint("set COMMENT_PREFIX to the string that starts a comment, such as '#'"))
    }

    /// Checks that a field can match a NULL_DISPLAY or NULL_IF string, either unquoted or, if quoted NULLs are allowed, quoted.
    fn check_null(&self, option: &str, null: &str) -> Result<()> {
        let csv = self.kind == FormatKind::Csv;
        let ends_at_line_break = self.record_delimiter.ends_with('\n') && !self.has_long_record_delimiter();
        let lines: &[char] = if ends_at_line_break { &['\r', '\n'] } else { &[] };
        let what = if self.has_fields() && null.contains(&self.field_delimiter) {
            "the FIELD_DELIMITER"
        } else if null.contains(&self.record_delimiter) {
            "the RECORD_DELIMITER"
        } else if null.contains(lines) {
            "a line break"
        } else if !self.has_fields() {
            return Ok(());
        } else if self.has_quotes() && null.starts_with(self.quote) {
            "a leading QUOTE"
        } else if !csv && null.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1 {
            "a trailing backslash"
        } else {
            return Ok(());
        };
        if self.has_quotes() && self.allow_quoted_nulls {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "option {option} is {}, which contains {what}, so no field can match it",
            quoted(null)
        ))
        .hint(format!("set {option} to another string, such as ''")))
    }
}
