//! The privileges that stored SQL needs to move data. They are kept, since parsing would be most of the cost of the pipeline page.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use stevedore_access::{Need, needs_of_stored};
use stevedore_parser::ast::Statement;
use stevedore_scripts::definition::reachable_statements;
use stevedore_state::external_catalogs::catalog_of_session;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

const KEEP_UNUSED: Duration = Duration::from_secs(3_600);

#[derive(PartialEq, Eq, Hash)]
pub(super) enum StoredSql {
    Statement(String),
    Script(String),
}

/// All that the needs depend on, unless a procedure is called.
#[derive(PartialEq, Eq, Hash)]
struct Key {
    database: String,
    is_external_database: bool,
    sql: StoredSql,
}

struct Entry {
    needs: Vec<Need>,
    used: Instant,
}

#[derive(Clone, Default)]
pub(super) struct ParsedNeeds(Arc<Mutex<HashMap<Key, Entry>>>);

impl ParsedNeeds {
    /// `view` has the procedures that the user can see, and `whole` is the unfiltered state.
    pub(super) fn get(
        &self,
        view: &dyn ReadView,
        whole: &dyn ReadView,
        database: &str,
        sql: StoredSql,
    ) -> Result<Vec<Need>> {
        let is_external_database = catalog_of_session(whole, database)?.is_some();
        let key = Key { database: database.to_owned(), is_external_database, sql };
        if let Some(entry) = self.0.lock().get_mut(&key) {
            entry.used = Instant::now();
            return Ok(entry.needs.clone());
        }
        let mut needs = Vec::new();
        match &key.sql {
            StoredSql::Statement(sql) => needs = data_needs(whole, database, sql)?,
            StoredSql::Script(script) => {
                for sql in reachable_statements(view, script)? {
                    needs.extend(self.get(view, whole, database, StoredSql::Statement(sql))?);
                }
                if script.to_ascii_lowercase().contains("call") {
                    return Ok(needs);
                }
            }
        }
        self.0.lock().insert(key, Entry { needs: needs.clone(), used: Instant::now() });
        Ok(needs)
    }

    pub(super) fn forget_unused(&self) {
        self.0.lock().retain(|_, entry| entry.used.elapsed() < KEEP_UNUSED);
    }
}

fn data_needs(view: &dyn ReadView, database: &str, sql: &str) -> Result<Vec<Need>> {
    let Some((statement, mut needs)) = needs_of_stored(view, database, sql)? else { return Ok(Vec::new()) };
    // PURGE and REMOVE also need WRITE, but send no data.
    if !is_unload(&statement) {
        needs.0.retain(|need| match need {
            Need::Privilege { privilege, .. } | Need::Operators { privilege, .. } => {
                *privilege != Privilege::Write
            }
            _ => true,
        });
    }
    Ok(needs.0)
}

fn is_unload(statement: &Statement) -> bool {
    match statement {
        Statement::WithSettings { statement, .. } => is_unload(statement),
        statement => matches!(statement, Statement::Unload(_)),
    }
}
