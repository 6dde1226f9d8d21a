//! Numbers the rows of a text file as its blocks are decoded, and collects its totals and notes.

use std::sync::Arc;

use stevedore_decode::spec::DecodedBatch;
use stevedore_decode::text::{MemberBlock, RowNumbering};

use super::FileTotals;

/// What is kept of a block once its text is decoded.
pub(super) struct BlockInfo {
    last_line: u64,
    pub(super) member: Option<Arc<str>>,
}

impl BlockInfo {
    pub(super) fn of(MemberBlock { block, member }: &MemberBlock) -> Self {
        Self { last_line: block.last_line, member: member.clone() }
    }
}

#[derive(Default)]
pub(super) struct TextTotals {
    numbering: RowNumbering,
    lines: u64,
}

impl TextTotals {
    /// Takes the batches of the next block.
    pub(super) fn add(&mut self, block: &BlockInfo, batches: &mut [DecodedBatch]) {
        self.numbering.enter(block.member.as_ref());
        self.numbering.number_block(batches);
        self.lines = block.last_line;
    }

    pub(super) fn finish(self) -> FileTotals {
        FileTotals { lines: self.lines, rows: self.numbering.rows(), ..FileTotals::default() }
    }
}

impl FileTotals {
    pub(super) fn with_note(mut self, note: Option<String>) -> Self {
        if let Some(note) = note {
            self.note = if self.note.is_empty() { note } else { format!("{}; {note}", self.note) };
        }
        self
    }
}
