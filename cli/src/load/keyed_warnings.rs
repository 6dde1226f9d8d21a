//! Finds the warnings that the refreshes of a keyed table store during a load. An automatic refresh may apply the files before the
//! one that the load asks for, so they come from `system.load_warnings`.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use stevedore_parser::ast::ObjectRef;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::quote::literal;

use super::rows_of;
use crate::client::Client;

#[derive(Default)]
pub(super) struct RefreshWarnings {
    /// The job, file and message of each.
    known: Mutex<BTreeSet<Vec<String>>>,
}

impl RefreshWarnings {
    /// The warnings since the last call. `table` is a SQL name. A load does not fail if they cannot be read.
    pub(super) async fn take_new(&self, client: &Client, table: &str) -> Vec<Note> {
        let Ok(stored) = read_stored(client, table).await else { return Vec::new() };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let new = stored.difference(&known).filter_map(|row| note_of_row(row)).collect();
        *known = stored;
        new
    }
}

async fn read_stored(client: &Client, table: &str) -> Result<BTreeSet<Vec<String>>> {
    let ObjectRef { database, name } = stevedore_parser::parse_table_name(table)?;
    let sql = format!(
        "SELECT job, coalesce(file, ''), message FROM system.load_warnings WHERE database = {} AND \"table\" = {} AND code = {}",
        literal(database.as_deref().unwrap_or("default")),
        literal(&name),
        literal(Code::OUTDATED_CHANGES.as_str())
    );
    Ok(rows_of(&client.query(&sql).await?)?.into_iter().collect())
}

fn note_of_row(row: &[String]) -> Option<Note> {
    let [_, file, message] = row else { return None };
    let diagnostic = Diagnostic::from(Code::OUTDATED_CHANGES);
    Some(Note::new(if file.is_empty() { diagnostic } else { diagnostic.with_file(file) }, message))
}
