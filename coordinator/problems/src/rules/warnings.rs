//! The recent warnings of loads, as one problem for each table and code.

use std::collections::HashMap;

use stevedore_state::alerts::{Kind, Sender};
use stevedore_state::ledger::{FileLoad, StoreLedger, TableLedger, ledger_entry};
use stevedore_state::pipes::{self, FileState};
use stevedore_state::problems::{self, ProblemKey, Subject};
use stevedore_state::warnings::Warning;
use stevedore_state::{catalog, tasks};
use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::uploaded_file::upload_prefix;

use super::Check;
use super::pipes::{DELIVERY_HELD, FILES_FAILED, STALLED};
use super::tasks::FAILED as TASK_FAILED;
use crate::finding::{Cause, Delay, Finding, Involved};
use crate::problem::ProblemKind;
use crate::warning_summaries::{self, Summary};

fn is_about_unloaded_file(warning: &Warning) -> bool {
    warning.failed_file.is_some() || Kind::of_code(&warning.code) == Some(Kind::SkippedFiles)
}

impl Check<'_> {
    pub(super) fn load_warnings(&mut self) -> Result<()> {
        let Some(since_ms) = self.facts.warnings_since_ms else { return Ok(()) };
        let scope = &self.facts.scope;
        if !scope.is_whole && scope.warned_tables.is_empty() {
            return Ok(());
        }
        let acknowledged: HashMap<ProblemKey, u64> = problems::acknowledgements(self.view)?
            .into_iter()
            .map(|known| (known.key, known.occurrence))
            .collect();
        let is_open = |warning: &Warning| {
            if !scope.is_whole && !scope.warned_tables.contains(&warning.table) {
                return Ok(false);
            }
            let is_acknowledged =
                acknowledged.get(&warning.problem_key()).is_some_and(|last| warning.occurrence() <= *last);
            Ok(warning.code.is_warning() && !is_acknowledged && !self.is_resolved(warning)?)
        };
        for summary in warning_summaries::recent(self.view, since_ms, is_open)? {
            self.report_warnings(summary)?;
        }
        Ok(())
    }

    /// Whether the file that did not load has been loaded, dismissed or withdrawn since, or the task that it failed has recovered.
    fn is_resolved(&self, warning: &Warning) -> Result<bool> {
        if let Some(name) = &warning.failed_task {
            return Ok(self.found(&Subject::Task(name.clone()), &[TASK_FAILED]).is_none());
        }
        let is_about_gone_file = [Code::REMOVED_PART, Code::OVERWRITTEN_DIRECTORY].contains(&warning.code);
        if is_about_gone_file && !is_about_unloaded_file(warning) {
            return self.has_left_table(warning);
        }
        if !is_about_unloaded_file(warning) {
            return Ok(false);
        }
        if let Some((id, name)) = &warning.pipe
            && let Some(pipe) = pipes::pipe(self.view, name)?.filter(|pipe| pipe.id == *id)
        {
            let path = match (&warning.failed_file, &warning.file) {
                (Some(file), _) => file.path.clone(),
                (None, Some(name)) => format!("{}{name}", pipe.scope.folder),
                (None, None) => {
                    let progress = pipes::progress(self.view, pipe.id)?;
                    return Ok(progress.count(FileState::Failed) + progress.count(FileState::Skipped) == 0);
                }
            };
            return Ok(pipes::file(self.view, pipe.id, &path)?.is_none()
                || pipes::is_dismissed(self.view, pipe.id, &path)?);
        }
        let (Some(file), Some(table)) =
            (&warning.failed_file, catalog::table_by_id(self.view, warning.table)?)
        else {
            return Ok(false);
        };
        let loaded_by = ledger_entry(self.view, &table, &file.store, &file.path)?.loaded_by;
        Ok(loaded_by
            .is_some_and(|load| load.loaded_on_ms >= warning.time_ms && Some(load.job) != warning.job))
    }

    /// Whether the rows that the warning's file had then have been reverted or replaced.
    fn has_left_table(&self, warning: &Warning) -> Result<bool> {
        let Some(loads) = self.loads_of_file(warning)? else { return Ok(false) };
        Ok(!loads.iter().any(|load| load.is_live() && load.by.loaded_on_ms < warning.time_ms))
    }

    /// `None` if it is unknown where the warning's file was.
    fn loads_of_file(&self, warning: &Warning) -> Result<Option<Vec<FileLoad>>> {
        let view = self.view;
        let (Some(file), Some(table)) = (&warning.file, catalog::table_by_id(view, warning.table)?) else {
            return Ok(None);
        };
        if let Some((_, pipe)) = &warning.pipe {
            let Some(pipe) = pipes::pipe(view, pipe)? else { return Ok(None) };
            let ledger = StoreLedger::open(view, &table, std::slice::from_ref(&pipe.scope.store))?;
            return ledger.loads(view, &format!("{}{file}", pipe.scope.folder)).map(Some);
        }
        // `stevedore load` names an upload by its local path.
        if file.starts_with('/') {
            return StoreLedger::of_uploads(view, &table)?.loads_under(view, &upload_prefix(file)).map(Some);
        }
        let Some(job) = warning.job else { return Ok(None) };
        let Some(details) = TableLedger::of(&table).details(view, job)? else { return Ok(None) };
        let path = format!("{}{file}", details.naming.folder);
        let mut loads = Vec::new();
        for ledger in StoreLedger::all(view, &table)? {
            loads.extend(ledger.loads(view, &path)?);
        }
        Ok(Some(loads))
    }

    fn report_warnings(&mut self, summary: Summary) -> Result<()> {
        let last = &summary.last;
        let Some(target) = self.tables.target(self.view, last.table)? else { return Ok(()) };
        let mut finding = Finding::new(&target, last.code.as_str(), ProblemKind::Warning, "")
            .since(summary.first_ms)
            .latest(last.time_ms)
            .acknowledgeable(summary.occurrence)
            .delayed(Delay::None);
        if let Some((pipe, _)) = &last.pipe
            && is_about_unloaded_file(last)
        {
            // The pipe tries the file again first. Then this is announced only to webhooks that cannot see the pipe.
            let explanation = self.found(&Subject::Pipe(*pipe), &[FILES_FAILED, DELIVERY_HELD, STALLED]);
            let delay = if explanation.is_some() { Delay::Short } else { Delay::Indefinite };
            finding = finding.delayed(delay).explained_by(explanation);
        }
        if let Some(name) = &last.failed_task {
            finding = finding.explained_by(self.found(&Subject::Task(name.clone()), &[TASK_FAILED]));
        }
        for own in &summary.last_by_loader {
            let Some(sender) = self.loader(own)? else { continue };
            let last = own.clone().without_stream_names();
            let own_summary = Summary { last, last_by_loader: Vec::new(), ..summary };
            finding
                .involved
                .push(Involved { sender, own_cause: Some(Cause::Warnings(Box::new(own_summary))) });
        }
        self.report(Finding { cause: Cause::Warnings(Box::new(summary)), ..finding });
        Ok(())
    }

    /// The pipe or task that ran the load, unless another one has taken its name.
    fn loader(&self, warning: &Warning) -> Result<Option<Sender>> {
        Ok(match (&warning.pipe, &warning.task) {
            (Some((id, name)), _) => pipes::pipe(self.view, name)?
                .filter(|pipe| pipe.id == *id)
                .map(|pipe| Sender::Pipe(pipe.name)),
            (None, Some((id, name))) => tasks::task(self.view, name)?
                .filter(|task| task.id == *id)
                .map(|task| Sender::Task(task.name)),
            (None, None) => None,
        })
    }
}
