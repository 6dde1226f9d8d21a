//! The file I/O of a worker: reads source files, infers their schemas, and writes data files.
//!
//! Memory use is bounded by a budget, beyond which rows spill to disk. This crate does not link a query engine.

pub mod health;
pub mod infer;
pub mod messages;
pub mod range_cache;
pub mod read;
pub mod spare_memory;
pub mod spool;
pub mod storage_access;
#[cfg(test)]
mod test_files;
pub mod unlisted_columns;
pub mod write;

/// The stack size of every worker thread, including the runtime's. Expressions are evaluated recursively and may be 1,000
/// operators deep. Only the used part of a stack takes memory.
pub const THREAD_STACK_BYTES: usize = 32 << 20;
