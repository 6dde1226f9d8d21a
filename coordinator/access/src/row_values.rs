//! SUPER shows the work of all users, but not their rows. Statements, errors and notes can quote values, so those of other users
//! need SELECT on the table, or on the cluster if the table is unknown.

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::mask_row_values;
use stevedore_scripts::definition::reachable_statements_and_expressions;
use stevedore_state::accounts::{Grantee, Object, Rights, Seen};
use stevedore_state::external_catalogs::{self, ExternalName};
use stevedore_state::jobs::{self, Job, JobSpec};
use stevedore_state::tasks::{Run, TaskDefinition};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use crate::{Check, Need, Needs, On, needs_of_stored};

/// Replaces an error for a user who may not read its table.
pub const WITHHELD_ERROR: &str = "withheld: the error may quote a value, and needs SELECT on the table";
const WITHHELD_NOTES: &str = "withheld: the notes may quote a value, and need SELECT on the table";

/// The object that has a table's grants.
pub fn table_object(view: &dyn ReadView, id: TableId) -> Result<Object> {
    let Some(link) = external_catalogs::link(view, id)? else { return Ok(Object::Table(id)) };
    let ExternalName { catalog, database, table } = &link.name;
    let catalog = external_catalogs::catalog(view, catalog)?;
    Ok(catalog.map_or(Object::Table(id), |catalog| catalog.object(Some(database), Some(table))))
}

fn may_see(rights: &Rights, job: &Job, spec: &JobSpec) -> Result<bool> {
    if rights.is_unlimited()
        || rights.is_own_work(spec.asked_by.as_ref().map(|asked| &asked.by), job.created_on_ms)
    {
        return Ok(true);
    }
    // MONITOR shows the same errors in the pipe's status.
    if let Some(pipe) = jobs::load_options(&**rights.view(), job.id)?.pipe
        && rights.may(Privilege::Monitor, &Object::Pipe(pipe))?
    {
        return Ok(true);
    }
    let table = job.table.map_or(Ok(Object::Everything), |id| table_object(&**rights.view(), id))?;
    rights.may(Privilege::Select, &table)
}

/// Returns true if the id is not a job's.
pub fn may_see_of_job(rights: &Rights, id: JobId) -> Result<bool> {
    let view = &**rights.view();
    jobs::job(view, id)?
        .zip(jobs::job_spec(view, id)?)
        .map_or(Ok(true), |(job, spec)| may_see(rights, &job, &spec))
}

/// A job as the user may see it.
pub fn redacted(rights: &Rights, mut job: Job, mut spec: JobSpec) -> Result<(Job, JobSpec)> {
    if !may_see(rights, &job, &spec)? {
        spec.statement = mask_row_values(&spec.statement);
        job.notes = Vec::from_iter(job.notes.first().map(|_| WITHHELD_NOTES.to_owned()));
        job.error = job.error.map(|error| if error.may_quote_value() { withheld(&error) } else { error });
    }
    Ok((job, spec))
}

fn withheld(error: &Error) -> Error {
    Error::new(error.kind(), WITHHELD_ERROR)
}

/// The error of a task's run as the user may see it. USAGE on a task shows no rows, and any of its tables may be quoted.
pub fn error_of_run(rights: &Rights, run: &Run) -> Result<Option<Error>> {
    let Some(error) = &run.error else { return Ok(None) };
    let is_shown = !error.may_quote_value()
        || rights.may(Privilege::Ownership, &Object::Task(run.task))?
        || rights.may(Privilege::Select, &Object::Everything)?
        || may_read_sources(rights, &run.definition)?;
    Ok(Some(if is_shown { error.clone() } else { withheld(error) }))
}

fn may_read_sources(rights: &Rights, task: &TaskDefinition) -> Result<bool> {
    let view = &**rights.view();
    let mut statements = reachable_statements_and_expressions(view, &task.body)?;
    statements.extend(task.condition.iter().map(|condition| format!("SELECT {condition}")));
    let handle = StatementHandle::new(String::new(), String::new(), String::new(), task.database.clone());
    let check = Check { rights, seen: Seen::by(rights), handle: &handle, allows_ambient: true };
    for sql in statements {
        let Some((_, needs)) = needs_of_stored(view, &task.database, &sql)? else { return Ok(false) };
        // The error names the privilege that is missing, or the object that is hidden.
        if check.needs(&needs_to_read(needs)).is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// SELECT on each table of a statement, and what it needs on stages.
fn needs_to_read(needs: Needs) -> Needs {
    let to_read = needs.0.into_iter().filter_map(|need| match need {
        Need::Privilege { on: on @ On::Relation(_), .. } => {
            Some(Need::Privilege { privilege: Privilege::Select, on, if_exists: false })
        }
        Need::Privilege { on: On::Stage(_) | On::Connection(_), .. } | Need::Operators { .. } => Some(need),
        _ => None,
    });
    Needs(to_read.collect())
}

/// A statement that `by` began at this time, as the user may see it.
pub fn redacted_statement(
    rights: &Rights,
    by: Option<&Grantee>,
    began_ms: UnixMillis,
    sql: String,
) -> Result<String> {
    let may_see = rights.is_own_work(by, began_ms) || rights.may(Privilege::Select, &Object::Everything)?;
    Ok(if may_see { sql } else { mask_row_values(&sql) })
}
