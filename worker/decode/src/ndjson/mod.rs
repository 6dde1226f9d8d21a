//! Decodes NDJSON and JSON, with one object per line or element.
//!
//! Takes a block of whole lines, or of elements with their bounds, and returns batches. [`records`] scans the records once,
//! validates their grammar, and records the span of each requested field's value. [`cells`] then reads one column at a time
//! from these spans, directly into the builders. An invalid line or element rejects only its row and does not affect the next
//! one.

pub(crate) mod cells;
pub(crate) mod records;
mod row_paths;
mod shape;
