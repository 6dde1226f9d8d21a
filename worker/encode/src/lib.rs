//! Encodes Arrow arrays as Parquet column chunks.
//!
//! Takes the values of one column of one row group, array by array. Returns its chunks with their statistics, ready to be
//! appended to a file. This crate writes columns of the common types itself: it builds each page once, with buffers and
//! compressors that all columns share. Rare types use the Parquet library's writers. Before encoding, [`scatter()`]
//! distributes rows to the files of their partitions. A [`Packer`] does so when each partition gets only a few rows.
//!
//! Never does I/O. Never holds more of a column than its compressed pages, its dictionary, one page of values, and the pages that
//! its caller has yet to compress.

mod bit_packing;
mod booleans;
mod byte_arrays;
mod column;
mod column_orders;
mod compress;
mod consecutive;
mod delta;
mod leaf;
mod levels;
mod library;
mod numbers;
mod packer;
mod pages;
mod sample;
mod scatter;
mod workspace;

pub use column::{ColumnWriter, FileLayout, PageOptions, is_compatible, is_text_in_dictionary};
pub use column_orders::declare_type_defined_orders;
pub use packer::Packer;
pub use pages::PendingPage;
pub use scatter::scatter;

#[cfg(test)]
mod tests;
