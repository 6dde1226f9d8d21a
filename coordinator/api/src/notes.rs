//! The notes of statements, for all protocols.

use stevedore_access::row_values;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_engine::{Engine, seen_job};
use stevedore_state::accounts::{Identity, Rights};
use stevedore_state::command::Command;
use stevedore_state::jobs;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

/// A longer statement is not parsed again for its notes. It consists of rows.
pub(crate) const MAX_PARSED_BYTES: usize = 64 << 10;

/// The codes that a client may store. Warnings are limited for each code, so it must not invent any.
const PLAN_CODES: &[Code] = &[
    Code::AMBIGUOUS_DATES,
    Code::AMBIGUOUS_NUMBERS,
    Code::BROKEN_DEPENDENT,
    Code::CELL_VALUES,
    Code::CHANGED_FILE,
    Code::FILES_DIFFER,
    Code::GARBLED_TEXT,
    Code::HEADER_GUESS,
    Code::LAYOUT_GUESS,
    Code::LOAD_PLAN,
    Code::NOT_TABULAR,
    Code::NULL_MARKER,
    Code::OTHER_SHEETS,
    Code::POSSIBLE_DUPLICATE,
    Code::POSSIBLE_TOTAL,
    Code::RECORD_PATH,
    Code::REQUIRED_OPTION,
    Code::SCHEMA_CHANGED,
    Code::SKIPPED_CHANGE,
    Code::SKIPPED_REVERTED,
    Code::SKIPPED_ROWS,
    Code::TEXT_BECAUSE_OF_VALUE,
];

/// All notes of a statement whose last row has been read. It has succeeded, even if they cannot be read.
pub(crate) async fn of_statement(engine: &Engine, handle: &StatementHandle) -> Vec<String> {
    let mut notes = Vec::new();
    if handle.sql.len() <= MAX_PARSED_BYTES
        && let Ok(statement) = stevedore_parser::parse_with(&handle.sql, &handle.variables)
    {
        notes = engine.notes(handle, &statement).await;
    }
    [notes, of_job(engine, handle), of_query(engine, handle)].concat()
}

/// Returns them once, after the last row.
pub(crate) fn of_query(engine: &Engine, handle: &StatementHandle) -> Vec<String> {
    Note::texts(engine.context().directory.take_notes(handle.id, &handle.user))
}

pub(crate) fn of_job(engine: &Engine, handle: &StatementHandle) -> Vec<String> {
    let (view, id) = (engine.replica().local(), JobId(handle.id));
    let read = || -> Result<_> {
        let Some(job) = jobs::job(&*view, id)?.filter(|job| !job.notes.is_empty()) else { return Ok(None) };
        // A ticket can have any id.
        let rights = Rights::of(view.clone(), &handle.who)?;
        Ok((rights.may_see_job(id)? && row_values::may_see_of_job(&rights, id)?).then_some(job.notes))
    };
    read().ok().flatten().unwrap_or_default()
}

/// Stores the notes of `plan_load` with the job that has run the plan. Only the client knows that they belong together.
pub(crate) async fn add_of_plan(
    engine: &Engine,
    who: &Identity,
    id: JobId,
    mut notes: Vec<Note>,
) -> Result<()> {
    let rights = engine.access.rights(who).await?;
    let found = seen_job(&rights, id)?.zip(jobs::job_spec(&**rights.view(), id)?);
    let (job, spec) = found.ok_or_else(|| Error::not_found(format!("job {id} not found")))?;
    let by = spec.asked_by.as_ref().map(|asked| &asked.by);
    if !rights.is_unlimited() && !rights.is_own_work(by, job.created_on_ms) {
        return Err(Error::denied("only the user who started a job can add notes to it"));
    }
    let reported = jobs::job_notes(&**rights.view(), &job)?;
    // A fix before the job has changed other columns than the job itself.
    notes.retain(|note| {
        let code = &note.diagnostic.code;
        *code == Code::SCHEMA_CHANGED || reported.iter().all(|known| known.diagnostic.code != *code)
    });
    for Note { diagnostic, .. } in &mut notes {
        if !PLAN_CODES.contains(&diagnostic.code) {
            diagnostic.code = Code::FORMAT_GUESS;
        }
    }
    engine.replica().propose(Command::add_warnings(id, &notes)).await.map(drop)
}
