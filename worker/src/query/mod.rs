//! Queries: what a coordinator rendered, planned and run by DataFusion on this worker.
//!
//! Owns: the session (functions, limits, the threads that compute), the relations of a query (Iceberg
//! tables, stage files, rows sent along), the agreement on names and types with the renderer.
//! Comes in: a `QuerySpec`. Goes out: a schema, and a bounded stream of batches in the dialect's types.
//! Must never: run DDL or DML, reach for an object that the spec does not name, block the I/O threads.
//! Fails with errors of the statement (unknown column, bad cast) as invalid input, of files as bad data.

mod error;
pub(crate) mod file_columns;
pub(crate) mod folder_columns;
pub mod functions;
pub(crate) mod names;
pub(crate) mod numbered_scan;
pub(crate) mod origins;
pub(crate) mod plain_scan;
mod progress;
mod readers;
mod relations;
pub(crate) mod row_set;
pub(crate) mod schema_scan;
pub mod session;
pub(crate) mod spelling;
pub mod stage_scan;
mod storage_types;
mod stored_fields;
mod stream_scan;
mod table_files;
pub mod table_scan;
pub(crate) mod text_coercion;
mod variant_coercion;

mod allocator;
mod batch_rows;
mod compared_scan;
mod control;
mod deletes;
mod extremes;
mod field_ids;
mod float_order;
mod group_by_all;
mod interrupts;
mod limits;
mod literals;
mod manifests;
mod memory_guard;
pub(crate) mod normalize;
mod not_in;
pub(crate) mod optimizer;
pub(crate) mod planning;
mod pruning;
mod recursive_cte;
mod repeated_values;
mod rewriting;
pub(crate) mod row_filter;
mod row_parameters;
mod runtime;
mod scalar_subqueries;
mod scan;
mod simplifier_guards;
mod single_value;
#[cfg(test)]
pub(crate) mod test_history;
#[cfg(test)]
pub(crate) mod test_support;
mod window_partitions;
mod wrapped_exec;

pub use allocator::QueryAllocator;
pub use error::{from_datafusion, to_datafusion};
pub use progress::ScanProgress;
pub use session::{EngineConfig, PlannedQuery, QueryEngine, ResultStream, function_names};
