//! Types of released versions that Stevedore no longer uses, kept so that programs which name them still compile.

#![allow(deprecated, missing_docs)]

use serde::{Deserialize, Serialize};

use crate::ids::{FileIndex, JobId};

#[deprecated(since = "0.3.0", note = "use `(JobId, FileIndex)`")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FileTaskKey {
    pub job: JobId,
    pub file: FileIndex,
}
