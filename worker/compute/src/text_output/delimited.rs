//! Writes CSV and TSV fields so that they round-trip with the same format options.
//!
//! Takes a value's string form, or NULL. Writes a field, quoted or escaped if it would otherwise be read differently. If the
//! options cannot represent a value, the statement fails with an error that names the column, the value and the option.

use arrow::array::{Array, StringArray};
use memchr::{memchr, memmem};
use stevedore_decode::errors::cut;
use stevedore_types::file_format::{EmptyFieldAs, FileFormat, FormatKind, QuoteStyle};
use stevedore_types::{Error, Result};

/// The kind of value that a string represents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value {
    /// VARCHAR or BINARY, for which the empty string is a value.
    String,
    /// A value that QUOTE_STYLE = NON_NUMERIC does not quote.
    Number,
    Other,
}

/// Writes fields.
#[derive(Debug)]
pub(super) struct Delimited {
    format: FileFormat,
    /// Prefixes of the delimiter that make it match too early if a value ends with them, such as `|` for `||`.
    early: Vec<String>,
    /// For each byte, whether a quote, an escape, a delimiter or a line break begins with it.
    may_break: [bool; 256],
    /// Whether an empty field would make an empty line, which is not a CSV record.
    blank_is_lost: bool,
    /// The field that represents NULL, if there is one.
    null: Option<String>,
}

impl Delimited {
    /// `columns` is the number of fields per record.
    pub(super) fn new(format: &FileFormat, columns: usize) -> Self {
        let delimiter = &format.field_delimiter;
        let starts = delimiter.char_indices().skip(1).map(|(at, _)| delimiter.split_at(at));
        let long_end = if format.has_long_record_delimiter() { format.record_delimiter.as_str() } else { "" };
        let escape = format.escape.unwrap_or(format.quote).to_string();
        let breaking: [&str; 6] =
            [delimiter, &format.record_delimiter, &format.quote.to_string(), &escape, "\r", "\n"];
        let mut delimited = Self {
            may_break: std::array::from_fn(|byte| {
                let starts = |text: &&str| text.bytes().next().is_none_or(|first| usize::from(first) == byte);
                breaking.iter().any(starts) || long_end.bytes().any(|part| usize::from(part) == byte)
            }),
            early: starts
                .filter(|(_, rest)| delimiter.starts_with(rest))
                .map(|(start, _)| start.to_owned())
                .collect(),
            blank_is_lost: format.kind == FormatKind::Csv && columns == 1,
            null: None,
            format: format.clone(),
        };
        delimited.null = delimited.null_field();
        delimited
    }

    fn null_field(&self) -> Option<String> {
        let (format, null) = (&self.format, &self.format.null_display);
        if format.trim_space && is_trimmed(null.as_bytes()) || self.begins_comment(null) {
            return None;
        }
        if format.kind == FormatKind::Tsv {
            // Format validation guarantees that NULL_DISPLAY contains nothing that ends a field.
            return (!self.begins_delimiter(null)).then(|| null.clone());
        }
        let is_blank = null.is_empty() && self.blank_is_lost;
        // A quote that is not at the start of the field is an ordinary character.
        let breaks = self.ends_field(null) || null.starts_with(format.quote);
        if !is_blank && !breaks {
            return Some(null.clone());
        }
        let quoted_is_null =
            format.allow_quoted_nulls || is_blank && format.quoted_empty_field_as == EmptyFieldAs::Null;
        quoted_is_null.then(|| {
            let mut field = Vec::new();
            self.quote(&mut field, null);
            String::from_utf8_lossy(&field).into_owned()
        })
    }

    /// Writes NULL.
    ///
    /// # Errors
    /// Bad data if no field can represent NULL.
    pub(super) fn null(&self, line: &mut Vec<u8>, column: &str) -> Result<()> {
        let Some(field) = &self.null else { return Err(self.no_null(column)) };
        line.extend_from_slice(field.as_bytes());
        Ok(())
    }

    #[cold]
    fn no_null(&self, column: &str) -> Error {
        let null = &self.format.null_display;
        let why = if null.is_empty() {
            "an empty line is not a record".to_owned()
        } else if self.format.trim_space && is_trimmed(null.as_bytes()) {
            TRIMMED.to_owned()
        } else if self.begins_comment(null) {
            self.comment()
        } else {
            format!(
                "it is read differently when followed by FIELD_DELIMITER = '{}'",
                self.format.field_delimiter
            )
        };
        Error::bad_data(format!(
            "NULL in column '{column}' could not be read back: NULL_DISPLAY is '{}', and {why}",
            cut(null)
        ))
        .hint("set NULL_DISPLAY to a string that does not occur as a value, such as '\\\\N'")
    }

    /// Writes a non-NULL value.
    ///
    /// # Errors
    /// Bad data if it would be read back differently.
    #[inline]
    pub(super) fn value(&self, line: &mut Vec<u8>, text: &str, value: Value, column: &str) -> Result<()> {
        let start = line.len();
        let lost = if self.format.kind == FormatKind::Tsv {
            self.escape(line, text);
            self.lost_in_tsv(&line[start..], text)
        } else {
            let unusual = self.breaks(text)
                || text.is_empty()
                || text == self.format.null_display
                || self.is_null_if(text)
                || self.begins_comment(text);
            let quoted = self.is_quoted(unusual, text, value);
            if quoted {
                self.quote(line, text);
            } else {
                line.extend_from_slice(text.as_bytes());
            }
            if unusual || self.format.trim_space { self.lost_in_csv(text, quoted, value) } else { None }
        };
        match lost {
            None => Ok(()),
            Some(why) => Err(not_read_back(column, text, &why)),
        }
    }

    /// Whether [`Self::value`] would copy every value of a column unchanged, and exactly its NULLs are empty. May be false
    /// although both hold.
    pub(super) fn is_verbatim(&self, column: &StringArray, value: Value) -> bool {
        const ESCAPED_IN_TSV: &[u8] = b"\\\t\0\x08\x0c";
        let (format, offsets) = (&self.format, column.value_offsets());
        let text = &column.value_data()[offsets[0] as usize..offsets[column.len()] as usize];
        let is_tsv = format.kind == FormatKind::Tsv;
        let is_special =
            |byte: &u8| self.may_break[usize::from(*byte)] || is_tsv && ESCAPED_IN_TSV.contains(byte);
        let mut markers = format.null_if.iter().chain([&format.null_display, &format.comment_prefix]);
        let is_ambiguous = |(row, ends): (usize, &[i32])| (ends[0] == ends[1]) == column.is_valid(row);
        !(format.trim_space
            || !is_tsv && self.is_quoted(false, "", value)
            || (0..=u8::MAX).filter(is_special).any(|byte| memchr(byte, text).is_some())
            || markers.any(|marker| !marker.is_empty() && memmem::find(text, marker.as_bytes()).is_some())
            || offsets.windows(2).enumerate().any(is_ambiguous))
    }

    /// Writes a column name for the header, which readers skip.
    ///
    /// # Errors
    /// Bad data if the name would end the field or the record.
    pub(super) fn name(&self, line: &mut Vec<u8>, name: &str) -> Result<()> {
        if self.format.kind == FormatKind::Tsv {
            self.escape(line, name);
            return Ok(());
        }
        let breaks = self.breaks(name);
        if self.is_quoted(breaks, name, Value::Other) {
            self.quote(line, name);
            return Ok(());
        }
        if breaks {
            return Err(not_read_back(name, name, BREAKS));
        }
        line.extend_from_slice(name.as_bytes());
        Ok(())
    }

    /// Whether `text` is listed in NULL_IF.
    #[inline]
    fn is_null_if(&self, text: &str) -> bool {
        self.format.null_if.iter().any(|null| null == text)
    }

    /// Whether a line that begins with `text` is a comment.
    #[inline]
    fn begins_comment(&self, text: &str) -> bool {
        let comment = &self.format.comment_prefix;
        !comment.is_empty() && text.starts_with(comment.as_str())
    }

    #[cold]
    fn comment(&self) -> String {
        format!("lines that begin with '{}' are comments (COMMENT_PREFIX)", self.format.comment_prefix)
    }

    /// Whether `text`, written verbatim, would end its field or record, or start a quoted field.
    #[inline]
    fn breaks(&self, text: &str) -> bool {
        let may_break =
            text.bytes().fold(text.is_empty(), |may, byte| may | self.may_break[usize::from(byte)]);
        may_break && (text.contains(self.format.quote) || self.ends_field(text) || self.has_escape(text))
    }

    /// Whether a reader would treat ESCAPE in the unquoted `text` as an escape.
    #[inline]
    fn has_escape(&self, text: &str) -> bool {
        self.format.separate_escape().is_some_and(|escape| text.split(escape).skip(1).any(str::is_empty))
    }

    #[inline]
    fn ends_field(&self, text: &str) -> bool {
        let format = &self.format;
        text.contains(format.field_delimiter.as_str())
            || text.contains(['\r', '\n'])
            || text.contains(format.record_delimiter.as_str())
            || self.begins_delimiter(text)
            // Any part of it could complete it together with the delimiters around the value.
            || format.has_long_record_delimiter() && text.contains(|c| format.record_delimiter.contains(c))
    }

    /// Whether the delimiter after `text` would match too early.
    #[inline]
    fn begins_delimiter(&self, text: &str) -> bool {
        self.early.iter().any(|start| text.ends_with(start.as_str()))
    }

    fn is_quoted(&self, unusual: bool, text: &str, value: Value) -> bool {
        match self.format.quote_style {
            QuoteStyle::Always => true,
            QuoteStyle::NonNumeric => unusual || value != Value::Number,
            QuoteStyle::Necessary => unusual && !(text.is_empty() && self.is_better_bare(value)),
            QuoteStyle::Never => false,
        }
    }

    /// Whether the empty string round-trips only without quotes.
    fn is_better_bare(&self, value: Value) -> bool {
        let format = &self.format;
        value == Value::String
            && format.quoted_empty_field_as != EmptyFieldAs::String
            && format.empty_field_as == EmptyFieldAs::String
            && !self.blank_is_lost
    }

    /// The reason why a string written as CSV would be read back differently, if any.
    #[cold]
    fn lost_in_csv(&self, text: &str, quoted: bool, value: Value) -> Option<String> {
        let format = &self.format;
        let never = format.quote_style == QuoteStyle::Never;
        let and_never = if never { ", and QUOTE_STYLE is NEVER" } else { "" };
        if format.trim_space && is_trimmed(text.as_bytes()) {
            return Some(TRIMMED.to_owned());
        }
        let null = match text == format.null_display {
            true => Some("the NULL_DISPLAY string"),
            false => self.is_null_if(text).then_some("a NULL_IF string"),
        };
        if let Some(null) = null.filter(|_| !quoted || format.allow_quoted_nulls) {
            let option = if never { "QUOTE_STYLE is NEVER" } else { "ALLOW_QUOTED_NULLS is true" };
            return Some(format!("it is {null}, and {option}"));
        }
        if !quoted && self.begins_comment(text) {
            return Some(self.comment());
        }
        if !quoted && self.breaks(text) {
            return Some(BREAKS.to_owned());
        }
        if !text.is_empty() {
            return None;
        }
        if !quoted && self.blank_is_lost {
            return Some(format!("an empty line is not a record{and_never}"));
        }
        let (option, meaning) = if quoted {
            ("QUOTED_EMPTY_FIELD_AS", format.quoted_empty_field_as)
        } else {
            ("EMPTY_FIELD_AS", format.empty_field_as)
        };
        (value == Value::String && meaning != EmptyFieldAs::String)
            .then(|| format!("{option} is {meaning}{and_never}"))
    }

    /// The reason why a string written as TSV would be read back differently, if any.
    #[inline]
    fn lost_in_tsv(&self, field: &[u8], text: &str) -> Option<String> {
        let format = &self.format;
        if field == format.null_display.as_bytes() {
            return Some("TSV has no quotes, and it is the NULL_DISPLAY string".to_owned());
        }
        if self.is_null_if(text) {
            return Some("TSV has no quotes, and it is a NULL_IF string".to_owned());
        }
        if self.begins_comment(text) {
            return Some(self.comment());
        }
        if format.trim_space && is_trimmed(field) {
            return Some(TRIMMED.to_owned());
        }
        for (option, delimiter) in
            [("FIELD_DELIMITER", &format.field_delimiter), ("RECORD_DELIMITER", &format.record_delimiter)]
        {
            // After a backslash, these letters denote control characters.
            if delimiter.starts_with(['b', 'f', 'n', 'r', 't', '0']) && text.contains(&delimiter[..1]) {
                return Some(format!(
                    "{option} is '{delimiter}', and a backslash before it means another character"
                ));
            }
        }
        None
    }

    fn quote(&self, line: &mut Vec<u8>, text: &str) {
        let format = &self.format;
        let mut buffer = [0; 4];
        let quote = format.quote.encode_utf8(&mut buffer).as_bytes();
        line.extend_from_slice(quote);
        let mut written = 0;
        for (start, doubled) in text.match_indices([format.quote, format.escape.unwrap_or(format.quote)]) {
            line.extend_from_slice(&text.as_bytes()[written..start + doubled.len()]);
            written = start;
        }
        line.extend_from_slice(&text.as_bytes()[written..]);
        line.extend_from_slice(quote);
    }

    fn escape(&self, line: &mut Vec<u8>, text: &str) {
        let mut buffer = [0; 4];
        for c in text.chars() {
            let escape = match c {
                '\\' => Some('\\'),
                '\n' => Some('n'),
                '\r' => Some('r'),
                '\t' => Some('t'),
                '\0' => Some('0'),
                '\u{8}' => Some('b'),
                '\u{c}' => Some('f'),
                // Escaping a delimiter's first character is enough. A backslash before the other characters would be read
                // literally.
                c if self.format.field_delimiter.starts_with(c)
                    || self.format.record_delimiter.starts_with(c) =>
                {
                    Some(c)
                }
                _ => None,
            };
            if escape.is_some() {
                line.push(b'\\');
            }
            line.extend_from_slice(escape.unwrap_or(c).encode_utf8(&mut buffer).as_bytes());
        }
    }
}

const BREAKS: &str = "it contains a delimiter, a quote or a line break, and QUOTE_STYLE is NEVER";
const TRIMMED: &str = "TRIM_SPACE = true removes its surrounding whitespace";

/// Whether TRIM_SPACE would remove any characters.
fn is_trimmed(text: &[u8]) -> bool {
    text.trim_ascii().len() < text.len()
}

#[cold]
fn not_read_back(column: &str, text: &str, why: &str) -> Error {
    Error::bad_data(format!("value '{}' of column '{column}' could not be read back: {why}", cut(text)))
        .hint("change that option, or unload as NDJSON or PARQUET, which can represent any value")
}
