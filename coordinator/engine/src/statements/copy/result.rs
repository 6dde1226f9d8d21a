//! The result of COPY INTO a table: one row per loaded or failed file, read from the job's record.

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use stevedore_bind::columns::statements::COPY_INTO;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::{Value, batch_of, schema_of};
use stevedore_cluster::replica::Replica;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job};
use stevedore_types::ids::FileIndex;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::listing::files::MAX_SORTED;

/// Files read from the state at a time.
const PAGE: usize = 1_000;

impl Engine {
    /// Returns one row per file, sorted by name. Above the sort limit for listings, rows are streamed in listing order instead.
    pub(crate) async fn copy_result(&self, job: &Job) -> Result<Execution> {
        let spec = jobs::job_spec(&*self.replica.local(), job.id)?
            .ok_or_else(|| Error::not_found(format!("job {} is no longer in the job history", job.id)))?;
        let plan = JobPlan::load(&spec.plan, self.stores.warehouse().store()).await?;
        let reported =
            ReportedFiles { failed_only: matches!(&plan, JobPlan::Copy(plan) if plan.return_failed_only) };
        let affected = job.rows as i64;
        let mut pages = pages_of_files(self.replica.clone(), job.clone());
        if job.files as usize <= MAX_SORTED {
            let mut rows: Vec<(String, Vec<Value>)> = Vec::new();
            while let Some(page) = pages.try_next().await? {
                rows.extend(page.into_iter().filter_map(|file| reported.row(file)));
            }
            rows.sort_by(|a, b| a.0.cmp(&b.0));
            let rows: Vec<Vec<Value>> = rows.into_iter().map(|(_, row)| row).collect();
            return Ok(Execution::rows(COPY_INTO, &rows)?.with_affected(affected));
        }
        let batches = pages.and_then(move |page| {
            let rows: Vec<Vec<Value>> =
                page.into_iter().filter_map(|file| Some(reported.row(file)?.1)).collect();
            std::future::ready(batch_of(COPY_INTO, &rows))
        });
        Ok(Execution {
            schema: schema_of(COPY_INTO),
            batches: batches.boxed(),
            affected: Some(affected),
            session_change: None,
        })
    }
}

/// Which files the result of a COPY reports, and how.
#[derive(Clone, Copy)]
struct ReportedFiles {
    failed_only: bool,
}

impl ReportedFiles {
    /// The name of a file and its row, if it has one.
    fn row(self, file: FileStatus) -> Option<(String, Vec<Value>)> {
        let reported = matches!(
            file.status,
            FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded | FileStatusKind::Failed
        );
        if !reported || (self.failed_only && file.errors == 0) {
            return None;
        }
        let errors = file.errors;
        let first = (errors > 0 && !file.first_error.is_empty()).then_some(file.first_error);
        let line = (errors > 0 && file.first_error_line > 0).then_some(file.first_error_line);
        let row = vec![file.name.clone().into(), file.rows.into(), errors.into(), first.into(), line.into()];
        Some((file.name, row))
    }
}

/// The outcomes of the files of an ended job, in claim order.
fn pages_of_files(replica: Replica, job: Job) -> BoxStream<'static, Result<Vec<FileStatus>>> {
    let page = move |(after, seen): (Option<FileIndex>, u32)| {
        let page = jobs::file_statuses(&*replica.local(), &job, after, PAGE).and_then(|page| {
            let left = job.files.saturating_sub(seen);
            match page.last() {
                Some(last) => Ok(Some(((Some(last.file), seen + page.len() as u32), page))),
                None if left > 0 => Err(Error::not_found(format!(
                    "{left} files of job {} are no longer in the job history",
                    job.id
                ))),
                None => Ok(None),
            }
        });
        std::future::ready(page.map(|page| page.map(|(next, page)| (page, next))))
    };
    futures::stream::try_unfold((None, 0), page).boxed()
}
