//! CREATE, ALTER and DROP VIEW.

use stevedore_types::{Error, Result};

use crate::ast::{CreateView, Statement};
use crate::syntax::Parser;
use crate::view::ViewQuery;

const NAME: &str = "the name of a view";

impl Parser<'_> {
    /// `VIEW [IF NOT EXISTS] name [(column, …)] [COMMENT = '…'] AS query`.
    pub(super) fn create_view(&mut self, or_replace: bool) -> Result<Statement> {
        self.pos += 1;
        let mode = self.create_mode(or_replace)?;
        let view = self.object_ref(NAME)?;
        let columns = if self.is_sym("(") { Some(self.column_list()?) } else { None };
        let mut comment = String::new();
        if self.eat_kw("COMMENT") {
            self.eat_sym("=");
            comment = self.string("a comment in quotes")?;
        }
        self.expect_kw("AS")?;
        let Some(first) = self.peek() else { return Err(self.expected("a query")) };
        let query = ViewQuery::of_tokens(self.text, self.rest(), view.database.as_deref());
        let relations = query.map_err(|error| self.at_token(error, Some(first)))?.relations;
        let text = self.text_between(self.pos, self.tokens.len()).to_owned();
        self.skip_rest();
        Ok(Statement::CreateView(Box::new(CreateView { view, mode, columns, comment, text, relations })))
    }

    /// `VIEW [IF EXISTS] name`.
    pub(super) fn drop_view(&mut self) -> Result<Statement> {
        self.pos += 1;
        let if_exists = self.if_exists();
        Ok(Statement::DropView { view: self.object_ref(NAME)?, if_exists })
    }

    /// `[IF EXISTS] name RENAME TO name`, after ALTER VIEW.
    pub(super) fn alter_view(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists();
        let table = self.object_ref(NAME)?;
        if !self.eat_kws(&["RENAME", "TO"]) {
            let error = Error::not_supported("ALTER VIEW other than RENAME TO")
                .hint("use CREATE OR ALTER VIEW to change its query");
            return Err(self.at_token(error, self.peek()));
        }
        Ok(Statement::RenameTable { table, if_exists, to: self.object_ref("the new name of the view")? })
    }
}
