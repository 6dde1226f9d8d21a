//! The glob of `--tables`, which finds a table's name in a path, and selects the files of one table.

use regex::Regex;
use stevedore_detect::plan::escaped;
use stevedore_types::diagnostic::Code;
use stevedore_types::location::split_directory;
use stevedore_types::{Error, Result};

use crate::load::remedies::client_text;
use crate::source::{GLOB, expression};

pub(crate) const PLACEHOLDER: &str = "{table}";
const EXAMPLES: &str = "use '{table}.csv' for a file per table, or '{table}/' for a directory per table";

/// A glob with one `{table}`. With a trailing slash, it matches everything in the directory.
#[derive(Debug, Clone)]
pub(crate) struct TablePattern {
    before: String,
    after: String,
    regex: Regex,
}

/// The files of one table. The default is every file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Selection {
    /// Relative to the source. Empty, or with a trailing slash.
    pub(crate) directory: String,
    /// The literal beginning of the paths in the directory.
    pub(crate) prefix: String,
    /// A regular expression for what follows the prefix. `None` matches everything.
    pub(crate) rest: Option<String>,
}

impl Selection {
    /// The PATTERN for the paths in the directory, unless all of them belong to the table.
    pub(crate) fn pattern(&self) -> Option<String> {
        self.rest.as_ref().map(|rest| escaped(&self.prefix) + rest)
    }
}

impl TablePattern {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let invalid =
            |problem: &str| Error::invalid(client_text!("`--tables '{}'` {}", text, problem)).hint(EXAMPLES);
        let parts: Vec<&str> = text.trim_start_matches("./").split(PLACEHOLDER).collect();
        let [before, after] = parts[..] else {
            return Err(invalid("must contain {table} exactly once"));
        };
        if text.starts_with('/') || text.contains("//") || text.split('/').any(|part| part == "..") {
            return Err(invalid("must be a path below the source directory"));
        }
        let (Ok(head), Ok(tail)) = (expression(before), tail_expression(after)) else {
            return Err(invalid("has an unclosed [ or {"));
        };
        // The name is as long as possible. A shorter one could merge order_items with order or with line_items.
        let regex = Regex::new(&format!("(?s)^(?U:{head})([^/]+){tail}$"))
            .map_err(|_| invalid("is not a valid glob"))?;
        Ok(Self { before: before.to_owned(), after: after.to_owned(), regex })
    }

    /// The part of the path that `{table}` matches.
    pub(super) fn name_in<'p>(&self, path: &'p str) -> Option<&'p str> {
        Some(self.regex.captures(path)?.get(1)?.as_str())
    }

    pub(super) fn is_directory(&self) -> bool {
        self.after.ends_with('/')
    }

    /// The glob with a name in place of `{table}`, for messages.
    pub(super) fn display_with(&self, name: &str) -> String {
        format!("{}{name}{}", self.before, self.after)
    }

    /// Wildcards in `name` are ordinary characters.
    pub(super) fn selection(&self, name: &str) -> Result<Selection> {
        let (literal, rest) = if let Some(wildcard) = self.before.find(GLOB) {
            let (literal, glob) = self.before.split_at(wildcard);
            let rest = format!("{}{}{}", expression(glob)?, escaped(name), tail_expression(&self.after)?);
            (literal.to_owned(), Some(rest))
        } else if let Some(wildcard) = self.after.find(GLOB) {
            let (literal, glob) = self.after.split_at(wildcard);
            (format!("{}{name}{literal}", self.before), Some(tail_expression(glob)?))
        } else {
            (self.display_with(name), (!self.is_directory()).then(String::new))
        };
        let (directory, prefix) = split_directory(&literal);
        Ok(Selection { directory: directory.to_owned(), prefix: prefix.to_owned(), rest })
    }

    /// The error for a listing in which no file matches.
    pub(super) fn no_match(&self, example: Option<&str>) -> Error {
        let found = example.map_or("the directory does not exist, or has no data files".to_owned(), |path| {
            format!("one file is '{path}'")
        });
        Error::not_found(client_text!(
            "no file matches `--tables '{}'`; {}",
            self.display_with(PLACEHOLDER),
            found
        ))
        .diagnosed(Code::NO_MATCHING_FILE)
        .hint(EXAMPLES)
    }
}

fn tail_expression(glob: &str) -> Result<String> {
    Ok(expression(glob)? + if glob.ends_with('/') { ".*" } else { "" })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_path_gives_the_name_the_directory_and_the_pattern() {
        for (glob, path, name, directory, expected) in [
            ("{table}.csv", "a.b.csv", "a.b", "", Some("a[.]b[.]csv")),
            ("./{table}.csv", "a[1]*.csv", "a[1]*", "", Some(r"a\[1\]\*[.]csv")),
            ("{table}/", "orders/day=1/a.csv", "orders", "orders/", None),
            ("db/public.{table}/*.gz", "db/public.t/1.gz", "t", "db/public.t/", Some(r"[^/]*\.gz")),
            ("{table}_*", "order_items_1", "order_items", "", Some("order_items_[^/]*")),
            ("*_{table}", "1_order_items", "order_items", "", Some("[^/]*_order_items")),
            ("in/*/{table}/", "in/2026/a+b/x/1", "a+b", "in/", Some(r"[^/]*/a\+b/.*")),
        ] {
            let pattern = TablePattern::parse(glob).unwrap();
            assert_eq!(pattern.name_in(path), Some(name), "{glob}");
            let selection = pattern.selection(name).unwrap();
            assert_eq!(selection.directory, directory, "{glob}");
            assert_eq!(selection.pattern().as_deref(), expected, "{glob}");
        }
    }

    #[test]
    fn a_malformed_pattern_is_refused() {
        for (glob, problem) in [
            ("*.csv", "exactly once"),
            ("{table}/{table}.csv", "exactly once"),
            ("/{table}/", "below the source"),
            ("../{table}/", "below the source"),
            ("s3://b/{table}/", "below the source"),
            ("{a,{table}}", "unclosed"),
            ("{table}[z-a]", "not a valid glob"),
        ] {
            let error = TablePattern::parse(glob).unwrap_err();
            assert!(error.message().contains(problem), "{glob}: {error}");
        }
    }
}
