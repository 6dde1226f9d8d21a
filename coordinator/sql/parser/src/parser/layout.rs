//! The forms of ALTER TABLE that concern the partitioning and the cluster key.

use stevedore_types::{Error, Result};

use crate::ast::{LayoutChange, ObjectRef, OptimizeWhat, Statement, cluster_columns};
use crate::syntax::Parser;

impl Parser<'_> {
    /// After the name in ALTER TABLE. Returns `None`, and consumes nothing, for any other action.
    pub(super) fn alter_layout(&mut self, table: &ObjectRef, if_exists: bool) -> Result<Option<Statement>> {
        let mut change = LayoutChange::default();
        if self.eat_kws(&["SET", "PARTITION", "BY"]) {
            let is_empty = self.is_sym("(") && self.peek_at(1).is_some_and(|token| token.is_sym(")"));
            if is_empty {
                self.pos += 2;
                change.partition_by = Some(Vec::new());
            } else {
                change.partition_by = Some(self.partition_by(&[])?);
            }
        } else if self.eat_kws(&["CLUSTER", "BY"]) {
            change.cluster_by = Some(cluster_columns(&self.cluster_by()?)?);
        } else if self.eat_kws(&["DROP", "CLUSTER", "KEY"]) {
            change.cluster_by = Some(Vec::new());
        } else if self.eat_kw("RECLUSTER") {
            return self.recluster(table.clone(), if_exists).map(Some);
        } else {
            return Ok(None);
        }
        Ok(Some(Statement::AlterTableLayout { table: table.clone(), if_exists, change }))
    }

    /// After CLUSTER BY. Returns the text of each expression.
    pub(super) fn cluster_by(&mut self) -> Result<Vec<String>> {
        if self.is_kw("HILBERT") {
            let error = Error::not_supported("CLUSTER BY HILBERT")
                .hint("omit HILBERT, and list the most filtered column first");
            return Err(self.at_token(error, self.peek()));
        }
        self.eat_kw("LINEAR");
        self.expression_texts()
    }

    /// After RECLUSTER, which is Databend's name for compacting a table with a cluster key.
    fn recluster(&mut self, table: ObjectRef, if_exists: bool) -> Result<Statement> {
        self.eat_kw("FINAL");
        if if_exists || self.is_kw("WHERE") || self.is_kw("LIMIT") {
            return Err(Error::not_supported("RECLUSTER with IF EXISTS, WHERE or LIMIT")
                .hint("omit the clause; only unsorted and small files are rewritten"));
        }
        Ok(Statement::OptimizeTable { table, what: OptimizeWhat::Compact, dry_run: false })
    }
}
