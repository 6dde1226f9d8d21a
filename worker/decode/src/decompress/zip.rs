//! Streaming parser for the structures around the single file of a zip archive.
//!
//! The file is preceded by directory entries, if any, and its local header. It is followed by an optional data descriptor, more
//! directory entries and the central directory. The central directory is small, so it is buffered and checked at the end: it
//! must list one file with the right size and CRC.

use stevedore_types::{Error, Result};

const LOCAL_HEADER: [u8; 4] = *b"PK\x03\x04";
const DIRECTORY_ENTRY: [u8; 4] = *b"PK\x01\x02";
const DIRECTORY_END: [u8; 4] = *b"PK\x05\x06";
/// The flag of an entry whose sizes follow its content.
const HAS_DESCRIPTOR: u16 = 8;
/// More than enough for the central directory of one file and a few directories.
const MAX_TAIL: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum ZipState {
    #[default]
    Before,
    File,
    After,
}

/// Parses everything in the archive except the file's content.
#[derive(Debug, Default)]
pub(super) struct ZipEnvelope {
    place: ZipState,
    header: Vec<u8>,
    /// Whether we are searching for the next header, because a directory entry has data that decompresses to nothing.
    seeking: bool,
    /// The file's size, if it is stored instead of deflated.
    stored: Option<u64>,
    crc: flate2::Crc,
    tail: Vec<u8>,
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..)?.first_chunk().map(|b| u16::from_le_bytes(*b))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|b| u32::from_le_bytes(*b))
}

/// Whether a local header belongs to a directory.
fn is_directory(header: &[u8]) -> bool {
    let name = u16_at(header, 26).and_then(|length| header.get(30..30 + usize::from(length)));
    name.is_some_and(|name| name.ends_with(b"/"))
}

fn bad(what: &str) -> Error {
    Error::bad_data(format!("zip archive: {what}"))
}

impl ZipEnvelope {
    /// Consumes bytes outside the file's content and returns their count. Stops where the content begins.
    pub(super) fn push(&mut self, input: &[u8]) -> Result<usize> {
        if self.place == ZipState::After {
            if self.tail.len() + input.len() > MAX_TAIL {
                return Err(bad("its central directory is too large for a single-file archive"));
            }
            self.tail.extend_from_slice(input);
            return Ok(input.len());
        }
        for (i, byte) in input.iter().enumerate() {
            self.header.push(*byte);
            if self.seeking && self.header.len() == 4 {
                if self.header != LOCAL_HEADER && self.header != DIRECTORY_ENTRY {
                    self.header.remove(0);
                    continue;
                }
                self.seeking = false;
            }
            if self.seeking {
                continue;
            }
            if self.header_is_whole()? && self.header_is_of_a_file()? {
                self.place = ZipState::File;
                return Ok(i + 1);
            }
        }
        Ok(input.len())
    }

    fn header_is_whole(&self) -> Result<bool> {
        let known = self.header.len().min(4);
        if self.header[..known] != LOCAL_HEADER[..known] {
            return Err(
                if self.header.starts_with(&DIRECTORY_END[..known])
                    || self.header.starts_with(&DIRECTORY_ENTRY[..known])
                {
                    bad("it contains no files")
                } else {
                    bad("it does not begin with a file entry").hint("check that COMPRESSION matches the file")
                },
            );
        }
        let lengths = u16_at(&self.header, 26).zip(u16_at(&self.header, 28));
        Ok(lengths
            .is_some_and(|(name, extra)| self.header.len() == 30 + usize::from(name) + usize::from(extra)))
    }

    fn header_is_of_a_file(&mut self) -> Result<bool> {
        let header = &self.header;
        let (flags, method) = (u16_at(header, 6).unwrap_or(0), u16_at(header, 8).unwrap_or(0));
        let size = u32_at(header, 18).unwrap_or(0);
        let name_length = usize::from(u16_at(header, 26).unwrap_or(0));
        let name = &header[30..30 + name_length];
        if name.ends_with(b"/") {
            self.seeking = size > 0 || flags & HAS_DESCRIPTOR != 0;
            self.header.clear();
            return Ok(false);
        }
        if flags & 1 != 0 {
            return Err(bad("its file is encrypted"));
        }
        match method {
            8 => Ok(true),
            0 if flags & HAS_DESCRIPTOR == 0 && size != u32::MAX => {
                self.stored = Some(u64::from(size));
                Ok(true)
            }
            0 => Err(bad("its file is stored uncompressed without a size in the local header")),
            other => Err(bad(&format!(
                "its file uses compression method {other}; only deflate and no compression are supported"
            ))),
        }
    }

    /// Whether the current position is inside the file's content.
    pub(super) fn in_file(&self) -> bool {
        self.place == ZipState::File
    }

    /// The file's size, if it is stored instead of deflated.
    pub(super) fn stored_bytes(&self) -> Option<u64> {
        self.stored
    }

    /// Adds part of the file's content to the checksum.
    pub(super) fn checksum(&mut self, content: &[u8]) {
        self.crc.update(content);
    }

    /// Marks the end of the file's content.
    pub(super) fn file_ends(&mut self) {
        self.place = ZipState::After;
    }

    /// Validates the archive after all input is read. `written` is the size of the decompressed file.
    pub(super) fn finish(&self, read: u64, written: u64) -> Result<()> {
        let truncated = || Error::bad_data(format!("zip stream is truncated after {read} bytes"));
        match self.place {
            ZipState::Before if read == 0 => return Ok(()),
            ZipState::Before | ZipState::File => return Err(truncated()),
            ZipState::After => {}
        }
        let tail = &self.tail[..];
        let find = |what: &[u8]| memchr::memmem::find(tail, what);
        let entries = &tail[..find(&DIRECTORY_ENTRY).unwrap_or(tail.len())];
        if memchr::memmem::find_iter(entries, &LOCAL_HEADER).any(|at| !is_directory(&entries[at..])) {
            return Err(bad("it contains more than one file")
                .hint("compress each file separately, or use gzip or zstd"));
        }
        let (Some(mut at), Some(end)) = (find(&DIRECTORY_ENTRY), memchr::memmem::rfind(tail, &DIRECTORY_END))
        else {
            return Err(truncated());
        };
        if u16_at(tail, end + 20).is_none_or(|comment| tail.len() < end + 22 + usize::from(comment)) {
            return Err(truncated());
        }
        while tail.get(at..at + 4) == Some(&DIRECTORY_ENTRY) {
            let field = |offset: usize| u32_at(tail, at + offset).ok_or_else(truncated);
            let length = |offset: usize| u16_at(tail, at + offset).map(usize::from).ok_or_else(truncated);
            let (crc, size) = (field(16)?, field(24)?);
            let name = tail.get(at + 46..at + 46 + length(28)?).ok_or_else(truncated)?;
            if !name.ends_with(b"/")
                && (crc != self.crc.sum() || (size != u32::MAX && u64::from(size) != written))
            {
                return Err(bad("its file does not match its checksum"));
            }
            at += 46 + length(28)? + length(30)? + length(32)?;
        }
        Ok(())
    }
}
