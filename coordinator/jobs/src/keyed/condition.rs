//! DELETE WHEN after a rename of its columns.
//!
//! Definitions keep the condition as it was written, so that they stay comparable with the seal of CHANGE_RETENTION.

use iceberg::spec::TableMetadata;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_parser::ast::{KeyedAction, Statement};
use stevedore_parser::quote::identifier;
use stevedore_state::keyed::DeleteWhen;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::checks::{Check, CheckColumn};

/// The condition with the names that its columns have in this version of the change table.
pub fn with_current_names(condition: &DeleteWhen, changes: &TableMetadata) -> DeleteWhen {
    renamed(condition, changes).unwrap_or_else(|| condition.clone())
}

/// `None` if no column has another name.
fn renamed(condition: &DeleteWhen, changes: &TableMetadata) -> Option<DeleteWhen> {
    let mut check = parse(&condition.text)?;
    for (column, id) in check.columns.iter_mut().zip(&condition.fields) {
        column.id = current_id(changes, *id);
    }
    let schema = TableSchema::from_metadata(changes).ok()?;
    let has_other_name = |column: &CheckColumn| {
        column.find(&schema).is_some_and(|(_, current)| current.name.to_lowercase() != column.name)
    };
    if !check.columns.iter().any(has_other_name) {
        return None;
    }
    let text = check.condition(&schema, identifier);
    Some(DeleteWhen { sql: parse(&text)?.sql, text, fields: condition.fields.clone() })
}

fn parse(condition: &str) -> Option<Check> {
    let sql = format!("CREATE TABLE t FROM CHANGES c ON (k) DELETE WHEN {condition}");
    let Statement::Keyed(statement) = stevedore_parser::parse(&sql).ok()? else { return None };
    let KeyedAction::Create(create) = statement.action else { return None };
    create.delete_when
}
