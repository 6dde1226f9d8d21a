//! Reports a footer that is read as rows. Detection cannot see the end of a large file that is compressed or in UTF-16.

use std::sync::Arc;

use crate::sniff::{HEAD_BYTES, TAIL_BYTES, unskipped_footer};
use crate::spec::DecodeSpec;

/// Keeps the end of one file or member.
#[derive(Debug)]
pub(super) struct FooterCheck {
    spec: Arc<DecodeSpec>,
    /// The bytes that were unpacked or transcoded.
    size: usize,
    tail: Vec<u8>,
}

impl FooterCheck {
    /// Returns `None` if there is nowhere to report to, or the format says how files end.
    pub(super) fn new(spec: &Arc<DecodeSpec>) -> Option<Self> {
        let is_stated =
            || ["SKIP_FOOTER", "FOOTER_PATTERN"].iter().any(|option| spec.format.is_explicit(option));
        (spec.findings.is_some() && spec.format.kind.is_delimited() && !is_stated()).then(|| Self {
            spec: Arc::clone(spec),
            size: 0,
            tail: Vec::new(),
        })
    }

    pub(super) fn count(&mut self, bytes: usize) {
        self.size = self.size.saturating_add(bytes);
    }

    pub(super) fn push(&mut self, block: &[u8]) {
        if self.size > HEAD_BYTES {
            let end = &block[block.len().saturating_sub(TAIL_BYTES)..];
            self.tail.drain(..(self.tail.len() + end.len()).saturating_sub(TAIL_BYTES));
            self.tail.extend_from_slice(end);
        }
    }

    pub(super) fn finish(self) {
        if let Some(findings) = &self.spec.findings
            && let Some((line, option)) =
                unskipped_footer(&self.spec.format, &String::from_utf8_lossy(&self.tail))
        {
            findings.add_unskipped_footer(&line, &option);
        }
    }
}
