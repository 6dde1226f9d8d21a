//! Removes every layer of compression and archiving from a file.
//!
//! Each layer is identified by its first bytes, and passes its output to the next: `.tar.gz` is a codec, then an archive, then
//! whatever each member is. The limits apply to the sum of what all codecs produce.

use std::sync::Arc;

use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::{Compression, FileFormat};
use stevedore_types::{Error, Result, remedy};

use super::archive::{Archive, Entries};
use super::members::{Selection, is_tar_name};
use super::sniff::{self, SIGNATURE_BYTES};
use super::tar::{self, TarParser};
use super::zip::ZipParser;
use super::{Decompressor, EXTRACT, PIECE, UnpackedMember, UnpackedMembers};
use crate::errors::member;
use crate::findings::Findings;
use crate::limits::DecompressLimits;

/// The maximum number of nested codecs and archives. Each has its own buffers, and an archive can contain itself.
const MAX_DEPTH: usize = 4;
/// A first member that is named like a side file is data if it is the only one, or larger than this.
const MAX_SIDE_FILE: usize = 4 << 20;

/// The output of an [`Unpacker`]. A file that is not an archive yields only `Data`. Empty members yield nothing.
#[derive(Debug, Clone, Copy)]
pub enum Unpacked<'a> {
    /// The start of the member with this path.
    Begin(&'a Arc<str>),
    Data(&'a [u8]),
    /// The end of the member.
    End,
}

type Each<'a> = dyn FnMut(Unpacked<'_>) -> Result<()> + 'a;

/// The state that all layers of a file share.
struct Shared {
    limits: DecompressLimits,
    read: u64,
    written: u64,
    selection: Selection,
    /// The paths of the open members, outermost first.
    members: Vec<Arc<str>>,
    /// A [`Layer::Doubtful`] that has ended, with its path.
    held: Option<(Arc<str>, Layer)>,
    unpacked_members: Option<UnpackedMembers>,
}

impl Shared {
    fn count(&mut self, bytes: usize) -> Result<()> {
        self.written += bytes as u64;
        self.limits.check("decompressed", self.read, self.written)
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

impl Origin {
    fn of_path(path: &str, depth: usize) -> Self {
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
    fn open(self, bytes: &[u8], limits: DecompressLimits) -> Result<Layer> {
        let (head, depth) = (sniff::signature(bytes), self.depth + 1);
        sniff::refuse(bytes, self.depth > 0)?;
        let archive = |archive| Layer::Archive { archive, member: Box::new(Layer::Plain), depth };
        let layer = match self.codec(head)? {
            Compression::Zip => archive(Archive::new(ZipParser::default())),
            // An empty or damaged archive has no valid header.
            Compression::None if tar::is_archive(head) || (self.is_named_tar && !sniff::is_text(head)) => {
                archive(Archive::new(TarParser::default()))
            }
            Compression::None if sniff::is_pgp(head) => return Err(super::pgp::error()),
            Compression::None => return Ok(Layer::Plain),
            codec => {
                let inner = Self { stated: Compression::Auto, named: Compression::None, depth, ..self };
                Layer::Compressed(Box::new(Decompressor::new(codec, limits)?), Box::new(Layer::new(inner)))
            }
        };
        if depth > MAX_DEPTH {
            let message = format!("compression and archives are nested more than {MAX_DEPTH} levels deep");
            return Err(Error::bad_data(message).hint(EXTRACT).diagnosed(Code::CONTAINER_ERROR));
        }
        Ok(layer)
    }
}

enum Layer {
    /// Has too few bytes to be identified.
    Unknown(Origin, Vec<u8>),
    /// A member that is buffered until it is known to be data.
    Doubtful(Origin, Vec<u8>),
    Plain,
    Compressed(Box<Decompressor>, Box<Layer>),
    Archive {
        archive: Archive,
        member: Box<Layer>,
        depth: usize,
    },
}

impl Layer {
    fn new(origin: Origin) -> Self {
        Self::Unknown(origin, Vec::new())
    }

    /// Identifies an unknown layer from the bytes that it has, and passes them on.
    fn open(&mut self, shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        let Self::Unknown(origin, head) = self else { return Ok(()) };
        let head = std::mem::take(head);
        if head.is_empty() {
            return Ok(());
        }
        let opened = origin.open(&head, shared.limits);
        let member = shared.members.last();
        // If an unreadable member differs from the data before it, a pattern is the better remedy.
        if let (Ok(Self::Plain) | Err(_), Some(path)) = (&opened, member) {
            shared.selection.check_type(path)?;
        }
        *self = opened.map_err(|error| match member {
            Some(_) => error
                .hint(format!("{EXTRACT}, or select other members with MEMBER_PATTERN"))
                .diagnosed(Code::CONTAINER_ERROR),
            None => error,
        })?;
        if let (Self::Plain, Some(path)) = (&self, member) {
            each(Unpacked::Begin(path))?;
        }
        self.push(&head, shared, each)
    }

    fn push(&mut self, input: &[u8], shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        match self {
            _ if input.is_empty() => Ok(()),
            Self::Unknown(_, head) => {
                let (first, rest) = input.split_at(input.len().min(SIGNATURE_BYTES - head.len()));
                head.extend_from_slice(first);
                // Magic bytes are enough, except that a zip archive may be a workbook.
                let is_marked = sniff::marked_codec(head).is_some_and(|codec| codec != Compression::Zip);
                if is_marked || head.len() == SIGNATURE_BYTES {
                    self.open(shared, each)?;
                }
                self.push(rest, shared, each)
            }
            Self::Doubtful(_, held) => {
                held.extend_from_slice(input);
                if held.len() > MAX_SIDE_FILE { self.accept(shared, each) } else { Ok(()) }
            }
            Self::Plain => each(Unpacked::Data(input)),
            Self::Compressed(codec, inner) => {
                codec.push(input, &mut |bytes| inner.push_counted(bytes, shared, each))
            }
            Self::Archive { archive, member, depth } => {
                archive.push(input, &mut Members { layer: member, depth: *depth, shared, each })
            }
        }
    }

    /// Passes on the bytes of a doubtful member.
    fn accept(&mut self, shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        let Self::Doubtful(origin, held) = self else { return Ok(()) };
        let held = std::mem::take(held);
        *self = Self::new(*origin);
        shared.selection.accept_doubtful();
        self.push(&held, shared, each)
    }

    fn push_counted(&mut self, input: &[u8], shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        shared.count(input.len())?;
        self.push(input, shared, each)
    }

    fn finish(&mut self, shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        self.open(shared, each)?;
        match self {
            Self::Plain if !shared.members.is_empty() => each(Unpacked::End),
            Self::Plain | Self::Unknown(..) | Self::Doubtful(..) => Ok(()),
            Self::Compressed(codec, inner) => {
                codec.finish(&mut |bytes| inner.push_counted(bytes, shared, each))?;
                inner.finish(shared, each)
            }
            Self::Archive { archive, .. } => archive.finish(),
        }
    }

    fn flush(&mut self, shared: &mut Shared, each: &mut Each<'_>) -> Result<()> {
        self.open(shared, each)?;
        match self {
            Self::Compressed(_, inner) | Self::Archive { member: inner, .. } => inner.flush(shared, each),
            Self::Plain | Self::Unknown(..) | Self::Doubtful(..) => Ok(()),
        }
    }
}

/// Passes each selected member of an archive to a new layer.
struct Members<'a, 'e> {
    layer: &'a mut Layer,
    depth: usize,
    shared: &'a mut Shared,
    each: &'a mut Each<'e>,
}

impl Members<'_, '_> {
    fn path(&self, name: &str) -> String {
        self.shared.members.last().map_or_else(|| name.to_owned(), |archive| format!("{archive}/{name}"))
    }
}

impl Entries for Members<'_, '_> {
    fn select(&mut self, name: &str) -> Result<bool> {
        let path = self.path(name);
        self.shared.selection.select(&path)
    }

    fn begin(&mut self, name: &str) {
        let path = self.path(name);
        let layer = if self.shared.selection.is_doubtful(&path) { Layer::Doubtful } else { Layer::Unknown };
        *self.layer = layer(Origin::of_path(name, self.depth), Vec::new());
        self.shared.members.push(path.into());
    }

    fn data(&mut self, bytes: &[u8]) -> Result<()> {
        self.layer.push(bytes, self.shared, self.each)
    }

    fn end(&mut self) -> Result<()> {
        self.layer.finish(self.shared, self.each)?;
        if let (Some(path), Layer::Doubtful(..)) = (self.shared.members.pop(), &self.layer) {
            self.shared.held = Some((path, std::mem::replace(self.layer, Layer::Plain)));
        }
        Ok(())
    }

    fn has_content(&mut self, name: &str) {
        let path = self.path(name);
        self.shared.selection.count_content(&path);
    }

    fn link(&mut self, name: &str) {
        let path = self.path(name);
        self.shared.selection.skip(&path);
    }

    fn decompressed(&mut self, bytes: usize) -> Result<()> {
        self.shared.count(bytes)
    }

    fn unpacked(&mut self, offset: u64) -> Option<UnpackedMember> {
        // Only the offsets of the outermost layer are those of the file.
        self.shared.unpacked_members.as_mut().filter(|_| self.depth == 1)?(offset)
    }
}

/// Turns the stored bytes of a file into its content, or into that of its members.
pub struct Unpacker {
    root: Layer,
    shared: Shared,
}

impl std::fmt::Debug for Unpacker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Unpacker").field("read", &self.shared.read).finish_non_exhaustive()
    }
}

impl Unpacker {
    /// The format's COMPRESSION applies to the outermost layer. `path` identifies codecs without magic bytes.
    pub fn new(path: &str, format: &FileFormat, limits: DecompressLimits) -> Self {
        Self {
            root: Layer::new(Origin { stated: format.compression, ..Origin::of_path(path, 0) }),
            shared: Shared {
                limits,
                read: 0,
                written: 0,
                selection: Selection::new(format),
                members: Vec::new(),
                held: None,
                unpacked_members: None,
            },
        }
    }

    pub(crate) fn take_members_from(&mut self, members: UnpackedMembers) {
        self.shared.unpacked_members = Some(members);
    }

    /// Whether the next bytes are content already. If so, they need not be pushed.
    pub(crate) fn passes(&mut self, input: &[u8], is_last: bool) -> Result<bool> {
        if let Layer::Unknown(origin, head) = &self.root
            && head.is_empty()
            && input.len() >= if is_last { 1 } else { SIGNATURE_BYTES }
        {
            self.root = origin.open(input, self.shared.limits)?;
        }
        Ok(matches!(self.root, Layer::Plain))
    }

    /// Consumes the next bytes, and ends the file if they are its last. The content before any damage is emitted.
    ///
    /// # Errors
    /// A layer is damaged, truncated or unsupported, a limit is exceeded, or `each` fails. The error names the member.
    pub fn push(&mut self, input: &[u8], is_last: bool, each: &mut Each<'_>) -> Result<()> {
        // The ratio limit needs to know how much of the input has been used.
        let mut result = input.chunks(PIECE).try_for_each(|piece| {
            self.shared.read += piece.len() as u64;
            self.root.push(piece, &mut self.shared, each)
        });
        if is_last && result.is_ok() {
            result = self.finish(each);
        }
        result.map_err(|error| {
            let context = self.shared.members.last().map(|path| member(path));
            self.flush(each);
            context.into_iter().fold(error, Error::context)
        })
    }

    fn finish(&mut self, each: &mut Each<'_>) -> Result<()> {
        let shared = &mut self.shared;
        self.root.finish(shared, each)?;
        if let Some((path, mut layer)) = shared.held.take().filter(|_| shared.selection.has_only_doubtful()) {
            shared.members.push(path);
            layer.accept(shared, each)?;
            layer.finish(shared, each)?;
        }
        shared.selection.finish()
    }

    /// Emits the bytes that are held back to identify a layer, when no more will be pushed.
    pub(super) fn flush(&mut self, each: &mut Each<'_>) {
        // An incomplete layer is expected to fail.
        let _ = self.root.flush(&mut self.shared, each);
    }

    /// Lists the members that were skipped although no option excludes them.
    pub fn note(&self) -> Option<String> {
        self.shared.selection.note()
    }

    pub(crate) fn report_to(&self, findings: &Findings) {
        self.shared.selection.report_to(findings);
    }
}
