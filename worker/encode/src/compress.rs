//! Compresses pages with zstd, using parameters that suit their content.

use std::io;

use zstd::zstd_safe::{CParameter, Strategy};

/// Higher levels cost more time than the space is worth.
pub(crate) const ZSTD_LEVEL: i32 = 1;

/// The kind of data in a page, which determines how the compressor searches for matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Numbers often match in five or six bytes, but seldom in seven.
    Numbers,
    /// A few long matches are faster and smaller than many short ones.
    Text,
    /// A second hash table finds longer matches, which pays for its cost.
    LongText,
}

#[derive(Default)]
pub(crate) struct Compressor {
    context: zstd::bulk::Compressor<'static>,
    output: Vec<u8>,
}

impl Compressor {
    /// The part of the memory that grows with the page size.
    pub(crate) fn output_bytes(&self) -> usize {
        self.output.capacity()
    }

    pub(crate) fn compress(&mut self, page: &[u8], content: Content) -> io::Result<&[u8]> {
        let (strategy, min_match, hash_log) = match content {
            Content::Numbers => (Strategy::ZSTD_fast, 5, 14),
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
        self.context.compress_to_buffer(page, &mut self.output)?;
        Ok(&self.output)
    }
}
