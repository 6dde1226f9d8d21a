//! SHOW PROCESSLIST and KILL: the live jobs of the cluster, and the queries that this coordinator relays.
//!
//! Work that the user may not see is treated exactly like work that does not exist.

use stevedore_access::row_values::redacted_statement;
use stevedore_bind::columns::statements::PROCESSES;
use stevedore_bind::execution::Execution;
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_status::progress::percent;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::jobs::recorded_text;
use crate::listing::jobs::{seen_job, user_value};
use crate::listing::like::Like;

impl Engine {
    pub(crate) async fn show_processlist(
        &self,
        handle: &StatementHandle,
        like: Option<&str>,
    ) -> Result<Execution> {
        let rights = self.access.rights(&handle.who).await?;
        let like = Like::new(like)?;
        let mut rows: Vec<Vec<Value>> = Vec::new();
        for listed in self.listings.listed_jobs(&rights, &like, 0).await? {
            rows.push(vec![
                listed.job.id.to_string().into(),
                listed.job.kind.as_str().into(),
                user_value(listed.spec.asked_by.as_ref()),
                listed.job.group.to_string().into(),
                listed.phase.as_str().into(),
                listed.pace.percent.into(),
                listed.duration_ms.into(),
                listed.spec.statement.into(),
            ]);
        }
        for query in self.seen_queries(&rights)? {
            let by = query.handle.asked_by.as_ref().map(|asked| &asked.by);
            let statement =
                redacted_statement(&rights, by, self.replica.now_ms(), recorded_text(&query.handle.sql))?;
            if like.matches(&statement) {
                rows.push(vec![
                    query.handle.id.to_string().into(),
                    "query".into(),
                    user_value(query.handle.asked_by.as_ref()),
                    query.handle.group()?.to_string().into(),
                    "running".into(),
                    query.progress.lock().fraction.map(percent).into(),
                    (query.started.elapsed().as_millis() as u64).into(),
                    statement.into(),
                ]);
            }
        }
        Execution::rows(PROCESSES, &rows)
    }

    pub(crate) async fn kill(&self, handle: &StatementHandle, id: JobId) -> Result<Execution> {
        if self.cancel(id.0, &handle.who).await? {
            return Ok(Execution::nothing());
        }
        let rights = self.access.rights(&handle.who).await?;
        let Some(job) = seen_job(&rights, id)? else {
            let hint = "SHOW PROCESSLIST lists the ids; a query is visible only while it runs, and only on its \
                 coordinator";
            return Err(Error::not_found(format!("no job or running query has the id {id}")).hint(hint));
        };
        let phase = job.phase.as_str();
        Err(Error::invalid(if job.phase.is_ended() {
            format!("job {id} has already ended: it was {phase}")
        } else {
            format!("job {id} can no longer be cancelled: it is {phase}")
        }))
    }
}
