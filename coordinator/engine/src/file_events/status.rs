//! The statuses of the file search, and the file states that they imply.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_types::file_fate::FileFate;
use strum::{IntoStaticStr, VariantArray};

/// What became of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum FileStatus {
    /// A pipe will load it, or try again.
    Pending,
    /// Its load has not committed yet.
    Loading,
    Loaded,
    /// Some of its rows were rejected.
    PartiallyLoaded,
    /// An error prevented all of its rows from being loaded.
    Rejected,
    /// REVERT removed its rows, and later loads skip this version.
    Reverted,
    /// ON_CHANGE = REPLACE or REVERT … FORGET removed its rows.
    Removed,
    /// It has no records.
    Empty,
    /// It has changed since it was loaded, and the new version was not loaded.
    Skipped,
}

impl FileStatus {
    pub const ALL: [Self; 9] = *Self::VARIANTS.as_array().unwrap();

    pub fn as_str(self) -> &'static str {
        self.into()
    }

    pub(crate) fn has_rows(self) -> bool {
        matches!(self, Self::Loaded | Self::PartiallyLoaded)
    }

    /// Whether a load has committed the file, so that earlier failures no longer matter.
    pub(crate) fn is_result(self) -> bool {
        !matches!(self.fate(), FileFate::Pending | FileFate::Held)
    }

    pub(crate) fn fate(self) -> FileFate {
        match self {
            Self::Pending | Self::Loading => FileFate::Pending,
            Self::Loaded => FileFate::Loaded,
            Self::PartiallyLoaded => FileFate::PartiallyLoaded,
            Self::Rejected | Self::Skipped => FileFate::Held,
            Self::Reverted | Self::Removed => FileFate::Removed,
            Self::Empty => FileFate::Empty,
        }
    }
}
