//! Compares the keyed tables with the oracle's, and with VERIFY.

use std::time::{Duration, Instant};

use super::{Driver, STEP_DEADLINE};
use crate::model::operations::{Keying, Op};
use crate::model::oracle::{Check, Rule, Setting};
use crate::model::statements;

impl Driver {
    pub(super) fn keyed_tables(&self) -> &[Keying] {
        let oracle = self.oracle.borrow();
        let keyings = if oracle.is_keyed_replaced() { &self.replaced_keyings } else { &self.keyings };
        if oracle.is_sealed() { &keyings[..1] } else { &keyings[..] }
    }

    /// Reads the first keyed table without a refresh, while or after it is replaced.
    pub(super) async fn check_old_or_new_keyed(&self) -> Check {
        let Some(keying) = self.keyings.first() else { return Ok(()) };
        let rows = self.site.run(&statements::read(&keying.table)).await;
        self.observe().await?;
        let oracle = self.oracle.borrow();
        if oracle.has_unapplied_changes(keying) {
            return Ok(());
        }
        oracle.check_keyed(keying, &rows).or_else(|_| oracle.check_keyed(&self.replaced_keyings[0], &rows))
    }

    /// After a crash, the first keyed table may have either definition.
    async fn find_keyed_definition(&self) {
        let keying = &self.keyings[0];
        let shown = self.site.run(&format!("SHOW CREATE TABLE {}", keying.table)).await;
        let deletes = shown[0]["Create Table"].contains("DELETE WHEN");
        self.oracle.borrow_mut().see_keyed_definition(deletes != keying.deletes);
    }

    /// A REVERT on a keyed table could be held in its refresh, when the oracle does not know yet that it has committed.
    fn named_keyed_table(&self) -> Option<&Keying> {
        let is_named = self.names_keyed_table.get() && self.oracle.borrow().setting() != Setting::Overlap;
        self.keyed_tables().first().filter(|_| is_named)
    }

    /// The table that REVERT and VERIFY FROM name.
    pub(super) fn target(&self) -> &str {
        self.named_keyed_table().map_or("t", |keying| keying.table.as_str())
    }

    /// REVERT refreshes the keyed table that it names. A pipe could load the file again at once.
    pub(super) async fn check_reverted_keyed(&self) -> Check {
        let has_pipe = self.oracle.borrow().pipe().is_some();
        let Some(keying) = self.named_keyed_table().filter(|_| !has_pipe) else { return Ok(()) };
        self.observe().await?;
        self.compare(keying).await
    }

    pub(super) async fn seal(&self) -> Check {
        let [keying, others @ ..] = self.keyed_tables() else { return Ok(()) };
        self.perform(&Op::DropPipe).await?;
        self.settle_and_check().await?;
        for other in others {
            self.site.run(&format!("DROP TABLE {}", other.table)).await;
        }
        self.site.run(&format!("ALTER TABLE {} SET CHANGE_RETENTION = 1 MINUTE", keying.table)).await;
        let needed = self.oracle.borrow().retained_changes(keying).len();
        let is_pruned = async || self.site.run("SELECT id FROM t").await.len() <= needed;
        self.site.advance_until("the superseded changes are deleted", is_pruned).await;
        self.site.run(&format!("ALTER TABLE {} UNSET CHANGE_RETENTION", keying.table)).await;
        let rows = self.site.run(&statements::read("t")).await;
        self.oracle.borrow_mut().see_pruned(keying, &rows)
    }

    /// Checks those that must be current after a step.
    pub(super) async fn check_keyed_tables(&self, op: &Op) -> Check {
        if self.oracle.borrow().is_keyed_definition_unknown() {
            self.find_keyed_definition().await;
        }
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
            let Err(violation) = self.compare(keying).await else {
                self.oracle.borrow_mut().see_refresh(keying);
                return Ok(());
            };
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
