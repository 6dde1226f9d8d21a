//! Reads the table and the product's reports, and passes them to the oracle.

use std::time::Duration;

use stevedore_integration_tests::site::ARCHIVE;

use super::Driver;
use crate::model::operations::{Op, Reloading};
use crate::model::oracle::{Check, Outcome, Rule, Setting, check_pipe_problems};
use crate::model::statements::{
    MERGE_ON_READ, PENDING_CHANGES, START_STREAM, read, unique_name, validate_files,
};

/// How many listings a pipe gets to load or report a file. States and alerts follow their causes asynchronously.
pub(super) const MAX_ROUNDS: u32 = 12;

const PIPE_FILES: &str = "SELECT file, state, file_state, reason FROM system.pipe_files";

impl Driver {
    pub(super) async fn observe(&self) -> Check {
        // A file that is purged by now must be in the table that is read next.
        let store = &self.site.store;
        self.oracle
            .borrow_mut()
            .see_purges(|version| store.was_deleted(version), |version| store.has_copy(version, ARCHIVE));
        let rows = self.site.run(&read("t")).await;
        self.trace(format_args!(
            "  ids: {}",
            rows.iter().map(|row| row["id"].as_str()).collect::<Vec<_>>().join(" ")
        ));
        self.oracle.borrow_mut().see_table(rows)
    }

    pub(super) async fn settle_and_check(&self) -> Check {
        self.wait_for_jobs().await;
        self.send_events().await;
        if self.oracle.borrow().pipe().is_some() {
            self.settle_pipe().await?;
        } else {
            self.observe().await?;
        }
        let verify = format!("VERIFY {} FROM @s", self.target());
        let verified = self.site.run(&verify).await;
        if self.oracle.borrow().check_verify(&verified).is_err() {
            // The pipe may have loaded a file between the two statements.
            self.wait_for_jobs().await;
            self.observe().await?;
            let verified = self.site.run(&verify).await;
            self.oracle.borrow().check_verify(&verified)?;
        }
        if self.oracle.borrow().expects_rejects() {
            let rejects = self.site.run("SELECT job, raw_record FROM rejects").await;
            self.oracle.borrow().check_rejects(&rejects)?;
        }
        self.oracle.borrow_mut().end_step();
        Ok(())
    }

    /// Jobs and task runs outlive a crash, and a batch outlives its pipe.
    async fn wait_for_jobs(&self) {
        let runs = "SELECT name FROM system.task_history WHERE state IN ('SCHEDULED', 'EXECUTING')";
        let may_run_task = self.oracle.borrow().may_run_task();
        let is_idle = async || {
            let has_ended = |phase: &str| ["committed", "aborted", "cancelled"].contains(&phase);
            (!may_run_task || self.site.run(runs).await.is_empty())
                && self.site.run("SHOW JOBS").await.iter().all(|job| has_ended(&job["phase"]))
        };
        self.site.advance_until("all jobs have ended", is_idle).await;
    }

    async fn settle_pipe(&self) -> Check {
        if self.oracle.borrow().setting() != Setting::Calm {
            // A listing may be under way that began before the last change.
            self.site.list_and_load().await;
        }
        let mut round = 0;
        loop {
            let status = self.site.list_and_load().await;
            let mut files = Vec::new();
            let has_files = self.oracle.borrow().has_dismissals()
                || ["pending_files", "failed_files", "skipped_files"]
                    .iter()
                    .any(|count| status[*count] != "0");
            if has_files {
                files = self.site.run(PIPE_FILES).await;
            }
            self.observe().await?;
            let problems = self.site.run("SHOW PROBLEMS").await;
            let result = self.oracle.borrow_mut().check_pipe(&status, &files, &self.site.alerts());
            let result = result.and_then(|()| check_pipe_problems(&status, &files, &problems));
            round += 1;
            if result.is_ok() || round == MAX_ROUNDS {
                return result;
            }
            tokio::time::sleep(round * Duration::from_millis(20)).await;
        }
    }

    pub(super) async fn dismiss(&self) -> Check {
        // The pipe must know the current version of each file.
        self.settle_and_check().await?;
        let before = self.site.run(PIPE_FILES).await;
        if self.perform(&Op::Dismiss).await?.is_none() {
            return Ok(());
        }
        let after = self.site.run(PIPE_FILES).await;
        self.oracle.borrow_mut().see_dismissal(&before, &after)
    }

    pub(super) async fn reload(&self, reloading: Reloading) -> Check {
        let reloadable = self.oracle.borrow().reloadable(reloading);
        if self.perform(&Op::Reload(reloading)).await? != Some(Outcome::Done) {
            return Ok(());
        }
        self.observe().await?;
        self.oracle.borrow().check_reload(reloading, &reloadable, &self.result.take())
    }

    pub(super) async fn reorganize(&self, op: &Op) -> Check {
        let tokens = self.oracle.borrow().tokens();
        let before = self.site.run(PENDING_CHANGES).await;
        self.perform(op).await?;
        let after = self.site.run(PENDING_CHANGES).await;
        self.observe().await?;
        // The pipe may have loaded a file meanwhile.
        if before != after && self.oracle.borrow().tokens() == tokens {
            return Rule::WrongStream.broken(format!("{op:?} turned the changes {before:?} into {after:?}"));
        }
        Ok(())
    }

    pub(super) async fn start_stream(&self) {
        if self.oracle.borrow_mut().start_stream() {
            for sql in
                START_STREAM.into_iter().chain(MERGE_ON_READ.into_iter().filter(|_| self.merges_on_read))
            {
                self.site.run(sql).await;
            }
        }
    }

    pub(super) async fn check_stream(&self) -> Check {
        let mirror = self.site.run("SELECT * FROM mirror").await;
        self.oracle.borrow().check_stream(&mirror)
    }

    pub(super) async fn check_copies(&self) -> Check {
        let directory = format!("lake/{}/", unique_name());
        for (name, delivery) in self.oracle.borrow().copies() {
            self.site
                .store
                .put(&format!("{directory}{name}"), delivery.content.bytes(delivery.number, self.has_noise));
        }
        let errors = self.site.run(&validate_files(&directory)).await;
        self.oracle.borrow().check_copies(&errors)
    }

    pub(super) async fn check_null_file(&self) -> Check {
        let directory = format!("lake/{}/", unique_name());
        self.site.store.put(&format!("{directory}day=1/null.csv"), "id,v,note\n0,first,\n");
        let errors = self.site.run(&validate_files(&directory)).await;
        self.oracle.borrow().check_null_file(&errors)
    }

    pub(super) async fn trace_state(&self) {
        let reports = [
            "SHOW PIPES",
            "SHOW PROBLEMS",
            "SELECT * FROM system.pipe_files",
            "SHOW JOBS",
            "VERIFY t FROM @s",
            "SELECT * FROM system.keyed_tables",
        ];
        for sql in reports.into_iter().filter(|_| self.is_verbose) {
            self.trace(sql);
            for mut row in self.site.try_run(sql).await.unwrap_or_default() {
                row.retain(|_, value| value != "NULL");
                self.trace(format_args!("  {row:?}"));
            }
        }
    }
}
