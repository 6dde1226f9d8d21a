//! Decodes ORC files.
//!
//! Takes the last bytes of a file, and then the byte ranges of a stripe's columns. The caller fetches them in any way and with
//! any concurrency. Returns [`DecodedBatch`]es whose columns are cast to the requested types, with a reject for each row whose
//! value does not fit. Stripes are independent, and each is one unit of CPU work. There is no I/O here. A damaged file produces
//! an error that names the damaged part, even if the library panics on it.
//!
//! ```text
//! tail ──read_tail──▶ OrcMetadata ──OrcFile::open──▶ OrcFile ──plan──▶ StripeTasks
//!                                                       │ fetch the stripe's footer, then its streams
//! DecodedBatch ◀──iterate── StripeDecoder ◀──OrcFile::decode_stripe
//! ```
//!
//! [`DecodedBatch`]: crate::spec::DecodedBatch

mod decimals;
mod file;
mod footer;
mod integers;
mod lengths;
mod message;
mod postscript;
mod ranges;
mod short_decimals;
mod stripe;
mod tail;
mod timezone;
mod types;

pub use file::columns as declared_columns;
pub use file::{OrcFile, StripeTask, file_schema};
pub use stripe::StripeDecoder;
pub use tail::{MAGIC, OrcMetadata, TAIL_BYTES, Tail, read_tail};

pub use crate::columnar::FileColumn;

#[cfg(test)]
mod tests;
