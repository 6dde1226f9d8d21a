//! Writes that belong to a transaction, although they are not statements in it: a load that another process runs for the
//! client, and the writes of drivers that do not name their transaction.
//!
//! Such a write either joins the transaction or is recorded beside it, so that a rollback can report it.

use stevedore_bind::class::{Class, Joins};
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::{StatementHandle, TransactionRef};
use stevedore_cluster::replica::Replica;
use stevedore_parser::ast::{CopyInto, ObjectRef, RelationTarget, Statement};
use stevedore_state::command::Command;
use stevedore_state::ledger::StoreLedger;
use stevedore_state::view::ReadView;
use stevedore_state::{catalog, jobs, transactions};
use stevedore_types::ids::{JobId, TransactionId};
use stevedore_types::uploaded_file::{UPLOAD_FOLDER, split_upload_path};
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;
use crate::jobs::SubmittedJob;
pub use crate::transactions::AUTOCOMMIT;
use crate::transactions::{note_outside, unknown};

pub struct ClientWrites<'a>(pub &'a Engine);

impl ClientWrites<'_> {
    /// Whether a statement changes rows or stream offsets.
    pub fn is_write(&self, handle: &StatementHandle) -> bool {
        self.0.parse(handle).is_ok_and(|(statement, _)| is_write(&statement))
    }

    /// Submits a COPY in an open transaction of the caller, or beside it if it cannot run in one. Also returns whether it joined.
    pub async fn submit_load(
        &self,
        handle: &StatementHandle,
        key: Option<String>,
        id: TransactionId,
    ) -> Result<(SubmittedJob, bool)> {
        let engine = self.0;
        engine.own_transaction(&handle.who, id).await?.ok_or_else(|| unknown(id))?.check_open()?;
        stevedore_parser::check_length(&handle.sql)?;
        let (Statement::CopyIntoTable(copy), _) = engine.parse(handle)? else {
            return Err(Error::not_supported(
                "submitting a job other than COPY INTO a table in a transaction",
            ));
        };
        let inside =
            StatementHandle { transaction: Some(TransactionRef { id, named: false }), ..handle.clone() };
        let joined = match admit_table(&engine.replica, &inside, &copy.table).await {
            Ok(()) => engine.submit(&inside, key.clone()).await,
            Err(error) => Err(error),
        };
        let submitted = match joined {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                check_earlier_versions(&*engine.replica.local(), handle, &copy)?;
                self.note_outside(id, JobId(handle.id)).await?;
                engine.submit(handle, key).await?
            }
            joined => joined?,
        };
        // The key may belong to an earlier job.
        let job = jobs::job(&*engine.replica.read().await?, submitted.job)?;
        Ok((submitted, job.is_some_and(|job| job.transaction == Some(id))))
    }

    /// Must precede the job, so that no crash can leave it unrecorded.
    pub async fn note_outside(&self, transaction: TransactionId, job: JobId) -> Result<()> {
        note_outside(&self.0.replica, transaction, job, None).await
    }
}

fn is_write(statement: &Statement) -> bool {
    match statement {
        Statement::WithSettings { statement, .. } => is_write(statement),
        Statement::ConsumeStream { .. } => true,
        // The transaction rejects these, so that a rollback cannot seem to undo them.
        Statement::TruncateTable { .. } | Statement::ReplaceFiles(_) => true,
        Statement::Revert(_) | Statement::RevertDeliveries(..) => Class::of(statement).is_job,
        Statement::ReloadFiles(reload) => !reload.dry_run,
        _ if statement.runs_script() => true,
        Statement::Query(query) => query.relations.iter().any(
            |relation| matches!(&relation.target, RelationTarget::Stream { options, .. } if options.consume),
        ),
        other => matches!(Class::of(other), Class { is_job: true, joins: Joins::WithTables, .. }),
    }
}

/// Lets the handle's transaction use a table that was created after it began.
pub(crate) async fn admit_table(
    replica: &Replica,
    handle: &StatementHandle,
    table: &ObjectRef,
) -> Result<()> {
    let Some(transaction) = handle.transaction_id() else { return Ok(()) };
    let (database, name) = qualified(handle, table);
    let view = replica.read().await?;
    let found =
        transactions::transaction(&*view, transaction)?.zip(catalog::table(&*view, &database, &name)?);
    drop(view);
    if let Some((record, table)) = found
        && table.id.0 > record.last_table
    {
        replica.propose(Command::AdmitTable { transaction, table: table.id }).await?;
    }
    Ok(())
}

/// Whether an open transaction has loaded another version of an upload.
pub(crate) fn has_uncommitted_version(
    view: &dyn ReadView,
    uploads: &StoreLedger,
    path: &str,
) -> Result<bool> {
    let Some((prefix, _)) = split_upload_path(path) else { return Ok(false) };
    let mut is_found = false;
    uploads.visit_paths(view, prefix, &mut |other| {
        for claim in uploads.entry(view, other)?.claims {
            is_found |= other != path && jobs::job(view, claim.job)?.is_some_and(|job| job.prepared);
        }
        Ok(())
    })?;
    Ok(is_found)
}

/// A load beside the transaction cannot replace rows that are in it.
fn check_earlier_versions(view: &dyn ReadView, handle: &StatementHandle, copy: &CopyInto) -> Result<()> {
    let (database, name) = qualified(handle, &copy.table);
    let Some(table) = catalog::table(view, &database, &name)? else { return Ok(()) };
    let uploads = StoreLedger::of_uploads(view, &table)?;
    for path in copy.files.iter().flatten().map(|file| format!("{UPLOAD_FOLDER}{file}")) {
        if has_uncommitted_version(view, &uploads, &path)? {
            return Err(Error::invalid(format!(
                "file '{path}' cannot replace a version that is not committed yet"
            ))
            .hint("COMMIT or ROLLBACK first"));
        }
    }
    Ok(())
}
