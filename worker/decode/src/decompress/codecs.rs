//! Runs one step of a codec: consumes some input, produces some output, and reports whether the member ended.

use brotli::enc::StandardAlloc;
use brotli::{BrotliDecompressStream, BrotliResult, BrotliState};
use liblzma::stream::{Action, Stream};
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
use zstd::stream::raw::{Decoder as ZstdDecoder, InBuffer, Operation, OutBuffer};

use super::Step;
use super::framed::Framed;

/// The maximum memory that an xz stream may request.
const XZ_MEMORY: u64 = 128 << 20;
/// The base-2 logarithm of the largest window that a zstd stream may request.
const ZSTD_WINDOW_LOG: u32 = 27;

type Brotli = BrotliState<StandardAlloc, StandardAlloc, StandardAlloc>;

/// A codec and its state.
pub(super) enum Codec {
    Flate { decoder: Box<flate2::Decompress>, kind: Flate },
    Bz2(Box<bzip2::Decompress>),
    Brotli(Box<Brotli>),
    Zstd(Box<ZstdDecoder<'static>>),
    Xz(Box<Stream>),
    Framed(Box<Framed>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flate {
    Gzip,
    Zlib,
    Raw,
}

impl Flate {
    fn decoder(self) -> Box<flate2::Decompress> {
        Box::new(match self {
            Self::Gzip => flate2::Decompress::new_gzip(15),
            Self::Zlib => flate2::Decompress::new(true),
            Self::Raw => flate2::Decompress::new(false),
        })
    }

    fn codec(self) -> Codec {
        Codec::Flate { decoder: self.decoder(), kind: self }
    }
}

fn brotli_state() -> Box<Brotli> {
    Box::new(BrotliState::new(StandardAlloc::default(), StandardAlloc::default(), StandardAlloc::default()))
}

fn xz_stream() -> Result<Box<Stream>, String> {
    Stream::new_stream_decoder(XZ_MEMORY, 0).map(Box::new).map_err(|e| e.to_string())
}

impl Codec {
    pub(super) fn new(codec: Compression) -> Result<Self> {
        let setup = |what: String| Error::internal(format!("cannot initialize the {codec} codec: {what}"));
        Ok(match codec {
            Compression::Gzip => Flate::Gzip.codec(),
            Compression::Deflate => Flate::Zlib.codec(),
            Compression::RawDeflate | Compression::Zip => Flate::Raw.codec(),
            Compression::Bz2 => Self::Bz2(Box::new(bzip2::Decompress::new(false))),
            Compression::Brotli => Self::Brotli(brotli_state()),
            Compression::Zstd => {
                let mut decoder = ZstdDecoder::new().map_err(|e| setup(e.to_string()))?;
                decoder
                    .set_parameter(zstd::stream::raw::DParameter::WindowLogMax(ZSTD_WINDOW_LOG))
                    .map_err(|e| setup(e.to_string()))?;
                Self::Zstd(Box::new(decoder))
            }
            Compression::Xz => Self::Xz(xz_stream().map_err(setup)?),
            Compression::Lz4 | Compression::Snappy => Self::Framed(Box::new(Framed::new(codec))),
            Compression::Auto | Compression::None => {
                return Err(Error::internal(format!("{codec} is not a decompression codec")));
            }
        })
    }

    /// Whether the stream may end here although no step has reported an end.
    pub(super) fn may_end(&self) -> bool {
        matches!(self, Self::Framed(framed) if framed.is_complete())
    }

    /// Whether the format allows concatenated members.
    pub(super) fn has_members(&self) -> bool {
        match self {
            Self::Flate { kind, .. } => *kind == Flate::Gzip,
            Self::Bz2(_) | Self::Zstd(_) | Self::Xz(_) => true,
            Self::Brotli(_) | Self::Framed(_) => false,
        }
    }

    /// Prepares for the next member.
    pub(super) fn reset(&mut self) -> Result<(), String> {
        match self {
            Self::Flate { decoder, kind } => *decoder = kind.decoder(),
            Self::Bz2(decoder) => **decoder = bzip2::Decompress::new(false),
            Self::Zstd(decoder) => decoder.reinit().map_err(|e| e.to_string())?,
            Self::Xz(stream) => *stream = xz_stream()?,
            Self::Brotli(_) | Self::Framed(_) => {}
        }
        Ok(())
    }

    /// The remedy if `failure`, from [`Self::step`], is the library's refusal to use as much memory as the stream asks for.
    pub(super) fn memory_remedy(&self, failure: &str) -> Option<&'static str> {
        match self {
            Self::Zstd(_) if failure.contains("too much memory") => {
                Some("compress it with at most zstd --long=27")
            }
            Self::Xz(_) if failure == liblzma::stream::Error::MemLimit.to_string() => {
                Some("compress it with at most xz -9")
            }
            _ => None,
        }
    }

    pub(super) fn step(&mut self, input: &[u8], output: &mut [u8]) -> Result<Step, String> {
        match self {
            Self::Flate { decoder, .. } => {
                let (read, written) = (decoder.total_in(), decoder.total_out());
                let status = decoder
                    .decompress(input, output, flate2::FlushDecompress::None)
                    .map_err(|e| e.to_string())?;
                Ok(Step {
                    read: (decoder.total_in() - read) as usize,
                    written: (decoder.total_out() - written) as usize,
                    ended: status == flate2::Status::StreamEnd,
                })
            }
            Self::Bz2(decoder) => {
                let (read, written) = (decoder.total_in(), decoder.total_out());
                let status = decoder.decompress(input, output).map_err(|e| e.to_string())?;
                Ok(Step {
                    read: (decoder.total_in() - read) as usize,
                    written: (decoder.total_out() - written) as usize,
                    ended: status == bzip2::Status::StreamEnd,
                })
            }
            Self::Xz(stream) => {
                let (read, written) = (stream.total_in(), stream.total_out());
                let status = match stream.process(input, output, Action::Run) {
                    Ok(status) => Some(status),
                    // The decoder needs more input, or its output must be drained.
                    Err(liblzma::stream::Error::NoCheck) => None,
                    Err(e) if input.is_empty() && stream.total_in() == read => {
                        let _ = e;
                        None
                    }
                    Err(e) => return Err(e.to_string()),
                };
                Ok(Step {
                    read: (stream.total_in() - read) as usize,
                    written: (stream.total_out() - written) as usize,
                    ended: status == Some(liblzma::stream::Status::StreamEnd),
                })
            }
            Self::Zstd(decoder) => {
                let mut source = InBuffer::around(input);
                let mut target = OutBuffer::around(output);
                let hint = decoder.run(&mut source, &mut target).map_err(|e| e.to_string())?;
                Ok(Step { read: source.pos(), written: target.pos(), ended: hint == 0 && source.pos() > 0 })
            }
            Self::Brotli(state) => {
                let (mut available_in, mut read) = (input.len(), 0);
                let (mut available_out, mut written, mut total) = (output.len(), 0, 0);
                let result = BrotliDecompressStream(
                    &mut available_in,
                    &mut read,
                    input,
                    &mut available_out,
                    &mut written,
                    output,
                    &mut total,
                    state,
                );
                match result {
                    BrotliResult::ResultFailure => Err("invalid data".to_owned()),
                    BrotliResult::ResultSuccess => Ok(Step { read, written, ended: true }),
                    _ => Ok(Step { read, written, ended: false }),
                }
            }
            Self::Framed(framed) => framed.step(input, output),
        }
    }
}
