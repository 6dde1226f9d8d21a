//! A table's edition: the set of defaults that its loads follow. A released edition never changes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The feature level of the second edition.
pub const LEVEL: u32 = 6;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Edition {
    /// Every table that states no edition.
    #[default]
    First = 1,
    Second = 2,
}

impl Edition {
    pub const NEWEST: Self = Self::Second;

    /// The newest edition that a cluster of this feature level has.
    pub fn newest_at(level: u32) -> Self {
        if level >= LEVEL { Self::Second } else { Self::First }
    }

    /// # Errors
    /// Invalid input, if this version does not know the edition.
    pub fn parse(number: &str) -> Result<Self> {
        match number {
            "1" => Ok(Self::First),
            "2" => Ok(Self::Second),
            _ => Err(Error::invalid(format!("there is no edition {number}; the newest is {}", Self::NEWEST))),
        }
    }

    pub fn is_first(&self) -> bool {
        *self == Self::First
    }

    /// The options of a table that is meant to load unattended, in a cluster whose newest edition this is.
    pub fn recommended_options(self) -> &'static str {
        match self {
            Self::First => {
                "STRICT = TRUE ENABLE_SCHEMA_EVOLUTION = TRUE EVOLUTION_REWRITE_LIMIT = 10000000000\n    \
                 ALLOW_FORMAT_UPGRADE = FALSE"
            }
            Self::Second => "EDITION = 2",
        }
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", *self as u32)
    }
}
