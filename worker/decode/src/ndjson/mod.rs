//! NDJSON and JSON: one object a line, or an element.
//!
//! Comes in: a block of whole lines, or of elements and where they are. Goes out: batches. [`records`] walks
//! them once, checks their grammar and notes where the value of each wanted field begins and ends; [`cells`]
//! then reads one column at a time from these spans, straight into the builders. A bad line or element costs
//! its row only, and the next one starts afresh.

pub(crate) mod cells;
pub(crate) mod records;
mod shape;
mod whole_row;
