//! Passes the members of a tar archive to the unpacker. The library takes a truncation for the end, and does not bound its headers.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

use stevedore_types::{Error, Result};
use tar::{Archive, Entry, Header};

use super::unpack::Unpacker;
use super::{PIECE, explained, from_io, skip_padding, truncated, unreadable};
use crate::errors::member;

/// The size of a header.
pub(super) const BLOCK_BYTES: usize = 512;
/// The maximum size of a member's pax headers and GNU long names.
const MAX_HEADER_BYTES: u64 = 1 << 20;
const MAGIC: std::ops::Range<usize> = 257..263;

fn first_header(head: &[u8]) -> Option<&Header> {
    head.get(..BLOCK_BYTES).map(Header::from_byte_slice)
}

/// Whether a file starts like an archive. The oldest archives have no magic bytes.
pub(super) fn is_archive(head: &[u8]) -> bool {
    let has_checksum = |header: &Header| {
        let mut expected = header.clone();
        expected.set_cksum();
        header.cksum().is_ok_and(|stated| expected.cksum().is_ok_and(|sum| sum == stated))
    };
    head.contains(&0)
        && (matches!(head.get(MAGIC), Some(b"ustar\0" | b"ustar "))
            || first_header(head).is_some_and(has_checksum))
}

#[derive(Default)]
struct Position {
    offset: Cell<u64>,
    /// Set while headers are read.
    limit: Cell<Option<u64>>,
}

/// An archive must have its end marker before the input ends.
struct Guarded<'a> {
    input: &'a mut dyn BufRead,
    position: &'a Position,
}

impl Read for Guarded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.input.read(buffer)?;
        let offset = self.position.offset.get() + read as u64;
        self.position.offset.set(offset);
        if read == 0 && !buffer.is_empty() {
            return Err(io::Error::other(truncated("tar", offset)));
        }
        if self.position.limit.get().is_some_and(|limit| offset > limit) {
            return Err(io::Error::other("an extended header is too large"));
        }
        Ok(read)
    }
}

/// `input` starts with `head`.
pub(super) fn read(
    head: &[u8],
    mut input: &mut dyn BufRead,
    unpacker: &mut Unpacker<'_>,
    depth: usize,
) -> Result<()> {
    // The label of `tar --label` has no size, which the library requires.
    if first_header(head).is_some_and(|header| header.entry_type().as_byte() == b'V') {
        explained(input.read_exact(&mut [0; BLOCK_BYTES]))?;
    }
    let position = Position::default();
    // The library's reasons quote the bytes of the header.
    let damaged = |error| {
        from_io(error, |error| {
            let reason = crate::errors::cut(&error.to_string()).into_owned();
            Error::bad_data(format!("tar archive is damaged near byte {}: {reason}", position.offset.get()))
        })
    };
    // Another archive may follow an end marker.
    loop {
        let mut archive = Archive::new(Guarded { input: &mut *input, position: &position });
        let mut entries = archive.entries().map_err(damaged)?;
        loop {
            position.limit.set(Some(position.offset.get() + MAX_HEADER_BYTES));
            let Some(entry) = entries.next() else { break };
            position.limit.set(None);
            let mut entry = entry.map_err(damaged)?;
            let is_sparse = is_sparse(&mut entry).map_err(damaged)?;
            read_entry(&mut entry, is_sparse, unpacker, depth)?;
            explained(io::copy(&mut entry, &mut io::sink()))?;
        }
        if explained(skip_padding(&mut input))? {
            return Ok(());
        }
    }
}

fn is_sparse(entry: &mut Entry<'_, Guarded<'_>>) -> io::Result<bool> {
    let kind = entry.header().entry_type();
    if !kind.is_file() {
        return Ok(kind.is_gnu_sparse());
    }
    for extension in entry.pax_extensions()?.into_iter().flatten() {
        if extension?.key_bytes().starts_with(b"GNU.sparse.") {
            return Ok(true);
        }
    }
    Ok(false)
}

fn read_entry(
    entry: &mut Entry<'_, Guarded<'_>>,
    is_sparse: bool,
    unpacker: &mut Unpacker<'_>,
    depth: usize,
) -> Result<()> {
    let path = unpacker.path_of(&String::from_utf8_lossy(&entry.path_bytes()));
    match entry.header().entry_type().as_byte() {
        // Even skipping such a member would expand its holes.
        kind if is_sparse || kind == b'M' => {
            Err(unreadable("sparse and multi-volume tar members are not supported").context(member(&path)))
        }
        b'1' | b'2' => unpacker.selection.skip_link(&path),
        // Devices, directories, and headers that describe no file.
        b'3'..=b'6' | b'D' | b'g' | b'X' => Ok(()),
        _ => {
            if !unpacker.selection.select_member(&path, entry.size())? {
                return Ok(());
            }
            let capacity = entry.size().clamp(1, PIECE as u64) as usize;
            unpacker.read_member(path, &mut BufReader::with_capacity(capacity, entry), depth)
        }
    }
}
