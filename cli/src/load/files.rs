//! The files of a load, as SQL statements refer to them.

use stevedore_sql::quote::literal;
use stevedore_types::file_format::FormatKind;
use stevedore_types::storage_type::StorageType;
use stevedore_types::{Error, ErrorKind};

use super::{hints, without_position};
use crate::source::format_of;

/// Maximum total size of the file names in one statement, in bytes.
pub(super) const MAX_NAMES: usize = 900 << 10;
/// Maximum length of a pattern in bytes, with a margin for SQL escaping.
pub(super) const MAX_PATTERN: usize = 4_000;

/// A set of files under a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Files {
    /// The user's arguments, for messages.
    pub(super) shown: String,
    /// `@stage/` followed by the literal path prefix.
    pub(super) location: String,
    pub(super) choice: Choice,
}

/// Selects files in a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Choice {
    All,
    /// Files where the rest of the path matches a regular expression.
    Pattern(String),
    /// An explicit list of paths, relative to the location.
    Named(Vec<String>),
}

impl Files {
    /// The format that the file extensions indicate, if they agree.
    pub(super) fn format(&self) -> Option<FormatKind> {
        let Choice::Named(names) = &self.choice else { return format_of(&self.shown) };
        let first = format_of(names.first()?)?;
        names.iter().all(|name| format_of(name) == Some(first)).then_some(first)
    }

    /// The text that follows FROM in a COPY INTO.
    pub(super) fn in_copy(&self) -> String {
        let location = literal(&self.location);
        match &self.choice {
            Choice::All => location,
            Choice::Pattern(pattern) => format!("{location} PATTERN = {}", literal(pattern)),
            Choice::Named(names) => {
                let names: Vec<String> = names.iter().map(|name| literal(name)).collect();
                format!("{location} FILES = ({})", names.join(", "))
            }
        }
    }

    /// An HTTP URL is itself the stage, so there is no directory to list.
    pub(super) fn is_listable(&self) -> bool {
        !matches!(StorageType::of_uri(&self.shown), Ok(StorageType::Http | StorageType::Https))
    }

    /// The name of the stage, and the path prefix in it.
    pub(super) fn stage_and_prefix(&self) -> (&str, &str) {
        self.location.trim_start_matches('@').split_once('/').unwrap_or_default()
    }

    /// Selects some of the files by their paths in the stage.
    pub(super) fn only<'p>(&self, paths: impl IntoIterator<Item = &'p str>) -> Self {
        let (stage, prefix) = self.stage_and_prefix();
        let folder = prefix.trim_end_matches(|c| c != '/');
        let names = paths.into_iter().map(|path| path.strip_prefix(folder).unwrap_or(path).to_owned());
        Self {
            shown: self.shown.clone(),
            location: format!("@{stage}/{folder}"),
            choice: Choice::Named(names.collect()),
        }
    }

    /// Splits the files into groups that are small enough for [`Files::in_function`] to select completely.
    pub(super) fn groups(&self) -> Vec<Self> {
        let Choice::Named(names) = &self.choice else { return vec![self.clone()] };
        let mut groups: Vec<Vec<String>> = Vec::new();
        let mut bytes = 0;
        for name in names {
            let own = regex::escape(name).len() + 1;
            bytes += own;
            match groups.last_mut() {
                Some(group) if bytes <= MAX_PATTERN => group.push(name.clone()),
                _ => {
                    groups.push(vec![name.clone()]);
                    bytes = own;
                }
            }
        }
        let (shown, location) = (&self.shown, &self.location);
        let files =
            |names| Self { shown: shown.clone(), location: location.clone(), choice: Choice::Named(names) };
        groups.into_iter().map(files).collect()
    }

    /// Converts the error of a table function on these files into one for the user.
    pub(super) fn query_error(&self, error: Error) -> Error {
        let is_missing_bucket = error.hint_text() == Some(stevedore_storage::MISSING_BUCKET_HINT);
        if error.kind() == ErrorKind::NotFound && !is_missing_bucket {
            self.not_found()
        } else {
            hints::error_with_flags(without_position(error))
        }
    }

    pub(super) fn not_found(&self) -> Error {
        Error::not_found(format!("no file matches '{}' (empty files are ignored)", self.shown))
            .hint("the path is resolved on the server")
    }

    /// The arguments of a table function that reads the files. Such functions accept only a pattern, so a long list of names is
    /// sampled evenly.
    pub(super) fn in_function(&self) -> String {
        let (beginning, pattern) = match &self.choice {
            Choice::All => ("", None),
            Choice::Pattern(pattern) => ("", Some(pattern.clone())),
            Choice::Named(names) => {
                // Object stores list a common prefix quickly.
                let (beginning, pattern) = pattern_of(names);
                (beginning, Some(pattern))
            }
        };
        let pattern = pattern.map(|pattern| format!(", pattern => {}", literal(&pattern)));
        let location = literal(&format!("{}{beginning}", self.location));
        format!("location => {location}{}", pattern.unwrap_or_default())
    }
}

/// Returns the common prefix of the names and a pattern for their remainders. If the pattern would be too long, it covers an
/// evenly spaced sample.
fn pattern_of(names: &[String]) -> (&str, String) {
    let first = names.first().map_or("", String::as_str);
    let mut beginning = first;
    for name in names {
        while !name.starts_with(beginning) {
            beginning = beginning.char_indices().next_back().map_or("", |(last, _)| &beginning[..last]);
        }
    }
    let mut step = 1;
    loop {
        let some = names.iter().step_by(step).filter_map(|name| name.strip_prefix(beginning));
        let some: Vec<String> = some.map(regex::escape).collect();
        let pattern = some.join("|");
        if pattern.len() <= MAX_PATTERN || some.len() <= 1 {
            return (beginning, pattern);
        }
        step *= 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(choice: Choice) -> Files {
        Files { shown: "in/*.csv".to_owned(), location: "@s/in/".to_owned(), choice }
    }

    #[test]
    fn files_are_named_in_statements_as_they_are() {
        assert_eq!(files(Choice::All).in_copy(), "'@s/in/'");
        let pattern = files(Choice::Pattern("[^/]*\\.csv".to_owned()));
        assert_eq!(pattern.in_copy(), "'@s/in/' PATTERN = '[^/]*\\\\.csv'");
        assert_eq!(pattern.in_function(), "location => '@s/in/', pattern => '[^/]*\\\\.csv'");
        let named = files(Choice::Named(vec!["it's [1].csv".to_owned(), "b.csv".to_owned()]));
        assert_eq!(named.in_copy(), "'@s/in/' FILES = ('it''s [1].csv', 'b.csv')");
        assert_eq!(named.in_function(), r"location => '@s/in/', pattern => 'it''s \\[1\\]\\.csv|b\\.csv'");
        let one = files(Choice::Named(vec!["a.csv".to_owned()]));
        assert_eq!(one.in_function(), "location => '@s/in/a.csv', pattern => ''");
    }

    #[test]
    fn names_that_agree_say_the_format() {
        let named = |names: &[&str]| files(Choice::Named(names.iter().map(|&name| name.into()).collect()));
        assert_eq!(named(&["a.tsv", "b.tsv.gz"]).format(), Some(FormatKind::Tsv));
        assert_eq!(named(&["a.tsv", "b.csv"]).format(), None);
        assert_eq!(files(Choice::All).format(), Some(FormatKind::Csv));
    }

    #[test]
    fn groups_select_every_name() {
        let names: Vec<String> = (0..2_000).map(|n| format!("{n}.part.csv")).collect();
        let mut selected = Vec::new();
        for group in files(Choice::Named(names.clone())).groups() {
            let Choice::Named(own) = group.choice else { panic!("{group:?}") };
            assert_eq!(pattern_of(&own).1.split('|').count(), own.len());
            selected.extend(own);
        }
        assert_eq!(selected, names);
    }

    #[test]
    fn of_many_names_some_are_looked_at() {
        let names: Vec<String> = (0..10_000).map(|n| format!("part-{n:05}.csv")).collect();
        let (beginning, pattern) = pattern_of(&names);
        assert_eq!(beginning, "part-0");
        assert!(pattern.len() <= MAX_PATTERN && pattern.len() > MAX_PATTERN / 3, "{}", pattern.len());
        assert!(pattern.starts_with("0000\\.csv|") && pattern.contains("|9"), "{pattern}");
    }
}
