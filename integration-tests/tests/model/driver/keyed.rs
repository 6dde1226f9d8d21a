//! Compares the keyed tables with the oracle's, and with VERIFY.

use std::time::{Duration, Instant};

use super::{Driver, STEP_DEADLINE};
use crate::model::operations::{Keying, Op};
use crate::model::oracle::{Check, Rule};
use crate::model::statements;

impl Driver {
    /// Checks those that must be current after a step.
    pub(super) async fn check_keyed_tables(&self, op: &Op) -> Check {
        for keying in &self.keyings {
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
