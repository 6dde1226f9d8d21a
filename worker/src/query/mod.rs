//! Queries: what a coordinator rendered, planned and run by DataFusion on this worker.
//!
//! Owns: the session (functions, limits, the threads that compute), the relations of a query (Iceberg
//! tables, stage files, rows sent along), the agreement on names and types with the renderer.
//! Comes in: a `QuerySpec`. Goes out: a schema, and a bounded stream of batches in the dialect's types.
//! Must never: run DDL or DML, reach for an object that the spec does not name, block the I/O threads.
//! Fails with errors of the statement (unknown column, bad cast) as invalid input, of files as bad data.

mod error;
pub(crate) mod execution;
pub mod functions;
pub mod scans;
pub mod session;

pub(crate) mod planning;
#[cfg(test)]
pub(crate) mod test_history;
#[cfg(test)]
pub(crate) mod test_support;

pub use error::{from_datafusion, to_datafusion};
pub use execution::allocator::QueryAllocator;
pub use execution::progress::ScanProgress;
pub use session::{EngineConfig, PlannedQuery, QueryEngine, ResultStream, function_names};

pub use crate::compat::in_query::*;
