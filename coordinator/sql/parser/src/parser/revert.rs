//! REVERT and VERIFY.

use stevedore_types::Result;

use crate::ast::{Deliveries, KeyedAction, OnUpdated, Revert, RevertOptions, RevertTarget, Statement};
use crate::syntax::Parser;

impl Parser<'_> {
    /// `REVERT { FILE 'name' [, …] | JOB 'id' } IN table`, then options in any order.
    pub(super) fn revert(&mut self) -> Result<Statement> {
        self.pos += 1;
        let target = self.revert_target()?;
        self.expect_kw("IN")?;
        let table = self.object_ref("the name of a table")?;
        let (mut forget, mut dry_run, mut on_updated, mut keep_unknown) = (false, false, None, None);
        let (is_of_files, mut deliveries) = (matches!(target, RevertTarget::Files(_)), None);
        while let token @ Some(_) = self.peek() {
            if self.eat_kw("FORGET") {
                forget = true;
            } else if self.eat_kws(&["DRY", "RUN"]) {
                dry_run = true;
            } else if is_of_files && self.eat_kws(&["ALL", "DELIVERIES"]) {
                self.once(&mut deliveries, Deliveries::All, "ALL DELIVERIES or OF JOB", token)?;
            } else if is_of_files && self.eat_kws(&["OF", "JOB"]) {
                let job = self.job_id()?;
                self.once(&mut deliveries, Deliveries::OfJob(job), "ALL DELIVERIES or OF JOB", token)?;
            } else if self.eat_kw("ON_UPDATED") {
                self.expect_equals()?;
                let choices =
                    [("error", OnUpdated::Error), ("delete", OnUpdated::Delete), ("keep", OnUpdated::Keep)];
                let value = self.choice("ON_UPDATED", &choices)?;
                self.once(&mut on_updated, value, "ON_UPDATED", token)?;
            } else if self.eat_kw("ON_UNKNOWN") {
                self.expect_equals()?;
                let value = self.choice("ON_UNKNOWN", &[("error", false), ("keep", true)])?;
                self.once(&mut keep_unknown, value, "ON_UNKNOWN", token)?;
            } else {
                return Err(
                    self.expected("FORGET, ON_UPDATED, ON_UNKNOWN, DRY RUN or the end of the statement")
                );
            }
        }
        let options = RevertOptions {
            forget,
            on_updated: on_updated.unwrap_or_default(),
            keep_unknown: keep_unknown.unwrap_or_default(),
        };
        let revert = Box::new(Revert { target, table, options, dry_run });
        Ok(match deliveries {
            Some(deliveries) => Statement::RevertDeliveries(revert, deliveries),
            None => Statement::Revert(revert),
        })
    }

    fn revert_target(&mut self) -> Result<RevertTarget> {
        if self.eat_kw("JOB") {
            return self.job_id().map(RevertTarget::Job);
        }
        if !self.eat_kw("FILE") && !self.eat_kw("FILES") {
            return Err(self.expected("FILE or JOB"));
        }
        let mut names = Vec::new();
        while names.is_empty() || self.eat_sym(",") {
            names.push(self.string("the name of a file in single quotes")?);
        }
        Ok(RevertTarget::Files(names))
    }

    /// `VERIFY table [FROM location [PATTERN = '…']]`.
    pub(super) fn verify(&mut self) -> Result<Statement> {
        self.pos += 1;
        if !self.is_kw_at(1, "FROM") {
            self.eat_kw("TABLE");
        }
        let table = self.object_ref("the name of a table")?;
        if self.at_end() {
            return Ok(super::keyed::statement(table, false, KeyedAction::Verify));
        }
        self.expect_kw("FROM")?;
        Ok(Statement::Verify { table, files: self.list_files("VERIFY")? })
    }
}
