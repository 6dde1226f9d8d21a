//! Decodes files into Arrow batches of SQL types: decompression, character sets, record splitting, format decoders and casts.
//!
//! Takes a [`spec::DecodeSpec`] and either bytes in order (text formats) or a random-access reader (columnar formats). Returns
//! the rejected rows and [`spec::DecodedBatch`]es that record each row's position in the file. Everything here is synchronous
//! CPU work that the caller schedules. The crate does no I/O, owns no tasks, and never panics on input.

pub mod arrow_border;
pub mod arrow_ipc;
pub mod avro;
pub(crate) mod batches;
pub mod binding;
pub(crate) mod bits;
pub mod blocks;
pub mod cast;
mod cells;
pub mod changes;
pub mod charset;
pub(crate) mod columnar;
mod columns;
pub(crate) mod csv;
pub mod decompress;
pub mod errors;
pub mod fault;
pub mod findings;
pub mod json;
pub mod limits;
pub mod names;
pub(crate) mod ndjson;
pub mod orc;
mod padded;
pub mod parquet;
pub mod parse;
pub mod record_fields;
mod released_messages;
mod rescue;
pub mod sniff;
pub mod source_records;
pub mod spec;
pub mod text;
pub mod variant;
pub mod vector;
pub mod xlsx;
pub(crate) mod xml;

pub use csv::header;
pub use padded::Padded;

pub use batches::selected;
pub use columnar::columns_in_sql;

pub use self::csv::first_lines::{Accepted, ByPosition, Layouts};
