//! Types of released versions that Stevedore no longer uses, kept so that programs which name them still compile.

#![allow(deprecated, missing_docs)]

use serde::{Deserialize, Serialize};

use crate::ids::{FileIndex, JobId};
use crate::location::Location;
use crate::storage_type::StorageType;

#[deprecated(since = "0.3.0", note = "use `(JobId, FileIndex)`")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FileTaskKey {
    pub job: JobId,
    pub file: FileIndex,
}

impl Location {
    #[deprecated(since = "0.2.0", note = "use `storage_type`")]
    pub fn scheme(&self) -> StorageType {
        self.storage_type()
    }
}

impl StorageType {
    /// The STORAGE_TYPE of a connection that can serve this scheme.
    #[deprecated(since = "0.2.0", note = "use `as_str`, which distinguishes http from https")]
    pub fn storage_type(self) -> &'static str {
        if self.is_http() { "https" } else { self.as_str() }
    }
}
