//! Plans and runs the queries that a coordinator has rendered, using DataFusion on this worker.
//!
//! This crate owns the session (functions, limits, CPU threads), the relations of a query (Iceberg tables, stage files, inline
//! rows), and the naming and typing conventions shared with the renderer. Takes a `QuerySpec`, and returns a schema and a
//! bounded stream of batches in the dialect's types.
//!
//! Never runs DDL or DML, accesses an object that the spec does not name, or blocks the I/O threads. Errors in the statement
//! (unknown column, bad cast) are reported as invalid input, and errors in files as bad data.

// The tests of `stevedore_worker` include `test_support` too, so it refers to this crate by name.
#[cfg(test)]
extern crate self as stevedore_query;

pub mod flatten;
#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod growth_tests;
mod parameter_types;
pub mod planning;
pub mod scans;
pub mod session;
#[cfg(test)]
#[path = "../../files/src/test_files.rs"]
mod test_files;
#[cfg(test)]
mod test_support;

pub use session::{EngineConfig, PlannedQuery, QueryEngine, ResultStream, function_names};
