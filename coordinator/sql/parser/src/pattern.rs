//! PATTERN: a regular expression that must match a whole path.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use regex::Regex;
use stevedore_types::{Result, path_pattern};

const MAX_REMEMBERED: usize = 8_192;
const MAX_REMEMBERED_BYTES: usize = 1_024;

/// Compiles a PATTERN; the result matches only whole paths.
///
/// # Errors
/// Invalid input, if the expression is invalid or too large.
pub fn compile(pattern: &str) -> Result<Regex> {
    path_pattern::compile("PATTERN", pattern)
}

/// Remembers valid patterns: compiling one can take milliseconds, and every pipe's statement is parsed every few seconds.
pub(crate) fn check(pattern: &str) -> Result<()> {
    static VALID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let valid = || VALID.lock().unwrap_or_else(PoisonError::into_inner);
    if valid().contains(pattern) {
        return Ok(());
    }
    compile(pattern)?;
    let mut valid = valid();
    if valid.len() >= MAX_REMEMBERED {
        valid.clear();
    }
    valid.extend((pattern.len() <= MAX_REMEMBERED_BYTES).then(|| pattern.to_owned()));
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn a_pattern_matches_whole_paths_only() {
        let regex = compile("a|b.*[.]csv").unwrap();
        assert!(regex.is_match("bx.csv") && regex.is_match("a"));
        assert!(!regex.is_match("a.csv") && !regex.is_match("xa") && !regex.is_match("bx.csv.gz"));
    }

    #[test]
    fn wrong_and_huge_patterns_are_refused() {
        assert!(compile("*.csv").unwrap_err().to_string().contains("option PATTERN"));
        assert!(compile("a)(b").is_err());
        assert!(compile(&"a".repeat(5000)).unwrap_err().to_string().contains("4096"));
        assert!(compile("(?:a{1000}){1000}").is_err());
    }
}
