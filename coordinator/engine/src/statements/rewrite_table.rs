//! OPTIMIZE TABLE REWRITE: compacts every data file that the table has when the statement starts.

use std::time::Duration;

use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_table, qualified};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::maintenance::compaction::{self, Rewrite};
use stevedore_parser::ast::ObjectRef;
use stevedore_types::{ErrorKind, Result};

use super::optimize::{MAX_TRIES, done, result_of};
use crate::core::Engine;

/// How often to check whether another compaction of the table has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Engine {
    pub(crate) async fn rewrite_table(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        dry_run: bool,
    ) -> Result<Execution> {
        let context = self.context();
        let current = existing_table(&*self.replica.read().await?, handle, table)?;
        let rewrite = Rewrite::of(&context, &current).await?;
        if !dry_run {
            self.run_rewrite(handle, table, &rewrite).await?;
        }
        let (files, bytes) = rewrite.size();
        let rows = vec![done("rewrite files", files, Some(bytes))];
        self.proposer.save(handle, &rows).await?;
        result_of(rows)
    }

    pub(super) async fn run_rewrite(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        rewrite: &Rewrite,
    ) -> Result<()> {
        let (database, name) = qualified(handle, table);
        let (name, context, mut tries) = (format!("{database}.{name}"), self.context(), 0);
        loop {
            let table = existing_table(&*self.replica.read().await?, handle, table)?;
            let Some(step) = rewrite.next_step(&context, &table).await? else { return Ok(()) };
            let Some(job) = compaction::start(&context, &table, &name, &step).await? else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            match self.job_result(job).await {
                Ok(_) => tries = 0,
                Err(error) if error.kind() == ErrorKind::Conflict && tries < MAX_TRIES => tries += 1,
                Err(error) => return Err(error),
            }
        }
    }
}
