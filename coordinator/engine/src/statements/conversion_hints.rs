//! The remedy for a value that a type change has rejected.

use stevedore_detect::remembered::extend_load_format;
use stevedore_types::diagnostic::Diagnostic;
use stevedore_types::quote;
use stevedore_types::schema::ColumnChange;

const UPDATE_HINT: &str = "correct it with UPDATE, consume the table's streams, and run the statement again";

/// `table` is a name in SQL, and `rejected` has the option that the worker found for the value.
pub(super) fn remedy(
    table: &str,
    changes: &[ColumnChange],
    load_format: &str,
    rejected: &Diagnostic,
) -> String {
    let hint = match rejected.option.as_deref() {
        Some(clause) if clause.starts_with("USING ") => using_hint(table, changes, rejected, clause),
        Some(options) => format_hint(table, load_format, options),
        None => None,
    };
    hint.unwrap_or_else(|| UPDATE_HINT.to_owned())
}

fn using_hint(table: &str, changes: &[ColumnChange], rejected: &Diagnostic, clause: &str) -> Option<String> {
    let name = rejected.column.as_deref()?;
    let change = changes.iter().find(|change| change.name.eq_ignore_ascii_case(name))?;
    let ty = change.ty.as_ref()?;
    let column = quote::identifier(name);
    Some(format!("to accept such changes, run ALTER TABLE {table} ALTER COLUMN {column} TYPE {ty} {clause}"))
}

fn format_hint(table: &str, load_format: &str, options: &str) -> Option<String> {
    let extended = extend_load_format(load_format, options).ok().filter(|new| new != load_format)?;
    Some(format!(
        "if all values are written that way, first run ALTER TABLE {table} SET LOAD_FORMAT = {}",
        quote::literal(&extended)
    ))
}
