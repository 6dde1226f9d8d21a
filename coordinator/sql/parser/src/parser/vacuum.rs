//! `VACUUM DROP TABLE [name | FROM database] [DRY RUN [SUMMARY]]`.

use stevedore_types::Result;

use crate::ast::Statement;
use crate::syntax::Parser;

impl Parser<'_> {
    pub(super) fn vacuum_drop_table(&mut self) -> Result<Statement> {
        self.pos += 2;
        self.expect_kw("TABLE")?;
        let (mut table, mut database) = (None, None);
        if self.eat_kw("FROM") {
            database = Some(self.database_name()?);
        } else if !self.at_end() && !self.is_kw("DRY") && !self.is_kw("LIMIT") {
            table = Some(self.object_ref("the name of a table, FROM or DRY RUN")?);
        }
        let dry_run = self.eat_kws(&["DRY", "RUN", "SUMMARY"]) || self.eat_kws(&["DRY", "RUN"]);
        if self.is_kw("LIMIT") {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet("VACUUM DROP TABLE with LIMIT".to_owned()));
        }
        Ok(Statement::VacuumDropTable { table, database, dry_run })
    }
}
