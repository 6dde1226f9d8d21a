//! The worker: reads files, decodes, transforms, casts, writes data files; runs queries.
//!
//! Comes in: slices over the [`session`] that the worker opens to the leading coordinator, queries over its
//! [`flight`] service. Goes out: reports with Iceberg data files, and rows. A worker decides nothing about
//! what is loaded: its report counts only once the replicated state has accepted it. Memory is bounded by its
//! configuration, and nothing here knows the catalog.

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
pub mod storage_access;
pub mod transform;
mod unload;
pub mod worker;
mod worker_metrics;
pub mod write;

pub use spare_memory::set_up_allocator;

pub use crate::compat::in_root::*;

/// The stack for each thread of a worker, those of its runtime included. Expressions are evaluated recursively, and may be 1,000
/// operators deep. Only the part that is used takes memory.
pub const THREAD_STACK_BYTES: usize = 32 << 20;
