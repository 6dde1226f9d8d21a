//! Whether a column's pages take the shortcut. Only the library knows what it would find (a series that repeats, bytes that are
//! frequent), so now and then a page goes both ways.

use parking_lot::Mutex;

use super::Content;

/// A trial decides for so many times the bytes of its page.
pub(super) const PAGES_DECIDED: usize = 31;
/// The shortcut may write one byte more for every so many of the library's.
const TOLERATED_PART: usize = 50;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CompressionPath {
    Shortcut,
    Library,
}

/// Of one column, in all row groups and files of a writer.
#[derive(Debug, Default)]
pub(crate) struct Trials(Mutex<Option<Verdict>>);

#[derive(Debug)]
struct Verdict {
    way: CompressionPath,
    content: Content,
    page_bytes: usize,
    bytes_left: usize,
}

impl Trials {
    /// The way for a page; `None`: it is to be tried. Much larger pages have other matches.
    pub(super) fn chosen(&self, content: Content, page_bytes: usize) -> Option<CompressionPath> {
        let mut last = self.0.lock();
        let last =
            last.as_mut().filter(|last| last.content == content && page_bytes <= 2 * last.page_bytes)?;
        last.bytes_left = last.bytes_left.checked_sub(page_bytes)?;
        Some(last.way)
    }

    /// The way for a page that became so many bytes on each, and for the next ones.
    pub(super) fn decide(
        &self,
        content: Content,
        page_bytes: usize,
        shortcut: usize,
        library: usize,
    ) -> CompressionPath {
        let way = if shortcut <= library + library / TOLERATED_PART {
            CompressionPath::Shortcut
        } else {
            CompressionPath::Library
        };
        *self.0.lock() = Some(Verdict { way, content, page_bytes, bytes_left: PAGES_DECIDED * page_bytes });
        way
    }
}
