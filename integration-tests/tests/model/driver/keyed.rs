//! Compares the keyed tables with the oracle's, and with VERIFY.

use std::time::{Duration, Instant};

use super::{Driver, STEP_DEADLINE};
use crate::model::operations::{Keying, Op};
use crate::model::oracle::{Check, Rule};
use crate::model::statements;

impl Driver {
    pub(super) fn keyed_tables(&self) -> &[Keying] {
        if self.oracle.borrow().is_sealed() { &self.keyings[..1] } else { &self.keyings[..] }
    }

    pub(super) async fn seal(&self) -> Check {
        let [keying, others @ ..] = self.keyed_tables() else { return Ok(()) };
        self.perform(&Op::DropPipe).await?;
        self.settle_and_check().await?;
        for other in others {
            self.site.run(&format!("DROP TABLE {}", other.table)).await;
        }
        self.site.run(&format!("ALTER TABLE {} SET CHANGE_RETENTION = 1 MINUTE", keying.table)).await;
        let needed = self.oracle.borrow().latest_changes(keying).len();
        let is_pruned = async || self.site.run("SELECT id FROM t").await.len() <= needed;
        self.site.advance_until("the superseded changes are deleted", is_pruned).await;
        self.site.run(&format!("ALTER TABLE {} UNSET CHANGE_RETENTION", keying.table)).await;
        let rows = self.site.run(&statements::read("t")).await;
        self.oracle.borrow_mut().see_pruned(keying, &rows)
    }

    /// Checks those that must be current after a step.
    pub(super) async fn check_keyed_tables(&self, op: &Op) -> Check {
        for keying in self.keyed_tables() {
            if op.applies_changes() {
                // Even after an interrupted refresh, the rows must match the applied offset.
                let verified = self.verify(keying).await;
                self.refresh_and_compare(keying).await?;
                match verified {
                    // It has yet to follow a change of columns, or has lost its offset in a restore.
                    Err(error) if error.message().contains("before its next refresh") => {
                        self.verify(keying).await
                    }
                    verified => verified,
                }
                .unwrap()?;
            } else if keying.is_automatic {
                self.wait_until_current(keying).await?;
            }
        }
        Ok(())
    }

    async fn verify(&self, keying: &Keying) -> stevedore_types::Result<Check> {
        let found = self.site.try_run(&format!("VERIFY {}", keying.table)).await?.remove(0);
        if ["missing", "extra", "different"].iter().any(|count| found[*count] != "0") {
            return Ok(Rule::VerifyFails.broken(format!("{}: {found:?}", keying.table)));
        }
        Ok(Ok(()))
    }

    async fn compare(&self, keying: &Keying) -> Check {
        let rows = self.site.run(&statements::read(&keying.table)).await;
        self.oracle.borrow().check_keyed(keying, &rows)
    }

    async fn refresh_and_compare(&self, keying: &Keying) -> Check {
        loop {
            self.site.run(&statements::refresh(keying)).await;
            let Err(violation) = self.compare(keying).await else { return Ok(()) };
            // The pipe may have loaded a file since the table was last seen.
            let before = self.oracle.borrow().tokens();
            self.observe().await?;
            if self.oracle.borrow().tokens() == before {
                return Err(violation);
            }
        }
    }

    async fn wait_until_current(&self, keying: &Keying) -> Check {
        let started = Instant::now();
        while let Err(violation) = self.compare(keying).await {
            if started.elapsed() > STEP_DEADLINE / 2 {
                return Err(violation);
            }
            // A failed refresh is repeated after a delay.
            self.site.clock.advance(Duration::from_secs(30));
            tokio::time::sleep(Duration::from_millis(100) + started.elapsed() / 2).await;
            self.observe().await?;
        }
        Ok(())
    }
}
