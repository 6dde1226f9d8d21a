//! Streaming decompression and archive reading for text files.
//!
//! A [`Decompressor`] runs one codec. It takes bytes in pieces of any size, and passes the output to a callback in pieces of at
//! most [`PIECE`] bytes, so a decompression bomb is never held in memory. The callback may block. Concatenated streams are
//! supported, except for deflate and Brotli. An [`Unpacker`] identifies codecs and archives by content, and chains them.
//! Nothing is ever written to disk. Both fail on damaged or truncated streams, naming the codec and the offset, and when a limit
//! in [`DecompressLimits`] is exceeded.

mod archive;
mod codecs;
mod framed;
mod heads;
mod members;
mod pending;
mod pgp;
mod single_zip;
mod sniff;
mod tar;
mod unpack;
mod zip;
mod zip_scout;

use codecs::Codec;
pub use heads::{ContentHead, HeadReader};
use single_zip::SingleZip;
pub use sniff::container_error;
pub use sniff::parquet_codec;
pub(crate) use sniff::{binary_format, is_plain};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
pub use unpack::{Unpacked, Unpacker};
pub use zip_scout::{PackedMember, UnpackedMember, UnpackedMembers, ZipScout};

use crate::limits::DecompressLimits;

/// The maximum size of an output piece.
pub const PIECE: usize = 256 << 10;

const EXTRACT: &str = "extract it and load the files";

/// The result of one codec step.
#[derive(Debug, Clone, Copy)]
struct Step {
    read: usize,
    written: usize,
    /// Whether the member has ended.
    ended: bool,
}

/// A stream that is being decompressed.
pub struct Decompressor {
    name: Compression,
    codec: Codec,
    limits: DecompressLimits,
    output: Vec<u8>,
    read: u64,
    written: u64,
    state: State,
    zip: Option<SingleZip>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Before the first byte of a member.
    Between,
    Within,
    /// After the only member of a single-member codec, or in the padding after members.
    Done,
}

impl std::fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decompressor")
            .field("codec", &self.name)
            .field("read", &self.read)
            .field("written", &self.written)
            .finish_non_exhaustive()
    }
}

impl Decompressor {
    /// Creates a decompressor for a codec other than AUTO and NONE. A zip archive must contain one file.
    ///
    /// # Errors
    /// Internal for AUTO and NONE, and if the codec cannot be initialized.
    pub fn new(codec: Compression, limits: DecompressLimits) -> Result<Self> {
        Ok(Self {
            name: codec,
            codec: Codec::new(codec)?,
            limits,
            output: Vec::new(),
            read: 0,
            written: 0,
            state: State::Between,
            zip: (codec == Compression::Zip).then(SingleZip::new),
        })
    }

    /// Consumes compressed bytes and emits the decompressed output.
    ///
    /// # Errors
    /// Bad data for a damaged stream, resource exhausted if a limit is exceeded, and errors from `each`.
    pub fn push(&mut self, mut input: &[u8], each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        if let Some(zip) = &mut self.zip {
            self.read += input.len() as u64;
            return zip.push(input, &mut |bytes| {
                self.written += bytes.len() as u64;
                self.limits.check("zip", self.read, self.written).and_then(|()| each(bytes))
            });
        }
        self.output.resize(PIECE, 0);
        loop {
            if self.state == State::Between {
                if input.is_empty() {
                    return Ok(());
                }
                if self.written_members_end_here(input) {
                    self.state = State::Done;
                }
            }
            if self.state == State::Done {
                return self.padding(input);
            }
            self.state = State::Within;
            let step = self.codec.step(input, &mut self.output).map_err(|what| self.damaged(&what))?;
            self.read += step.read as u64;
            input = &input[step.read..];
            self.written += step.written as u64;
            self.limits.check(self.name.as_str(), self.read, self.written)?;
            if step.written > 0 {
                each(&self.output[..step.written])?;
            }
            if step.ended {
                self.state = if self.codec.has_members() { State::Between } else { State::Done };
                if self.state == State::Between {
                    self.codec.reset().map_err(|what| self.damaged(&what))?;
                }
            } else if step.read == 0 && step.written == 0 {
                if input.is_empty() {
                    return Ok(());
                }
                return Err(self.damaged("no progress"));
            } else if input.is_empty() && step.written < self.output.len() {
                // If the output buffer was full, more output may be pending.
                return Ok(());
            }
        }
    }

    /// Ends the stream.
    ///
    /// # Errors
    /// Bad data if the stream is truncated.
    pub fn finish(&mut self, each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.push(&[], each)?;
        match &self.zip {
            // Input of zero bytes counts as an empty file.
            _ if self.read == 0 => Ok(()),
            Some(zip) => zip.finish(),
            None if self.state != State::Within || self.codec.may_end() => Ok(()),
            None => Err(archive::truncated(&self.name.as_str().to_ascii_lowercase(), self.read)),
        }
    }

    /// Whether a member is followed by zero padding, as in tape and xz files, instead of another member.
    fn written_members_end_here(&self, input: &[u8]) -> bool {
        self.read > 0 && input[0] == 0
    }

    fn padding(&mut self, input: &[u8]) -> Result<()> {
        match input.iter().position(|byte| *byte != 0) {
            None => {
                self.read += input.len() as u64;
                Ok(())
            }
            Some(at) => {
                self.read += at as u64;
                Err(self.damaged("unexpected bytes after the end"))
            }
        }
    }

    fn damaged(&self, what: &str) -> Error {
        let name = self.name.as_str().to_ascii_lowercase();
        if let Some(remedy) = self.codec.memory_remedy(what) {
            return Error::bad_data(format!("the {name} stream needs a window of more than 128 MiB"))
                .hint(remedy);
        }
        let error = Error::bad_data(format!("{name} stream is damaged near byte {}: {what}", self.read));
        if self.written == 0 {
            error.hint("check that COMPRESSION matches the file").diagnosed(Code::CONTAINER_ERROR)
        } else {
            error
        }
    }
}

#[cfg(test)]
mod tests;
