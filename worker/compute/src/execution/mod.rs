//! Runs a planned query within its limits: threads, cancellation, memory and progress.

pub mod allocator;
pub mod control;
pub mod interrupts;
pub mod memory_guard;
pub mod memory_pool;
pub mod order_watch;
pub mod progress;
mod reclaim;
pub mod repeated_values;
pub mod runtime;
pub mod sort;
pub mod string_codes;
pub mod window_partitions;
pub mod window_ranks;
pub mod wrapped_exec;
