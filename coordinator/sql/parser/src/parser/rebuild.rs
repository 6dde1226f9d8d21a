//! ALTER TABLE … SWAP WITH and ADOPT.

use stevedore_types::Result;

use crate::ast::{ListFiles, ObjectRef, Statement, TableAdopted, TableAdoption};
use crate::syntax::Parser;

impl Parser<'_> {
    /// After the name in ALTER TABLE. Returns `None` for other actions.
    pub(super) fn swap_or_adopt(&mut self, table: &ObjectRef, if_exists: bool) -> Result<Option<Statement>> {
        if self.eat_kws(&["SWAP", "WITH"]) {
            let other = self.object_ref("the name of the other table")?;
            return Ok(Some(Statement::SwapTables { table: table.clone(), if_exists, other }));
        }
        if !self.eat_kw("ADOPT") {
            return Ok(None);
        }
        let adopted = if self.eat_kw("HISTORY") {
            TableAdopted::History
        } else if self.eat_kw("FILES") {
            self.expect_kw("FROM")?;
            TableAdopted::Files(Box::new(self.adopted_files()?))
        } else if self.eat_kw("NOTHING") {
            TableAdopted::Nothing
        } else {
            return Err(self.expected("HISTORY, FILES FROM or NOTHING"));
        };
        let has_time = adopted != TableAdopted::Nothing && self.eat_kw("BEFORE");
        let before = has_time.then(|| self.string("a timestamp in quotes")).transpose()?;
        let adoption = TableAdoption { table: table.clone(), if_exists, adopted, before };
        Ok(Some(Statement::AdoptIntoTable(Box::new(adoption))))
    }

    /// `location [CONNECTION = (…)] [PATTERN = '…']`.
    fn adopted_files(&mut self) -> Result<ListFiles> {
        let mut location = self.location("a stage, as in @stage/path")?;
        if self.eat_kw("CONNECTION") {
            self.expect_equals()?;
            let (spec, at) = self.connection_spec()?;
            self.attach_connection(&mut location, spec, at)?;
        }
        let mut pattern = None;
        if self.eat_kw("PATTERN") {
            self.expect_equals()?;
            pattern = Some(self.pattern()?);
        }
        Ok(ListFiles { location, pattern })
    }
}
