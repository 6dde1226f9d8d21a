//! The slots that a worker has in addition to its configured ones, so that small jobs and pipes never wait for large jobs.
//!
//! The leader decides what runs in them, and the worker enforces their total.

/// The largest input of a small load.
pub const SMALL_BYTES: u64 = 16 << 20;

/// For small jobs.
pub fn express(slots: u32) -> u32 {
    slots.max(4)
}

/// For larger batches of pipes, and for small jobs that find no express slot or are too slow for one.
pub fn overflow(slots: u32) -> u32 {
    slots.max(2)
}

/// The most slices that run on a worker at once.
pub fn max_running(slots: u32) -> u32 {
    slots.saturating_add(express(slots)).saturating_add(overflow(slots))
}
