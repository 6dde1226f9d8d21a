//! Decides which warnings a job leaves: its findings, its rejected rows and its failed files.

use std::collections::{BTreeMap, BTreeSet};

use stevedore_types::diagnostic::{self, Code, Diagnostic, Note};
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{FileIndex, JobId, TableId};
use stevedore_types::{Error, Result};

use super::pending::{self, Finding, Findings};
use super::store::{self, OncePer};
use super::{FailedFile, MAX_PER_JOB, Warning};
use crate::jobs::{self, FileStatus, FileStatusKind, Job, JobPhase, MAX_NOTES};
use crate::pipes::{self, Pipe, PipeId};
use crate::view::ReadView;
use crate::write_set::WriteSet;
use crate::{keys, problems, tasks};

/// Files with errors that one command reads in full, and further ones that it only counts.
const READ_FILES: usize = 1_000;
const COUNTED_FILES: usize = 100_000;
/// The feature level from which a pipe leaves no warning for a file whose store was unavailable.
const OUTAGES_LEVEL: u32 = 5;

/// Runs in the command with which a job stops loading. The caller writes the job.
pub(crate) fn publish_at_end(writes: &mut WriteSet<'_>, job: &mut Job) -> Result<()> {
    let Some(table) = job.table.filter(|_| job.phase != JobPhase::Cancelled) else { return Ok(()) };
    if writes.level()? < diagnostic::LEVEL {
        return Ok(());
    }
    let (mut draft, findings) = (Draft::of_job(writes, table, job)?, pending::take(writes, job.id)?);
    draft.add_findings(writes.view(), job, findings)?;
    let texts: BTreeSet<_> = draft.warnings.iter().map(|(warning, _)| &warning.message).collect();
    if job.notes.len() == MAX_NOTES && texts.len() > MAX_NOTES {
        job.notes.pop();
        let note = Note::new(Code::WARNINGS_OMITTED, "there are more notes: system.load_warnings has them");
        jobs::diagnostics::show(writes, job, &[note])?;
    }
    draft.add_file_errors(writes.view(), job)?;
    if let Some(error) =
        job.error.as_ref().filter(|_| job.phase == JobPhase::Aborted && job.kind != jobs::JobKind::Revert)
    {
        draft.add_error(error);
    }
    draft.store_for(writes, job.id)
}

/// Publishes the findings that a job got after its commit, such as those of PURGE.
pub(crate) fn publish_late(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    let Some(table) = job.table else { return Ok(()) };
    let (mut draft, findings) = (Draft::of_job(writes, table, job)?, pending::take(writes, job.id)?);
    draft.add_findings(writes.view(), job, findings)?;
    draft.store_for(writes, job.id)
}

pub(crate) fn publish_of_pipe(
    writes: &mut WriteSet<'_>,
    pipe: &Pipe,
    table: TableId,
    findings: &Findings,
) -> Result<()> {
    let mut draft = Draft::new(writes, table);
    draft.cut.omitted.clone_from(&findings.omitted);
    for finding in &findings.kept {
        draft.push(finding.clone(), OncePer::Period);
    }
    draft.store(writes, Some(&(pipe.id, pipe.name.clone())))
}

/// For the commit of another engine, which has no job.
pub(crate) fn publish_of_commit(
    writes: &mut WriteSet<'_>,
    table: TableId,
    code: &Code,
    message: &str,
) -> Result<()> {
    let mut draft = Draft::new(writes, table);
    draft.push(Finding::new(code.clone(), None, message), OncePer::Period);
    draft.store(writes, None)
}

struct Draft {
    /// Has the fields that all of the warnings share.
    blank: Warning,
    /// Of the job's files, if warnings record it.
    store: Option<StoreIdentity>,
    /// For the warnings that are not about a file of the job.
    once: OncePer,
    warnings: Vec<(Warning, OncePer)>,
    cut: Findings,
    /// The rejected rows of the files whose warnings were cut.
    cut_rows: u64,
    /// The job is a pipe's. It retries the files that the store did not deliver, and reports if that lasts.
    awaits_store: bool,
}

impl Draft {
    fn new(writes: &WriteSet<'_>, table: TableId) -> Self {
        let blank = Warning {
            number: 0,
            time_ms: writes.now_ms,
            table,
            pipe: None,
            job: None,
            code: Code::default(),
            file: None,
            message: String::new(),
            rejected_rows: 0,
            omitted: 0,
            failed_file: None,
            failed_task: None,
            task: None,
            alerted: None,
            first_number: None,
        };
        Self {
            blank,
            store: None,
            once: OncePer::Period,
            warnings: Vec::new(),
            cut: Findings::default(),
            cut_rows: 0,
            awaits_store: false,
        }
    }

    fn of_job(writes: &WriteSet<'_>, table: TableId, job: &Job) -> Result<Self> {
        let mut draft = Self::new(writes, table);
        draft.blank.job = Some(job.id);
        if writes.level()? >= problems::LEVEL {
            draft.store = jobs::job_spec(writes.view(), job.id)?.and_then(|spec| spec.store);
            if let Some(run) = tasks::alerts::run_of_job(writes.view(), job.id)? {
                if job.phase == JobPhase::Aborted {
                    draft.blank.failed_task = Some(run.name.clone());
                }
                if !crate::alerts::has_queues(writes)? {
                    draft.blank.task = Some((run.task, run.name));
                }
            }
        }
        draft.awaits_store =
            writes.level()? >= OUTAGES_LEVEL && jobs::load_options(writes.view(), job.id)?.pipe.is_some();
        if job.phase.is_committed() && [job.rows, job.rows_updated, job.rows_deleted] != [0; 3] {
            draft.once = OncePer::Job;
        }
        Ok(draft)
    }

    fn push(&mut self, Finding { code, text, file, index: _ }: Finding, once: OncePer) {
        self.warnings.push((Warning { code, file, message: text, ..self.blank.clone() }, once));
    }

    fn push_about(&mut self, file: &FileStatus, finding: Finding, rejected_rows: u64, once: OncePer) {
        let store = self.store.clone().filter(|_| file.status == FileStatusKind::Failed);
        let warning = Warning {
            code: finding.code,
            file: Some(file.name.clone()),
            message: finding.text,
            rejected_rows,
            failed_file: store.map(|store| FailedFile { store, path: file.path.clone() }),
            ..self.blank.clone()
        };
        self.warnings.push((warning, once));
    }

    /// For the findings of the listing, which know a file only by its name.
    fn mark_as_failed(&mut self, file: &FileStatus) {
        let Some(store) = &self.store else { return };
        for (warning, _) in &mut self.warnings {
            if warning.file.as_ref() == Some(&file.name) {
                warning.failed_file = Some(FailedFile { store: store.clone(), path: file.path.clone() });
            }
        }
    }

    /// Without a commit, only the findings about failed files remain true.
    fn add_findings(&mut self, view: &dyn ReadView, job: &Job, findings: Findings) -> Result<()> {
        let is_committed = job.phase.is_committed();
        if is_committed {
            self.cut.omitted = findings.omitted;
        }
        let (of_files, others): (Vec<_>, Vec<_>) =
            findings.kept.into_iter().partition(|finding| finding.index.is_some());
        let mut reported = BTreeSet::new();
        for finding in of_files.into_iter().chain(others) {
            let code = finding.code.as_str().to_owned();
            match finding.index.map_or(Ok(None), |index| jobs::file_status(view, job, index))? {
                Some(file) if is_committed || file.status == FileStatusKind::Failed => {
                    reported.extend([(code.clone(), None), (code, Some(file.name.clone()))]);
                    let once = once_for(&file, &finding.text);
                    self.push_about(&file, finding, 0, once);
                }
                // Otherwise it summarizes what the files have reported.
                None if is_committed && !reported.contains(&(code, finding.file.clone())) => {
                    let file = finding.file.or(only_file(view, job)?);
                    self.push(Finding { file, ..finding }, self.once.clone());
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn add_file_errors(&mut self, view: &dyn ReadView, job: &Job) -> Result<()> {
        let (files, more) = jobs::files_with_errors(view, job, None, READ_FILES)?;
        let mut counts = BTreeMap::new();
        for file in &files {
            let (code, rows) = match file.status {
                FileStatusKind::Failed if self.awaits_store && is_store_unavailable(view, job, file)? => {
                    continue;
                }
                FileStatusKind::Failed => {
                    self.mark_as_failed(file);
                    (Code::SKIPPED_FILE, 0)
                }
                _ if job.phase.is_committed() => (Code::REJECTED_ROWS, file.errors),
                _ => continue,
            };
            if pending::take_place(&mut counts, &code).is_none() {
                self.cut.omit(code.as_str(), 1);
                self.cut_rows += rows;
                continue;
            }
            self.push_about(
                file,
                Finding::new(code, None, &error_text(file)),
                rows,
                once_for(file, &cause_of_error(view, job.id, file)?),
            );
        }
        if let Some(last) = more.filter(|_| job.phase.is_committed()) {
            let (failed, partial) = count_files_with_errors(view, job.id, last)?;
            self.cut.omit(Code::SKIPPED_FILE.as_str(), failed);
            self.cut.omit(Code::REJECTED_ROWS.as_str(), partial);
            self.cut_rows +=
                job.errors.saturating_sub(files.iter().map(|file| file.errors).sum::<u64>() + failed);
        }
        Ok(())
    }

    /// Adds the warning that has aborted a job, or the file that has done so without a report.
    fn add_error(&mut self, error: &Error) {
        let file = error.file().map(str::to_owned);
        let code = match error.diagnostic().and_then(|diagnostic| diagnostic.value.clone()) {
            Some(code) if error.has_code(&Code::WARNING_ABORT) => code.into(),
            _ if self.awaits_store && error.has_code(&Code::STORE_UNAVAILABLE) => return,
            _ if file.is_some() => Code::SKIPPED_FILE,
            _ => return,
        };
        if !self.warnings.iter().any(|(known, _)| known.code == code && known.file == file) {
            let text = format!("the load failed: {}", error.message_with_context());
            self.push(Finding::new(code, file, &text), OncePer::Period);
        }
    }

    fn store_for(self, writes: &mut WriteSet<'_>, job: JobId) -> Result<()> {
        if self.warnings.is_empty() && self.cut.is_empty() {
            return Ok(());
        }
        let pipe = match jobs::load_options(writes.view(), job)?.pipe {
            Some(id) => pipes::pipes(writes.view())?.into_iter().find(|pipe| pipe.id == id),
            None => None,
        };
        self.store(writes, pipe.map(|pipe| (pipe.id, pipe.name)).as_ref())
    }

    fn store(mut self, writes: &mut WriteSet<'_>, pipe: Option<&(PipeId, String)>) -> Result<()> {
        for (code, omitted) in self.cut.omitted {
            let message = format!(
                "more '{code}' warnings were not stored ({omitted}): a load keeps at most {MAX_PER_JOB} of each code"
            );
            let code = Code::from(code);
            let rejected_rows = if code == Code::REJECTED_ROWS { self.cut_rows } else { 0 };
            self.warnings.push((
                Warning { code, message, rejected_rows, omitted, ..self.blank.clone() },
                self.once.clone(),
            ));
        }
        for (warning, _) in &mut self.warnings {
            warning.pipe = pipe.cloned();
        }
        store::add(writes, self.warnings)
    }
}

fn is_store_unavailable(view: &dyn ReadView, job: &Job, file: &FileStatus) -> Result<bool> {
    let diagnostic = jobs::file_diagnostic(view, job.id, file.file)?;
    Ok(diagnostic.is_some_and(|known| known.code == Code::STORE_UNAVAILABLE))
}

/// A note about a load of one file is about that file.
fn only_file(view: &dyn ReadView, job: &Job) -> Result<Option<String>> {
    Ok(jobs::job_file(view, job.id, FileIndex(0))?.filter(|_| job.files == 1).map(|file| file.name))
}

/// Identifies an error across retries. Its message may name a request to the store, or the table's current columns.
fn cause_of_error(view: &dyn ReadView, job: JobId, file: &FileStatus) -> Result<String> {
    if jobs::is_unreadable(view, job, file.file)? {
        return Ok(String::new());
    }
    Ok(match jobs::file_diagnostic(view, job, file.file)? {
        Some(Diagnostic { code, column, value, .. }) if code != Code::default() => {
            let (column, value) = (column.unwrap_or_default(), value.unwrap_or_default());
            format!("{} {} {column} {value}", code.as_str(), file.first_error_line)
        }
        _ => file.first_error.clone(),
    })
}

fn once_for(file: &FileStatus, cause: &str) -> OncePer {
    match file.status {
        FileStatusKind::Loaded | FileStatusKind::PartiallyLoaded => OncePer::Job,
        _ => OncePer::Version { version: file.version.clone(), cause: cause.to_owned() },
    }
}

/// The rejected rows and failed files of a committed job, for a caller who does not get its result rows.
pub fn file_error_notes(view: &dyn ReadView, job: &Job) -> Result<Vec<Note>> {
    let note = |file: &FileStatus| {
        let code =
            if file.status == FileStatusKind::Failed { Code::SKIPPED_FILE } else { Code::REJECTED_ROWS };
        Note::new(Diagnostic::from(code).with_file(&file.name), error_text(file)).naming_file(&file.name)
    };
    Ok(jobs::files_with_errors(view, job, None, MAX_PER_JOB)?.0.iter().map(note).collect())
}

fn error_text(file: &FileStatus) -> String {
    let FileStatus { rows, errors, first_error, first_error_line: line, .. } = file;
    let place = if *line > 0 { format!("line {line}: ") } else { String::new() };
    match (file.status, errors) {
        (FileStatusKind::Failed, _) => format!("the file was not loaded: {place}{first_error}"),
        (_, 1) => format!("1 row was rejected and {rows} loaded: {place}{first_error}"),
        _ => format!("{errors} rows were rejected and {rows} loaded; the first: {place}{first_error}"),
    }
}

/// The numbers of failed and of partially loaded files, according to the index alone.
fn count_files_with_errors(view: &dyn ReadView, job: JobId, after: FileIndex) -> Result<(u64, u64)> {
    let index =
        view.scan(&keys::files_with_errors(job), Some(&keys::file_with_errors(job, after)), COUNTED_FILES)?;
    let mut failed = 0;
    for (key, failed_parts) in &index {
        failed += u64::from(keys::decode::<u32>(key, failed_parts)? > 0);
    }
    Ok((failed, index.len() as u64 - failed))
}
