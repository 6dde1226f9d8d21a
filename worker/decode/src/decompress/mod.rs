//! Streaming decompression for text files.
//!
//! Takes a resolved codec and compressed bytes in pieces of any size. Passes the output to a callback in pieces of at most
//! [`PIECE`] bytes, so a decompression bomb is never held in memory. The callback may block. Concatenated members are supported
//! for gzip, zstd, bz2 and xz. A zip archive must contain one file. Fails on damaged or truncated streams, naming the codec and
//! the offset, and when a limit in [`DecompressLimits`] is exceeded.

mod codecs;
pub(crate) mod sniff;
pub mod tar;
mod zip;

use codecs::Codec;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
use zip::ZipEnvelope;

use crate::limits::DecompressLimits;

/// The maximum size of an output piece.
pub const PIECE: usize = 256 << 10;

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
    zip: Option<ZipEnvelope>,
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
    /// Creates a decompressor for a codec other than AUTO and NONE.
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
            zip: (codec == Compression::Zip).then(ZipEnvelope::default),
        })
    }

    /// Consumes compressed bytes and emits the decompressed output.
    ///
    /// # Errors
    /// Bad data for a damaged stream, resource exhausted if a limit is exceeded, and errors from `each`.
    pub fn push(&mut self, mut input: &[u8], each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.output.resize(PIECE, 0);
        loop {
            if let Some(zip) = &mut self.zip
                && self.state != State::Within
            {
                // Consume the headers before the file, or the central directory after it.
                let taken = zip.push(input)?;
                self.read += taken as u64;
                input = &input[taken..];
                if !zip.in_file() {
                    return Ok(());
                }
                self.state = State::Within;
                self.codec = Codec::zip_member(zip.stored_bytes());
            }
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
            self.account(step.written)?;
            if step.written > 0 {
                if let Some(zip) = &mut self.zip {
                    zip.checksum(&self.output[..step.written]);
                }
                each(&self.output[..step.written])?;
            }
            if step.ended {
                self.state = if self.codec.has_members() { State::Between } else { State::Done };
                if self.state == State::Between {
                    self.codec.reset().map_err(|what| self.damaged(&what))?;
                }
                if let Some(zip) = &mut self.zip {
                    zip.file_ends();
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
        if let Some(zip) = &self.zip {
            return zip.finish(self.read, self.written);
        }
        // Input of zero bytes counts as an empty file.
        if self.state == State::Within && self.read > 0 {
            return Err(Error::bad_data(format!(
                "{} stream is truncated after {} bytes",
                self.name.as_str().to_ascii_lowercase(),
                self.read
            )));
        }
        Ok(())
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

    fn account(&mut self, written: usize) -> Result<()> {
        self.written += written as u64;
        let limits = &self.limits;
        let name = self.name.as_str().to_ascii_lowercase();
        if self.written > limits.max_output_bytes {
            return Err(Error::exhausted(format!(
                "{name} stream is larger than {} bytes (limit max_decompressed_bytes)",
                limits.max_output_bytes
            )));
        }
        if self.written > DecompressLimits::RATIO_FLOOR.min(limits.max_output_bytes)
            && self.written / limits.max_ratio.max(1) > self.read
        {
            return Err(Error::exhausted(format!(
                "{name} stream expands more than {}-fold (limit max_decompression_ratio)",
                limits.max_ratio
            )));
        }
        Ok(())
    }

    fn damaged(&self, what: &str) -> Error {
        let name = self.name.as_str().to_ascii_lowercase();
        let error = Error::bad_data(format!("{name} stream is damaged near byte {}: {what}", self.read));
        if self.written == 0 { error.hint("check that COMPRESSION matches the file") } else { error }
    }
}

#[cfg(test)]
mod tests;
