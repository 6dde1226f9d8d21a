//! The loads of a file, and what they mean for the version that is in the store now. Pure logic.

use serde::{Deserialize, Serialize};
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{FileIndex, JobId};

use super::{LoadVerdict, LoadedBy};

/// Identifies one load of one file. Data files record it for each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LoadId {
    pub job: JobId,
    pub file: FileIndex,
}

impl LoadedBy {
    pub fn id(&self) -> LoadId {
        LoadId { job: self.job, file: self.file }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadOutcome {
    Loaded,
    Failed,
    /// The file had no records.
    Empty,
}

/// Why the rows of a load are no longer in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// REVERT: the version stays excluded.
    Reverted,
    /// REVERT … FORGET, or ON_CHANGE = REPLACE: the load no longer counts at all.
    Forgotten,
}

/// The result of comparing another version of a file with the content that was loaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub version: FileVersion,
    pub is_same: bool,
}

/// A load of a file, or an attempt at one, that is not [forgotten](Removal::Forgotten).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileLoad {
    pub by: LoadedBy,
    pub outcome: LoadOutcome,
    pub is_reverted: bool,
    /// The latest comparison.
    pub compared: Option<Comparison>,
}

impl FileLoad {
    /// Whether its rows belong in the table.
    pub fn is_live(&self) -> bool {
        self.outcome == LoadOutcome::Loaded && !self.is_reverted
    }

    /// Whether its version must not be loaded again. Reverting a failed attempt only removes its rejected rows.
    pub fn is_excluded(&self) -> bool {
        self.outcome == LoadOutcome::Loaded && self.is_reverted
    }

    pub fn is_attempt_at(&self, version: &FileVersion, outcome: LoadOutcome) -> bool {
        self.outcome == outcome && self.by.version.same_content(version)
    }

    /// Whether it read the content of `version`; `None` if only a checksum can tell.
    pub fn has_content_of(&self, version: &FileVersion) -> Option<bool> {
        match &self.compared {
            _ if self.by.version.same_content(version) => Some(true),
            _ if self.by.version.size != version.size => Some(false),
            Some(compared) if compared.version.same_content(version) => Some(compared.is_same),
            _ => None,
        }
    }
}

/// How a version of a file relates to the file's loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionStatus {
    New,
    Loaded,
    /// The table has the rows of another version.
    Changed,
    Reverted,
}

impl VersionStatus {
    /// For a file none of whose loads was removed or compared.
    pub fn after(latest: Option<&LoadedBy>, version: &FileVersion) -> Self {
        match latest.map(|loaded| loaded.verdict(version)) {
            Some(LoadVerdict::Same) => Self::Loaded,
            Some(LoadVerdict::Changed) => Self::Changed,
            Some(LoadVerdict::New) | None => Self::New,
        }
    }

    pub fn of(loads: &[FileLoad], version: &FileVersion) -> Self {
        let is_same = |load: &FileLoad| load.has_content_of(version) == Some(true);
        let latest = latest_live(loads);
        match Self::after(latest.map(|load| &load.by), version) {
            Self::Loaded => Self::Loaded,
            Self::Changed if latest.is_some_and(is_same) => Self::Loaded,
            _ if loads.iter().any(|load| load.is_excluded() && is_same(load)) => Self::Reverted,
            status => status,
        }
    }
}

/// The last load whose rows belong in the table.
pub fn latest_live(loads: &[FileLoad]) -> Option<&FileLoad> {
    loads.iter().filter(|load| load.is_live()).max_by_key(|load| load.by.commit_number)
}

#[cfg(test)]
mod tests {
    use super::VersionStatus::{Changed, Loaded, New, Reverted};
    use super::*;

    fn version(etag: &str) -> FileVersion {
        FileVersion { size: 1, etag: Some(etag.to_owned()), version: None, last_modified_ms: 0 }
    }

    fn load(commit_number: u64, etag: &str, is_reverted: bool) -> FileLoad {
        let by = LoadedBy {
            job: JobId::generate(),
            file: FileIndex(0),
            version: version(etag),
            rows: 1,
            errors: 0,
            loaded_on_ms: 0,
            commit_number,
            purged: false,
        };
        FileLoad { by, outcome: LoadOutcome::Loaded, is_reverted, compared: None }
    }

    fn statuses(loads: &[FileLoad]) -> [VersionStatus; 3] {
        ["a", "b", "c"].map(|etag| VersionStatus::of(loads, &version(etag)))
    }

    #[test]
    fn a_reverted_version_stays_excluded_after_its_correction() {
        assert_eq!(statuses(&[load(1, "a", true)]), [Reverted, New, New]);
        assert_eq!(statuses(&[load(1, "a", true), load(2, "b", false)]), [Reverted, Loaded, Changed]);
    }

    #[test]
    fn reverting_a_second_load_leaves_the_first_in_effect() {
        assert_eq!(statuses(&[load(1, "a", false), load(2, "a", true)]), [Loaded, Changed, Changed]);
        assert_eq!(statuses(&[load(1, "a", false), load(2, "b", true)]), [Loaded, Reverted, Changed]);
    }

    #[test]
    fn a_version_with_the_same_checksum_is_the_same_version() {
        let compared = |is_same, load| FileLoad {
            compared: Some(Comparison { version: version("b"), is_same }),
            ..load
        };
        assert_eq!(statuses(&[compared(true, load(1, "a", false))]), [Loaded, Loaded, Changed]);
        assert_eq!(statuses(&[compared(true, load(1, "a", true))]), [Reverted, Reverted, New]);
        assert_eq!(statuses(&[compared(false, load(1, "a", false))]), [Loaded, Changed, Changed]);
    }
}
