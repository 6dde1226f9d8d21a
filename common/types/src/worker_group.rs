//! Worker groups: named sets of workers, which SQL calls a WAREHOUSE.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// The group of workers that do not specify one.
const DEFAULT: &str = "default";
/// Maximum length of a name, in bytes.
const MAX_BYTES: usize = 63;

/// The name of a group, in lower case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WorkerGroup(String);

impl WorkerGroup {
    /// Parses a group name, ignoring case.
    ///
    /// # Errors
    /// Invalid input, if the name is not valid.
    pub fn parse(text: &str) -> Result<Self> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        let begins = text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
        if begins && text.len() <= MAX_BYTES && text.chars().all(is_part) {
            return Ok(Self(text.to_ascii_lowercase()));
        }
        let shown: String = text.chars().take(MAX_BYTES).collect();
        let cut = if shown.len() < text.len() { "…" } else { "" };
        Err(Error::invalid(format!("'{shown}{cut}' is not a valid worker group name"))
            .hint(format!("a name {}", Self::RULE)))
    }

    /// The naming rule, as a sentence fragment for messages.
    pub const RULE: &str = "has 1 to 63 letters, digits, _ and -, and begins with a letter, a digit or _";

    /// Parses the name in a protocol message, where the empty string means the default group.
    ///
    /// # Errors
    /// As [`WorkerGroup::parse`].
    pub fn of_message(text: &str) -> Result<Self> {
        if text.is_empty() { Ok(Self::default()) } else { Self::parse(text) }
    }

    /// Whether this is the default group, which always exists.
    pub fn is_default(&self) -> bool {
        self.0 == DEFAULT
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for WorkerGroup {
    fn default() -> Self {
        Self(DEFAULT.to_owned())
    }
}

impl fmt::Display for WorkerGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_name_is_like_an_identifier_and_in_any_case_the_same() {
        let long = "a".repeat(MAX_BYTES);
        for name in ["etl", "ETL_2", "_x", "2nd-floor", &long] {
            assert_eq!(WorkerGroup::parse(name).unwrap().as_str(), name.to_lowercase());
        }
        let too_long = "a".repeat(MAX_BYTES + 1);
        for name in ["", "-a", "a b", "a.b", "größe", "a'", "a\n", &too_long] {
            let error = WorkerGroup::parse(name).unwrap_err();
            assert!(error.to_string().contains("is not a valid worker group name"), "{name}: {error}");
        }
    }

    #[test]
    fn the_default_group_is_what_nobody_names() {
        assert!(WorkerGroup::parse("Default").unwrap().is_default());
        assert!(WorkerGroup::of_message("").unwrap().is_default());
        assert!(!WorkerGroup::of_message("etl").unwrap().is_default());
        assert_eq!(WorkerGroup::default().to_string(), "default");
    }
}
