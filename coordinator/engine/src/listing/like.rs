//! The patterns of SHOW … LIKE.

use regex::Regex;
use stevedore_types::{Error, Result};

/// Case-insensitive LIKE with `%` and `_`.
pub(crate) struct Like(Option<Regex>);

impl Like {
    /// Matches every name.
    pub(crate) fn all() -> Self {
        Self(None)
    }

    pub(crate) fn new(pattern: Option<&str>) -> Result<Self> {
        let Some(pattern) = pattern else { return Ok(Self(None)) };
        let mut regex = String::from("(?is)^");
        for c in pattern.chars() {
            match c {
                '%' => regex.push_str(".*"),
                '_' => regex.push('.'),
                c => regex.push_str(&regex::escape(c.encode_utf8(&mut [0; 4]))),
            }
        }
        regex.push('$');
        Regex::new(&regex)
            .map(|regex| Self(Some(regex)))
            .map_err(|_| Error::invalid(format!("the LIKE pattern '{pattern}' is too long")))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|regex| regex.is_match(name))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_in_any_case() {
        let like = Like::new(Some("a%_c.d")).unwrap();
        assert!(like.matches("ABc.D") && like.matches("a\nxxc.d"));
        assert!(!like.matches("ac.d") && !like.matches("abcxd") && !like.matches("abc.de"));
        assert!(Like::new(None).unwrap().matches("anything") && Like::all().matches(""));
    }
}
