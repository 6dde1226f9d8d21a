//! Decodes Arrow IPC files and streams.
//!
//! Takes the end of a file followed by the byte ranges of its messages, or a stream from its first byte. Returns
//! [`DecodedBatch`]es whose columns are cast to the requested types, with a reject for each row whose value does not fit. Each
//! record batch is one unit of CPU work and depends only on the dictionaries before it.
//!
//! This module validates the lengths, offsets and uncompressed sizes that messages declare before allocating memory, and
//! decompresses only the buffers that are needed. The Arrow library builds the arrays and validates their offsets, keys and
//! strings. There is no I/O here. A damaged file produces an error that names the damaged part, even if the library panics on
//! it.
//!
//! ```text
//! tail ──read_tail──▶ FileLayout ──plan──▶ BatchLocations ──fetch, message──▶ BatchMessage ─┐
//! bytes ──StreamSplitter────────────────────────────────────────────────────▶ BatchMessage ─┤
//!                    ArrowFile::open ──▶ ArrowFile ──decode──▶ BatchDecoder ──iterate──▶ DecodedBatch
//! ```
//!
//! [`DecodedBatch`]: crate::spec::DecodedBatch

mod body;
mod file;
mod message;
mod rows;
mod size_estimate;
mod stream;

pub use file::{BatchHead, BatchLocation, FileLayout, TAIL_BYTES, Tail, read_tail};
pub use message::{BatchMessage, Dictionaries};
pub use rows::columns as declared_columns;
pub use rows::{ArrowFile, BatchDecoder};
pub use stream::StreamSplitter;

#[cfg(test)]
mod tests;
