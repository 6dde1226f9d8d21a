//! Streaming parser for zip archives, with data descriptors and ZIP64.
//!
//! Files are read from their local headers, and checked against the central directory at the end. Only that directory shows
//! which files are symbolic links, so a file whose content could be a link's target is held back until then.

use std::collections::HashMap;

use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::Compression;
use stevedore_types::{Error, Result};

use super::archive::{ArchiveParser, Entries, is_directory, member_name};
use super::codecs::Codec;
use super::pending::{Parsed, little_endian, take};
use super::{EXTRACT, PIECE, UnpackedMember};
use crate::errors::member;

pub(super) const LOCAL_HEADER: &[u8] = b"PK\x03\x04";
pub(super) const DIRECTORY_END: &[u8] = b"PK\x05\x06";
pub(super) const DESCRIPTOR: &[u8] = b"PK\x07\x08";
const DIRECTORY_ENTRY: &[u8] = b"PK\x01\x02";
const ZIP64_END: &[u8] = b"PK\x06\x06";
const ZIP64_LOCATOR: &[u8] = b"PK\x06\x07";
const SIGNATURE: &[u8] = b"PK\x05\x05";

pub(super) const LOCAL_HEADER_BYTES: usize = 30;
const DIRECTORY_ENTRY_BYTES: usize = 46;
const IS_ENCRYPTED: u64 = 1;
/// The flag of an entry whose checksum and sizes follow its content.
pub(super) const HAS_DESCRIPTOR: u64 = 8;
/// The file type in the top four bits of a Unix mode.
const LINK_TYPE: u64 = 0o12;

/// Limits on the files that are held back: the size of each with its name, and their number.
const MAX_HELD_BYTES: usize = 1024;
const MAX_HELD: usize = 4096;

pub(super) fn length(bytes: &[u8], at: usize) -> usize {
    little_endian(bytes, at, 2) as usize
}

/// The compressed size in a whole local header.
pub(super) fn compressed_size(header: &[u8]) -> u64 {
    stated_size(header, 18, 12)
}

pub(super) fn uncompressed_size(header: &[u8]) -> u64 {
    stated_size(header, 22, 4)
}

/// Takes the position of a size in the header, and that in its ZIP64 field.
fn stated_size(header: &[u8], position: usize, zip64_position: usize) -> u64 {
    let (size, mut at) = (little_endian(header, position, 4), LOCAL_HEADER_BYTES + length(header, 26));
    while size == u64::from(u32::MAX) && at < header.len() {
        if length(header, at) == 1 {
            return little_endian(header, at + zip64_position, 8);
        }
        at += 4 + length(header, at + 2);
    }
    size
}

/// Returns `None` for a stored file.
pub(super) fn codec_of(header: &[u8]) -> Result<Option<Compression>> {
    if little_endian(header, 6, 2) & IS_ENCRYPTED != 0 {
        return Err(Error::bad_data("it is encrypted").hint(EXTRACT).diagnosed(Code::CONTAINER_ERROR));
    }
    let method = match length(header, 8) {
        0 => return Ok(None),
        8 => return Ok(Some(Compression::RawDeflate)),
        12 => return Ok(Some(Compression::Bz2)),
        93 => return Ok(Some(Compression::Zstd)),
        95 => return Ok(Some(Compression::Xz)),
        9 => "Deflate64".to_owned(),
        14 => "LZMA".to_owned(),
        other => other.to_string(),
    };
    Err(Error::bad_data(format!("zip compression method {method} is not supported"))
        .hint(EXTRACT)
        .diagnosed(Code::CONTAINER_ERROR))
}

#[derive(Default)]
enum State {
    #[default]
    Header,
    Compressed(Codec),
    /// The rest of a file that another thread has decompressed.
    Unpacked(UnpackedMember),
    /// Content with this many bytes left.
    Sized(u64),
    /// Content of unknown size, of which this many bytes have been read.
    UntilDescriptor(u64),
    ContentEnd,
    /// A record with this many bytes left.
    Skipping(u64),
    /// Anything may follow an archive, except another one.
    Ended,
    Trailing,
}

#[derive(Default)]
struct File {
    name: String,
    is_selected: bool,
    /// `None` if a data descriptor has it.
    stated_crc: Option<u64>,
    crc: crc32fast::Hasher,
    /// The content so far, while it could be the target of a link.
    held: Option<Vec<u8>>,
}

impl File {
    fn data(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Result<()> {
        if !self.is_selected {
            return Ok(());
        }
        self.crc.update(bytes);
        if let Some(held) = &mut self.held
            && self.name.len() + held.len() + bytes.len() <= MAX_HELD_BYTES
            && !bytes.iter().any(|byte| byte.is_ascii_control() || b"\",<".contains(byte))
        {
            held.extend_from_slice(bytes);
            return Ok(());
        }
        self.release(entries)?;
        entries.data(bytes)
    }

    fn release(&mut self, entries: &mut dyn Entries) -> Result<()> {
        let Some(held) = self.held.take() else { return Ok(()) };
        entries.begin(&self.name);
        entries.data(&held)
    }
}

#[derive(Default)]
pub(super) struct ZipParser {
    offset: u64,
    state: State,
    file: File,
    output: Vec<u8>,
    held: HashMap<String, File>,
    /// The sum of the files' checksums, minus those in the central directory.
    balance: u64,
}

impl ZipParser {
    fn damaged(&self, what: &str) -> Error {
        let error = Error::bad_data(format!("zip archive is damaged near byte {}: {what}", self.offset));
        // Once a file has begun, the receiver names it.
        if self.file.held.is_some() { error.context(member(&self.file.name)) } else { error }
    }

    fn header(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let Some(signature) = bytes.get(..4) else { return Ok(None) };
        let size = match signature {
            LOCAL_HEADER => LOCAL_HEADER_BYTES + length(bytes, 26) + length(bytes, 28),
            DIRECTORY_ENTRY => {
                DIRECTORY_ENTRY_BYTES + length(bytes, 28) + length(bytes, 30) + length(bytes, 32)
            }
            SIGNATURE => 6 + length(bytes, 4),
            ZIP64_END => 12,
            ZIP64_LOCATOR => 20,
            DIRECTORY_END => 22 + length(bytes, 20),
            _ => return Err(self.damaged("expected a header")),
        };
        let Some(header) = bytes.get(..size) else { return Ok(None) };
        match signature {
            LOCAL_HEADER => self.begin_file(header, entries)?,
            DIRECTORY_ENTRY => self.directory_entry(header, entries)?,
            ZIP64_END => self.state = State::Skipping(little_endian(header, 4, 8)),
            DIRECTORY_END if self.balance != 0 || !self.held.is_empty() => {
                return Err(self.damaged("its central directory does not match its files"));
            }
            DIRECTORY_END => self.state = State::Ended,
            _ => {}
        }
        Ok(Some(size))
    }

    fn begin_file(&mut self, header: &[u8], entries: &mut dyn Entries) -> Result<()> {
        let name = member_name(&header[LOCAL_HEADER_BYTES..][..length(header, 26)]);
        let is_selected = !is_directory(&name) && entries.select(&name)?;
        let size = (little_endian(header, 6, 2) & HAS_DESCRIPTOR == 0).then(|| compressed_size(header));
        self.state = match (codec_of(header), size) {
            (Err(error), _) if is_selected => return Err(error.context(member(&name))),
            // Some writers mark a directory as deflated, but write no stream.
            (Ok(Some(codec)), None) if !is_directory(&name) => State::Compressed(Codec::new(codec)?),
            (Ok(Some(codec)), Some(1..)) if is_selected => State::Compressed(Codec::new(codec)?),
            (_, Some(size)) => State::Sized(size),
            (_, None) => State::UntilDescriptor(0),
        };
        if matches!(self.state, State::Compressed(_))
            && let Some(member) = entries.unpacked(self.offset + header.len() as u64)
            && size.is_none_or(|size| size == member.packed_bytes)
        {
            self.state = State::Unpacked(member);
        }
        let (stated_crc, held) = (size.map(|_| little_endian(header, 14, 4)), is_selected.then(Vec::new));
        self.file = File { name, is_selected, stated_crc, held, ..File::default() };
        Ok(())
    }

    /// Reads up to a data descriptor that states the number of bytes before it.
    fn until_descriptor(&mut self, read: u64, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let Some((end, is_found)) = find_descriptor(read, bytes) else { return Ok(None) };
        self.state = if is_found { State::ContentEnd } else { State::UntilDescriptor(read + end as u64) };
        self.file.data(&bytes[..end], entries).map(|()| Some(end))
    }

    fn end_file(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let Some((crc, consumed)) = self.file.stated_crc.map(|crc| (crc, 0)).or_else(|| descriptor(bytes))
        else {
            return Ok(None);
        };
        if self.file.is_selected && crc != u64::from(self.file.crc.clone().finalize()) {
            return Err(self.damaged("the content does not match its checksum"));
        }
        (self.state, self.balance) = (State::Header, self.balance.wrapping_add(crc));
        let mut file = std::mem::take(&mut self.file);
        if file.held.is_some() && self.held.len() < MAX_HELD && !self.held.contains_key(&file.name) {
            self.held.insert(file.name.clone(), file);
        } else if file.is_selected {
            file.release(entries)?;
            entries.end()?;
        }
        Ok(Some(consumed))
    }

    fn directory_entry(&mut self, entry: &[u8], entries: &mut dyn Entries) -> Result<()> {
        self.balance = self.balance.wrapping_sub(little_endian(entry, 16, 4));
        let name = member_name(&entry[DIRECTORY_ENTRY_BYTES..][..length(entry, 28)]);
        let is_link = little_endian(entry, 40, 2) >> 12 == LINK_TYPE;
        if !is_link && !is_directory(&name) && little_endian(entry, 24, 4) > 0 {
            entries.has_content(&name);
        }
        match self.held.remove(&name) {
            Some(_) if is_link => entries.link(&name),
            Some(mut file) => file.release(entries).and_then(|()| entries.end())?,
            None if is_link && entries.select(&name)? => {
                return Err(Error::bad_data("it is a symbolic link")
                    .context(member(&name))
                    .hint(EXTRACT)
                    .diagnosed(Code::CONTAINER_ERROR));
            }
            None => {}
        }
        Ok(())
    }
}

/// Returns how many of these bytes are content, after `read` earlier ones, and whether a descriptor follows them.
pub(super) fn find_descriptor(read: u64, bytes: &[u8]) -> Option<(usize, bool)> {
    // The signature, the checksum and the low half of the size must be visible.
    let searched = bytes.len().checked_sub(11).filter(|searched| *searched > 0)?;
    let found = memchr::memmem::find_iter(bytes, DESCRIPTOR)
        .find(|at| *at < searched && little_endian(bytes, at + 8, 4) as u32 == (read + *at as u64) as u32);
    Some((found.unwrap_or(searched), found.is_some()))
}

/// Returns the checksum in a data descriptor, and the descriptor's size. Writers disagree on when its two sizes have 64 bits,
/// so that is decided by where the next header starts.
pub(super) fn descriptor(bytes: &[u8]) -> Option<(u64, usize)> {
    let start = if bytes.starts_with(DESCRIPTOR) { DESCRIPTOR.len() } else { 0 };
    let fields = bytes.get(start..start + 20)?;
    let size = if matches!(&fields[12..16], LOCAL_HEADER | DIRECTORY_ENTRY) { 12 } else { 20 };
    Some((little_endian(fields, 0, 4), start + size))
}

impl ArchiveParser for ZipParser {
    fn name(&self) -> &'static str {
        "zip"
    }

    fn step(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let consumed = match &mut self.state {
            State::Header | State::Skipping(0) => self.header(bytes, entries)?,
            State::ContentEnd | State::Sized(0) => self.end_file(bytes, entries)?,
            State::Compressed(codec) => {
                self.output.resize(PIECE, 0);
                let step = codec.step(bytes, &mut self.output).map_err(|what| self.damaged(&what))?;
                entries.decompressed(step.written)?;
                self.file.data(&self.output[..step.written], entries)?;
                if step.ended {
                    self.state = State::ContentEnd;
                } else if step.read + step.written == 0 {
                    return if bytes.is_empty() { Ok(None) } else { Err(self.damaged("no progress")) };
                }
                Some(step.read)
            }
            _ if bytes.is_empty() => None,
            State::Unpacked(UnpackedMember { packed_bytes, content }) => {
                // The content advances in step with the input, because a limit compares the two.
                let read = (*packed_bytes).min(bytes.len() as u64);
                let share = content.len() as u128 * u128::from(read) / u128::from((*packed_bytes).max(1));
                *packed_bytes -= read;
                for piece in content.split_to(share as usize).chunks(PIECE) {
                    entries.decompressed(piece.len())?;
                    self.file.data(piece, entries)?;
                }
                if *packed_bytes == 0 {
                    self.state = State::ContentEnd;
                }
                Some(read as usize)
            }
            State::Sized(left) => {
                let content = take(bytes, left);
                self.file.data(content, entries)?;
                Some(content.len())
            }
            &mut State::UntilDescriptor(read) => self.until_descriptor(read, bytes, entries)?,
            State::Skipping(left) => Some(take(bytes, left).len()),
            State::Ended if bytes.len() < LOCAL_HEADER.len() => None,
            State::Ended if bytes.starts_with(LOCAL_HEADER) => {
                return Err(self.damaged("another archive follows it"));
            }
            State::Ended | State::Trailing => {
                self.state = State::Trailing;
                Some(bytes.len())
            }
        };
        self.offset += consumed.unwrap_or_default() as u64;
        Ok(consumed)
    }

    fn is_complete(&self, _: &[u8]) -> bool {
        matches!(self.state, State::Ended | State::Trailing)
    }
}
