//! Decodes Avro object container files.
//!
//! Takes the bytes of a file in order. Returns [`DecodedBatch`]es whose columns are cast to the requested types, with a reject
//! for each row whose value does not fit. Blocks are independent, and a group of them is one unit of CPU work.
//!
//! This module reads the container (header, block boundaries, sync markers, codecs), because the library neither limits nor
//! validates it. The library decodes the records in memory. There is no I/O here. A damaged file produces an error that names
//! the damaged part.
//!
//! ```text
//! first bytes ──read_header──▶ AvroHeader ──AvroFile::open──▶ AvroFile
//! bytes after it ──BlockSplitter──▶ BlockGroups ──AvroFile::decode──▶ GroupDecoder ──iterate──▶ DecodedBatch
//! ```
//!
//! [`DecodedBatch`]: crate::spec::DecodedBatch

mod blocks;
mod codec;
mod conversion;
mod file;
mod header;
mod schema;

pub use blocks::{BlockGroup, BlockSplitter};
pub(crate) use conversion::Conversion;
pub use file::declared_columns;
pub use file::{AvroFile, GroupDecoder, file_schema};
pub use header::{AvroHeader, HEADER_BYTES, read_header};

pub use crate::columnar::FileColumn;

#[cfg(test)]
mod tests;
