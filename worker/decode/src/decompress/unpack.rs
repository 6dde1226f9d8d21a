//! Removes every layer of compression and archiving from a file.
//!
//! Each layer is identified by its first bytes, and read through the one before it: `.tar.gz` is a codec, then an archive, then
//! whatever each member is. The limits apply to the sum of what all codecs produce.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::file_names::is_tar_name;
use stevedore_types::file_format::{Compression, FileFormat};
use stevedore_types::{Error, Result, remedy};

use super::codecs::Decompressed;
use super::members::Selection;
use super::sniff::{self, SIGNATURE_BYTES};
use super::zip::Ranges;
use super::{EXTRACT, PIECE, StoredFile, explained, from_io, tar, unreadable, zip};
use crate::errors::member;
use crate::limits::DecompressLimits;

/// The maximum number of nested codecs and archives. Each has its own buffers, and an archive can contain itself.
const MAX_DEPTH: usize = 4;
/// A first member that is named like a side file is data if it is the only one, or larger than this.
const MAX_SIDE_FILE: usize = 4 << 20;
/// A larger zip archive inside another layer is copied to disk, because its directory is at its end.
const MAX_ZIP_IN_MEMORY: usize = 4 << 20;

/// The output of [`unpack`]. A file that is not an archive has no `Begin` and `End`, and neither has an empty member.
#[derive(Debug, Clone, Copy)]
pub enum Unpacked<'a> {
    /// This many more of the file's stored bytes are being read.
    Read(usize),
    /// The start of the member with this path.
    Begin(&'a Arc<str>),
    Data(&'a [u8]),
    /// The end of the member.
    End,
}

/// What all layers of a file share.
struct Shared<'a> {
    limits: DecompressLimits,
    read: Cell<u64>,
    written: Cell<u64>,
    spill_dir: &'a Path,
    each: &'a dyn Fn(Unpacked<'_>) -> Result<()>,
}

/// Counts the stored bytes, in pieces that are small enough for the limit on the ratio.
struct Stored<'a, 'f> {
    file: StoredFile<'f>,
    piece: Bytes,
    shared: &'a Shared<'a>,
}

impl BufRead for Stored<'_, '_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.piece.is_empty() {
            self.piece = self.file.next(PIECE).map_err(io::Error::other)?;
            self.shared.read.update(|read| read + self.piece.len() as u64);
            (self.shared.each)(Unpacked::Read(self.piece.len())).map_err(io::Error::other)?;
        }
        Ok(&self.piece)
    }

    fn consume(&mut self, bytes: usize) {
        self.piece.advance(bytes);
    }
}

impl Read for Stored<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}

/// Applies the limits to the output of a codec.
pub(super) struct Metered<'a, 'd> {
    content: Decompressed<'d>,
    shared: &'a Shared<'a>,
}

impl Read for Metered<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Shared { limits, read, written, .. } = self.shared;
        let bytes = self.content.read(buffer)?;
        written.update(|written| written + bytes as u64);
        limits.check("decompressed", read.get(), written.get()).map_err(io::Error::other)?;
        Ok(bytes)
    }
}

/// What is known about a stream before its first byte.
#[derive(Clone, Copy)]
struct Origin {
    stated: Compression,
    named: Compression,
    is_named_tar: bool,
    depth: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layer {
    Plain,
    Compressed(Compression),
    Tar,
    Zip,
}

impl Origin {
    fn of_file(path: &str, format: &FileFormat) -> Self {
        Self { stated: format.compression, ..Self::of_member(path, 0) }
    }

    fn of_member(path: &str, depth: usize) -> Self {
        Self {
            stated: Compression::Auto,
            named: Compression::of_path(path),
            is_named_tar: is_tar_name(path),
            depth,
        }
    }

    fn codec(self, head: &[u8]) -> Result<Compression> {
        let found = match self.stated {
            Compression::Auto => return Ok(sniff::codec(head, self.named)),
            Compression::None => sniff::marked_codec(head).unwrap_or(Compression::None),
            stated => sniff::codec(head, stated),
        };
        if found != self.stated {
            let message = format!("it is {}, but COMPRESSION is {}", sniff::describe(found), self.stated);
            return Err(Error::bad_data(message)
                .suggest(remedy!("use `COMPRESSION = AUTO`"))
                .diagnosed(Code::CONTAINER_ERROR));
        }
        Ok(found)
    }

    /// Identifies the stream from its first bytes.
    fn identify(self, bytes: &[u8]) -> Result<Layer> {
        let head = sniff::signature(bytes);
        sniff::refuse(bytes, self.depth > 0)?;
        let layer = match self.codec(head)? {
            Compression::Zip => Layer::Zip,
            // An empty or damaged archive has no valid header.
            Compression::None if tar::is_archive(head) || (self.is_named_tar && !sniff::is_text(head)) => {
                Layer::Tar
            }
            Compression::None if sniff::is_pgp(head) => return Err(super::pgp::error()),
            Compression::None => return Ok(Layer::Plain),
            codec => Layer::Compressed(codec),
        };
        if self.depth >= MAX_DEPTH {
            return Err(unreadable(format!(
                "compression and archives are nested more than {MAX_DEPTH} levels deep"
            )));
        }
        Ok(layer)
    }
}

/// Whether a file that starts with `head` is compressed or an archive.
pub(crate) fn needs_unpacking(path: &str, format: &FileFormat, head: &[u8]) -> Result<bool> {
    Ok(!head.is_empty() && Origin::of_file(path, format).identify(head)? != Layer::Plain)
}

/// Passes the content of a file, or that of its members, to `each`. The format's COMPRESSION applies to the outermost layer, and
/// `path` identifies codecs without magic bytes. Returns what was selected and skipped.
///
/// # Errors
/// A layer is damaged, truncated or unsupported, a limit is exceeded, or `each` fails. The error names the member. The content
/// before the damage has been emitted.
pub fn unpack(
    mut file: StoredFile<'_>,
    path: &str,
    format: &FileFormat,
    limits: DecompressLimits,
    each: &mut dyn FnMut(Unpacked<'_>) -> Result<()>,
) -> Result<Selection> {
    let (size, read_range) = (file.size, file.read_range.take());
    let ranges = read_range.as_deref().map(|read| Ranges { size, read });
    with_reader(file, limits, each, |shared, stored| {
        let mut unpacker =
            Unpacker { shared, selection: Selection::new(format), members: Vec::new(), doubtful: None };
        let result = unpacker.read_stream(Origin::of_file(path, format), stored, ranges);
        match (result.and_then(|()| unpacker.finish()), unpacker.members.last()) {
            (Ok(()), _) => Ok(unpacker.selection),
            (Err(error), Some(path)) => Err(error.context(member(path))),
            (Err(error), None) => Err(error),
        }
    })
}

/// Removes one layer of compression, whatever the content is.
///
/// # Errors
/// The stream is damaged or truncated, a limit is exceeded, or `each` fails.
pub fn decompress(
    mut file: StoredFile<'_>,
    codec: Compression,
    limits: DecompressLimits,
    each: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let head = file.head()?;
    with_reader(file, limits, &mut |_| Ok(()), |shared, stored| {
        let content = Metered { content: Decompressed::new(codec, &head, stored), shared };
        for_each_piece(&mut BufReader::with_capacity(PIECE, content), each)
    })
}

fn with_reader<T>(
    file: StoredFile<'_>,
    limits: DecompressLimits,
    each: &mut dyn FnMut(Unpacked<'_>) -> Result<()>,
    read: impl FnOnce(&Shared<'_>, &mut dyn BufRead) -> Result<T>,
) -> Result<T> {
    let each = RefCell::new(each);
    let shared = Shared {
        limits,
        read: Cell::new(0),
        written: Cell::new(0),
        spill_dir: file.spill_dir,
        each: &|event| each.borrow_mut()(event),
    };
    read(&shared, &mut Stored { file, piece: Bytes::new(), shared: &shared })
}

fn for_each_piece(content: &mut dyn BufRead, each: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
    loop {
        let bytes = explained(content.fill_buf())?;
        let length = bytes.len().min(PIECE);
        if length == 0 {
            return Ok(());
        }
        each(&bytes[..length])?;
        content.consume(length);
    }
}

pub(super) struct Unpacker<'a> {
    shared: &'a Shared<'a>,
    pub(super) selection: Selection,
    /// The paths of the open members, outermost first. An error leaves them open.
    members: Vec<Arc<str>>,
    /// A member that is held until it is known to be data.
    doubtful: Option<(Arc<str>, Origin, Vec<u8>)>,
}

impl<'a> Unpacker<'a> {
    pub(super) fn metered<'d>(&self, content: Decompressed<'d>) -> Metered<'a, 'd> {
        Metered { content, shared: self.shared }
    }

    /// The path of a member of the current archive. Some Windows programs store backslashes.
    pub(super) fn path_of(&self, stored_name: &str) -> String {
        let name = stored_name.replace('\\', "/");
        let name = name.trim_start_matches("./").trim_start_matches('/');
        self.members.last().map_or_else(|| name.to_owned(), |archive| format!("{archive}/{name}"))
    }

    pub(super) fn read_member(&mut self, path: String, input: &mut dyn BufRead, depth: usize) -> Result<()> {
        let origin = Origin::of_member(&path, depth);
        let path: Arc<str> = path.into();
        self.members.push(Arc::clone(&path));
        let mut held = Vec::new();
        if self.selection.is_doubtful(&path) {
            explained(input.take(MAX_SIDE_FILE as u64 + 1).read_to_end(&mut held))?;
            if held.len() <= MAX_SIDE_FILE {
                self.members.pop();
                self.doubtful = Some((path, origin, held));
                return Ok(());
            }
            self.selection.accept_doubtful();
        }
        self.read_stream(origin, &mut Read::chain(Cursor::new(held), input), None)?;
        self.members.pop();
        Ok(())
    }

    fn finish(&mut self) -> Result<()> {
        if let Some((path, origin, held)) =
            self.doubtful.take().filter(|_| self.selection.has_only_doubtful())
        {
            self.selection.accept_doubtful();
            self.members.push(path);
            self.read_stream(origin, &mut Cursor::new(held), None)?;
            self.members.pop();
        }
        self.selection.finish()
    }

    fn read_stream(
        &mut self,
        origin: Origin,
        input: &mut dyn BufRead,
        ranges: Option<Ranges<'_>>,
    ) -> Result<()> {
        let mut head = Vec::with_capacity(SIGNATURE_BYTES);
        let peeked = explained(input.take(SIGNATURE_BYTES as u64).read_to_end(&mut head));
        if head.is_empty() {
            return peeked.map(drop);
        }
        let layer = self.identify(origin, &head);
        if let Err(error) = peeked {
            if layer == Ok(Layer::Plain) {
                self.emit(&mut &head[..])?;
            }
            return Err(error);
        }
        let input = &mut Read::chain(&head[..], input);
        let depth = origin.depth + 1;
        match (layer?, ranges) {
            (Layer::Plain, _) => {
                self.emit(input)?;
                if self.members.is_empty() { Ok(()) } else { (self.shared.each)(Unpacked::End) }
            }
            (Layer::Compressed(codec), _) => {
                let inner = Origin { stated: Compression::Auto, named: Compression::None, depth, ..origin };
                let content = self.metered(Decompressed::new(codec, &head, input));
                self.read_stream(inner, &mut BufReader::with_capacity(PIECE, content), None)
            }
            (Layer::Tar, _) => tar::read(&head, input, self, depth),
            (Layer::Zip, Some(ranges)) => zip::read(input, ranges, self, depth),
            (Layer::Zip, None) => self.read_copy_of_zip(input, depth),
        }
    }

    fn identify(&mut self, origin: Origin, head: &[u8]) -> Result<Layer> {
        let layer = origin.identify(head);
        let Some(path) = self.members.last() else { return layer };
        // If an unreadable member differs from the data before it, a pattern is the better remedy.
        if matches!(layer, Ok(Layer::Plain) | Err(_)) {
            self.selection.check_type(path)?;
        }
        layer.map_err(|error| {
            error
                .hint(format!("{EXTRACT}, or select other members with MEMBER_PATTERN"))
                .diagnosed(Code::CONTAINER_ERROR)
        })
    }

    fn emit(&self, content: &mut dyn BufRead) -> Result<()> {
        if let Some(path) = self.members.last() {
            (self.shared.each)(Unpacked::Begin(path))?;
        }
        for_each_piece(content, &mut |bytes| (self.shared.each)(Unpacked::Data(bytes)))
    }

    fn read_copy_of_zip(&mut self, input: &mut dyn BufRead, depth: usize) -> Result<()> {
        let spill_dir = self.shared.spill_dir;
        let on_disk = |error| {
            from_io(error, |error| {
                Error::exhausted(format!("a zip archive cannot be copied to the worker's disk: {error}"))
                    .hint(EXTRACT)
            })
        };
        // A failure shows once the directory is needed.
        let _ = std::fs::create_dir_all(spill_dir);
        let mut copy = tempfile::spooled_tempfile_in(MAX_ZIP_IN_MEMORY, spill_dir);
        let size = io::copy(input, &mut copy).map_err(on_disk)?;
        let copy = RefCell::new(copy);
        let read = |range: Range<u64>| {
            let mut copy = copy.borrow_mut();
            let mut bytes = vec![0; (range.end - range.start) as usize];
            copy.seek(SeekFrom::Start(range.start))
                .and_then(|_| copy.read_exact(&mut bytes))
                .map_err(on_disk)?;
            Ok(Bytes::from(bytes))
        };
        let chunks = (0..size).step_by(PIECE).map(|start| read(start..size.min(start + PIECE as u64)));
        // Its stored bytes have been counted.
        with_reader(
            StoredFile::new(size, chunks, spill_dir),
            self.shared.limits,
            &mut |_| Ok(()),
            |_, stream| zip::read(stream, Ranges { size, read: &read }, self, depth),
        )
    }
}
