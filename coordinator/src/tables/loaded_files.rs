//! Builds a job's load record from the state: the list of loaded files that is stored with its commit.

use stevedore_state::jobs::{self, FileStatusKind, Job, JobSpec};
use stevedore_state::view::ReadView;
use stevedore_types::{Error, Result};

use crate::context::Context;
use crate::tables::committer::Loads;
use crate::tables::committer::load_record::{Line, LineWriter, LoadedFile};

/// Files read from the state at a time.
const PAGE: usize = 1_000;

/// The load record of a job whose slices are accepted.
pub(crate) async fn loads_of(context: &Context, job: &Job, spec: &JobSpec) -> Result<Loads> {
    if job.files == 0 && spec.consumes.is_empty() {
        return Ok(Loads::None);
    }
    let (view, now_ms) = (context.replica.local(), context.replica.now_ms());
    let (job, spec) = (job.clone(), spec.clone());
    // A load may have a million files.
    let read = tokio::task::spawn_blocking(move || lines(&*view, &job, &spec, now_ms));
    read.await.map_err(|e| Error::internal(format!("reading the files of a job: {e}")))?
}

fn lines(view: &dyn ReadView, job: &Job, spec: &JobSpec, now_ms: i64) -> Result<Loads> {
    let mut lines = LineWriter::new()?;
    lines.add(&Line::Job { id: job.id, store: spec.store.clone(), on_ms: now_ms })?;
    for consumed in &spec.consumes {
        lines.add(&Line::Stream(*consumed))?;
    }
    let (mut after, mut has_more) = (None, job.files > 0);
    while has_more {
        let page = jobs::file_statuses(view, job, after, PAGE)?;
        after = page.last().map(|file| file.file);
        has_more = page.len() == PAGE;
        for file in page {
            if !matches!(file.status, FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded) {
                continue;
            }
            lines.add(&Line::File(LoadedFile {
                index: file.file,
                path: file.path,
                version: file.version,
                rows: file.rows,
                errors: file.errors,
                purged: spec.purge && file.status == FileStatusKind::Loaded,
            }))?;
        }
    }
    lines.finish().map(Loads::Of)
}
