//! Removes compression and archiving from text files, as a chain of the libraries' readers.
//!
//! [`unpack`] identifies each layer by its content, and passes the output to a callback in pieces of at most [`PIECE`] bytes, so a
//! decompression bomb is never held in memory. Everything here blocks. Concatenated streams are supported, except for deflate and
//! Brotli. A damaged or truncated layer is an error that names it, and so is output beyond the
//! [limits](crate::limits::DecompressLimits).

mod codecs;
mod hadoop;
mod heads;
mod members;
mod pgp;
mod sniff;
mod stored_file;
mod tar;
mod unpack;
mod zip;

use std::io::{self, BufRead};

pub use heads::{ContentHead, HeadLimits, is_packed, read_heads};
pub use members::Selection;
pub(crate) use sniff::{binary_format, is_plain};
pub use sniff::{container_error, parquet_codec};
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};
pub use stored_file::StoredFile;
pub(crate) use unpack::needs_unpacking;
pub use unpack::{Unpacked, decompress, unpack};

/// The maximum size of an output piece.
pub const PIECE: usize = 256 << 10;

const EXTRACT: &str = "extract it and load the files";

fn unreadable(message: impl Into<String>) -> Error {
    Error::bad_data(message).hint(EXTRACT).diagnosed(Code::CONTAINER_ERROR)
}

fn truncated(stream: &str, bytes: u64) -> Error {
    Error::bad_data(format!("{stream} stream is truncated after {bytes} bytes"))
}

/// The errors of lower layers pass through a library's reader unchanged. `explain` describes the library's own.
fn from_io(error: io::Error, explain: impl FnOnce(io::Error) -> Error) -> Error {
    error.downcast::<Error>().unwrap_or_else(explain)
}

/// For the readers of this module, which explain all their errors.
fn explained<T>(result: io::Result<T>) -> Result<T> {
    result.map_err(|error| from_io(error, |error| Error::internal(format!("unpacking a file: {error}"))))
}

/// Skips the zeros with which tape programs pad a stream. Returns whether it ends with them.
fn skip_padding(input: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let bytes = input.fill_buf()?;
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(bytes.is_empty());
        }
        input.consume(zeros);
    }
}

#[cfg(test)]
mod tests;
