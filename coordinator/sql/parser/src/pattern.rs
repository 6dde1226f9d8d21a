//! PATTERN: a regular expression that must match a whole path.

use regex::Regex;
use stevedore_types::{Result, path_pattern};

/// Compiles a PATTERN; the result matches only whole paths.
///
/// # Errors
/// Invalid input, if the expression is invalid or too large.
pub fn compile(pattern: &str) -> Result<Regex> {
    path_pattern::compile("PATTERN", pattern)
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
