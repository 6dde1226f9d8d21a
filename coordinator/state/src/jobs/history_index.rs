//! The index of a table's load history. From feature level 2 on, runs that loaded nothing do not accumulate in it, so a
//! COPY that runs every second costs a reader no more than the files that it loaded.

use std::collections::BTreeSet;

use stevedore_types::ids::{JobId, TableId};

use crate::jobs::{self, Job, SkippedFiles};
use crate::keys;
use crate::write_set::{Outcome, WriteSet};

/// Number of recent runs that are never compacted, because their clients may still be listing their files.
const WHOLE_RUNS: usize = 8;
/// Number of older runs that are compacted when a run ends.
const COMPACTED_RUNS: usize = 8;
/// Maximum number of skipped-file records read per run.
const MAX_CHUNKS: usize = 64;

/// Adds a COPY that has ended.
pub(super) fn add(writes: &mut WriteSet<'_>, table: TableId, job: &Job) -> Outcome<()> {
    if writes.level()? >= 2 {
        if !job.skipped.is_empty() {
            compact_earlier_runs(writes, table, job)?;
        } else if job.files == 0 {
            return Ok(());
        }
    }
    Ok(writes.put(keys::history(table, job.ledger_generation, job.number), &job.id)?)
}

/// Removes the names of skipped files that `latest` makes redundant from earlier runs, and removes runs with nothing else left
/// from the index. The counts stay in the jobs' records.
fn compact_earlier_runs(writes: &mut WriteSet<'_>, table: TableId, latest: &Job) -> Outcome<()> {
    let index = keys::histories(table, latest.ledger_generation);
    let runs = writes.view().scan(&index, None, WHOLE_RUNS + COMPACTED_RUNS)?;
    if runs.len() <= WHOLE_RUNS {
        return Ok(());
    }
    let (groups, _) = jobs::skipped_files(writes.view(), latest.id, None, MAX_CHUNKS)?;
    let repeated: BTreeSet<_> = groups
        .iter()
        .flat_map(|group| group.names.iter().map(|name| (group.reason, name.as_str())))
        .collect();
    for (run_key, value) in runs.into_iter().skip(WHOLE_RUNS) {
        let run: JobId = keys::decode(&run_key, &value)?;
        for (key, value) in writes.view().scan(&keys::skipped_chunks(run), None, MAX_CHUNKS)? {
            let before: Vec<SkippedFiles> = keys::decode(&key, &value)?;
            let mut groups = before.clone();
            groups.retain_mut(|SkippedFiles { reason, names, .. }| {
                names.retain(|name| !reason.is_routine() && !repeated.contains(&(*reason, name.as_str())));
                !names.is_empty()
            });
            if groups.is_empty() {
                writes.delete(key);
            } else if groups != before {
                writes.put(keys::skipped_chunk(run, keys::last_u32(&key)?), &groups)?;
            }
        }
        let took_files = jobs::job(writes.view(), run)?.is_some_and(|job| job.files > 0);
        if !took_files && writes.view().scan(&keys::skipped_chunks(run), None, 1)?.is_empty() {
            writes.delete(run_key);
        }
    }
    Ok(())
}
