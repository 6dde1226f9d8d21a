//! The identity and version of a file. The ledger is keyed on them, and reads are pinned to them.

use std::fmt;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use crate::clock::UnixMillis;

/// Identifies a store by kind, endpoint or account, and bucket, so that equal bucket names at two endpoints never collide. The
/// container also includes the revision of a hub repository, or the id of an internal stage.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StoreIdentity {
    /// Storage type: `s3`, `fs`, `https`, `internal`, …
    pub kind: String,
    /// Endpoint URL or account. Empty if the kind has only one.
    pub endpoint: String,
    /// Bucket, container, host, or `stage-<id>`.
    pub container: String,
}

impl fmt::Display for StoreIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}|{}|{}", self.kind, self.endpoint, self.container)
    }
}

/// One version of a file, as a listing reported it. Reads are pinned to it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileVersion {
    /// Size in bytes.
    pub size: u64,
    /// The store's entity tag without quotes, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// The store's version id, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub last_modified_ms: UnixMillis,
}

impl FileVersion {
    /// Whether the store returned a value that changes with the content, which proves that separate range reads see the same
    /// version. Without one, a file is read in a single request.
    pub fn has_validator(&self) -> bool {
        self.etag.is_some() || self.version.is_some()
    }

    /// The ETag, if it has the form of a hash: MD5, also of several parts, or SHA. Two files that share it have the same content.
    pub fn etag_if_hash(&self) -> Option<&str> {
        self.etag.as_deref().filter(|etag| {
            let hash = etag.split_once('-').map_or(*etag, |(hash, _)| hash);
            matches!(hash.len(), 32 | 40 | 64) && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
        })
    }

    /// Whether `other` has the same content, judging by the store's metadata.
    pub fn same_content(&self, other: &Self) -> bool {
        match (&self.version, &other.version, &self.etag, &other.etag) {
            (Some(a), Some(b), _, _) => a == b,
            (_, _, Some(a), Some(b)) => a == b && self.size == other.size,
            // HTTP dates have whole seconds, while listings are often more precise.
            _ => {
                let seconds = |version: &Self| version.last_modified_ms.div_euclid(1000);
                self.size == other.size && seconds(self) == seconds(other)
            }
        }
    }
}

/// A file in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    /// The path from the top of the bucket or root, without a leading slash.
    pub path: String,
    /// The version listed.
    pub version: FileVersion,
}

/// ON_CHANGE: what a COPY does with a file whose content has changed since it was loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, IntoStaticStr, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum OnChange {
    Skip,
    /// Loads it, and removes the rows of its earlier versions in the same commit.
    Replace,
    /// Loads it, and keeps the rows of its earlier versions.
    Append,
    Error,
}

impl OnChange {
    pub const ALL: [Self; 4] = *Self::VARIANTS.as_array().unwrap();

    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether a changed file is loaded.
    pub fn loads(self) -> bool {
        matches!(self, Self::Replace | Self::Append)
    }
}
