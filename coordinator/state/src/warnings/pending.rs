//! What a running job has found. Each slice has its own record, which counts only if the attempt that wrote it is accepted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{AttemptKey, FileIndex, JobId};

use super::{MAX_PER_JOB, keys};
use crate::jobs::{self, SliceState};
use crate::keys::{decode, scan_all};
use crate::write_set::WriteSet;

/// The share of a command that the findings of the leader may take.
const MAX_BYTES: usize = 24 << 10;
const MAX_MESSAGE_CHARS: usize = 1_000;

/// By code.
type Counts = BTreeMap<String, u64>;

/// A note on its way to becoming a warning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub(super) code: Code,
    pub(super) text: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<String>,
    /// Identifies a file of the job, instead of its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) index: Option<FileIndex>,
}

impl Finding {
    pub fn of_file(index: FileIndex, code: Code, text: &str) -> Self {
        Self { index: Some(index), ..Self::new(code, None, text) }
    }

    pub(super) fn new(code: Code, file: Option<String>, text: &str) -> Self {
        Self { code, text: jobs::notes::one_line(text, MAX_MESSAGE_CHARS), file, index: None }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    pub(super) kept: Vec<Finding>,
    #[serde(default, skip_serializing_if = "Counts::is_empty")]
    pub(super) omitted: Counts,
}

impl Findings {
    /// One finding for each file of each note, as far as they fit in a command. The codes take turns, so that each is kept.
    pub fn of_notes(notes: &[Note]) -> Self {
        let (mut findings, mut turns, mut counts) = (Self::default(), Vec::new(), Counts::new());
        for note in notes {
            let code = &note.diagnostic.code;
            findings.omit(code.as_str(), note.unnamed_files);
            for (file, text) in note.by_file() {
                let finding = Finding::new(code.clone(), file.map(str::to_owned), text);
                match take_place(&mut counts, code) {
                    Some(turn) => turns.push((turn, finding)),
                    None => findings.omit(code.as_str(), 1),
                }
            }
        }
        turns.sort_by_key(|(turn, _)| *turn);
        let mut bytes = 0;
        for (_, finding) in turns {
            bytes += serde_json::to_vec(&finding).map_or(MAX_BYTES, |json| json.len() + 1);
            if bytes <= MAX_BYTES { findings.push(finding) } else { findings.omit(finding.code.as_str(), 1) }
        }
        findings
    }

    pub fn push(&mut self, finding: Finding) {
        self.kept.push(finding);
    }

    pub fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.omitted.is_empty()
    }

    pub(super) fn omit(&mut self, code: &str, count: u64) {
        if count > 0 {
            *self.omitted.entry(code.to_owned()).or_default() += count;
        }
    }
}

/// Counts one more finding and returns its position among those of its code, unless the limit is reached.
pub(super) fn take_place(counts: &mut Counts, code: &Code) -> Option<u64> {
    let count = counts.entry(code.as_str().to_owned()).or_default();
    (*count < MAX_PER_JOB as u64).then(|| {
        *count += 1;
        *count
    })
}

#[derive(Default, Serialize, Deserialize)]
struct Pending {
    /// `None` for the leader.
    by: Option<AttemptKey>,
    findings: Findings,
}

pub(crate) fn add(
    writes: &mut WriteSet<'_>,
    job: JobId,
    by: Option<AttemptKey>,
    new: &Findings,
) -> Result<()> {
    if new.is_empty() {
        return Ok(());
    }
    let key = by.map_or(keys::pending(job), |attempt| keys::pending(job).u32(attempt.slice.slice.0));
    let mut counts: Counts = writes.read(&keys::kept_counts(job))?.unwrap_or_default();
    let Pending { by: earlier, mut findings } = writes.read(&key)?.unwrap_or_default();
    if earlier != by {
        for stale in std::mem::take(&mut findings).kept {
            counts.entry(stale.code.as_str().to_owned()).and_modify(|count| *count = count.saturating_sub(1));
        }
    }
    for finding in &new.kept {
        if !findings.kept.contains(finding) {
            match take_place(&mut counts, &finding.code) {
                Some(_) => findings.push(finding.clone()),
                None => findings.omit(finding.code.as_str(), 1),
            }
        }
    }
    new.omitted.iter().for_each(|(code, count)| findings.omit(code, *count));
    writes.put(keys::kept_counts(job), &counts)?;
    writes.put(key, &Pending { by, findings })
}

/// Deletes a job's pending findings, and returns those that count.
pub(super) fn take(writes: &mut WriteSet<'_>, job: JobId) -> Result<Findings> {
    let mut all = Findings::default();
    for (key, value) in scan_all(writes.view(), &keys::pending(job))? {
        let Pending { by, findings } = decode(&key, &value)?;
        writes.delete(key);
        if by.map_or(Ok(true), |attempt| is_accepted(writes, attempt))? {
            all.kept.extend(findings.kept);
            findings.omitted.iter().for_each(|(code, count)| all.omit(code, *count));
        }
    }
    Ok(all)
}

fn is_accepted(writes: &WriteSet<'_>, AttemptKey { slice, attempt }: AttemptKey) -> Result<bool> {
    let slice = jobs::slice(writes.view(), slice.job, slice.slice)?;
    Ok(slice.is_some_and(|slice| slice.state == SliceState::Accepted && slice.attempt == attempt))
}
