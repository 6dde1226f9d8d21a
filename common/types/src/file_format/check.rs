//! Checks that a format's options are consistent: special characters must be distinct, and each marker string must be able to
//! occur in a file.

use super::{Compression, FileFormat, FormatKind, MissingFieldAs, quoted};
use crate::error::{Error, Result};

impl FileFormat {
    pub(super) fn check(&self) -> Result<()> {
        let record = self.record_delimiter.as_bytes();
        if !(record.len() == 1 && record[0].is_ascii() || record == b"\r\n") {
            return Err(Error::invalid(format!(
                "option RECORD_DELIMITER is {:?}; expected one byte or '\\r\\n'",
                self.record_delimiter
            )));
        }
        if self.field_delimiter.len() > 20 {
            return Err(Error::invalid(format!(
                "option FIELD_DELIMITER has {} bytes; the maximum is 20",
                self.field_delimiter.len()
            )));
        }
        if self.kind.is_delimited() {
            self.check_delimiters()?;
            self.check_comment_prefix()?;
            let nulls = self.null_if.iter().map(|null| ("NULL_IF", null));
            for (option, null) in std::iter::once(("NULL_DISPLAY", &self.null_display)).chain(nulls) {
                self.check_null(option, null)?;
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
        for (name, c) in [("QUOTE", Some(self.quote)), ("ESCAPE", self.escape)] {
            if let Some(c) = c.filter(|c| csv && holds(*c)) {
                return Err(Error::invalid(format!(
                    "option {name} is {c:?}, which is part of a delimiter; they must differ"
                )));
            }
        }
        let record = self.record_delimiter.as_bytes();
        if self.field_delimiter.as_bytes().iter().any(|b| record.contains(b)) {
            return Err(Error::invalid(
                "options FIELD_DELIMITER and RECORD_DELIMITER share a byte; they must differ",
            ));
        }
        Ok(())
    }

    /// Checks that a line can start with COMMENT_PREFIX, and that the prefix does not collide with quotes or delimiters.
    fn check_comment_prefix(&self) -> Result<()> {
        let prefix = &self.comment_prefix;
        let what = if prefix.is_empty() {
            return Ok(());
        } else if prefix.contains(self.record_delimiter.as_str()) || prefix.contains(['\r', '\n']) {
            "contains a line break, so no line can start with it"
        } else if self.kind == FormatKind::Csv && self.has_fields() && prefix.starts_with(self.quote) {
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
        let lines: &[char] = if self.record_delimiter.ends_with('\n') { &['\r', '\n'] } else { &[] };
        let what = if self.has_fields() && null.contains(&self.field_delimiter) {
            "the FIELD_DELIMITER"
        } else if null.contains(&self.record_delimiter) {
            "the RECORD_DELIMITER"
        } else if null.contains(lines) {
            "a line break"
        } else if !self.has_fields() {
            return Ok(());
        } else if csv && null.starts_with(self.quote) {
            "a leading QUOTE"
        } else if !csv && null.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1 {
            "a trailing backslash"
        } else {
            return Ok(());
        };
        if csv && self.has_fields() && self.allow_quoted_nulls {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "option {option} is {}, which contains {what}, so no field can match it",
            quoted(null)
        ))
        .hint(format!("set {option} to another string, such as ''")))
    }
}
