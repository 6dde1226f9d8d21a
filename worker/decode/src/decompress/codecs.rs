//! Reads a compressed stream through its library, member after member, and explains the library's errors.

use std::io::{self, BufRead, Read};

use lz4_flex::frame::{Error as Lz4Error, FrameDecoder as Lz4Decoder};
use stevedore_types::Error;
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::Compression;

use super::hadoop::HadoopBlocks;
use super::{from_io, skip_padding, truncated};

pub(super) const LZ4_MAGIC: &[u8] = b"\x04\x22\x4d\x18";
pub(super) const SNAPPY_MAGIC: &[u8] = b"\xff\x06\0\0sNaPpY";
/// The maximum memory that an xz stream may request. It is also zstd's default for the window.
const XZ_MEMORY: u64 = 128 << 20;
const BROTLI_BUFFER_BYTES: usize = 64 << 10;

/// Whether `head` starts a frame without content, as defined by both LZ4 and zstd.
pub(super) fn is_skippable_frame(head: &[u8]) -> bool {
    matches!(head, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

struct Input<'a> {
    inner: &'a mut dyn BufRead,
    offset: u64,
    /// A decoder that fails after it has seen the end has a truncated stream.
    has_ended: bool,
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let bytes = self.inner.fill_buf()?;
        self.has_ended = bytes.is_empty();
        Ok(bytes)
    }

    fn consume(&mut self, bytes: usize) {
        self.offset += bytes as u64;
        self.inner.consume(bytes);
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}

/// The decoder of one member.
enum Decoder<'a> {
    Gzip(flate2::bufread::GzDecoder<Input<'a>>),
    Zlib(flate2::bufread::ZlibDecoder<Input<'a>>),
    RawDeflate(flate2::bufread::DeflateDecoder<Input<'a>>),
    Bz2(bzip2::bufread::BzDecoder<Input<'a>>),
    Zstd(zstd::Decoder<'static, Input<'a>>),
    Xz(liblzma::bufread::XzDecoder<Input<'a>>),
    Brotli(Box<brotli::Decompressor<Input<'a>>>),
    Lz4(Lz4Decoder<Input<'a>>),
    Snappy(snap::read::FrameDecoder<Input<'a>>),
    Hadoop(HadoopBlocks<Input<'a>>),
}

impl<'a> Decoder<'a> {
    fn new(codec: Compression, is_framed: bool, input: Input<'a>) -> io::Result<Self> {
        Ok(match codec {
            Compression::Gzip => Self::Gzip(flate2::bufread::GzDecoder::new(input)),
            Compression::Deflate => Self::Zlib(flate2::bufread::ZlibDecoder::new(input)),
            Compression::RawDeflate => Self::RawDeflate(flate2::bufread::DeflateDecoder::new(input)),
            Compression::Bz2 => Self::Bz2(bzip2::bufread::BzDecoder::new(input)),
            Compression::Zstd => Self::Zstd(zstd::Decoder::with_buffer(input)?.single_frame()),
            Compression::Xz => {
                let stream = liblzma::stream::Stream::new_stream_decoder(XZ_MEMORY, 0)?;
                Self::Xz(liblzma::bufread::XzDecoder::new_stream(input, stream))
            }
            Compression::Brotli => {
                Self::Brotli(Box::new(brotli::Decompressor::new(input, BROTLI_BUFFER_BYTES)))
            }
            Compression::Lz4 if is_framed => Self::Lz4(Lz4Decoder::new(input)),
            Compression::Snappy if is_framed => Self::Snappy(snap::read::FrameDecoder::new(input)),
            Compression::Lz4 | Compression::Snappy => Self::Hadoop(HadoopBlocks::new(codec, input)),
            Compression::Auto | Compression::None | Compression::Zip => {
                return Err(io::Error::other(format!("{codec} is not a codec")));
            }
        })
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Gzip(decoder) => decoder.read(buffer),
            Self::Zlib(decoder) => decoder.read(buffer),
            Self::RawDeflate(decoder) => decoder.read(buffer),
            Self::Bz2(decoder) => decoder.read(buffer),
            Self::Zstd(decoder) => decoder.read(buffer),
            Self::Xz(decoder) => decoder.read(buffer),
            Self::Brotli(decoder) => match decoder.read(buffer)? {
                // Only the read after the end reports further bytes in the decoder's buffer.
                0 => decoder.read(buffer),
                read => Ok(read),
            },
            Self::Lz4(decoder) => read_lz4(decoder, buffer),
            Self::Snappy(decoder) => decoder.read(buffer),
            Self::Hadoop(decoder) => decoder.read(buffer),
        }
    }

    fn into_input(self) -> Input<'a> {
        match self {
            Self::Gzip(decoder) => decoder.into_inner(),
            Self::Zlib(decoder) => decoder.into_inner(),
            Self::RawDeflate(decoder) => decoder.into_inner(),
            Self::Bz2(decoder) => decoder.into_inner(),
            Self::Zstd(decoder) => decoder.finish(),
            Self::Xz(decoder) => decoder.into_inner(),
            Self::Brotli(decoder) => decoder.into_inner(),
            Self::Lz4(decoder) => decoder.into_inner(),
            Self::Snappy(decoder) => decoder.into_inner(),
            Self::Hadoop(decoder) => decoder.input,
        }
    }
}

/// Reads all frames. lz4_flex 1.0 returns no bytes after each frame and for an empty compressed block, and leaves skippable frames to its
/// caller. It also refuses an empty uncompressed block, which the format allows.
fn read_lz4(decoder: &mut Lz4Decoder<Input<'_>>, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match decoder.read(buffer) {
            Ok(0) if !decoder.get_ref().has_ended => {}
            Ok(read) => return Ok(read),
            Err(error) => match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(&Lz4Error::SkippableFrame(bytes)) => {
                    if io::copy(&mut decoder.get_mut().take(bytes.into()), &mut io::sink())? < bytes.into() {
                        return Err(error);
                    }
                }
                Some(Lz4Error::InvalidBlockInfo) => {}
                Some(Lz4Error::WrongMagicNumber) => {
                    let input = decoder.get_mut();
                    let is_padding = !input.fill_buf()?.is_empty() && skip_padding(input)?;
                    return if is_padding { Ok(0) } else { Err(error) };
                }
                _ => return Err(error),
            },
        }
    }
}

enum State<'a> {
    BetweenMembers(Input<'a>),
    InMember(Box<Decoder<'a>>),
    Failed,
}

/// The content of a compressed stream. No bytes at all count as an empty stream.
pub(super) struct Decompressed<'a> {
    codec: Compression,
    /// The name in errors.
    label: Compression,
    /// LZ4 and Snappy are otherwise in Hadoop's blocks.
    is_framed: bool,
    state: State<'a>,
    has_output: bool,
}

impl<'a> Decompressed<'a> {
    /// `input` starts with `head`.
    pub(super) fn new(codec: Compression, head: &[u8], input: &'a mut dyn BufRead) -> Self {
        Self {
            codec,
            label: codec,
            is_framed: head.starts_with(LZ4_MAGIC)
                || head.starts_with(SNAPPY_MAGIC)
                || is_skippable_frame(head),
            state: State::BetweenMembers(Input { inner: input, offset: 0, has_ended: false }),
            has_output: false,
        }
    }

    pub(super) fn in_zip(codec: Compression, input: &'a mut dyn BufRead) -> Self {
        Self { label: Compression::Zip, ..Self::new(codec, &[], input) }
    }

    /// Returns whether another member follows.
    fn find_member(&self, input: &mut Input<'_>) -> io::Result<bool> {
        let Some(&next) = input.fill_buf()?.first() else { return Ok(false) };
        let starts_member = matches!(
            (self.codec, next),
            (Compression::Gzip, 0x1f)
                | (Compression::Bz2, b'B')
                | (Compression::Xz, 0xfd)
                | (Compression::Zstd, 0x28 | 0x50..=0x5f)
        );
        if input.offset == 0 || starts_member {
            return Ok(true);
        }
        if skip_padding(input)? { Ok(false) } else { Err(io::Error::other("unexpected bytes after the end")) }
    }

    fn explain(&self, error: io::Error, input: &Input<'_>) -> io::Error {
        let name = self.label.as_str().to_ascii_lowercase();
        let kind = if input.has_ended { io::ErrorKind::UnexpectedEof } else { io::ErrorKind::InvalidData };
        io::Error::new(
            kind,
            from_io(error, |error| {
                if let Some(remedy) = self.memory_remedy(&error) {
                    return Error::bad_data(format!("the {name} stream needs a window of more than 128 MiB"))
                        .hint(remedy);
                }
                if input.has_ended {
                    return truncated(&name, input.offset);
                }
                let damaged =
                    Error::bad_data(format!("{name} stream is damaged near byte {}: {error}", input.offset));
                if self.has_output || self.label == Compression::Zip {
                    return damaged;
                }
                damaged.hint("check that COMPRESSION matches the file").diagnosed(Code::CONTAINER_ERROR)
            }),
        )
    }

    /// The remedy if the library refuses to use as much memory as the stream asks for.
    fn memory_remedy(&self, error: &io::Error) -> Option<&'static str> {
        if let Some(liblzma::stream::Error::MemLimit) = error.get_ref().and_then(|inner| inner.downcast_ref())
        {
            return Some("compress it with at most xz -9");
        }
        // The library's errors have only a text.
        (self.codec == Compression::Zstd && error.to_string().contains("too much memory"))
            .then_some("compress it with at most zstd --long=27")
    }
}

impl Read for Decompressed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !buffer.is_empty() {
            match std::mem::replace(&mut self.state, State::Failed) {
                State::BetweenMembers(mut input) => {
                    if !self.find_member(&mut input).map_err(|error| self.explain(error, &input))? {
                        self.state = State::BetweenMembers(input);
                        break;
                    }
                    self.state = State::InMember(Box::new(Decoder::new(self.codec, self.is_framed, input)?));
                }
                State::InMember(mut decoder) => match decoder.read(buffer) {
                    Ok(0) => self.state = State::BetweenMembers(decoder.into_input()),
                    Ok(read) => {
                        self.state = State::InMember(decoder);
                        self.has_output = true;
                        return Ok(read);
                    }
                    Err(error) => return Err(self.explain(error, &decoder.into_input())),
                },
                State::Failed => return Err(io::Error::other("the stream was read after an error")),
            }
        }
        Ok(0)
    }
}
