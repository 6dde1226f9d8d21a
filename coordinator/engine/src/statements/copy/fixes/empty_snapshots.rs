//! Offers to load a snapshot without records, where one row can stand for it.

use stevedore_definitions::fixes::empty_snapshot_question;
use stevedore_state::keyed::{self, KeyedDefinition, keyed_tables_of};
use stevedore_types::Result;
use stevedore_types::drift::{EMPTY_COLUMN, Question};

use super::rehearsal::Rehearsal;
use super::superseded::select_item_for_file;

/// `None` unless every keyed table has snapshots whose order the file's name shows, and no other DELETE WHEN.
pub(super) fn question_for_empty_file(rehearsal: &Rehearsal<'_>) -> Result<Option<Question>> {
    let Rehearsal { engine, handle, bound, schema, .. } = rehearsal;
    let view = &*engine.replica.local();
    let is_from_name = |id: &i32| {
        let position = bound.plan.field_ids.iter().position(|target| target == id);
        position.is_some_and(|position| select_item_for_file(&handle.sql, position, "").is_some())
    };
    let mut keyed_tables = Vec::new();
    for keyed in keyed_tables_of(view, bound.table.id)? {
        let KeyedDefinition { sequence, with_ties, delete_when, .. } = &keyed.definition;
        if keyed.definition.follows_all_rows() {
            continue;
        }
        let has_other_condition =
            delete_when.as_ref().is_some_and(|condition| condition.text != EMPTY_COLUMN);
        if !with_ties || has_other_condition || !sequence.iter().all(is_from_name) {
            return Ok(None);
        }
        keyed_tables.push(keyed::sql_name(view, keyed.table)?);
    }
    let required = schema
        .columns
        .iter()
        .filter(|column| !column.nullable && column.default.is_none() && !is_from_name(&column.id));
    let required = required.map(|column| column.name.clone()).collect();
    Ok((!keyed_tables.is_empty()).then(|| empty_snapshot_question(EMPTY_COLUMN, keyed_tables, required)))
}
