//! Reports a footer that is read as rows. Detection cannot see the end of a large file that is compressed or in UTF-16. For a strict
//! table, files of any size are checked.

use std::sync::Arc;

use stevedore_types::diagnostic::{Code, Note};

use crate::blocks::TextBlock;
use crate::sniff::{HEAD_BYTES, TAIL_BYTES, unskipped_footer};
use crate::spec::DecodeSpec;

/// Keeps the end of one file or member.
#[derive(Debug)]
pub struct FooterCheck {
    spec: Arc<DecodeSpec>,
    /// The bytes that were unpacked or transcoded.
    size: usize,
    tail: Vec<u8>,
}

impl FooterCheck {
    /// Returns `None` if there is nowhere to report to, or the format says how files end.
    pub fn new(spec: &Arc<DecodeSpec>) -> Option<Self> {
        let is_stated =
            || ["SKIP_FOOTER", "FOOTER_PATTERN"].iter().any(|option| spec.format.is_explicit(option));
        (spec.findings.is_some() && spec.format.kind.is_delimited() && !is_stated()).then(|| Self {
            spec: Arc::clone(spec),
            size: 0,
            tail: Vec::new(),
        })
    }

    pub fn count(&mut self, bytes: usize) {
        self.size = self.size.saturating_add(bytes);
    }

    pub fn push(&mut self, block: &TextBlock) {
        if self.spec.contract.is_strict()
            && self.tail.is_empty()
            && let Some(names) = block.header.as_ref().and_then(|header| header.texts.last())
        {
            self.tail = [names, self.spec.format.record_delimiter.as_bytes()].concat();
        }
        let block = &block.bytes;
        if self.size > HEAD_BYTES || self.spec.contract.is_strict() {
            let end = &block[block.len().saturating_sub(TAIL_BYTES)..];
            self.tail.drain(..(self.tail.len() + end.len()).saturating_sub(TAIL_BYTES));
            self.tail.extend_from_slice(end);
        }
    }

    pub fn finish(self) {
        let is_whole_table = self.spec.contract.is_strict() && self.tail.len() < TAIL_BYTES;
        if let Some(findings) = &self.spec.findings
            && let Some((line, option)) =
                unskipped_footer(&self.spec.format, &String::from_utf8_lossy(&self.tail), is_whole_table)
        {
            if !self.spec.contract.is_strict() {
                return findings.add_unskipped_footer(&line, &option);
            }
            let text = format!(
                "the line '{line}' may be a total; to skip it, use {option}, and to load it, SKIP_FOOTER = 0"
            );
            findings.add_note(Note::suggesting(Code::POSSIBLE_TOTAL, option, text));
        }
    }
}
