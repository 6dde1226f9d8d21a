//! Runs a planned query within its limits: threads, cancellation, memory and progress.

pub(super) mod allocator;
pub(super) mod control;
pub(super) mod interrupts;
pub(super) mod memory_guard;
pub(super) mod progress;
pub(super) mod repeated_values;
pub(super) mod runtime;
pub(super) mod window_partitions;
pub(super) mod wrapped_exec;
