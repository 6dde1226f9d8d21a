//! Says what ALTER TABLE changes when it sets or unsets an edition.

use std::collections::BTreeMap;

use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::Statement;
use stevedore_tables::committer::options::{EDITION, edition};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::edition::Edition;
use stevedore_types::options::table;

use crate::core::Engine;

type Options = BTreeMap<String, String>;

pub(super) async fn changes(
    engine: &Engine,
    handle: &StatementHandle,
    statement: &Statement,
) -> Result<Option<Note>> {
    let Statement::AlterTableSetOptions { table, options, .. } = statement else { return Ok(None) };
    if options.iter().all(|(name, _)| name != EDITION) {
        return Ok(None);
    }
    let Some(table) = engine.table_to_alter(handle, table, true).await? else { return Ok(None) };
    let mut after = table.options.clone();
    after.extend(options.iter().cloned());
    if edition(&after) == edition(&table.options) {
        return Ok(None);
    }
    Ok(Some(Note::new(Code::EDITION_CHANGED, describe(&table.name, &table.options, &after))))
}

fn describe(table: &str, before: &Options, after: &Options) -> String {
    let mut changed = Vec::new();
    let mut overriding = Vec::new();
    for spec in table::OPTIONS.iter().filter(|spec| spec.edition_default.is_some()) {
        let name = spec.name.to_ascii_lowercase();
        let value = table::value(after, &name).unwrap_or_default().to_ascii_uppercase();
        let default = if edition(after).is_first() { spec.default } else { spec.edition_default };
        if !table::value(before, &name).is_some_and(|old| old.eq_ignore_ascii_case(&value)) {
            changed.push(format!("{} = {value}", spec.name));
        } else if default != Some(&value) {
            overriding.push(format!("{} = {value}", spec.name));
        }
    }
    let mut parts = vec![format!("table '{table}' is now in edition {}", edition(after))];
    if !changed.is_empty() {
        parts.push(format!("it gets {}", changed.join(", ")));
    }
    if !overriding.is_empty() {
        parts.push(format!("it keeps its stated {}", overriding.join(", ")));
    }
    parts.push(rules(edition(after)).to_owned());
    parts.push("its columns and rows do not change".to_owned());
    parts.join("; ")
}

/// What no option expresses.
fn rules(edition: Edition) -> &'static str {
    match edition {
        Edition::First => {
            "new columns of amounts are DOUBLE, and an overwritten partition loads with a warning"
        }
        Edition::Second => {
            "new columns get the types of stevedore init, such as DECIMAL for amounts, and an overwritten partition is held"
        }
    }
}
