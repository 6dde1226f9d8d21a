//! Numbers the rows of a text file as its blocks are decoded, and collects its totals and notes.

use std::sync::Arc;

use stevedore_decode::errors::some_names;
use stevedore_decode::header::Header;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch};
use stevedore_decode::text::{BlockDecoder, MemberBlock, RowNumbering};
use stevedore_types::diagnostic::{Code, Note};

use super::FileTotals;

/// The number of skipped columns after which the headers of further members are not examined.
const MAX_SKIPPED_COLUMNS: usize = 1000;

/// What is kept of a block once its text is decoded.
pub(super) struct BlockInfo {
    last_line: u64,
    header: Option<Arc<Header>>,
    pub(super) member: Option<Arc<str>>,
}

impl BlockInfo {
    pub(super) fn of(MemberBlock { block, member }: &MemberBlock) -> Self {
        Self { last_line: block.last_line, header: block.header.clone(), member: member.clone() }
    }
}

#[derive(Default)]
pub(super) struct TextTotals {
    numbering: RowNumbering,
    lines: u64,
    header: Option<Arc<Header>>,
    left_out: Vec<String>,
}

impl TextTotals {
    /// Takes the batches of the next block.
    pub(super) fn add(
        &mut self,
        decoder: &dyn BlockDecoder,
        block: &BlockInfo,
        batches: &mut [DecodedBatch],
    ) {
        self.numbering.enter(block.member.as_ref());
        self.numbering.number_block(batches);
        self.lines = block.last_line;
        if let Some(header) = &block.header
            && self.header.replace(Arc::clone(header)).as_ref() != Some(header)
            && self.left_out.len() < MAX_SKIPPED_COLUMNS
        {
            let mut names = decoder.left_out(header);
            names.retain(|name| !self.left_out.contains(name));
            self.left_out.append(&mut names);
        }
    }

    pub(super) fn finish(self, spec: &DecodeSpec) -> FileTotals {
        let note = report_skipped_columns(spec, &self.left_out);
        FileTotals { lines: self.lines, rows: self.numbering.rows(), note, ..FileTotals::default() }
    }
}

/// Reports the columns of a header that the table lacks, and returns the note's text.
pub(super) fn report_skipped_columns(spec: &DecodeSpec, names: &[String]) -> String {
    if names.is_empty() {
        return String::new();
    }
    let names = some_names(names.iter().map(String::as_str));
    let text = format!("columns that are not in the table were skipped: {names}");
    spec.report_note(Note::new(Code::UNMATCHED_FIELDS, &text));
    text
}

impl FileTotals {
    pub(super) fn with_note(mut self, note: Option<String>) -> Self {
        if let Some(note) = note {
            self.note = if self.note.is_empty() { note } else { format!("{}; {note}", self.note) };
        }
        self
    }
}
