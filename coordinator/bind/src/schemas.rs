//! Guards statements that write SCHEMA for DATABASE.
//!
//! After `USE trial`, users of other systems take `SCHEMA landing` for a part of `trial`. Here every session shares it.
//! So dropping its tables takes the word DATABASE.

use stevedore_parser::ast::{CreateMode, Statement};
use stevedore_parser::script::has_schema_keyword;
use stevedore_state::catalog;
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::{Error, Result, quote};

use crate::columns::system::is_virtual_database;
use crate::session::handle::StatementHandle;

/// A database that a statement calls a schema, while its session is in another database that a user has created.
pub struct SharedSchema<'a> {
    name: &'a str,
    session_database: &'a str,
    drops_tables: bool,
}

impl<'a> SharedSchema<'a> {
    pub fn from_statement(handle: &'a StatementHandle, statement: &'a Statement) -> Option<Self> {
        let (name, drops_tables) = match statement {
            Statement::CreateDatabase { name, mode } => (name, *mode == CreateMode::OrReplace),
            Statement::DropDatabase { name, .. } => (name, true),
            Statement::Use { database } => (database, false),
            _ => return None,
        };
        let session_database = handle.database.as_str();
        let is_built_in = session_database == "default" || is_virtual_database(session_database);
        let is_misleading = !is_built_in && session_database != name && has_schema_keyword(&handle.sql);
        is_misleading.then_some(Self { name, session_database, drops_tables })
    }

    /// Returns the warning to give if the statement succeeds.
    ///
    /// # Errors
    /// Invalid input if it would drop a table.
    pub fn check(&self, view: &dyn ReadView) -> Result<Note> {
        let Self { name, session_database, drops_tables } = *self;
        let mut text = format!(
            "SCHEMA means DATABASE: '{name}' is a database of its own, not a part of '{session_database}'"
        );
        let dropped = match catalog::database(view, name)? {
            Some(database) if drops_tables => catalog::tables(view, database.id)?,
            _ => Vec::new(),
        };
        if !dropped.is_empty() {
            let hint = format!("to drop its tables, write DATABASE {}", quote::identifier(name));
            return Err(Error::invalid(format!("{text}, and it has tables")).about(name).hint(hint));
        }
        text.push_str("; give each environment its own names, and write DATABASE");
        Ok(Note::new(Diagnostic::from(Code::OTHER_DATABASE).with_value(name.to_owned()), text))
    }
}
