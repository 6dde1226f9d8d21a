//! Items of released versions, kept so that programs which name them still compile.

use iceberg::spec::TableMetadata;
use stevedore_cluster::workers::WorkerCapacity;
use stevedore_types::file_format::FormatKind;
use stevedore_types::storage_type::StorageType;

pub use crate::selector::claims::list_and_claim;

#[deprecated(since = "0.3.0", note = "use `for_table`")]
pub fn for_load(
    fleet: WorkerCapacity,
    table: &TableMetadata,
    _source: StorageType,
    _format: FormatKind,
) -> WorkerCapacity {
    crate::planner::slots::for_table(fleet, table)
}

#[allow(non_upper_case_globals)]
impl crate::maintenance::compaction::CompactionMode {
    #[deprecated(since = "0.3.0", note = "use `Auto`")]
    pub const Thrifty: Self = Self::Auto;
    #[deprecated(since = "0.3.0", note = "use `Full`")]
    pub const Thorough: Self = Self::Full;
}
