//! Functions of released versions that Stevedore no longer uses, kept so that programs which call them still compile.

use iceberg::spec::{SnapshotRef, TableMetadata};
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_types::file_format::FormatKind;
use stevedore_types::storage_type::StorageType;

use crate::cluster::workers::Fleet;

/// The snapshot that a job committed on its own.
#[deprecated(since = "0.3.0", note = "does not find group commits; read the job's record instead")]
pub fn find_commit<'a>(metadata: &'a TableMetadata, job_id: &str) -> Option<&'a SnapshotRef> {
    metadata
        .snapshots()
        .find(|snapshot| snapshot.summary().additional_properties.get(JOB_ID).is_some_and(|id| id == job_id))
}

#[deprecated(since = "0.3.0", note = "use `for_table`")]
pub fn for_load(fleet: Fleet, table: &TableMetadata, _source: StorageType, _format: FormatKind) -> Fleet {
    crate::jobs::planner::slots::for_table(fleet, table)
}

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `cluster::backup`")]
    pub use crate::cluster::backup;
    #[deprecated(since = "0.3.0", note = "use `cluster::replica`")]
    pub use crate::cluster::replica;
    #[deprecated(since = "0.3.0", note = "use `cluster::restore`")]
    pub use crate::cluster::restore;
    #[deprecated(since = "0.3.0", note = "use `cluster::worker_directory`")]
    pub use crate::cluster::worker_directory;
    #[deprecated(since = "0.3.0", note = "use `cluster::workers`")]
    pub use crate::cluster::workers;
    #[deprecated(since = "0.3.0", note = "use `engine::results`")]
    pub use crate::engine::results;
    #[deprecated(since = "0.3.0", note = "use `jobs::cron`")]
    pub use crate::jobs::cron;
    #[deprecated(since = "0.3.0", note = "use `jobs::planner`")]
    pub use crate::jobs::planner;
    #[deprecated(since = "0.3.0", note = "use `jobs::progress`")]
    pub use crate::jobs::progress;
    #[deprecated(since = "0.3.0", note = "use `jobs::schedule`")]
    pub use crate::jobs::schedule;
    #[deprecated(since = "0.3.0", note = "use `jobs::scheduler`")]
    pub use crate::jobs::scheduler;
    #[deprecated(since = "0.3.0", note = "use `security::audit`")]
    pub use crate::security::audit;
    #[deprecated(since = "0.3.0", note = "use `security::sign_in`")]
    pub use crate::security::sign_in;
    #[deprecated(since = "0.3.0", note = "use `tables::committer`")]
    pub use crate::tables::committer;
    #[deprecated(since = "0.3.0", note = "use `tables::stores`")]
    pub use crate::tables::stores;
    #[deprecated(since = "0.3.0", note = "use `tables::table_queues`")]
    pub use crate::tables::table_queues;
    #[deprecated(since = "0.3.0", note = "use `tables::upkeep`")]
    pub use crate::tables::upkeep;
}
