//! Decodes CSV, TSV and fixed-width records.
//!
//! Takes a block of whole records and returns batches. [`dialect`] defines the syntax and walks one record at a time, exactly
//! but slowly. [`tokens`] handles many records with bit masks, and falls back to walking if quoting is unusual. [`cells`] reads
//! the fields of one column from the tokenizer's offsets. [`header`] finds columns by the names at the top of a file.
//! `text::raw_records` returns all fields of a record, for inference. An invalid field rejects only its row.

pub(crate) mod cells;
pub(crate) mod dialect;
pub(crate) mod empty_rows;
pub(crate) mod first_lines;
mod fixed_width;
pub mod header;
pub(crate) mod hints;
pub(crate) mod padding;
pub(crate) mod report_lines;
mod separators;
pub(crate) mod tokens;
