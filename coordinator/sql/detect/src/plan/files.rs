//! The files of a load, as SQL statements refer to them.

use stevedore_parser::quote::{literal, split_quoted_stage};
use stevedore_types::file_format::Compression;
use stevedore_types::location::split_directory;

/// Maximum total size of the file names in one statement, in bytes.
pub const MAX_NAMES: usize = 900 << 10;
/// Maximum length of a pattern in bytes, with a margin for SQL escaping.
pub const MAX_PATTERN: usize = 4_000;

/// A set of files under a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// `@stage/` followed by the literal path prefix.
    pub location: String,
    pub choice: Choice,
}

/// Selects files in a location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Choice {
    All,
    /// Files where the rest of the path matches a regular expression.
    Pattern(String),
    /// An explicit list of paths, relative to the location.
    Named(Vec<String>),
}

impl Files {
    /// The clauses of a COPY INTO that select the files.
    pub(super) fn clauses(&self) -> Vec<String> {
        let from = format!("FROM {}", literal(&self.location));
        match &self.choice {
            Choice::All => vec![from],
            Choice::Pattern(pattern) => vec![from, format!("PATTERN = {}", literal(pattern))],
            Choice::Named(names) => {
                let names: Vec<String> = names.iter().map(|name| literal(name)).collect();
                vec![from, format!("FILES = ({})", names.join(", "))]
            }
        }
    }

    /// The name of the stage as SQL, and the path prefix in it.
    pub fn stage_and_prefix(&self) -> (&str, &str) {
        let text = self.location.trim_start_matches('@');
        match split_quoted_stage(&self.location) {
            Some((_, prefix)) => (text[..text.len() - prefix.len()].trim_end_matches('/'), prefix),
            None => text.split_once('/').unwrap_or((text, "")),
        }
    }

    /// Selects some of the files by their paths in the stage.
    pub fn only<'p>(&self, paths: impl IntoIterator<Item = &'p str>) -> Self {
        let (stage, prefix) = self.stage_and_prefix();
        let folder = prefix.trim_end_matches(|c| c != '/');
        let names = paths.into_iter().map(|path| path.strip_prefix(folder).unwrap_or(path).to_owned());
        Self { location: format!("@{stage}/{folder}"), choice: Choice::Named(names.collect()) }
    }

    /// Splits the files into groups that are small enough for [`Files::in_function`] to select completely.
    pub fn groups(&self) -> Vec<Self> {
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
        let files = |names| Self { location: self.location.clone(), choice: Choice::Named(names) };
        groups.into_iter().map(files).collect()
    }

    /// The arguments of a table function that reads the files.
    pub fn in_function(&self) -> String {
        let (location, pattern) = self.location_and_pattern();
        let pattern = pattern.map(|pattern| format!(", pattern => {}", literal(&pattern)));
        format!("location => {}{}", literal(&location), pattern.unwrap_or_default())
    }

    /// The files for functions that accept no names. A long list of names is sampled evenly.
    pub fn location_and_pattern(&self) -> (String, Option<String>) {
        let (beginning, pattern) = match &self.choice {
            Choice::All => ("", None),
            Choice::Pattern(pattern) => ("", Some(pattern.clone())),
            Choice::Named(names) => {
                // Object stores list a common prefix quickly.
                let (beginning, pattern) = pattern_of(names);
                (beginning, Some(pattern))
            }
        };
        let (stage, prefix) = self.stage_and_prefix();
        let slash = if beginning.is_empty() || prefix.is_empty() || prefix.ends_with('/') { "" } else { "/" };
        (format!("@{stage}/{prefix}{slash}{beginning}"), pattern)
    }
}

/// `.csv`, `.csv.gz`, or nothing.
pub fn extension(path: &str) -> &str {
    let (_, name) = split_directory(path);
    let last = name.rfind('.').unwrap_or(name.len());
    let is_word = |dot: &usize| name[dot + 1..last].chars().all(|c| c.is_ascii_alphabetic());
    let inner =
        name[..last].rfind('.').filter(|dot| Compression::of_path(name) != Compression::None && is_word(dot));
    &name[inner.unwrap_or(last)..]
}

/// `csv` for both `.csv` and `.csv.gz`.
pub(super) fn file_type(path: &str) -> &str {
    extension(path).split('.').nth(1).unwrap_or_default()
}

/// A regular expression for the text. It avoids `\.`, which SQL strings would double.
pub fn escaped(text: &str) -> String {
    text.split('.').map(regex::escape).collect::<Vec<_>>().join("[.]")
}

/// Whether a file is named like a Redshift manifest.
pub fn is_manifest_name(path: &str) -> bool {
    path.strip_suffix(".json").unwrap_or(path).ends_with("manifest")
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
        Files { location: "@s/in/".to_owned(), choice }
    }

    #[test]
    fn files_are_named_in_statements_as_they_are() {
        assert_eq!(files(Choice::All).clauses().join(" "), "FROM '@s/in/'");
        let pattern = files(Choice::Pattern("[^/]*\\.csv".to_owned()));
        assert_eq!(pattern.clauses().join(" "), "FROM '@s/in/' PATTERN = '[^/]*\\\\.csv'");
        assert_eq!(pattern.in_function(), "location => '@s/in/', pattern => '[^/]*\\\\.csv'");
        let named = files(Choice::Named(vec!["it's [1].csv".to_owned(), "b.csv".to_owned()]));
        assert_eq!(named.clauses().join(" "), "FROM '@s/in/' FILES = ('it''s [1].csv', 'b.csv')");
        assert_eq!(named.in_function(), r"location => '@s/in/', pattern => 'it''s \\[1\\]\\.csv|b\\.csv'");
        let one = files(Choice::Named(vec!["a.csv".to_owned()]));
        assert_eq!(one.in_function(), "location => '@s/in/a.csv', pattern => ''");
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
