//! Reports a footer that is read as rows. A load also reports a row that SKIP_FOOTER skips.

use std::sync::Arc;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::remedy;

use crate::blocks::TextBlock;
use crate::sniff::{TAIL_BYTES, skipped_row, unskipped_footer};
use crate::spec::DecodeSpec;

/// Keeps the end of one file or member.
#[derive(Debug)]
pub struct FooterCheck {
    spec: Arc<DecodeSpec>,
    tail: Vec<u8>,
}

impl FooterCheck {
    /// Returns `None` if there is nowhere to report to, or nothing to check.
    pub fn new(spec: &Arc<DecodeSpec>) -> Option<Self> {
        let is_stated =
            || ["SKIP_FOOTER", "FOOTER_PATTERN"].iter().any(|option| spec.format.is_explicit(option));
        let has_check = || checks_skipped_lines(spec) || !is_stated();
        (spec.findings.is_some() && spec.format.kind.is_delimited() && has_check())
            .then(|| Self { spec: Arc::clone(spec), tail: Vec::new() })
    }

    pub fn push(&mut self, block: &TextBlock) {
        if self.tail.is_empty()
            && let Some(names) = block.header.as_ref().and_then(|header| header.texts.last())
        {
            self.tail = [names, self.spec.format.record_delimiter.as_bytes()].concat();
        }
        let block = &block.bytes;
        let end = &block[block.len().saturating_sub(TAIL_BYTES)..];
        self.tail.drain(..(self.tail.len() + end.len()).saturating_sub(TAIL_BYTES));
        self.tail.extend_from_slice(end);
    }

    pub fn finish(self) {
        let Some(findings) = &self.spec.findings else { return };
        let format = &self.spec.format;
        let tail = String::from_utf8_lossy(&self.tail);
        let is_whole_table = self.tail.len() < TAIL_BYTES;
        if checks_skipped_lines(&self.spec) {
            let footer = findings.take_footer();
            if let Some(line) = skipped_row(format, &tail, &String::from_utf8_lossy(&footer), is_whole_table)
            {
                let text = format!(
                    "SKIP_FOOTER skips the line '{line}', which looks like a row; FOOTER_PATTERN skips only the lines that match"
                );
                findings.add_note(Note::new(Code::SKIPPED_ROWS, text));
            }
            return;
        }
        let Some((line, option)) = unskipped_footer(format, &tail, is_whole_table) else { return };
        let text = remedy!(
            "the line '{}' may be a total; to skip it, use `{}`, and to keep it, `SKIP_FOOTER = 0`",
            line,
            option
        );
        findings.add_note(Note::suggesting(Code::POSSIBLE_TOTAL, text));
    }
}

fn checks_skipped_lines(spec: &DecodeSpec) -> bool {
    spec.contract.is_of_load() && spec.format.skip_footer > 0
}
