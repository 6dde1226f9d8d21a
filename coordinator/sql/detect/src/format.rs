//! The file format of a load, as SQL.
//!
//! Takes the user's options or the result of format detection, and returns the options of a FILE_FORMAT. The server
//! validates the options with the statement.

use serde::{Deserialize, Serialize};
pub use stevedore_types::diagnostic::setting::options;
use stevedore_types::file_format::{FormatKind, Records};
use stevedore_types::{Error, Result, flattening};

/// Whether the first record of CSV and TSV files names the columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Header {
    /// Detected from the files.
    #[default]
    Auto,
    Yes,
    No,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatOptions {
    pub kind: FormatKind,
    /// The options other than TYPE, with names in upper case and values as written.
    options: Vec<(String, String)>,
}

impl FormatOptions {
    /// Parses a list of options. `kind` applies if the list has no TYPE. Returns `None` if neither gives a type.
    ///
    /// # Errors
    /// Invalid input for a malformed list or an unknown TYPE.
    pub fn parse(text: &str, kind: Option<FormatKind>) -> Result<Option<Self>> {
        let found = options(without_parentheses(text)).ok_or_else(|| {
            Error::invalid(format!("invalid format options '{text}': expected a list of NAME = value"))
        })?;
        let mut kind = kind;
        let mut others: Vec<(String, String)> = Vec::new();
        for (name, value) in found {
            match name.as_str() {
                "TYPE" => kind = Some(FormatKind::parse("TYPE", value.trim_matches('\''))?),
                _ => {
                    // A flag that is added to a command overrides the earlier ones.
                    others.retain(|(known, _)| *known != name);
                    others.push((name, value.to_owned()));
                }
            }
        }
        Ok(kind.map(|kind| Self { kind, options: others }))
    }

    /// A format without options.
    pub(crate) fn of_kind(kind: FormatKind) -> Self {
        Self { kind, options: Vec::new() }
    }

    pub fn has_option(&self, option: &str) -> bool {
        self.get(option).is_some()
    }

    /// The value of an option, as SQL.
    pub fn get(&self, option: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == option).map(|(_, value)| value.as_str())
    }

    /// FIELD_DELIMITER as SQL, or its default.
    pub(crate) fn delimiter(&self) -> &str {
        self.get("FIELD_DELIMITER").unwrap_or(if self.kind == FormatKind::Tsv { "'\\t'" } else { "','" })
    }

    /// SKIP_HEADER as SQL, or its default.
    pub fn skipped_lines(&self) -> &str {
        self.get("SKIP_HEADER").unwrap_or("0")
    }

    /// Whether rows may have any number of fields.
    pub fn allows_ragged_rows(&self) -> bool {
        self.get("ERROR_ON_COLUMN_COUNT_MISMATCH").is_some_and(|value| value.eq_ignore_ascii_case("false"))
    }

    /// Validates the options as the server would.
    pub fn check(&self) -> Result<()> {
        stevedore_parser::parse(&format!("CREATE FILE FORMAT f {}", self.shown())).map(drop)
    }

    /// The same options for another type.
    pub(crate) fn with_kind(&self, kind: FormatKind) -> Self {
        Self { kind, options: self.options.clone() }
    }

    /// Keeps only the named options.
    pub(crate) fn only(&self, names: &[&str]) -> Self {
        let options = self.options.iter().filter(|(name, _)| names.contains(&name.as_str()));
        Self { kind: self.kind, options: options.cloned().collect() }
    }

    /// Applies [`Self::or`] to each option of `other`.
    pub(crate) fn or_all(self, other: &Self) -> Self {
        other.options.iter().fold(self, |format, (name, value)| format.or(name, value))
    }

    /// Whether it has every option of `other`, with the same value.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        other.options.iter().all(|option| self.options.contains(option))
    }

    pub(crate) fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.has_option(name))
    }

    /// Sets an option unless it is already set, or the type does not have it.
    pub fn or(mut self, option: &str, value: &str) -> Self {
        if !self.has_option(option) && self.kind.traits().options.contains(&option) {
            self.options.push((option.to_owned(), value.to_owned()));
        }
        self
    }

    pub fn without(mut self, option: &str) -> Self {
        self.options.retain(|(name, _)| name != option);
        self
    }

    /// Whether the first record names the columns.
    pub fn has_header(&self) -> bool {
        let mut options = self.options.iter();
        options.any(|(name, value)| name == "PARSE_HEADER" && value.eq_ignore_ascii_case("true"))
    }

    pub fn flattens_objects(&self) -> bool {
        self.get(flattening::OPTION)
            .is_some_and(|value| value.trim_matches('\'').eq_ignore_ascii_case("true"))
    }

    /// Applies the user's `--header` choice.
    pub fn with_header(self, header: Header) -> Self {
        let value = match header {
            Header::Auto => return self,
            Header::Yes => "true",
            Header::No => "false",
        };
        self.without("PARSE_HEADER").or("PARSE_HEADER", value)
    }

    /// Merges the options detected in two files. Returns `None` if they conflict.
    pub(crate) fn merged(mut self, other: Self) -> Option<Self> {
        if self.kind != other.kind {
            self.kind = match (self.kind, other.kind) {
                // The JSON type also reads NDJSON.
                (FormatKind::Json, FormatKind::Ndjson) | (FormatKind::Ndjson, FormatKind::Json) => {
                    FormatKind::Json
                }
                _ => return None,
            };
        }
        for (name, value) in other.options {
            match self.options.iter_mut().find(|(known, _)| *known == name) {
                Some((_, known)) if *known != value => *known = merged_value(&name, known, &value)?,
                Some(_) => {}
                None => self.options.push((name, value)),
            }
        }
        let thousands = self.get("THOUSANDS_SEPARATOR");
        (thousands.is_none() || thousands != self.get("DECIMAL_SEPARATOR")).then_some(self)
    }

    /// The options as SQL, exactly as they were given.
    pub fn shown(&self) -> String {
        format!("TYPE = {}{}", self.kind, self.listed())
    }

    /// The options other than TYPE, each after a space.
    pub(crate) fn listed(&self) -> String {
        self.options.iter().map(|(name, value)| format!(" {name} = {value}")).collect()
    }

    /// The options as SQL, for a query on files, in which a missing field is NULL.
    pub fn in_sql(&self) -> String {
        let missing = match self.kind.traits().records {
            _ if self.has_option("MISSING_FIELD_AS") => "",
            Records::Delimited if !self.has_header() => "",
            Records::Json => " MISSING_FIELD_AS = NULL",
            Records::Delimited | Records::Columns => " MISSING_FIELD_AS = FIELD_DEFAULT",
        };
        format!("{}{missing}", self.shown())
    }
}

fn without_parentheses(list: &str) -> &str {
    let list = list.trim();
    list.strip_circumfix('(', ')').unwrap_or(list).trim()
}

/// Joins the values of two `--format-options` flags.
pub fn join_options(first: &str, second: &str) -> String {
    format!("{} {}", without_parentheses(first), without_parentheses(second))
}

/// Joins two strings, or two lists, into one.
fn joined(first: &str, separator: &str, second: &str) -> Option<String> {
    let (start, end) = (first.strip_suffix(['\'', ')'])?, second.strip_prefix(['\'', '('])?);
    Some(format!("{start}{separator}{end}"))
}

/// The value of an option that reads two files for which different values were detected.
fn merged_value(option: &str, first: &str, second: &str) -> Option<String> {
    let widths = |list| -> Vec<u64> {
        without_parentheses(list).split(',').filter_map(|width| width.trim().parse().ok()).collect()
    };
    match option {
        "FOOTER_PATTERN" | "NULL_IF" if first.contains(second.get(1..second.len() - 1)?) => {
            Some(first.to_owned())
        }
        "FOOTER_PATTERN" => joined(first, "|", second),
        "NULL_IF" => joined(first, ", ", second),
        // Detected widths depend on the values. FIELD_GAP rejects any row that the chosen ones would cut.
        "FIELD_WIDTHS" if widths(first).len() == widths(second).len() => {
            [first, second].into_iter().max_by_key(|list| widths(list).iter().sum::<u64>()).map(str::to_owned)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(text: &str) -> FormatOptions {
        FormatOptions::parse(text, Some(FormatKind::Csv)).unwrap().unwrap()
    }

    #[test]
    fn options_are_split_regardless_of_string_contents() {
        let options =
            parse("(type = tsv, Null_Display = 'a '' = \\' b' NULL_IF=('x)', 'y') trim_space => true)");
        let shown = "TYPE = TSV NULL_DISPLAY = 'a '' = \\' b' NULL_IF = ('x)', 'y') TRIM_SPACE = true";
        assert_eq!(options.in_sql(), shown);
        for text in ["x", "x =", "= 1", "a = 'b", "a = ('b'", "; DROP TABLE t"] {
            assert!(FormatOptions::parse(text, None).is_err(), "{text}");
        }
        assert_eq!(FormatOptions::parse("", None).unwrap(), None);
    }

    #[test]
    fn missing_fields_are_null_unless_the_user_says_otherwise() {
        assert_eq!(parse("TYPE = JSON").in_sql(), "TYPE = JSON MISSING_FIELD_AS = NULL");
        assert_eq!(
            parse("TYPE = JSON missing_field_as = ERROR").in_sql(),
            "TYPE = JSON MISSING_FIELD_AS = ERROR"
        );
        assert_eq!(parse("SKIP_HEADER = 1").in_sql(), "TYPE = CSV SKIP_HEADER = 1");
        let headed = "TYPE = CSV PARSE_HEADER = true MISSING_FIELD_AS = FIELD_DEFAULT";
        assert_eq!(parse("PARSE_HEADER = FALSE").with_header(Header::Yes).in_sql(), headed);
        assert_eq!(
            parse("PARSE_HEADER = true").with_header(Header::No).in_sql(),
            "TYPE = CSV PARSE_HEADER = false"
        );
    }

    #[test]
    fn files_that_show_different_options_are_read_with_all_of_them() {
        let merged = |a: &str, b: &str| parse(a).merged(parse(b)).map(|options| options.shown());
        let both = merged("PARSE_HEADER = true", "PARSE_HEADER = true DATE_ORDER = DMY");
        assert_eq!(both.as_deref(), Some("TYPE = CSV PARSE_HEADER = true DATE_ORDER = DMY"));
        assert_eq!(merged("FIELD_DELIMITER = ';'", "FIELD_DELIMITER = '|'"), None);
        assert_eq!(merged("TYPE = NDJSON", "TYPE = JSON").as_deref(), Some("TYPE = JSON"));
        assert_eq!(merged("TYPE = NDJSON", "TYPE = CSV"), None);
        assert_eq!(merged("TYPE = JSON", "TYPE = XML"), None);
        assert_eq!(merged("THOUSANDS_SEPARATOR = ','", "DECIMAL_SEPARATOR = ','"), None);
        let both = merged("NULL_IF = ('-') FOOTER_PATTERN = 'a'", "NULL_IF = ('n') FOOTER_PATTERN = 'b'");
        assert_eq!(both.as_deref(), Some("TYPE = CSV NULL_IF = ('-', 'n') FOOTER_PATTERN = 'a|b'"));
    }
}
