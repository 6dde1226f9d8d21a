//! Functions of released versions that Stevedore no longer uses, kept so that programs which call them still compile.

use iceberg::spec::{SnapshotRef, TableMetadata};
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_types::file_format::FormatKind;
use stevedore_types::storage_type::StorageType;

use crate::workers::Fleet;

/// The snapshot that a job committed on its own.
#[deprecated(since = "0.3.0", note = "does not find group commits; read the job's record instead")]
pub fn find_commit<'a>(metadata: &'a TableMetadata, job_id: &str) -> Option<&'a SnapshotRef> {
    metadata
        .snapshots()
        .find(|snapshot| snapshot.summary().additional_properties.get(JOB_ID).is_some_and(|id| id == job_id))
}

#[deprecated(since = "0.3.0", note = "use `for_table`")]
pub fn for_load(fleet: Fleet, table: &TableMetadata, _source: StorageType, _format: FormatKind) -> Fleet {
    crate::planner::slots::for_table(fleet, table)
}
