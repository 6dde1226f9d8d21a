//! Decides from its path whether a file is data. Loads, pipes, queries, VERIFY and the clients all use this rule.

use regex::Regex;
use regex_automata::Anchored;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::util::{start, syntax};

use crate::location::{can_be_named, is_hidden, is_temporary, refuse_table_directory};
use crate::store_kind::StoreKind;
use crate::{Error, Result};

const MAX_PATTERN_PROGRAM: usize = 4 << 20;

/// PATTERN: a regular expression that must match the whole of the path after `@stage/path`.
#[derive(Debug, Clone)]
pub struct StagePattern(Regex);

impl StagePattern {
    /// Compiles a PATTERN.
    ///
    /// # Errors
    /// Invalid input, describing the error in the expression.
    pub fn new(pattern: &str) -> Result<Self> {
        regex::RegexBuilder::new(&format!("^(?:{pattern})$"))
            .size_limit(MAX_PATTERN_PROGRAM)
            .dot_matches_new_line(true)
            .build()
            .map(Self)
            .map_err(|e| {
                let reason = e.to_string();
                let reason =
                    reason.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
                Error::invalid(format!("invalid PATTERN '{pattern}': {reason}"))
                    .hint("PATTERN is a regular expression, as in '.*[.]csv'")
            })
    }

    /// The empty pattern selects only the file whose name is the prefix.
    pub fn is_empty(&self) -> bool {
        self.0.as_str() == "^(?:)$"
    }

    /// Whether the pattern matches `rest`, the part of a path after the prefix. If the prefix has no trailing slash, `rest` may
    /// start with one, which the expression may omit.
    pub fn matches(&self, rest: &str) -> bool {
        self.0.is_match(rest) || rest.strip_prefix('/').is_some_and(|rest| self.0.is_match(rest))
    }

    /// Whether [`Self::matches`] may be true for a text with this beginning. It is true if that cannot be decided.
    fn may_match_beginning(&self, beginning: &str) -> bool {
        let mut forms = [beginning].into_iter().chain(beginning.strip_prefix('/'));
        forms.any(|form| self.rules_out(form) != Some(true))
    }

    fn rules_out(&self, beginning: &str) -> Option<bool> {
        let syntax = syntax::Config::new().dot_matches_new_line(true);
        let automaton = DFA::builder().syntax(syntax).build(self.0.as_str()).ok()?;
        let mut cache = automaton.create_cache();
        let mut state =
            automaton.start_state(&mut cache, &start::Config::new().anchored(Anchored::Yes)).ok()?;
        for byte in beginning.bytes() {
            state = automaton.next_state(&mut cache, state, byte).ok()?;
        }
        Some(state.is_dead())
    }
}

/// Why a file is not selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// It does not match the prefix or PATTERN.
    Unmatched,
    /// Its name cannot be used in a request.
    Unnameable,
    Hidden,
    /// Its name shows that it is still being written.
    Temporary,
}

/// Selects the data files under a prefix.
#[derive(Debug, Clone)]
pub struct FileSelector {
    store_kind: StoreKind,
    prefix: String,
    pattern: Option<StagePattern>,
    is_continuous: bool,
}

impl FileSelector {
    pub fn new(store_kind: StoreKind, prefix: &str, pattern: Option<StagePattern>) -> Self {
        Self { store_kind, prefix: prefix.to_owned(), pattern, is_continuous: false }
    }

    /// For a location that is watched. Such a load meets every unfinished file, so it skips all temporary names.
    #[must_use]
    pub fn continuous(self) -> Self {
        Self { is_continuous: true, ..self }
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    pub fn has_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    pub fn selects(&self, path: &str) -> bool {
        self.exclusion(path).is_none()
    }

    /// Whether it may select a file in or below a directory, whose path ends with a slash.
    pub fn may_select_in(&self, directory: &str) -> bool {
        let Some(rest) = directory.strip_prefix(&self.prefix) else {
            return self.prefix.starts_with(directory);
        };
        !is_hidden(&self.prefix, directory)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.may_match_beginning(rest))
    }

    pub fn exclusion(&self, path: &str) -> Option<Exclusion> {
        let matches = |rest| self.pattern.as_ref().is_none_or(|pattern| pattern.matches(rest));
        match path.strip_prefix(&self.prefix).is_some_and(matches) {
            true => self.exclusion_of_match(path),
            false => Some(Exclusion::Unmatched),
        }
    }

    /// For a path that is known to match the prefix and PATTERN.
    pub fn exclusion_of_match(&self, path: &str) -> Option<Exclusion> {
        if !can_be_named(self.store_kind, path) {
            Some(Exclusion::Unnameable)
        } else if is_hidden(&self.prefix, path) {
            Some(Exclusion::Hidden)
        } else if is_temporary(path) && (self.is_continuous || !self.may_be_final(path)) {
            Some(Exclusion::Temporary)
        } else {
            None
        }
    }

    /// A temporary ending may be part of a final name if the statement asks for the file, or if it follows no extension, as in
    /// `export.0001.part`.
    fn may_be_final(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or(path);
        let stem = name.strip_suffix('~').or_else(|| Some(name.rsplit_once('.')?.0)).unwrap_or(name);
        let has_extension = stem.split('.').skip(1).any(|part| part.starts_with(char::is_alphabetic));
        self.has_pattern() || path == self.prefix || !has_extension
    }

    /// Checks any path under the prefix, whether or not it is selected.
    ///
    /// # Errors
    /// Not supported for the metadata of a table, unless a PATTERN selects the files.
    pub fn refuse_table_directory(&self, path: &str) -> Result<()> {
        if self.has_pattern() { Ok(()) } else { refuse_table_directory(&self.prefix, path) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn selector(prefix: &str, pattern: Option<&str>) -> FileSelector {
        FileSelector::new(StoreKind::S3, prefix, pattern.map(|pattern| StagePattern::new(pattern).unwrap()))
    }

    #[test]
    fn every_route_excludes_the_same_files() {
        for (path, expected) in [
            ("in/a.csv", None),
            ("out/a.csv", Some(Exclusion::Unmatched)),
            ("in/../a.csv", Some(Exclusion::Unnameable)),
            ("in/_SUCCESS", Some(Exclusion::Hidden)),
            ("in/a.csv.part", Some(Exclusion::Temporary)),
            ("in/a.csv.5f3a.partial", Some(Exclusion::Temporary)),
            ("in/a.csv~", Some(Exclusion::Temporary)),
        ] {
            assert_eq!(selector("in/", None).exclusion(path), expected, "{path}");
            assert_eq!(selector("in/", None).continuous().exclusion(path), expected, "{path}");
        }
    }

    #[test]
    fn a_directory_is_out_of_reach_only_if_no_name_in_it_is_selected() {
        for (prefix, pattern, directory, expected) in [
            ("in/", None, "done/", false),
            ("in/", None, "in/", true),
            ("in/", None, "in/done/", true),
            ("in/", None, "in/_done/", false),
            ("in/", None, "", true),
            ("in", None, "in_done/", true),
            ("done/orders/", None, "done/", true),
            ("", Some(".*[.]csv"), "done/", true),
            ("", Some("[^/]*[.]csv"), "done/", false),
            ("", Some("(orders|items)/.*"), "done/", false),
            ("", Some("(?i)DONE/a"), "done/", true),
            ("in", Some("done/.*"), "in/done/", true),
            ("", Some(r"\bdone\b.*"), "done/", true),
        ] {
            let may_select = selector(prefix, pattern).may_select_in(directory);
            assert_eq!(may_select, expected, "{prefix} {pattern:?} {directory}");
        }
    }

    #[test]
    fn a_single_load_takes_temporary_names_that_may_be_final() {
        for (selector, path) in [
            (selector("", None), "v1.x/export.0001.part"),
            (selector("a.csv.tmp", None), "a.csv.tmp"),
            (selector("", Some(".*tmp")), "a.csv.tmp"),
        ] {
            assert!(selector.selects(path), "{path}");
            assert!(!selector.continuous().selects(path), "{path}");
        }
    }
}
