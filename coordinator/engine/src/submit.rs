//! Statements that are submitted as jobs, without waiting for them to end.

use futures::future::BoxFuture;
use sha2::{Digest, Sha256};
use stevedore_bind::audited::begin_entry;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::Statement;
use stevedore_state::accounts::Principal;
use stevedore_state::jobs;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::job_keys::stored_key;
use crate::jobs::SubmittedJob;
use crate::scripts::submitted;

/// A digest that distinguishes requests under the same idempotency key. It excludes secrets.
fn digest(handle: &StatementHandle) -> String {
    let mut hash = Sha256::new();
    let mut field = |text: &str| {
        hash.update((text.len() as u64).to_be_bytes());
        hash.update(text.as_bytes());
    };
    field(&stevedore_parser::mask_secrets(&handle.sql));
    field(&handle.database);
    for (name, value) in handle.settings.iter().chain(&handle.variables) {
        field(name);
        field(value);
    }
    // Without accounts, all callers count as the same user.
    if handle.who.principal != Principal::Nobody {
        field(&handle.user);
    }
    hex::encode(hash.finalize())
}

impl Engine {
    /// Creates the handle's job, unless it already exists.
    ///
    /// # Errors
    /// If the statement is invalid.
    pub async fn start_job(&self, handle: &StatementHandle) -> Result<()> {
        let started = self.submit(handle, None).await.map(|_| ());
        self.or_fail(handle, started).await
    }

    /// Creates a job for a statement, under an idempotency key if there is one.
    ///
    /// # Errors
    /// If the statement is invalid or not allowed; invalid input for one that does not run as a job.
    pub async fn submit(&self, handle: &StatementHandle, key: Option<String>) -> Result<SubmittedJob> {
        let mut entry = begin_entry(&self.audit, handle);
        let submitted = self.submit_for(handle, key, &mut entry).await;
        match &submitted {
            Ok(SubmittedJob { existing: true, .. }) => entry.forget(),
            Ok(SubmittedJob { job, .. }) => {
                entry.job(job.to_string());
                entry.submitted();
            }
            Err(error) => entry.failed(error),
        }
        submitted
    }

    /// Boxed, so that it is compiled in this crate and not in its caller's.
    fn submit_for<'a>(
        &'a self,
        handle: &'a StatementHandle,
        key: Option<String>,
        entry: &'a mut Entry,
    ) -> BoxFuture<'a, Result<SubmittedJob>> {
        Box::pin(async move {
            stevedore_parser::check_length(&handle.sql)?;
            let rights = self.access.rights(&handle.who).await?;
            let view = rights.view().clone();
            let request = digest(handle);
            let key = key.map(|key| stored_key(&rights, &key)).transpose()?;
            // Look up the key first, since the statement's objects may no longer exist. The state decides whether the key belongs
            // to a different request.
            if let Some(key) = &key
                && let Some(job) = jobs::job_by_key(&*view, key)?
            {
                let known = jobs::job_spec(&*view, job)?.map(|spec| spec.request);
                if known.as_ref() == Some(&request) {
                    return Ok(SubmittedJob { job, existing: true });
                }
            }
            if jobs::job(&*view, JobId(handle.id))?.is_some()
                && self.access.may_see_job(&handle.who, JobId(handle.id)).await?
            {
                return Ok(SubmittedJob { job: JobId(handle.id), existing: true });
            }
            if let Some(key) = &key
                && submitted::seen(&rights, submitted::id_under_key(&rights, key))?.is_some()
            {
                return submitted::submit(self, &rights, handle, Some(key.as_str())).await;
            }
            let as_sent = handle;
            let (statement, handle) = &self.parsed(handle, entry).await?;
            if statement.runs_script() {
                return submitted::submit(self, &rights, as_sent, key.as_deref()).await;
            }
            let mut load_options = None;
            let mut spec = match statement {
                Statement::CopyIntoTable(copy) => {
                    let (spec, options) = self.bind_copy(handle, copy).await?;
                    load_options = Some(options);
                    spec
                }
                Statement::Revert(revert) => self.bind_revert(handle, revert, None).await?,
                Statement::RevertDeliveries(revert, deliveries) => {
                    self.bind_revert(handle, revert, Some(*deliveries)).await?
                }
                Statement::Insert(insert) => self.bind_insert(handle, insert).await?,
                Statement::Replace(replace) => self.bind_replace(handle, JobId(handle.id), replace).await?,
                Statement::Mutation(mutation) => {
                    self.bind_mutation(handle, JobId(handle.id), mutation).await?
                }
                Statement::Unload(unload) => self.bind_unload(handle, unload).await?,
                Statement::CreateTable(create) if create.as_query.is_some() => {
                    self.bind_create_table_as(handle, create).await?
                }
                other => {
                    return Err(other.unsupported().unwrap_or_else(|| {
                        Error::invalid(format!("{} does not run as a job", other.name()))
                            .hint(
                                "jobs are COPY INTO, INSERT, DELETE, UPDATE, MERGE INTO, REVERT, CREATE TABLE AS and scripts; run others \
                                 through Flight SQL",
                            )
                    }));
                }
            };
            spec.idempotency_key = key;
            spec.request = request;
            self.create_job_with(JobId(handle.id), spec, load_options).await
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn handle(sql: &str) -> StatementHandle {
        let settings = [("timezone".to_owned(), "UTC".to_owned())].into();
        let handle = StatementHandle::new(sql.into(), String::new(), "root".into(), "default".into());
        StatementHandle { settings, ..handle }
    }

    #[test]
    fn request_identity_ignores_secrets_but_includes_the_database() {
        let copy = |key: &str| {
            handle(&format!("COPY INTO t FROM 's3://b/' CONNECTION = (secret_access_key = '{key}')"))
        };
        assert_eq!(digest(&copy("old")), digest(&copy("new")));
        let elsewhere = StatementHandle { database: "other".into(), ..copy("old") };
        assert_ne!(digest(&copy("old")), digest(&elsewhere));
        let tuned = StatementHandle { settings: Default::default(), ..copy("old") };
        assert_ne!(digest(&copy("old")), digest(&tuned));
    }
}
