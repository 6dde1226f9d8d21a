//! The codes and fields of a job's notes and file errors. They are stored beside the texts, from feature level 3 on.

use serde::{Deserialize, Serialize};
use stevedore_types::diagnostic::{Diagnostic, Note, older_releases};
use stevedore_types::field_layout::LoadedLayout;
use stevedore_types::ids::{FileIndex, JobId};
use stevedore_types::{Error, Result};

use super::{FilePart, Job, MAX_NOTES, notes};
use crate::command::Command;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::warnings::{self, Findings, pending};
use crate::write_set::{Outcome, WriteSet};
use crate::{jobs, keys};

/// What [`Command::Diagnosed`] adds to the texts in its command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobDiagnostics {
    pub job: JobId,
    /// For the statement's client.
    pub notes: Vec<Note>,
    /// The first errors of file reports, by file and part.
    pub errors: Vec<(FileIndex, u32, Diagnostic)>,
    /// For `system.load_warnings`.
    #[serde(default, skip_serializing_if = "Findings::is_empty")]
    pub findings: Findings,
    /// Of the last file that a report has loaded by position. Ignored below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<LoadedLayout>,
}

impl Command {
    /// The command that `build` makes from the texts of a job's notes, with their diagnostics.
    pub fn with_notes(job: JobId, mut notes: Vec<Note>, build: impl FnOnce(Vec<String>) -> Self) -> Self {
        let findings = Findings::of_notes(&notes);
        notes.truncate(MAX_NOTES);
        build(Note::texts(notes.clone())).diagnosed(JobDiagnostics {
            job,
            notes,
            errors: Vec::new(),
            findings,
            layout: None,
        })
    }

    /// Adds notes to a job in any phase.
    pub fn add_notes(job: JobId, notes: Vec<Note>) -> Self {
        Self::with_notes(job, notes, |_| Self::Noop)
    }

    /// Adds notes that the client has already shown to a job's warnings.
    pub fn add_warnings(job: JobId, notes: &[Note]) -> Self {
        let findings = Findings::of_notes(notes);
        Self::Noop.diagnosed(JobDiagnostics {
            job,
            notes: Vec::new(),
            errors: Vec::new(),
            findings,
            layout: None,
        })
    }

    #[must_use]
    pub fn diagnosed(self, diagnostics: JobDiagnostics) -> Self {
        if diagnostics.notes.is_empty()
            && diagnostics.errors.is_empty()
            && diagnostics.findings.is_empty()
            && diagnostics.layout.is_none()
        {
            return self;
        }
        Self::Diagnosed { diagnostics, command: Box::new(self) }
    }
}

/// Runs a [`Command::Diagnosed`].
pub(crate) fn run(
    writes: &mut WriteSet<'_>,
    diagnostics: &JobDiagnostics,
    command: &Command,
) -> Outcome<CommandResult> {
    // First, because the command may end the job.
    add_findings(writes, diagnostics, command)?;
    let result = crate::apply::run(writes, command)?;
    let Some(mut job) = jobs::job(writes.view(), diagnostics.job)? else { return Ok(result) };
    let shown = job.notes.len();
    show(writes, &mut job, &diagnostics.notes)?;
    // The notes of a slice reach the job only with its last chunk.
    if job.notes.len() > shown && !matches!(command, Command::StageReport { last: false, .. }) {
        jobs::create::put(writes, &job)?;
    }
    record_errors(writes, &job, diagnostics)?;
    if let Some(layout) = &diagnostics.layout {
        crate::ledger::layouts::report(writes, &job, layout)?;
    }
    if job.phase.is_committed() {
        warnings::publish_late(writes, &job)?;
    }
    Ok(result)
}

fn add_findings(writes: &mut WriteSet<'_>, diagnostics: &JobDiagnostics, command: &Command) -> Result<()> {
    let JobDiagnostics { job, findings, .. } = diagnostics;
    let (by, is_new) = match command {
        Command::StageReport { attempt, sequence, .. } => {
            let slice = jobs::slice(writes.view(), *job, attempt.slice.slice)?;
            (Some(*attempt), slice.is_some_and(|slice| slice.staged_chunks == *sequence))
        }
        _ => (None, jobs::job(writes.view(), *job)?.is_some()),
    };
    if is_new { pending::add(writes, *job, by, findings) } else { Ok(()) }
}

/// Adds notes for a job's client. The caller writes the job.
pub(crate) fn show(writes: &mut WriteSet<'_>, job: &mut Job, new: &[Note]) -> Result<()> {
    for note in new {
        notes::add(&mut job.notes, &note.text);
        let text = notes::shortened(&note.text);
        if job.notes.contains(&text) {
            writes.put(keys::job_note(job.id, &text), &note.diagnostic)?;
        }
    }
    Ok(())
}

fn record_errors(writes: &mut WriteSet<'_>, job: &Job, diagnostics: &JobDiagnostics) -> Result<()> {
    for (file, part, diagnostic) in &diagnostics.errors {
        let key = keys::file_part(job.id, *file, *part);
        if let Some(part) = writes.read::<FilePart>(&key)? {
            writes.put(key, &FilePart { diagnostic: Some(diagnostic.clone()), ..part })?;
        }
    }
    Ok(())
}

/// [`Job::error`], with a diagnostic even if it was stored below feature level 3.
pub fn job_error(job: &Job) -> Option<Error> {
    job.error.clone().map(older_releases::error)
}

pub fn job_notes(view: &dyn ReadView, job: &Job) -> Result<Vec<Note>> {
    let note = |text: &String| {
        let stored: Option<Diagnostic> = keys::read(view, &keys::job_note(job.id, text))?;
        Ok(stored.map_or_else(|| older_releases::note(text), |diagnostic| Note::new(diagnostic, text)))
    };
    job.notes.iter().map(note).collect()
}

/// Describes a file's first error, unless an older release reported it. The file's status has the name and the line.
pub fn file_diagnostic(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<Option<Diagnostic>> {
    let parts: Vec<FilePart> = keys::read_all(view, &keys::file_parts(job, file))?;
    let has_error =
        |part: &FilePart| part.report.as_ref().is_some_and(|report| !report.first_error.is_empty());
    Ok(parts.into_iter().find(has_error).and_then(|part| part.diagnostic))
}

/// Whether a file failed because of its store, and not because of its content.
pub fn is_unreadable(view: &dyn ReadView, job: JobId, file: FileIndex) -> Result<bool> {
    let parts: Vec<FilePart> = keys::read_all(view, &keys::file_parts(job, file))?;
    Ok(parts.into_iter().filter_map(|part| part.diagnostic).any(|found| found.code.is_of_store()))
}
