//! Errors of DELETE, UPDATE and MERGE quote the values that they fail on. A user may run these statements without SELECT.

use stevedore_cluster::replica::Replica;
use stevedore_state::accounts::Object;
use stevedore_state::jobs;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

/// The error of a job, without its message if that may show rows to a user who cannot read them.
pub(crate) fn without_values(replica: &Replica, job: JobId, error: Error) -> Error {
    if error.is_retryable() || !reads_hidden_rows(replica, job).unwrap_or(true) {
        return error;
    }
    Error::new(
        error.kind(),
        "the statement failed; the details may contain values of the table and are withheld",
    )
    .hint("the details are shown to users with SELECT on the table")
}

fn reads_hidden_rows(replica: &Replica, job: JobId) -> Result<bool> {
    let view = replica.local();
    let Some(spec) = jobs::job_spec(&*view, job)?.filter(|spec| spec.kind.changes_rows()) else {
        return Ok(false);
    };
    let (Some(asked), Some(table)) = (&spec.asked_by, spec.table) else { return Ok(false) };
    Ok(!asked.may(view, Privilege::Select, &Object::Table(table)))
}
