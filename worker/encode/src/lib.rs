//! From Arrow arrays to the column chunks of Parquet files.
//!
//! Comes in: the values of one column of one row group, array by array. Goes out: its chunks with their statistics, ready
//! to be appended to a file. Flat columns of the common types are written here: each page is built once, in buffers and with
//! a compressor that all columns share. Nested and rare types go through the Parquet library's writers. Before that,
//! [`scatter()`] deals rows out to the files of their partitions, and a [`Packer`] where each gets only a few.
//!
//! Must never: do I/O, or hold more of a column than its compressed pages, its dictionary and one page of values.

mod bit_packing;
mod booleans;
mod byte_arrays;
mod column;
mod compat;
mod compress;
mod delta;
mod flat;
mod library;
mod numbers;
mod packer;
mod pages;
mod sample;
mod scatter;
mod workspace;

pub use column::{ColumnWriter, FileLayout, PageOptions, is_compatible, is_text_in_dictionary};
#[allow(deprecated)]
pub use compat::{Page, RawPages};
pub use packer::Packer;
pub use scatter::scatter;

#[cfg(test)]
mod tests;
