//! REPLACE INTO.

use stevedore_types::{Error, Result};

use crate::ast::{Insert, Replace, Statement};
use crate::query;
use crate::syntax::Parser;

impl Parser<'_> {
    /// `REPLACE [INTO] t [(columns)] ON [CONFLICT] (keys) [DELETE WHEN condition] {VALUES … | query}`.
    pub(super) fn replace(&mut self) -> Result<Statement> {
        self.pos += 1;
        self.eat_kw("INTO");
        let table = self.object_ref("the name of a table")?;
        let columns = if self.is_sym("(") { Some(self.column_list()?) } else { None };
        if !self.eat_kw("ON") {
            return Err(self.expected("ON and the key columns, as in ON (id)"));
        }
        self.eat_kw("CONFLICT");
        let keys = self.column_list()?;
        let (mut delete_when, mut delete_columns) = (None, Vec::new());
        if self.eat_kws(&["DELETE", "WHEN"]) {
            let (sql, read) =
                query::analyze_delete_when(self.text, self.condition(&["SELECT", "WITH", "VALUES"])?)?;
            (delete_when, delete_columns) = (Some(sql), read);
        }
        if self.is_kw_at(usize::from(self.is_kw("VALUES")), "FROM") {
            let error = Error::not_supported("REPLACE INTO … FROM a location")
                .hint("write REPLACE INTO t ON (…) SELECT * FROM @stage/path");
            return Err(self.at_token(error, self.peek()));
        }
        let rows = self.rest();
        let source = self.insert_source(columns.as_deref())?;
        let repeatable = query::is_repeatable(self.text, rows)?;
        let insert = Insert { table, columns, source, overwrite: false };
        Ok(Statement::Replace(Box::new(Replace { insert, keys, delete_when, delete_columns, repeatable })))
    }
}
