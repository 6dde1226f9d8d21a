//! The worker: reads, decodes, transforms and casts files, writes data files, and runs queries.
//!
//! It receives slices over the [`session`] that it opens to the leading coordinator, and queries over its [`flight`] service.
//! It returns reports with Iceberg data files, and rows. A worker never decides what is loaded: a report takes effect only once
//! the replicated state has accepted it. Memory use is bounded by the configuration. This crate knows nothing of the catalog.

mod compat;
pub mod flight;
pub mod flight_token;
pub mod health;
pub mod inbox;
pub mod infer;
mod messages;
pub mod query;
pub mod read;
pub mod session;
pub mod slice;
mod spare_memory;
mod spool;
pub mod storage_access;
pub mod transform;
mod unload;
pub mod worker;
mod worker_metrics;
pub mod write;

pub use spare_memory::set_up_allocator;

pub use crate::compat::in_root::*;

/// The stack size of every worker thread, including the runtime's. Expressions are evaluated recursively and may be 1,000
/// operators deep. Only the used part of a stack takes memory.
pub const THREAD_STACK_BYTES: usize = 32 << 20;
