//! The interface of the zip and tar readers. They read an archive once, from its start, so it may itself be compressed.

use stevedore_types::{Error, Result};

use super::UnpackedMember;
use super::pending::{Parsed, Pending};

/// Receives the files of an archive. Directories are not reported.
pub(super) trait Entries {
    /// Whether to read a file. If so, `begin`, `data` and `end` follow, unless it turns out to be a link.
    fn select(&mut self, name: &str) -> Result<bool>;
    fn begin(&mut self, _name: &str) {}
    fn data(&mut self, bytes: &[u8]) -> Result<()>;
    fn end(&mut self) -> Result<()> {
        Ok(())
    }
    fn link(&mut self, _name: &str) {}
    /// Reports that a file is not empty, at some time after `select`.
    fn has_content(&mut self, _name: &str) {}
    /// Counts bytes that the reader has decompressed, also for files that are not selected.
    fn decompressed(&mut self, _bytes: usize) -> Result<()> {
        Ok(())
    }
    /// The file whose content starts at this offset, if it is already decompressed.
    fn unpacked(&mut self, _offset: u64) -> Option<UnpackedMember> {
        None
    }
}

pub(super) trait ArchiveParser: Send + Sync {
    fn name(&self) -> &'static str;
    /// Parses the next header or piece of content.
    fn step(&mut self, bytes: &[u8], entries: &mut dyn Entries) -> Parsed;
    /// Whether the archive may end with these unconsumed bytes.
    fn is_complete(&self, rest: &[u8]) -> bool;
}

pub(super) struct Archive {
    parser: Box<dyn ArchiveParser>,
    pending: Pending,
    read: u64,
}

impl Archive {
    pub(super) fn new(parser: impl ArchiveParser + 'static) -> Self {
        Self { parser: Box::new(parser), pending: Pending::default(), read: 0 }
    }

    pub(super) fn push(&mut self, input: &[u8], entries: &mut dyn Entries) -> Result<()> {
        self.read += input.len() as u64;
        self.pending.feed(input, |bytes| self.parser.step(bytes, entries))
    }

    pub(super) fn finish(&self) -> Result<()> {
        match self.read == 0 || self.parser.is_complete(self.pending.bytes()) {
            true => Ok(()),
            false => Err(truncated(self.parser.name(), self.read)),
        }
    }
}

pub(super) fn truncated(stream: &str, bytes: u64) -> Error {
    Error::bad_data(format!("{stream} stream is truncated after {bytes} bytes"))
}

/// Normalizes a stored path. Some Windows programs write backslashes.
pub(super) fn member_name(stored: &[u8]) -> String {
    String::from_utf8_lossy(stored)
        .replace('\\', "/")
        .trim_start_matches("./")
        .trim_start_matches('/')
        .to_owned()
}

pub(super) fn is_directory(name: &str) -> bool {
    name.is_empty() || name.ends_with('/')
}
