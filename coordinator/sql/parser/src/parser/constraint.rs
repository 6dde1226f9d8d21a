//! CHECK constraints in CREATE TABLE and ALTER TABLE.

use stevedore_types::Result;
use stevedore_types::schema::checks::Check;

use crate::ast::ConstraintChange;
use crate::query;
use crate::syntax::Parser;

impl Parser<'_> {
    /// Parses `[CONSTRAINT name] CHECK (condition)`, if that follows. Both keywords can also be column names.
    pub(super) fn check_constraint(&mut self) -> Result<Option<Check>> {
        let is_named = self.is_kw("CONSTRAINT");
        let ahead = if is_named { 2 } else { 0 };
        if !self.is_kw_at(ahead, "CHECK") || !self.peek_at(ahead + 1).is_some_and(|next| next.is_sym("(")) {
            return Ok(None);
        }
        self.pos += usize::from(is_named);
        let name = if is_named { self.object_name("the name of a constraint")? } else { String::new() };
        self.pos += 2;
        let (from, rest) = (self.pos, self.rest());
        self.skip_to_comma()?;
        while self.eat_sym(",") {
            self.skip_to_comma()?;
        }
        if self.pos == from {
            return Err(self.expected("a condition"));
        }
        let tokens = rest.get(..self.pos - from).unwrap_or_default();
        let check = query::analyze_check(
            "the CHECK constraint",
            self.text,
            tokens,
            self.text_between(from, self.pos),
        )?;
        self.expect_sym(")")?;
        Ok(Some(Check { name, ..check }))
    }

    /// Parses `DROP CONSTRAINT [IF EXISTS] name`, if that follows.
    pub(super) fn drop_constraint(&mut self) -> Result<Option<ConstraintChange>> {
        // Without a name, it drops the column `constraint`.
        if self.rest().len() < 3 || !self.eat_kws(&["DROP", "CONSTRAINT"]) {
            return Ok(None);
        }
        let if_exists = self.if_exists();
        Ok(Some(ConstraintChange::Drop { name: self.object_name("the name of a constraint")?, if_exists }))
    }
}
