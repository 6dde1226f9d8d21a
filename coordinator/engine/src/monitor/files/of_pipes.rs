//! Searches the files that pipes have not loaded.

use stevedore_bind::rows::PAGE;
use stevedore_state::catalog::Table;
use stevedore_state::pipes::{self, FileState, Pipe, PipeFile};
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use super::names::StoreNames;
use super::page::{PageBuilder, Position, Source};
use super::search::Search;
use super::{FileStatus, SourceFile};
use crate::file_events::{self, Event};
use crate::listing::pipe_files::{Batch, fate_in_pipe};
use crate::monitor::time;

fn status_of(state: FileState) -> FileStatus {
    match state {
        FileState::Pending | FileState::Settling | FileState::Waiting | FileState::Retrying => {
            FileStatus::Pending
        }
        FileState::Failed => FileStatus::Rejected,
        FileState::Skipped => FileStatus::Skipped,
    }
}

/// Whether an event is a failure to load the version that a pipe's record is about.
pub(super) fn is_attempt_at(event: &Event, file: &PipeFile) -> bool {
    let versions = event.result.as_ref().zip(file.version());
    event.status == FileStatus::Rejected
        && versions.is_some_and(|(by, version)| by.version.same_content(version))
}

pub(super) fn find(search: &Search<'_>, page: &mut PageBuilder) -> Result<()> {
    for pipe in &search.pipes {
        let source = Source::Pipe(pipe.name.clone());
        let Some(start) = page.start_in(&source) else { continue };
        let table = search.tables.iter().find(|(_, table)| table.uuid == pipe.scope.ledger.0);
        if table.is_none() && (search.filter.database.is_some() || search.filter.table.is_some()) {
            continue;
        }
        let progress = pipes::progress(search.view, pipe.id)?;
        if FileState::ALL.iter().any(|state| progress.count(*state) > 0 && search.wants(status_of(*state)))
            || (progress.dismissed_files > 0 && search.accepts(FileStatus::Rejected, FileFate::Dismissed))
            || (progress.batch.is_some() && search.wants(FileStatus::Loading))
        {
            let mut batch = Batch::default();
            batch.update(search.view, pipe)?;
            let names = search.names.of_store(&pipe.scope.store);
            PipeSearch { search, pipe, table, names, batch }.run(&source, start, page)?;
        }
    }
    Ok(())
}

struct PipeSearch<'a> {
    search: &'a Search<'a>,
    pipe: &'a Pipe,
    table: Option<&'a (String, Table)>,
    names: StoreNames<'a>,
    batch: Batch,
}

impl PipeSearch<'_> {
    fn run(&self, source: &Source, start: Position, page: &mut PageBuilder) -> Result<()> {
        let (view, id, mut after) = (self.search.view, self.pipe.id, start.path);
        let mut first = pipes::file(view, id, &after)?.filter(|_| start.event.is_some());
        loop {
            let files = pipes::files(view, id, "", Some(&after), PAGE)?;
            let is_last = files.len() < PAGE;
            for file in first.take().into_iter().chain(files) {
                if let Some(found) =
                    self.result(&file)?.and_then(|found| self.names.redact(&file.path, found))
                    && !page.push(source, &file.path, 0, found)
                {
                    return Ok(());
                }
                after = file.path;
            }
            if !page.advance(source, &after) || is_last {
                return Ok(());
            }
        }
    }

    fn result(&self, file: &PipeFile) -> Result<Option<SourceFile>> {
        let Self { search, pipe, table, names, batch } = self;
        let batch = batch.job.filter(|_| batch.paths.contains(&file.path));
        let status = if batch.is_some() { FileStatus::Loading } else { status_of(file.state) };
        if !names.matches(file.path.as_bytes()) {
            return Ok(None);
        }
        let is_dismissed = file.state.is_final() && pipes::is_dismissed(search.view, pipe.id, &file.path)?;
        let fate = fate_in_pipe(file, batch.is_some(), is_dismissed);
        if !search.accepts(status, fate) {
            return Ok(None);
        }
        let events = match table.zip(search.stores.iter().find(|(_, store)| **store == pipe.scope.store)) {
            Some(((_, table), (store, _))) => file_events::recorded(search.view, table, *store, &file.path)?,
            None => Vec::new(),
        };
        // The pipe removes its record only after the batch has committed.
        if events.iter().any(|event| Some(event.job) == batch && event.status.has_rows()) {
            return Ok(None);
        }
        let attempt = events.iter().find(|event| is_attempt_at(event, file));
        let load = batch.or(attempt.map(|event| event.job));
        Ok(Some(SourceFile {
            name: names.shown(pipe.scope.name_of(&file.path)).to_owned(),
            location: names.location(&file.path),
            database: table.map(|(database, _)| database.clone()),
            table: table.map(|(_, table)| table.name.clone()),
            status,
            is_latest: true,
            occurred_on: Some(time(file.received_on_ms)),
            load: load.map(|id| id.to_string()),
            can_open_load: load.map_or(Ok(false), |id| search.can_open(id))?,
            pipe: Some(pipe.name.clone()),
            rows: 0,
            rejected_rows: attempt.and_then(|event| event.result.as_ref()).map_or(0, |by| by.errors),
            bytes: file.version().map(|version| version.size),
            reason: (!file.reason.is_empty()).then(|| file.reason.clone()),
            line: None,
            revert_name: None,
            file_state: fate,
        }))
    }
}
