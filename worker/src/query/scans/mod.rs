//! The relations of a query: Iceberg tables, streams and staged files.

pub(super) mod compared_scan;
pub(super) mod deletes;
mod deletion_vectors;
pub(super) mod extremes;
pub(super) mod field_ids;
pub(crate) mod file_columns;
pub(crate) mod hive_partitions;
pub(super) mod literals;
pub(super) mod manifests;
pub(crate) mod numbered_scan;
pub(crate) mod origins;
pub(crate) mod plain_scan;
pub(super) mod pruning;
pub(super) mod readers;
pub(super) mod relations;
pub(crate) mod row_filter;
pub(crate) mod row_set;
pub(super) mod scan;
pub(crate) mod schema_scan;
pub(crate) mod source_columns;
mod source_filter;
pub mod stage_scan;
pub(super) mod storage_types;
pub(super) mod stored_fields;
pub(super) mod stream_scan;
pub(crate) mod table_files;
pub mod table_scan;
