//! `system.pipe_files`: the files that pipes know of and have not loaded.

use std::collections::{HashSet, VecDeque};

use stevedore_bind::results::Value;
use stevedore_bind::rows::PAGE;
use stevedore_cluster::replica::Replica;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::pipes::{self, FileState, Pipe, PipeFile};
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;

use super::lookup::{Names, by_name};
use super::scan::{RowStream, stepwise};

/// The current batch of the pipe that is being read.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) job: Option<JobId>,
    pub(crate) paths: HashSet<String>,
}

impl Batch {
    pub(crate) fn update(&mut self, view: &dyn ReadView, pipe: &Pipe) -> Result<()> {
        let job = pipes::progress(view, pipe.id)?.batch;
        if job != self.job {
            let files = job.map(|job| pipes::batch_files(view, pipe.id, job)).transpose()?;
            *self = Self { job, paths: files.into_iter().flatten().map(|file| file.entry.path).collect() };
        }
        Ok(())
    }
}

pub(crate) fn fate_in_pipe(file: &PipeFile, is_loading: bool, is_dismissed: bool) -> FileFate {
    if is_dismissed {
        FileFate::Dismissed
    } else if file.state.is_final() && !is_loading {
        FileFate::Held
    } else {
        FileFate::Pending
    }
}

fn file_row(pipe: &Pipe, file: &PipeFile, is_loading: bool, is_dismissed: bool) -> Vec<Value> {
    let is_scheduled = !is_loading && !file.state.is_final() && file.state != FileState::Pending;
    let state = if is_dismissed { "dismissed" } else { file.state.as_str() };
    vec![
        pipe.name.as_str().into(),
        pipe.scope.name_of(&file.path).into(),
        if is_loading { "loading" } else { state }.into(),
        (!file.reason.is_empty()).then_some(file.reason.as_str()).into(),
        u64::from(file.attempts).into(),
        file.origin.as_str().into(),
        file.version().map(|version| version.size).into(),
        file.version().map(|version| version.last_modified_ms).into(),
        file.received_on_ms.into(),
        is_scheduled.then_some(file.due_ms).into(),
        fate_in_pipe(file, is_loading, is_dismissed).as_str().into(),
    ]
}

/// The files of the pipes that a user may monitor, by pipe name and path.
pub(super) fn pipe_file_rows<'a>(
    replica: &'a Replica,
    rights: &Rights,
    names: Names<'_>,
) -> Result<RowStream<'a>> {
    let mut unread = VecDeque::new();
    for pipe in by_name(&**rights.view(), names, pipes::pipe, pipes::pipes)? {
        if rights.may(Privilege::Monitor, &Object::Pipe(pipe.id))? {
            unread.push_back(pipe);
        }
    }
    let mut after: Option<String> = None;
    let mut batch = Batch::default();
    Ok(stepwise(move || {
        let Some(pipe) = unread.front() else { return Ok(None) };
        let view = replica.local();
        batch.update(&*view, pipe)?;
        let mut rows = Vec::new();
        for file in pipes::files(&*view, pipe.id, "", after.as_deref(), PAGE)? {
            let is_dismissed = pipes::is_dismissed(&*view, pipe.id, &file.path)?;
            rows.push(file_row(pipe, &file, batch.paths.contains(&file.path), is_dismissed));
            after = Some(file.path);
        }
        if rows.len() < PAGE {
            unread.pop_front();
            after = None;
        }
        Ok(Some(rows))
    }))
}
