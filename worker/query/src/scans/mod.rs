//! The relations of a query: Iceberg tables, streams and staged files.
//!
//! `relations` turns each relation of a query into a provider for DataFusion, and each provider plans its reads through the trait
//! in `scan`. A table scan finds its files in the manifests, skips those that cannot match, maps each file's fields to the table's
//! columns by id, and removes deleted rows. A stage scan decodes files with the readers of COPY.
//!
//! Scans only read. Statistics and filters may save work, but never change a result.

// From a relation to its scan.
pub mod plain_scan;
pub(crate) mod relations;
pub(crate) mod scan;

// Tables: which files and rows to read.
pub(crate) mod extremes;
pub(crate) mod literals;
mod manifest_bounds;
pub(crate) mod manifests;
pub(crate) mod pruning;
pub(crate) mod readers;
mod source_filter;
pub mod table_scan;

// Tables: reading data files.
mod converted;
pub(crate) mod deletes;
mod deletion_vectors;
pub(crate) mod field_ids;
mod lookups;
mod read_ahead;
mod row_group_readers;
pub mod row_set;
mod selected_rows;
pub(crate) mod stored_fields;
pub mod table_files;
pub(crate) mod tail_cache;

// The identity and history of rows, for DML and streams.
pub(crate) mod compared_scan;
pub mod numbered_scan;
pub mod origins;
pub mod positions;
pub mod source_columns;
pub(crate) mod stream_scan;

// Staged files.
pub mod file_columns;
mod header_guesses;
pub mod hive_partitions;
pub mod row_filter;
pub(crate) mod schema_scan;
pub mod stage_files;
mod stage_notes;
pub mod stage_scan;
mod titles;
