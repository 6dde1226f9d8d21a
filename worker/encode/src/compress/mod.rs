//! Pages as zstd frames: by the library, or by a shortcut where that gives as few bytes.

mod doubles;
mod frame;
mod fse;
mod trials;

use std::io;

use zstd::zstd_safe::{CParameter, Strategy};

use self::doubles::Matcher;
use self::frame::Frame;
use self::trials::CompressionPath;
pub(crate) use self::trials::Trials;

/// Higher levels cost more time than the space is worth.
pub(crate) const ZSTD_LEVEL: i32 = 1;
/// Smaller pages are not worth a trial.
const MIN_TRIED_BYTES: usize = 1 << 10;

/// What a page holds, which says how matches are best looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Plain ones, which have a [`Matcher`] as their shortcut.
    Doubles,
    /// Differences or indexes in as few bits as they need. The shortcut is to leave them so.
    Packed,
    /// Often alike in five or six bytes, and seldom in seven.
    Numbers,
    /// Few long matches are faster and smaller than many short ones.
    Text,
    /// A second table finds longer matches, which pays for its upkeep.
    LongText,
}

#[derive(Default)]
pub(crate) struct Compressor {
    context: zstd::bulk::Compressor<'static>,
    output: Vec<u8>,
    matcher: Matcher,
    frame: Frame,
}

impl Compressor {
    /// `trials` are those of the page's column.
    pub(crate) fn compress(&mut self, page: &[u8], content: Content, trials: &Trials) -> io::Result<&[u8]> {
        let has_shortcut = matches!(content, Content::Doubles | Content::Packed)
            && (MIN_TRIED_BYTES..=doubles::MAX_BYTES).contains(&page.len());
        let chosen =
            if has_shortcut { trials.chosen(content, page.len()) } else { Some(CompressionPath::Library) };
        if chosen != Some(CompressionPath::Library) {
            self.by_shortcut(page, content);
        }
        if chosen != Some(CompressionPath::Shortcut) {
            self.by_library(page, content)?;
        }
        let (shortcut, library) = (self.frame.bytes(), self.output.as_slice());
        Ok(
            match chosen.unwrap_or_else(|| trials.decide(content, page.len(), shortcut.len(), library.len()))
            {
                CompressionPath::Shortcut => shortcut,
                CompressionPath::Library => library,
            },
        )
    }

    /// The memory that grows with pages.
    pub(crate) fn output_bytes(&self) -> usize {
        self.output.capacity()
    }

    fn by_shortcut(&mut self, page: &[u8], content: Content) {
        self.frame.begin(page.len() as u32);
        match content {
            Content::Doubles => self.matcher.compress(page, &mut self.frame),
            _ => self.frame.add_raw(page),
        }
    }

    fn by_library(&mut self, page: &[u8], content: Content) -> io::Result<()> {
        let (strategy, min_match, hash_log) = match content {
            Content::Doubles | Content::Packed | Content::Numbers => (Strategy::ZSTD_fast, 5, 14),
            Content::Text => (Strategy::ZSTD_fast, 7, 14),
            Content::LongText => (Strategy::ZSTD_dfast, 7, 16),
        };
        for parameter in [
            CParameter::CompressionLevel(ZSTD_LEVEL),
            CParameter::Strategy(strategy),
            CParameter::MinMatch(min_match),
            CParameter::HashLog(hash_log),
            CParameter::ChainLog(10),
        ] {
            self.context.set_parameter(parameter)?;
        }
        self.output.clear();
        self.output.reserve(zstd::zstd_safe::compress_bound(page.len()));
        self.context.compress_to_buffer(page, &mut self.output).map(drop)
    }
}

#[cfg(test)]
mod tests;
