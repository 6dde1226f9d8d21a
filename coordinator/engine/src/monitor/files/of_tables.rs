//! Searches the files that loads have examined, for one table and store at a time.

use std::collections::BTreeMap;
use std::ops::Bound;

use stevedore_access::row_values::WITHHELD_ERROR;
use stevedore_state::accounts::Object;
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{LatestLoads, TableLedger};
use stevedore_state::{external_catalogs, jobs, pipes};
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;
use stevedore_types::privilege::Privilege;

use super::names::StoreNames;
use super::of_pipes::is_attempt_at;
use super::page::{PageBuilder, Position, Source};
use super::search::Search;
use super::{FileStatus, SourceFile};
use crate::file_events::{self, Event};
use crate::listing::load_history::may_select;
use crate::monitor::time;

const CHANGED: &str = "the file has changed since it was loaded (ON_CHANGE = REPLACE replaces its rows)";

pub(super) fn find(search: &Search<'_>, page: &mut PageBuilder) -> Result<()> {
    let failed = file_events::failed_loads(search.view)?;
    let mut has_progressed = false;
    for (database, table) in &search.tables {
        let source = |store| Source::Table(database.clone(), table.name.clone(), table.id.0, store);
        if page.start_in(&source(u32::MAX)).is_none() {
            continue;
        }
        if std::mem::replace(&mut has_progressed, true) && !page.advance(&source(0), "") {
            break;
        }
        let mut stores = file_events::unrecorded(search.view, table, &failed)?;
        for store in TableLedger::of(table).store_numbers(search.view)? {
            stores.entry(store).or_default();
        }
        for (store, unrecorded) in stores {
            let source = source(store);
            if let Some((start, identity)) = page.start_in(&source).zip(search.stores.get(&store)) {
                let names = search.names.of_store(identity);
                StoreSearch { search, source, database, table, store, names, unrecorded }.run(start, page)?;
            }
        }
    }
    Ok(())
}

struct StoreSearch<'a> {
    search: &'a Search<'a>,
    source: Source,
    database: &'a str,
    table: &'a Table,
    store: u32,
    names: StoreNames<'a>,
    unrecorded: BTreeMap<String, Event>,
}

impl StoreSearch<'_> {
    fn run(&self, start: Position, page: &mut PageBuilder) -> Result<()> {
        let latest = if self.search.wants(FileStatus::Loaded) {
            LatestLoads::All
        } else if self.search.wants(FileStatus::PartiallyLoaded) {
            LatestLoads::WithErrors
        } else if self.search.wants(FileStatus::Reverted) || self.search.wants(FileStatus::Removed) {
            LatestLoads::Removed
        } else {
            LatestLoads::None
        };
        let matches = |path: &[u8]| self.names.matches(path);
        let (ledger, mut after) = (TableLedger::of(self.table), start.path);
        if let Some(first) = start.event
            && matches(after.as_bytes())
            && !self.add_path(&after, first, page)?
        {
            return Ok(());
        }
        loop {
            let (mut paths, last) = ledger.search(self.search.view, self.store, &after, latest, matches)?;
            let examined =
                (Bound::Excluded(after.as_str()), last.as_deref().map_or(Bound::Unbounded, Bound::Included));
            let unrecorded = self.unrecorded.range::<str, _>(examined).map(|(path, _)| path);
            paths.extend(unrecorded.filter(|path| matches(path.as_bytes())).cloned());
            for path in paths {
                if !self.add_path(&path, 0, page)? {
                    return Ok(());
                }
            }
            match last {
                Some(last) if page.advance(&self.source, &last) => after = last,
                _ => return Ok(()),
            }
        }
    }

    /// Adds the events of a path from the `first` on. Returns whether the page continues.
    fn add_path(&self, path: &str, first: usize, page: &mut PageBuilder) -> Result<bool> {
        let mut events = file_events::recorded(self.search.view, self.table, self.store, path)?;
        if let Some(newest) = self.unrecorded.get(path)
            && events.iter().all(|event| event.job != newest.job && event.on_ms < newest.on_ms)
        {
            events.insert(0, newest.clone());
        }
        for (index, event) in events.iter().enumerate().skip(first) {
            let fate = file_events::fate_at(&events, index);
            if self.search.accepts(event.status, fate)
                && !self.is_listed_elsewhere(path, event)?
                && let Some(file) = self.names.redact(path, self.result(path, event, fate, index == 0)?)
                && !page.push(&self.source, path, index, file)
            {
                break;
            }
        }
        Ok(page.advance(&self.source, path))
    }

    /// Whether another path of the file, or the record of a pipe, already shows an event.
    fn is_listed_elsewhere(&self, path: &str, event: &Event) -> Result<bool> {
        let view = self.search.view;
        if event.status.has_rows() || matches!(event.status, FileStatus::Reverted | FileStatus::Removed) {
            return TableLedger::of(self.table).is_adopted(view, self.store, path, event.job);
        }
        for pipe in &self.search.pipes {
            if pipe.scope.ledger.0 == self.table.uuid
                && pipe.scope.store == *self.names.store
                && let Some(file) = pipes::file(view, pipe.id, path)?
                && (is_attempt_at(event, &file) || jobs::load_options(view, event.job)?.pipe == Some(pipe.id))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn result(&self, path: &str, event: &Event, fate: FileFate, is_latest: bool) -> Result<SourceFile> {
        let Self { search, names, table, .. } = self;
        let (view, result) = (search.view, event.result.as_ref());
        let job = jobs::job(view, event.job)?;
        let report = job
            .as_ref()
            .zip(event.file)
            .map_or(Ok(None), |(job, file)| jobs::file_status(view, job, file))?;
        let (naming, pipe) = match TableLedger::of(table).details(view, event.job)? {
            Some(details) => (details.naming, details.pipe),
            None => jobs::load_options(view, event.job).map(|options| (options.naming, options.pipe))?,
        };
        let report = report.as_ref();
        let error = match report.filter(|report| !report.first_error.is_empty()) {
            Some(report) => Some(report.first_error.clone()),
            None if event.status == FileStatus::Rejected => {
                job.and_then(|job| job.error).map(|error| error.to_string())
            }
            None => None,
        };
        let reason = match error {
            Some(_) if !may_select(search.rights, self.database, table)? => Some(WITHHELD_ERROR.to_owned()),
            None if event.status == FileStatus::Skipped => Some(CHANGED.to_owned()),
            error => error,
        };
        let can_revert = (event.status.has_rows() || (is_latest && event.status == FileStatus::Reverted))
            && external_catalogs::link(view, table.id)?.is_none()
            && search.rights.may(Privilege::Delete, &Object::Table(table.id))?;
        Ok(SourceFile {
            name: names.shown(report.map_or(naming.name_of(path), |report| &report.name)).to_owned(),
            location: names.location(path),
            database: Some(self.database.to_owned()),
            table: Some(table.name.clone()),
            status: event.status,
            is_latest,
            occurred_on: (event.on_ms > 0).then(|| time(event.on_ms)),
            load: Some(event.job.to_string()),
            can_open_load: search.can_open(event.job)?,
            pipe: search.pipes.iter().find(|known| Some(known.id) == pipe).map(|pipe| pipe.name.clone()),
            rows: result.map_or(0, |by| by.rows),
            rejected_rows: result.map_or(0, |by| by.errors),
            bytes: result.map(|by| by.version.size).or(report.map(|report| report.version.size)),
            reason,
            line: report.map(|report| report.first_error_line).filter(|line| *line > 0),
            revert_name: can_revert.then(|| names.revert_name(path, &search.stores)),
            file_state: fate,
        })
    }
}
