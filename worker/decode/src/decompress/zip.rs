//! Passes the members of a zip archive to the unpacker.
//!
//! The directory at its end is fetched by ranges. The members are then read in their stored order, in the one pass that also gives
//! the file its checksum. Members that overlap, as in some bombs, are therefore an error. They are decompressed by `codecs`, because
//! the library does not bound the memory of xz.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

use bytes::{Buf, Bytes};
use flate2::Crc;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};
use zip::result::ZipError;
use zip::{CompressionMethod, ZipArchive};

use super::codecs::Decompressed;
use super::unpack::Unpacker;
use super::{PIECE, explained, from_io, unreadable};
use crate::errors::member;

pub(super) const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
pub(super) const DIRECTORY_END: &[u8] = b"PK\x05\x06";

/// The size of a request for the directory.
const WINDOW_BYTES: u64 = 1 << 20;
/// About a million members. The library keeps them all in memory.
const MAX_DIRECTORY_BYTES: u64 = 128 << 20;

/// Fetches parts of the archive out of order.
pub(super) struct Ranges<'a> {
    pub(super) size: u64,
    pub(super) read: &'a dyn Fn(Range<u64>) -> Result<Bytes>,
}

struct Reader<'a> {
    ranges: Ranges<'a>,
    /// The last range that was fetched, and its offset.
    window: (u64, Bytes),
    fetched_bytes: u64,
    has_directory: &'a Cell<bool>,
    stream: &'a mut dyn BufRead,
    stream_offset: u64,
    position: u64,
}

impl Reader<'_> {
    fn read_directory(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let (size, position) = (self.ranges.size, self.position);
        if position >= size {
            return Ok(0);
        }
        if !(self.window.0..self.window.0 + self.window.1.len() as u64).contains(&position) {
            // The library searches backward from the end.
            let start = position.min(size.saturating_sub(WINDOW_BYTES));
            self.window = (start, (self.ranges.read)(start..size.min(start + WINDOW_BYTES))?);
            self.fetched_bytes += WINDOW_BYTES;
            if self.fetched_bytes > MAX_DIRECTORY_BYTES {
                return Err(unreadable(format!(
                    "the zip archive has no directory of at most {MAX_DIRECTORY_BYTES} bytes"
                )));
            }
        }
        let mut rest = &self.window.1[(position - self.window.0) as usize..];
        let read = rest.len().min(buffer.len());
        rest.copy_to_slice(&mut buffer[..read]);
        Ok(read)
    }

    fn read_stream(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(gap) = self.position.checked_sub(self.stream_offset) else {
            return Err(io::Error::other(damaged("its members overlap")));
        };
        self.stream_offset += io::copy(&mut (&mut *self.stream).take(gap), &mut io::sink())?;
        let read = self.stream.read(buffer)?;
        self.stream_offset += read as u64;
        Ok(read)
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = if self.has_directory.get() {
            self.read_stream(buffer)?
        } else {
            self.read_directory(buffer).map_err(io::Error::other)?
        };
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for Reader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::End(distance) => self.ranges.size.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// Verifies the content of a member at its end.
struct Verified<R> {
    content: R,
    crc: Crc,
    stated_crc: u32,
}

impl<R: Read> Read for Verified<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.content.read(buffer)?;
        self.crc.update(&buffer[..read]);
        if read == 0 && !buffer.is_empty() && self.crc.sum() != self.stated_crc {
            return Err(io::Error::other(damaged("the content does not match its checksum")));
        }
        Ok(read)
    }
}

fn damaged(reason: impl std::fmt::Display) -> Error {
    Error::bad_data(format!("zip archive is damaged: {reason}"))
}

fn from_zip(error: ZipError, explain: impl FnOnce(&dyn std::fmt::Display) -> Error) -> Error {
    match error {
        ZipError::Io(error) => from_io(error, |error| explain(&error)),
        other => explain(&other),
    }
}

/// `None` for a stored member.
fn codec_of(method: CompressionMethod) -> Result<Option<Compression>> {
    Ok(Some(match method {
        CompressionMethod::STORE => return Ok(None),
        CompressionMethod::DEFLATE => Compression::RawDeflate,
        CompressionMethod::BZIP2 => Compression::Bz2,
        CompressionMethod::ZSTD => Compression::Zstd,
        CompressionMethod::XZ => Compression::Xz,
        other => {
            let name = match other {
                CompressionMethod::DEFLATE64 => "Deflate64".to_owned(),
                CompressionMethod::LZMA => "LZMA".to_owned(),
                _ => other.to_string(),
            };
            return Err(unreadable(format!("zip compression method {name} is not supported")));
        }
    }))
}

fn open(reader: Reader<'_>) -> Result<ZipArchive<Reader<'_>>> {
    let size = reader.ranges.size;
    let archive = ZipArchive::new(reader).map_err(|error| {
        from_zip(error, |reason| {
            Error::bad_data(format!(
                "zip stream is truncated after {size} bytes, or its directory is damaged: {reason}"
            ))
        })
    })?;
    // In both cases, the library would silently omit members.
    if archive.offset() > 0 {
        return Err(damaged("it is truncated, or another archive follows it"));
    }
    if archive.has_duplicate_names() {
        return Err(unreadable("the zip archive has several members with the same name"));
    }
    Ok(archive)
}

/// `stream` is at the start of the archive, and is read to its end.
pub(super) fn read(
    stream: &mut dyn BufRead,
    ranges: Ranges<'_>,
    unpacker: &mut Unpacker<'_>,
    depth: usize,
) -> Result<()> {
    let has_directory = Cell::new(false);
    let mut archive = open(Reader {
        ranges: Ranges { size: ranges.size, read: ranges.read },
        window: (0, Bytes::new()),
        fetched_bytes: 0,
        has_directory: &has_directory,
        stream: &mut *stream,
        stream_offset: 0,
        position: 0,
    })?;
    has_directory.set(true);
    let directory = archive.metadata();
    let explain = |error| from_zip(error, |reason| damaged(reason));
    let mut indexes: Vec<usize> = (0..directory.len()).collect();
    indexes.sort_by_key(|index| directory.entry(*index).map_or(0, |entry| entry.header_start()));
    for index in indexes {
        let entry = directory.entry(index).map_err(explain)?;
        let path = unpacker.path_of(&entry.name().map_err(explain)?);
        if entry.is_symlink() {
            unpacker.selection.skip_link(&path)?;
            continue;
        }
        if !unpacker.selection.select_member(&path, entry.size())? {
            continue;
        }
        let in_member = |error: Error| error.context(member(&path));
        if entry.encrypted() {
            return Err(in_member(unreadable("it is encrypted")));
        }
        let codec = codec_of(entry.compression()).map_err(in_member)?;
        let stored = archive.by_index_raw(index).map_err(explain).map_err(in_member)?;
        let capacity = |bytes: u64| bytes.clamp(4 << 10, PIECE as u64) as usize;
        let mut stored = BufReader::with_capacity(capacity(entry.compressed_size()), stored);
        let content: Box<dyn Read> = match codec {
            Some(codec) => Box::new(unpacker.metered(Decompressed::in_zip(codec, &mut stored))),
            None => Box::new(stored),
        };
        let verified = Verified { content, crc: Crc::new(), stated_crc: entry.crc32() };
        unpacker.read_member(path, &mut BufReader::with_capacity(capacity(entry.size()), verified), depth)?;
    }
    drop(archive);
    explained(io::copy(stream, &mut io::sink())).map(drop)
}
