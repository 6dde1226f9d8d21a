//! The notes of statements, for all protocols.

use stevedore_engine::{Engine, seen_job};
use stevedore_state::accounts::Identity;
use stevedore_state::command::Command;
use stevedore_state::jobs;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

/// The codes that a client may store. Warnings are limited for each code, so it must not invent any.
const PLAN_CODES: [Code; 12] = [
    Code::AMBIGUOUS_DATES,
    Code::AMBIGUOUS_NUMBERS,
    Code::FILES_DIFFER,
    Code::HEADER_GUESS,
    Code::LOAD_PLAN,
    Code::NOT_TABULAR,
    Code::NULL_MARKER,
    Code::OTHER_SHEETS,
    Code::POSSIBLE_TOTAL,
    Code::RECORD_PATH,
    Code::REQUIRED_OPTION,
    Code::TEXT_BECAUSE_OF_VALUE,
];

/// Stores the notes of `plan_load` with the job that has run the plan. Only the client knows that they belong together.
pub(crate) async fn add_of_plan(
    engine: &Engine,
    who: &Identity,
    id: JobId,
    mut notes: Vec<Note>,
) -> Result<()> {
    let rights = engine.rights(who).await?;
    let found = seen_job(&rights, id)?.zip(jobs::job_spec(&**rights.view(), id)?);
    let (job, spec) = found.ok_or_else(|| Error::not_found(format!("job {id} not found")))?;
    let by = spec.asked_by.as_ref().map(|asked| &asked.by);
    if !rights.is_unlimited() && !rights.is_own_work(by, job.created_on_ms) {
        return Err(Error::denied("only the user who started a job can add notes to it"));
    }
    for note in notes.iter_mut().filter(|note| !PLAN_CODES.contains(&note.diagnostic.code)) {
        note.diagnostic.code = Code::FORMAT_GUESS;
    }
    engine.replica().propose(Command::add_warnings(id, &notes)).await.map(drop)
}
