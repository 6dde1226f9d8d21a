//! `--replace`: deletes all rows of the table and loads the files, in one transaction.
//!
//! The earlier loads are forgotten after the commit, because REVERT cannot run in a transaction. If that step is cut short, their
//! files still count as loaded, as after any DELETE.

use std::collections::BTreeSet;

use arrow_flight::sql::EndTransaction;
use stevedore_parser::quote::literal;
use stevedore_proto::v1;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::remedies::client_text;
use super::{Load, is_external, job, print_note, rows_of};
use crate::client::Client;

pub(super) fn check_options(load: &Load) -> Result<()> {
    let conflict = if !load.replace {
        return Ok(());
    } else if load.transaction.is_some() {
        Error::not_supported(client_text!("`--replace` in a transaction"))
            .hint("COMMIT first; the load has a transaction of its own")
    } else if load.idempotency_key.is_some() {
        Error::not_supported(client_text!("`--replace` with `--idempotency-key`"))
            .hint("omit the key: a repeat gives the same rows")
    } else if load.on_change.is_some() {
        Error::invalid(client_text!("`--replace` loads all files again, so `--on-change` does not apply"))
            .hint("remove one of them")
    } else {
        return Ok(());
    };
    Err(conflict)
}

/// `table` is the SQL name of the table that would receive the rows.
pub(super) fn check_table(load: &Load, table: &str, follows_changes: bool) -> Result<()> {
    if follows_changes {
        return Err(Error::not_supported(client_text!(
            "`--replace` for '{}', which follows its changes",
            load.table
        ))
        .hint(client_text!("to start again, run TRUNCATE TABLE {} and load without `--replace`", table)));
    }
    if is_external(table)? {
        return Err(Error::not_supported(client_text!("`--replace` for an external table")).hint(
            "load into a table of this cluster, and let the external table follow it with FROM CHANGES",
        ));
    }
    Ok(())
}

/// An open transaction that has deleted the rows of a table.
pub(super) struct Replacement<'a> {
    client: &'a Client,
    /// A SQL name.
    table: &'a str,
    id: Uuid,
    earlier_jobs: BTreeSet<String>,
    deleted_rows: u64,
}

impl<'a> Replacement<'a> {
    pub(super) async fn begin(client: &'a Client, table: &'a str) -> Result<Self> {
        let (id, inside) = client.begin_transaction().await?;
        let mut replacement = Self { client, table, id, earlier_jobs: BTreeSet::new(), deleted_rows: 0 };
        match replacement.delete_rows(&inside).await {
            Ok(()) => Ok(replacement),
            Err(error) => Err(replacement
                .roll_back(error.without_position().context(client_text!("`--replace`")))
                .await),
        }
    }

    async fn delete_rows(&mut self, inside: &Client) -> Result<()> {
        let table = self.table;
        // The history has the loads whose rows are gone, and the rows name the loads whose history has expired.
        let history = format!(
            "SELECT DISTINCT job_id FROM copy_history({}) WHERE status IN ('loaded', 'partially_loaded')",
            literal(table)
        );
        self.earlier_jobs.extend(rows_of(&self.client.query(&history).await?)?.concat());
        let counts = format!("SELECT coalesce(source$job, ''), count(*) FROM {table} GROUP BY 1");
        for row in rows_of(&inside.query(&counts).await?)? {
            if let [job, count] = row.as_slice() {
                self.earlier_jobs.extend((!job.is_empty()).then(|| job.clone()));
                self.deleted_rows += count.parse::<u64>().unwrap_or_default();
            }
        }
        inside.query(&format!("DELETE FROM {table}")).await.map(drop)
    }

    pub(super) fn transaction(&self) -> String {
        self.id.to_string()
    }

    /// Commits if the job has loaded rows in the transaction. Otherwise the table keeps its rows.
    pub(super) async fn end(self, loaded: Result<v1::Job>, has_joined: bool) -> Result<v1::Job> {
        let job = match loaded.and_then(|job| self.check(job, has_joined)) {
            Ok(job) => job,
            Err(error) => return Err(self.roll_back(error).await),
        };
        self.client.end_transaction(self.id, EndTransaction::Commit).await.map_err(commit_error)?;
        for earlier in &self.earlier_jobs {
            let sql = format!("REVERT JOB {} IN {} FORGET ON_UNKNOWN = KEEP", literal(earlier), self.table);
            match self.client.query(&sql).await {
                // Not found: the job has been forgotten before.
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    print_note(&format!(
                        "the rows were replaced, but earlier files still count as loaded: {error}"
                    ));
                    break;
                }
                _ => {}
            }
        }
        Ok(v1::Job { rows_deleted: self.deleted_rows, ..job })
    }

    fn check(&self, job: v1::Job, has_joined: bool) -> Result<v1::Job> {
        if !has_joined {
            return Err(Error::not_supported(client_text!(
                "`--replace` with the options of this stage; its rows were appended"
            ))
            .hint(format!(
                "run REVERT JOB {} IN {}, and load from the stage's URL",
                literal(&job.job_id),
                self.table
            )));
        }
        if job.rows_loaded == 0 {
            return Err(Error::invalid(client_text!(
                "the files have no valid row, so `--replace` has kept the rows of the table"
            ))
            .hint(format!("to empty it, run TRUNCATE TABLE {}", self.table)));
        }
        Ok(job)
    }

    /// If the rollback fails, the transaction times out.
    pub(super) async fn roll_back(&self, cause: Error) -> Error {
        if let Err(error) = self.client.end_transaction(self.id, EndTransaction::Rollback).await {
            tracing::debug!(%error, "the rollback failed");
        }
        cause
    }
}

fn commit_error(error: Error) -> Error {
    if job::is_lost(&error) {
        let message =
            format!("cannot determine whether the rows were replaced: {}", error.message_with_context());
        return Error::new(ErrorKind::OutcomeUnknown, message).hint("run the command again");
    }
    error.without_position().context(client_text!("`--replace` has changed nothing"))
}
