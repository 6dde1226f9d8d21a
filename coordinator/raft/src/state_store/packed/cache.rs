//! Decompressed blocks by key range, so that lookups of neighbouring keys read the store once, whether or not the keys exist.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::block::Block;

/// The memory for a span's own fields and its place in the map.
const OVERHEAD_BYTES: usize = 256;

/// All pairs from `low` to `high`, both included.
pub(super) struct Span {
    pub(super) low: Vec<u8>,
    /// The key of the record.
    pub(super) high: Bytes,
    pub(super) block: Block,
    /// The record is not a block yet.
    pub(super) is_plain: bool,
}

impl Span {
    fn memory(&self) -> usize {
        OVERHEAD_BYTES + self.low.len() + self.high.len() + self.block.memory()
    }
}

pub(super) struct SpanCache {
    spans: BTreeMap<Bytes, Arc<Span>>,
    bytes: usize,
    max_bytes: usize,
}

impl SpanCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { spans: BTreeMap::new(), bytes: 0, max_bytes }
    }

    pub(super) fn covering(&self, key: &[u8]) -> Option<Arc<Span>> {
        let (_, span) = self.spans.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).next()?;
        (span.low.as_slice() <= key).then(|| Arc::clone(span))
    }

    pub(super) fn insert(&mut self, span: Arc<Span>) {
        self.remove(&span.high);
        // Few blocks are in repeated use. Reading them again costs less than tracking which they are.
        if self.bytes + span.memory() > self.max_bytes {
            self.spans.clear();
            self.bytes = 0;
        }
        self.bytes += span.memory();
        self.spans.insert(span.high.clone(), span);
    }

    pub(super) fn remove(&mut self, high: &[u8]) {
        self.bytes -= self.spans.remove(high).map_or(0, |span| span.memory());
    }
}
