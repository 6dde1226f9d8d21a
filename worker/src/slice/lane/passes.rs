//! Repeats the load of a slice until its data files hold only rows of accepted files.
//!
//! Rows are written before their file is known to be valid, so a slice normally takes one pass. If such a file is then skipped,
//! the pass continues only to validate the other files, its data files are deleted, and the next pass loads the accepted ones. If
//! the parts of a file cannot tell its outcome, the pass is repeated without splitting that file.
//!
//! Each repetition has fewer files or splits fewer, so they end. All belong to one attempt, which reports only the last data files.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use stevedore_files::write::BatchSink;
use stevedore_proto::v1::{CopySource, FileReport, FileTask, SliceSpec, TableTarget};
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use crate::slice::writers::Writers;
use crate::slice::{SliceCounters, SliceFailure, SliceRunner, TargetTable, missing};

/// The inputs of one pass.
#[derive(Clone, Copy)]
pub(super) struct Pass<'a> {
    pub(super) spec: &'a SliceSpec,
    pub(super) source: &'a CopySource,
    pub(super) target: &'a TableTarget,
    pub(super) table: &'a TableSchema,
    pub(super) counters: &'a SliceCounters,
}

/// What a pass leaves for the next one.
#[derive(Default)]
pub(super) struct Rework {
    /// The data files of this pass must not be used.
    pub(super) is_withdrawn: bool,
    /// The files that must not be split, by `FileTask.file`. A pass that adds one has no valid result.
    pub(super) unsplit: HashSet<u32>,
}

impl SliceRunner {
    /// Loads the files of a slice, together with its helpers if it has any. Returns a report for each file, in order.
    pub(in crate::slice) async fn load_lane(
        &self,
        spec: &SliceSpec,
        source: &CopySource,
        target: &TableTarget,
        parsed: &TargetTable,
        writers: &mut Writers,
        counters: &SliceCounters,
    ) -> Result<Vec<FileReport>, SliceFailure> {
        let tasks = &source.scan.as_ref().ok_or_else(|| missing("its files"))?.files;
        let (mut rework, mut next) = (Rework::default(), Cow::Borrowed(source));
        let (mut reports, mut input_bytes) = (Vec::new(), 0);
        loop {
            let pass = Pass { spec, source: &next, target, table: &parsed.table, counters };
            let unsplit = rework.unsplit.len();
            let result = self.run_pass(pass, writers, &mut rework).boxed().await;
            if rework.unsplit.len() == unsplit {
                if reports.is_empty() {
                    (reports, input_bytes) = (result?, counters.bytes.load(Ordering::Relaxed));
                } else {
                    update(&mut reports, tasks, result?, source.rejects.is_some())?;
                }
                if !rework.is_withdrawn {
                    break;
                }
                next = Cow::Owned(accepted_files(source, &reports));
            }
            tracing::info!("a file was not accepted as it was written; discarding the slice's data files");
            restart(writers, self.writers(spec, target, parsed)?, next.rejects.is_some()).await;
            rework.is_withdrawn = false;
            set_progress(counters, &[], 0);
            if next.scan.iter().all(|scan| scan.files.is_empty()) {
                break;
            }
        }
        set_progress(counters, &reports, input_bytes);
        if let Some(rejects) = &writers.rejects {
            rejects.note_limit(&mut reports);
        }
        Ok(reports)
    }
}

/// Deletes what the next pass will write again.
async fn restart(writers: &mut Writers, fresh: Writers, with_rejects: bool) {
    if with_rejects {
        std::mem::replace(writers, fresh).abort().await;
    } else {
        std::mem::replace(&mut writers.target, fresh.target).abort().await;
    }
}

/// The source for loading the files with rows again. Their rejected rows are written already.
fn accepted_files(source: &CopySource, reports: &[FileReport]) -> CopySource {
    let (mut source, mut reports) = (CopySource { rejects: None, ..source.clone() }, reports.iter());
    if let Some(scan) = &mut source.scan {
        scan.files.retain(|_| reports.next().is_some_and(|report| report.rows > 0));
    }
    source
}

/// Takes the reports of a pass over the [`accepted_files`]. They differ only if a file has changed in a store that cannot pin
/// versions, or the transform is non-deterministic. Otherwise the earlier ones stay, whose notes summarize all files.
fn update(
    reports: &mut [FileReport],
    tasks: &[FileTask],
    again: Vec<FileReport>,
    has_rejects: bool,
) -> Result<()> {
    let result = |report: &FileReport| (report.outcome, report.rows, report.errors, report.checksum);
    for ((report, task), again) in
        reports.iter_mut().zip(tasks).filter(|(report, _)| report.rows > 0).zip(again)
    {
        if has_rejects && again.errors != report.errors {
            return Err(Error::conflict(
                "the file passed validation, but failed when it was read again for loading",
            )
            .hint("the file changed in between, or the transform has a non-deterministic expression")
            .in_file(&task.name));
        }
        if result(&again) != result(report) {
            *report = again;
        }
    }
    Ok(())
}

fn set_progress(counters: &SliceCounters, reports: &[FileReport], input_bytes: u64) {
    counters.files_done.store(reports.len() as u64, Ordering::Relaxed);
    counters.rows.store(reports.iter().map(|report| report.rows).sum(), Ordering::Relaxed);
    counters.errors.store(reports.iter().map(|report| report.errors).sum(), Ordering::Relaxed);
    counters.bytes.store(input_bytes, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_different_second_read_counts_unless_rejected_rows_came_from_the_first() {
        let report = |rows, errors| FileReport { rows, errors, ..FileReport::default() };
        let tasks = ["a", "b", "c"].map(|name| FileTask { name: name.into(), ..FileTask::default() });
        let mut reports = [report(5, 0), report(0, 1), report(7, 0)];
        let again = vec![report(5, 0), report(0, 2)];
        let failure = SliceFailure::from(update(&mut reports, &tasks, again.clone(), true).unwrap_err());
        assert!(!failure.permanent && failure.error.to_string().contains("'c'"), "{failure:?}");
        update(&mut reports, &tasks, again, false).unwrap();
        assert_eq!(reports, [report(5, 0), report(0, 1), report(0, 2)]);
    }
}
