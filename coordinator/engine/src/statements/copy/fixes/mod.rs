//! Finds the fix for a file that has failed a load. It applies one that has no question.
//!
//! Pipes, COPY and `stevedore load` all come here, with the handle of their COPY. So the file is read, and the table changed, with
//! the privileges of that statement.

mod automatic;
mod empty_snapshots;
mod forecast;
mod loaded_files;
mod loaded_values;
mod rehearsal;
mod retired_columns;
mod sample;
mod search;
mod superseded;

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_definitions::fixes::{
    Loader, failed_rival_question, overwritten_partition_question, repeated_snapshot_question,
    reused_name_question, rewritten_delivery_question,
};
use stevedore_jobs::selector::snapshots::Repetition;
use stevedore_parser::ast::{CopyInto, ObjectRef, Statement};
use stevedore_pipes::bound::Hold;
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Change, Fix, LoadFix, Question};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use self::rehearsal::Rehearsal;
use self::search::Finding;
pub(super) use self::search::key_columns;
use super::bind::BoundCopy;
use crate::core::Engine;

/// A statement waits this long for the fix that goes with its error.
const COPY_TIMEOUT: Duration = Duration::from_secs(300);

impl Engine {
    /// For a client whose COPY, the statement of the handle, has failed as a job because of the named file.
    ///
    /// # Errors
    /// The statement is invalid or not allowed.
    pub fn fix_failed_copy<'a>(
        &'a self,
        handle: &'a StatementHandle,
        file: &'a str,
    ) -> BoxFuture<'a, Result<LoadFix>> {
        Box::pin(self.fix_for_statement(handle, file))
    }

    async fn fix_for_statement(&self, handle: &StatementHandle, file: &str) -> Result<LoadFix> {
        match self.parsed(handle, &mut Entry::default()).await? {
            (Statement::CopyIntoTable(copy), handle) => Ok(self.fix_for_copy(&handle, &copy, file).await),
            (other, _) => Err(Error::invalid(format!("{} loads no files", other.name()))),
        }
    }

    /// As [`Self::fix_failed_copy`], for the file that the error of a job names. The caller must check that the user may see the job.
    pub fn fix_failed_job<'a>(
        &'a self,
        handle: &'a StatementHandle,
        job: JobId,
    ) -> BoxFuture<'a, Result<LoadFix>> {
        Box::pin(async move {
            match self.job_result(job).await.err().as_ref().and_then(Error::file) {
                Some(file) => self.fix_for_statement(handle, file).await,
                None => Ok(LoadFix::Unknown),
            }
        })
    }

    /// Never fails, because the statement has its own error to report.
    pub(super) async fn fix_for_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        name: &str,
    ) -> LoadFix {
        let search = async {
            let bound = self.bind_copy_plan(handle, copy).await?;
            if copy.is_insert {
                return Ok(LoadFix::Unknown);
            }
            let Some(file) = self.listed_file(&bound, name).await? else { return Ok(LoadFix::Unknown) };
            self.fix_for_file(handle, copy, bound, &file, &Hold::Failed(String::new()), Loader::Copy).await
        };
        let timed_out = || Err(Error::unavailable("the file is too large"));
        let outcome =
            tokio::time::timeout(COPY_TIMEOUT, search.boxed()).await.unwrap_or_else(|_| timed_out());
        outcome.unwrap_or_else(|error| {
            tracing::info!(file = name, error = %error.for_log(), "no fix was found for a failed file");
            LoadFix::Unknown
        })
    }

    async fn listed_file(&self, bound: &BoundCopy, name: &str) -> Result<Option<FileEntry>> {
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        let mut listing = source.files_to_load(bound.manifest, Default::default())?;
        while let Some(file) = listing.next().await? {
            if source.name_of(&file.path) == name {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    pub(super) async fn fix_for_file(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        bound: BoundCopy,
        file: &FileEntry,
        hold: &Hold,
        loader: Loader<'_>,
    ) -> Result<LoadFix> {
        let may_apply = applies_fixes(handle);
        let rehearsal = Rehearsal::new(self, handle, copy, &bound, file).boxed().await?;
        if may_apply && matches!(hold, Hold::Failed(_)) {
            match automatic::remember_header(&rehearsal).boxed().await {
                Ok(Some(applied)) => return Ok(applied),
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(table = bound.table_name, %error, "the table could not remember its header")
                }
            }
        }
        let fix = match hold {
            Hold::Failed(reason) => fix_for_failure(&rehearsal, reason, loader).boxed().await?,
            Hold::Changed => fix_for_changed_file(&rehearsal).boxed().await?,
        };
        let table = table_in_sql(handle, copy);
        if fix.questions.is_empty() && may_apply {
            match automatic::apply(&rehearsal, &fix.changes).boxed().await {
                Ok(applied) => return Ok(applied),
                Err(error) => {
                    tracing::warn!(table, error = %error.for_log(), "schema evolution could not change a table")
                }
            }
        }
        Ok(LoadFix::Held { table, fix })
    }
}

/// Whether a load applies a fix that has no question. A transaction would not see the change.
fn applies_fixes(handle: &StatementHandle) -> bool {
    handle.transaction.is_none()
}

async fn fix_for_changed_file(rehearsal: &Rehearsal<'_>) -> Result<Fix> {
    let mut question = reused_name_question(rehearsal.bound.options.purge());
    let likeliest = question.answers[0].clone();
    if rehearsal.bound.table.external.is_some() {
        question.answers.retain(|answer| answer.changes != [Change::SetOnChange(OnChange::Replace)]);
    }
    let mut fix = Fix::asking(question);
    search::remove_refused_answers(rehearsal, &mut fix).boxed().await?;
    let question = &mut fix.questions[0];
    // That the rows cannot be replaced is no evidence that they are new.
    if question.answers[0] != likeliest {
        question.lacks_recommendation = true;
        question.text += " A correction needs the DELETE privilege, and a table that is not external.";
    }
    Ok(fix)
}

async fn fix_for_failure(rehearsal: &Rehearsal<'_>, reason: &str, loader: Loader<'_>) -> Result<Fix> {
    let mut fix = match search::find_fix(rehearsal, reason, loader).boxed().await? {
        Finding::Fix(fix) => fix,
        Finding::Fits => {
            if let Some((code, question)) = question_about_loaded_rows(rehearsal, false).boxed().await? {
                return Ok(Fix { warning: Some(code), ..Fix::asking(question) });
            }
            let code = rehearsal.reason_to_hold().boxed().await?;
            if code.is_none() && matches!(loader, Loader::Pipe(_)) && may_have_lost_to_rival(rehearsal)? {
                return Ok(Fix {
                    warning: Some(Code::REPEATED_SNAPSHOT),
                    ..Fix::asking(failed_rival_question())
                });
            }
            let is_worthless = rehearsal.file.version.size == 0 || code == Some(Code::DUPLICATE_CONTENT);
            return Ok(Fix::dismissal(reason, is_worthless));
        }
        Finding::Damaged => return Ok(Fix::dismissal(reason, true)),
        Finding::Unknown => return Ok(Fix::dismissal(reason, false)),
    };
    if !fix.dismisses()
        && let Some((code, question)) = question_about_loaded_rows(rehearsal, true).boxed().await?
    {
        fix.questions.insert(0, question);
        fix.warning = Some(code);
    }
    Ok(fix)
}

/// Of two new files for one snapshot, a load takes the newer and holds the other, even if the newer then fails.
fn may_have_lost_to_rival(rehearsal: &Rehearsal<'_>) -> Result<bool> {
    let Rehearsal { engine, bound, file, .. } = rehearsal;
    if !bound.plan.rules()?.holds_repeated_snapshots() || file.version.size == 0 {
        return Ok(false);
    }
    let loaded = loaded_files::loaded_files(&*engine.replica.local(), &bound.table)?;
    Ok(loaded.iter().all(|other| other.status.path != file.path))
}

/// Asks what becomes of the loaded rows that keep a file out of the table, if there are any. With `has_misfit`, the file has failed
/// for its content.
async fn question_about_loaded_rows(
    rehearsal: &Rehearsal<'_>,
    has_misfit: bool,
) -> Result<Option<(Code, Question)>> {
    if let Some(Repetition { loaded, is_older }) = rehearsal.repeated_snapshot().boxed().await? {
        return Ok(Some((Code::REPEATED_SNAPSHOT, repeated_snapshot_question(loaded, is_older))));
    }
    let options = &rehearsal.bound.options;
    let replaces = options.on_change == Some(OnChange::Replace);
    // The error of any other COPY names the options.
    if !options.is_of_pipe || replaces && has_misfit {
        return Ok(None);
    }
    if rehearsal.is_held_as_rerun().boxed().await? {
        return Ok(Some((Code::REWRITTEN_DELIVERY, rewritten_delivery_question())));
    }
    let gone = rehearsal.overwritten_files().boxed().await?;
    Ok(if gone.is_empty() {
        None
    } else {
        Some((Code::OVERWRITTEN_DIRECTORY, overwritten_partition_question(gone, replaces)))
    })
}

pub(super) fn table_in_sql(handle: &StatementHandle, copy: &CopyInto) -> String {
    let (database, name) = qualified(handle, &copy.table);
    ObjectRef { database: Some(database), name }.in_sql()
}

/// A statement of the same user, with the same settings.
pub(super) fn other_statement(handle: &StatementHandle, sql: String) -> StatementHandle {
    let mut other = StatementHandle {
        id: Uuid::now_v7(),
        key: String::new(),
        sql,
        is_caught_up: false,
        ..handle.clone()
    };
    other.settings.remove(stevedore_bind::session::settings::IDEMPOTENCY_KEY);
    other
}
