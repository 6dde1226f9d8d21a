//! The worker: reads, decodes, transforms and casts files, writes data files, and runs queries.
//!
//! It receives slices over the [`session`] that it opens to the leading coordinator, and queries over its [`flight`] service.
//! It returns reports with Iceberg data files, and rows. A worker never decides what is loaded: a report takes effect only once
//! the replicated state has accepted it. Memory use is bounded by the configuration. This crate knows nothing of the catalog.

mod connection_leases;
pub mod flight;
pub mod flight_token;
pub mod inbox;
pub mod session;
pub mod slice;
#[cfg(test)]
#[path = "../files/src/test_files.rs"]
mod test_files;
#[cfg(test)]
mod test_history;
#[cfg(test)]
#[allow(dead_code)]
#[path = "../query/src/test_support.rs"]
mod test_support;
pub mod transform;
mod unload;
pub mod worker;
mod worker_metrics;
