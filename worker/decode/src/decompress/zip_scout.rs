//! Finds the members of a zip archive without decompressing them, so that other threads can do that ahead of its parser.
//!
//! This only saves time. The parser still reads every header and checks every checksum. It decompresses a member itself if the
//! scout has missed it, or if anything about it is irregular, and so reports the same errors.

use bytes::Bytes;
use stevedore_types::file_format::{Compression, FileFormat};

use super::archive::{is_directory, member_name};
use super::codecs::Codec;
use super::members::Selection;
use super::pending::{Pending, little_endian, take};
use super::zip::{self, DESCRIPTOR, HAS_DESCRIPTOR, LOCAL_HEADER, LOCAL_HEADER_BYTES, length};

/// The compressed content of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PackedMember {
    /// Its position in the archive.
    pub offset: u64,
    pub packed_bytes: u64,
    /// As the archive states it.
    pub unpacked_bytes: u64,
    codec: Compression,
}

impl PackedMember {
    /// Returns `None` unless `pieces` are exactly one stream of the stated size.
    pub fn unpack(&self, pieces: &[Bytes]) -> Option<Vec<u8>> {
        let mut codec = Codec::new(self.codec).ok()?;
        let size = usize::try_from(self.unpacked_bytes).ok()?;
        // The spare byte lets a codec read its end, and reveals content beyond the stated size.
        let mut content = vec![0; size.checked_add(1)?];
        let mut read = 0;
        let mut written = 0;
        for piece in pieces {
            let mut input = &piece[..];
            while !input.is_empty() {
                let step = codec.step(input, &mut content[written..]).ok()?;
                input = &input[step.read..];
                read += step.read as u64;
                written += step.written;
                if step.ended {
                    content.truncate(written);
                    return (read == self.packed_bytes && written == size).then_some(content);
                }
                if written > size || step.read + step.written == 0 {
                    return None;
                }
            }
        }
        None
    }
}

/// The result of [`PackedMember::unpack`].
pub struct UnpackedMember {
    pub packed_bytes: u64,
    pub content: Bytes,
}

/// Returns the member whose content starts at this offset, if another thread has decompressed it. It may block.
pub type UnpackedMembers = Box<dyn FnMut(u64) -> Option<UnpackedMember> + Send + Sync>;

#[derive(Debug, Clone, Copy)]
enum State {
    Header,
    /// Content with this many bytes left.
    Sized(u64),
    /// Content of unknown size, which started at this offset.
    UntilDescriptor(u64),
    Ended,
}

/// Reads an archive from its start.
#[derive(Debug)]
pub struct ZipScout {
    pending: Pending,
    headers: Headers,
}

#[derive(Debug)]
struct Headers {
    offset: u64,
    state: State,
    selection: Selection,
    /// The codec of the current member, if it is compressed and will be read.
    codec: Option<Compression>,
    found: Vec<PackedMember>,
}

impl ZipScout {
    pub fn new(format: &FileFormat) -> Self {
        let selection = Selection::new(format);
        let headers = Headers { offset: 0, state: State::Header, selection, codec: None, found: Vec::new() };
        Self { pending: Pending::default(), headers }
    }

    /// Returns the members whose sizes have become known. Some of their content may be still to come.
    pub fn push(&mut self, input: &[u8]) -> Vec<PackedMember> {
        if !self.has_ended() && self.pending.feed(input, |bytes| Ok(self.headers.step(bytes))).is_err() {
            self.headers.state = State::Ended;
        }
        std::mem::take(&mut self.headers.found)
    }

    /// Whether no more members follow, or the file is not a zip archive.
    pub fn has_ended(&self) -> bool {
        matches!(self.headers.state, State::Ended)
    }
}

impl Headers {
    /// Returns the number of bytes consumed, or `None` if it needs more.
    fn step(&mut self, bytes: &[u8]) -> Option<usize> {
        let consumed = match &mut self.state {
            _ if bytes.is_empty() => return None,
            State::Header | State::Sized(0) => self.header(bytes)?,
            State::Sized(left) => take(bytes, left).len(),
            &mut State::UntilDescriptor(start) => self.until_descriptor(start, bytes)?,
            State::Ended => bytes.len(),
        };
        self.offset += consumed as u64;
        Some(consumed)
    }

    fn header(&mut self, bytes: &[u8]) -> Option<usize> {
        if bytes.get(..LOCAL_HEADER.len())? != LOCAL_HEADER {
            self.state = State::Ended;
            return Some(0);
        }
        let header = bytes.get(..LOCAL_HEADER_BYTES + length(bytes, 26) + length(bytes, 28))?;
        let name = member_name(&header[LOCAL_HEADER_BYTES..][..length(header, 26)]);
        let is_selected = !is_directory(&name) && self.selection.select(&name) == Ok(true);
        self.codec = zip::codec_of(header).ok().flatten().filter(|_| is_selected);
        let start = self.offset + header.len() as u64;
        if little_endian(header, 6, 2) & HAS_DESCRIPTOR == 0 {
            self.state = State::Sized(zip::compressed_size(header));
            self.add(start, zip::compressed_size(header), zip::uncompressed_size(header));
        } else {
            self.state = State::UntilDescriptor(start);
        }
        Some(header.len())
    }

    fn until_descriptor(&mut self, start: u64, bytes: &[u8]) -> Option<usize> {
        let packed_bytes = self.offset - start;
        let (content_bytes, is_found) = zip::find_descriptor(packed_bytes, bytes)?;
        if content_bytes > 0 || !is_found {
            return Some(content_bytes);
        }
        let (_, descriptor_bytes) = zip::descriptor(bytes)?;
        // The signature and the checksum are followed by two sizes of equal width.
        let width = (descriptor_bytes - DESCRIPTOR.len() - 4) / 2;
        self.add(start, packed_bytes, little_endian(bytes, descriptor_bytes - width, width));
        self.state = State::Header;
        Some(descriptor_bytes)
    }

    fn add(&mut self, offset: u64, packed_bytes: u64, unpacked_bytes: u64) {
        if let Some(codec) = self.codec {
            self.found.push(PackedMember { offset, packed_bytes, unpacked_bytes, codec });
        }
    }
}
