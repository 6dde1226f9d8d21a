//! The relations of a query: Iceberg tables, streams and staged files.

pub(crate) mod compared_scan;
mod converted;
pub(crate) mod deletes;
mod deletion_vectors;
pub(crate) mod extremes;
pub(crate) mod field_ids;
#[doc(hidden)]
pub mod file_columns;
mod header_guesses;
#[doc(hidden)]
pub mod hive_partitions;
pub(crate) mod literals;
mod manifest_bounds;
pub(crate) mod manifests;
#[doc(hidden)]
pub mod numbered_scan;
#[doc(hidden)]
pub mod origins;
#[doc(hidden)]
pub mod plain_scan;
#[doc(hidden)]
pub mod positions;
pub(crate) mod pruning;
pub(crate) mod readers;
pub(crate) mod relations;
#[doc(hidden)]
pub mod row_filter;
mod row_group_readers;
#[doc(hidden)]
pub mod row_set;
pub(crate) mod scan;
pub(crate) mod schema_scan;
mod selected_rows;
mod small_files;
pub mod source_columns;
mod source_filter;
#[doc(hidden)]
pub mod stage_files;
mod stage_notes;
pub mod stage_scan;
pub(crate) mod stored_fields;
pub(crate) mod stream_scan;
#[doc(hidden)]
pub mod table_files;
pub mod table_scan;
mod titles;
