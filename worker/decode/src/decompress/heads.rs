//! Extracts the first bytes of a file's content, or of each member of an archive, for format detection.

use std::sync::Arc;

use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, ErrorKind, Result};

use super::sniff::binary_format;
use super::{StoredFile, Unpacked, needs_unpacking, unpack};
use crate::limits::{ARCHIVE_SAMPLE_BYTES, DecompressLimits};
use crate::sniff::Head;

/// The start of a file's or member's content.
#[derive(Debug, Default)]
pub struct ContentHead {
    pub member: Option<Arc<str>>,
    pub bytes: Vec<u8>,
    pub is_whole: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct HeadLimits {
    pub decompress: DecompressLimits,
    pub max_bytes: usize,
    pub max_members: usize,
}

struct Heads<'a> {
    limits: HeadLimits,
    each: &'a mut dyn FnMut(ContentHead),
    /// `None` in the rest of a member whose head is full.
    open: Option<ContentHead>,
    emitted: usize,
    /// The stored and decompressed bytes since the first head.
    scanned: u64,
}

impl Heads<'_> {
    fn has_enough(&self) -> bool {
        self.emitted >= self.limits.max_members
            || (self.open.is_none() && self.scanned > ARCHIVE_SAMPLE_BYTES)
    }

    fn scan(&mut self, bytes: usize) {
        if self.emitted > 0 {
            self.scanned += bytes as u64;
        }
    }

    fn emit(&mut self, is_whole: bool) {
        if let Some(head) = self.open.take() {
            self.emitted = if head.member.is_some() { self.emitted + 1 } else { self.limits.max_members };
            (self.each)(ContentHead { is_whole, ..head });
        }
    }

    fn add(&mut self, event: Unpacked<'_>) -> Result<()> {
        match event {
            Unpacked::Read(bytes) => self.scan(bytes),
            Unpacked::Begin(path) => {
                self.open = Some(ContentHead { member: Some(Arc::clone(path)), ..ContentHead::default() })
            }
            Unpacked::End => self.emit(true),
            Unpacked::Data(bytes) => {
                self.scan(bytes.len());
                if let Some(head) = &mut self.open {
                    let room = self.limits.max_bytes - head.bytes.len();
                    head.bytes.extend_from_slice(&bytes[..room.min(bytes.len())]);
                    if bytes.len() > room {
                        self.emit(false);
                    }
                }
            }
        }
        if self.has_enough() { Err(Error::cancelled("enough content")) } else { Ok(()) }
    }
}

/// Whether a file needs unpacking before its format can be detected. `asked` holds the options that the user set.
///
/// # Errors
/// Bad data for an unsupported codec or archive, or a wrong COMPRESSION.
pub fn is_packed(head: Head<'_>, asked: Option<&FileFormat>) -> Result<bool> {
    if binary_format(head.bytes).is_some()
        || super::parquet_codec(head.bytes).is_some()
        || crate::xlsx::is_declared_workbook(head.bytes, asked)
    {
        return Ok(false);
    }
    needs_unpacking(head.name, asked.unwrap_or(&FileFormat::defaults(FormatKind::Csv)), head.bytes)
}

/// Reads a file until it has enough heads. A file without content has one empty head.
///
/// # Errors
/// The file cannot be fetched, is damaged from its start, or has a problem with a remedy. Later damage is left to the reader of the
/// file. If a [head](StoredFile::from_head) is too short, this is cancelled after it has emitted what there is.
pub fn read_heads(
    file: StoredFile<'_>,
    path: &str,
    asked: Option<&FileFormat>,
    limits: HeadLimits,
    each: &mut dyn FnMut(ContentHead),
) -> Result<()> {
    let mut heads = Heads { limits, each, open: Some(ContentHead::default()), emitted: 0, scanned: 0 };
    let defaults = FileFormat::defaults(FormatKind::Csv);
    let result =
        unpack(file, path, asked.unwrap_or(&defaults), limits.decompress, &mut |event| heads.add(event));
    if heads.has_enough() {
        return Ok(());
    }
    let is_empty = heads.emitted == 0 && heads.open.as_ref().is_none_or(|head| head.bytes.is_empty());
    heads.emit(result.is_ok());
    let is_later_damage = |error: &Error| {
        !is_empty
            && matches!(error.kind(), ErrorKind::BadData | ErrorKind::ResourceExhausted)
            && error.hint_text().is_none()
    };
    match result {
        Err(error) if !is_later_damage(&error) => Err(error),
        _ => Ok(()),
    }
}
