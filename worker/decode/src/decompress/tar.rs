//! Streaming parser for tar archives: V7, ustar, pax and GNU.

use std::ops::Range;

use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

use super::archive::{ArchiveParser, Entries, is_directory, member_name};
use super::pending::{Parsed, take};
use crate::errors::member;

/// The size of a header. Content is padded to a multiple of it.
pub(super) const BLOCK_BYTES: usize = 512;
/// The maximum size of a pax header or a GNU long name.
const MAX_EXTENSION: u64 = 1 << 20;

const NAME: Range<usize> = 0..100;
const SIZE: Range<usize> = 124..136;
/// The checksum is computed with this field set to spaces.
const CHECKSUM: Range<usize> = 148..156;
const TYPE: usize = 156;
const MAGIC: Range<usize> = 257..263;
const NAME_PREFIX: Range<usize> = 345..500;

/// Whether a file starts like an archive. The oldest archives have no magic bytes.
pub(super) fn is_archive(head: &[u8]) -> bool {
    head.contains(&0) && (matches!(head.get(MAGIC), Some(b"ustar\0" | b"ustar ")) || is_header(head))
}

fn is_header(head: &[u8]) -> bool {
    let Some(header) = head.get(..BLOCK_BYTES) else { return false };
    let byte = |(at, byte): (usize, &u8)| u64::from(if CHECKSUM.contains(&at) { b' ' } else { *byte });
    number(&header[CHECKSUM]) == Some(header.iter().enumerate().map(byte).sum())
}

/// Parses octal digits, or the binary form that GNU tar uses from 8 GiB.
fn number(field: &[u8]) -> Option<u64> {
    if let [0x80, bytes @ ..] = field {
        return bytes.iter().try_fold(0u64, |value, byte| Some(value.checked_mul(256)? | u64::from(*byte)));
    }
    u64::from_str_radix(std::str::from_utf8(field).ok()?.trim_matches([' ', '\0']), 8).ok()
}

fn until_nul(field: &[u8]) -> &[u8] {
    &field[..memchr::memchr(0, field).unwrap_or(field.len())]
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// What pax and GNU headers state about the next entry.
#[derive(Default)]
struct Extension {
    name: Option<String>,
    size: Option<u64>,
    is_sparse: bool,
}

impl Extension {
    /// Parses records of the form `LENGTH key=value\n`.
    fn parse_pax(&mut self, mut records: &[u8]) -> Option<()> {
        let decimal = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse::<u64>().ok();
        while !is_zeros(records) {
            let space = memchr::memchr(b' ', records)?;
            let (record, rest) = records.split_at_checked(decimal(&records[..space])?.try_into().ok()?)?;
            let record = record.get(space + 1..)?.strip_suffix(b"\n")?;
            if let Some(path) = record.strip_prefix(b"path=") {
                self.name = Some(member_name(path));
            } else if let Some(size) = record.strip_prefix(b"size=") {
                self.size = Some(decimal(size)?);
            }
            self.is_sparse |= record.starts_with(b"GNU.sparse.");
            records = rest;
        }
        Some(())
    }
}

#[derive(Default)]
pub(super) struct TarParser {
    offset: u64,
    /// The rest of a selected file.
    content: Option<u64>,
    /// The bytes between it and the next header.
    skipped: u64,
    extension: Extension,
    /// Whether the last block was an end marker. Another archive may follow it.
    has_ended: bool,
}

impl TarParser {
    fn damaged(&self, what: &str) -> Error {
        Error::bad_data(format!("tar archive is damaged at byte {}: {what}", self.offset))
    }

    fn header(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let Some((header, rest)) = bytes.split_at_checked(BLOCK_BYTES) else { return Ok(None) };
        self.has_ended = is_zeros(header);
        if self.has_ended {
            return Ok(Some(BLOCK_BYTES));
        }
        if !is_header(header) {
            return Err(self.damaged("a header does not match its checksum"));
        }
        let size = match header[TYPE] {
            // Links, devices and directories have no content, and a volume label has no size.
            b'1'..=b'6' | b'V' => 0,
            _ => number(&header[SIZE]).ok_or_else(|| self.damaged("invalid size"))?,
        };
        if !matches!(header[TYPE], b'x' | b'X' | b'g' | b'L' | b'K') {
            return self.entry(header, size, entries).map(|()| Some(BLOCK_BYTES));
        }
        if size > MAX_EXTENSION {
            return Err(self.damaged("an extended header is too large"));
        }
        let Some(content) = rest.get(..size as usize) else { return Ok(None) };
        match header[TYPE] {
            b'L' => self.extension.name = Some(member_name(until_nul(content))),
            b'x' | b'X' => {
                self.extension.parse_pax(content).ok_or_else(|| self.damaged("invalid pax header"))?
            }
            _ => {}
        }
        self.skipped = size.next_multiple_of(BLOCK_BYTES as u64);
        Ok(Some(BLOCK_BYTES))
    }

    fn entry(&mut self, header: &[u8], size: u64, entries: &mut dyn Entries) -> Result<()> {
        let extension = std::mem::take(&mut self.extension);
        let name = extension.name.unwrap_or_else(|| match until_nul(&header[NAME_PREFIX]) {
            prefix @ [_, ..] if &header[MAGIC] == b"ustar\0" => {
                member_name(&[prefix, b"/", until_nul(&header[NAME])].concat())
            }
            _ => member_name(until_nul(&header[NAME])),
        });
        let size = extension.size.unwrap_or(size);
        self.skipped =
            size.checked_next_multiple_of(BLOCK_BYTES as u64).ok_or_else(|| self.damaged("invalid size"))?;
        match header[TYPE] {
            b'1' | b'2' => {
                entries.link(&name);
                return Ok(());
            }
            b'3'..=b'6' | b'D' | b'V' => return Ok(()),
            _ if is_directory(&name) => return Ok(()),
            _ if !entries.select(&name)? => {}
            kind if extension.is_sparse || matches!(kind, b'S' | b'M') => {
                let error = Error::bad_data("sparse and multi-volume tar members are not supported");
                return Err(error
                    .context(member(&name))
                    .hint(super::EXTRACT)
                    .diagnosed(Code::CONTAINER_ERROR));
            }
            _ => {
                entries.begin(&name);
                self.content = Some(size);
                self.skipped -= size;
            }
        }
        if size > 0 {
            entries.has_content(&name);
        }
        Ok(())
    }
}

impl ArchiveParser for TarParser {
    fn name(&self) -> &'static str {
        "tar"
    }

    fn step(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed {
        let consumed = match &mut self.content {
            Some(0) => {
                self.content = None;
                entries.end()?;
                Some(0)
            }
            _ if bytes.is_empty() => None,
            Some(left) => {
                let content = take(bytes, left);
                entries.data(content)?;
                Some(content.len())
            }
            None if self.skipped > 0 => Some(take(bytes, &mut self.skipped).len()),
            None => self.header(bytes, entries)?,
        };
        self.offset += consumed.unwrap_or_default() as u64;
        Ok(consumed)
    }

    fn is_complete(&self, rest: &[u8]) -> bool {
        self.has_ended && is_zeros(rest)
    }
}
