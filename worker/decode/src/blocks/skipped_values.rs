//! Reports the arrays among the JSON values that RECORD_PATH passes over, and any value that comes too late for detection to name it.

use std::sync::Arc;

use crate::findings::{Finding, Findings};
use crate::sniff::HEAD_BYTES;
use crate::sniff::wrapper::members;

/// Per kind. A file may have a wrapper on every line, and keys can be data.
const MAX_REPORTED: usize = 32;
/// How much of an array is kept, for the names of its fields.
const SAMPLE_BYTES: usize = 4096;

/// What is known about a value that arrives in pieces.
#[derive(Debug, Default)]
struct Value {
    in_string: bool,
    is_escaped: bool,
    follows_bracket: bool,
    finding: Option<Finding>,
    /// The start of its first array of objects, from the first object.
    sample: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct SkippedValues {
    findings: Arc<Findings>,
    value: Value,
    record_bytes: usize,
    reported: Vec<(Finding, Vec<u8>)>,
}

impl SkippedValues {
    pub(super) fn new(findings: Arc<Findings>) -> Self {
        Self { findings, value: Value::default(), record_bytes: 0, reported: Vec::new() }
    }

    pub(super) fn count_record(&mut self, bytes: usize) {
        self.record_bytes += bytes;
    }

    /// Takes the next bytes of an object or array. An array of objects, at any depth, counts as records.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        let value = &mut self.value;
        let mut rest = bytes;
        while value.finding != Some(Finding::OtherArrays)
            && let Some(byte) = rest.split_off_first()
        {
            match byte {
                _ if value.is_escaped => value.is_escaped = false,
                _ if value.in_string => (value.in_string, value.is_escaped) = (*byte != b'"', *byte == b'\\'),
                _ if byte.is_ascii_whitespace() => {}
                _ => {
                    if value.follows_bracket && *byte == b'{' {
                        (value.finding, value.sample) = (Some(Finding::OtherArrays), vec![*byte]);
                    } else if value.follows_bracket && *byte != b']' {
                        value.finding = Some(Finding::Metadata);
                    }
                    (value.in_string, value.follows_bracket) = (*byte == b'"', *byte == b'[');
                }
            }
        }
        value.sample.extend(rest.iter().take(SAMPLE_BYTES - value.sample.len()));
    }

    pub(super) fn end(&mut self, key: &[u8]) {
        // The spaces between records are not counted.
        let if_late = (self.record_bytes > HEAD_BYTES / 2).then_some(Finding::Metadata);
        let value = std::mem::take(&mut self.value);
        let Some(finding) = value.finding.or(if_late) else { return };
        let known = || self.reported.iter().filter(|(kind, _)| *kind == finding);
        if known().count() < MAX_REPORTED && known().all(|(_, known)| known != key) {
            let name = String::from_utf8_lossy(key);
            if finding == Finding::OtherArrays {
                let sample = String::from_utf8_lossy(&value.sample);
                self.findings.add_array(&name, members(&sample).map(|(field, _)| field.to_owned()).collect());
            } else {
                self.findings.add(finding, &name);
            }
            self.reported.push((finding, key.to_vec()));
        }
    }
}
