//! A compressor and buffers, lent for one page at a time. There are as many as threads have encoded at once.

use std::io;

use parking_lot::Mutex;
use zstd::zstd_safe::{CParameter, Strategy};

/// Higher levels cost more time than the space is worth.
pub(crate) const ZSTD_LEVEL: i32 = 1;
/// A workspace that a large value has grown beyond this is not kept.
const KEPT_BYTES: usize = 4 << 20;

static IDLE: Mutex<Vec<Workspace>> = Mutex::new(Vec::new());

/// What a page holds, which says how matches are best looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Decimal fractions as doubles are often alike in five or six bytes, and seldom in seven.
    Numbers,
    /// Few long matches are faster and smaller than many short ones.
    Text,
    /// A second table finds longer matches, which pays for its upkeep.
    LongText,
}

#[derive(Default)]
pub(crate) struct Workspace {
    /// Empty when it is lent.
    pub(crate) page: Vec<u8>,
    pub(crate) compressor: Compressor,
}

impl Workspace {
    pub(crate) fn lend<T>(work: impl FnOnce(&mut Self) -> T) -> T {
        let idle = IDLE.lock().pop();
        let mut workspace = idle.unwrap_or_default();
        let done = work(&mut workspace);
        if workspace.page.capacity() + workspace.compressor.output.capacity() <= KEPT_BYTES {
            workspace.page.clear();
            IDLE.lock().push(workspace);
        }
        done
    }
}

#[derive(Default)]
pub(crate) struct Compressor {
    context: zstd::bulk::Compressor<'static>,
    output: Vec<u8>,
}

impl Compressor {
    pub(crate) fn compress(&mut self, page: &[u8], content: Content) -> io::Result<&[u8]> {
        let (strategy, min_match) = match content {
            Content::Numbers => (Strategy::ZSTD_fast, 5),
            Content::Text => (Strategy::ZSTD_fast, 7),
            Content::LongText => (Strategy::ZSTD_dfast, 7),
        };
        for parameter in [
            CParameter::CompressionLevel(ZSTD_LEVEL),
            CParameter::Strategy(strategy),
            CParameter::MinMatch(min_match),
            CParameter::HashLog(14),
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
