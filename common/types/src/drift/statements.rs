//! Renders changes as SQL.

use super::{Acceptance, Change};
use crate::quote::{identifier, literal};
use crate::schema::field_options::{FieldOptions, aliases_clause, null_if_clause};

/// The format options that the changes set, if any. Of several values for one option, the last applies.
pub(super) fn format_options(changes: &[Change]) -> Option<String> {
    let mut options: Vec<(&String, &String)> = Vec::new();
    for change in changes {
        if let Change::SetFormat { option, value } = change {
            options.retain(|(known, _)| *known != option);
            options.push((option, value));
        }
    }
    let assignments: Vec<String> =
        options.iter().map(|(option, value)| format!("{option} = {value}")).collect();
    (!assignments.is_empty()).then(|| assignments.join(" "))
}

/// What the changes accept about the held files alone, if anything.
pub fn accepted_rows(changes: &[Change]) -> Option<Acceptance> {
    let mut all: Option<Acceptance> = None;
    for change in changes {
        if let Change::Accept(acceptance) = change {
            all.get_or_insert_default().merge(acceptance);
        }
    }
    all
}

/// The options that the changes set in a COPY, if any.
pub fn copy_clauses(changes: &[Change]) -> Option<String> {
    let mut clauses =
        Vec::from_iter(format_options(changes).map(|options| format!("FILE_FORMAT = ({options})")));
    for change in changes {
        match change {
            Change::SetOnChange(rule) => {
                clauses.push(format!("ON_CHANGE = {}", rule.as_str().to_uppercase()))
            }
            Change::AllowSnapshotParts => clauses.push("SINGLE_FILE_SNAPSHOTS = FALSE".to_owned()),
            Change::SetOnWarning(rule) => clauses.push(format!("ON_WARNING = {rule}")),
            Change::AllowEmptyFiles { column, .. } => {
                clauses.push(format!("EMPTY_FILE_COLUMN = {}", identifier(column)));
            }
            _ => {}
        }
    }
    (!clauses.is_empty()).then(|| clauses.join(" "))
}

/// The statements that change a table, whose name is in SQL.
///
/// A pipe tries its files after each statement. So aliases take effect together with optional columns, before which a renamed
/// field cannot become a new column, and a column that schema evolution adds meanwhile is no error.
pub fn table_statements(table: &str, changes: &[Change]) -> Vec<String> {
    let mut attributes: Vec<(&str, String)> = Vec::new();
    let mut additions = Vec::new();
    let mut types = Vec::new();
    let mut reverts = Vec::new();
    for change in changes {
        let (column, attribute) = match change {
            Change::SetAliases { column, names } => (column, aliases_clause(names)),
            Change::SetNullIf { column, markers } => (column, null_if_clause(markers)),
            Change::MakeOptional { column } => (column, "NULL DEFAULT NULL".to_owned()),
            Change::AllowNull { column } => (column, "NULL".to_owned()),
            Change::AddColumn { column, ty, null_markers, is_provisional } => {
                let mut options = FieldOptions::default();
                options.declare(column, null_markers.clone(), *is_provisional);
                let definition =
                    format!("{} {ty} DEFAULT NULL{}", identifier(column), options.clauses(column));
                additions.push(format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS {definition}"));
                continue;
            }
            Change::SetType { column, ty } => {
                types.push(format!("{} {ty}", identifier(column)));
                continue;
            }
            Change::RevertFiles(files) => {
                reverts.extend(files.iter().map(|file| format!("REVERT FILE {} IN {table}", literal(file))));
                continue;
            }
            Change::AllowEmptyFiles { column, keyed_tables } => {
                let column = identifier(column);
                additions.push(format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS {column} BOOLEAN"));
                additions.extend(
                    keyed_tables.iter().map(|keyed| format!("ALTER TABLE {keyed} ADD DELETE WHEN {column}")),
                );
                continue;
            }
            Change::SetFormat { .. }
            | Change::Accept(_)
            | Change::Retry
            | Change::SetOnWarning(_)
            | Change::SetOnChange(_)
            | Change::AllowSnapshotParts
            | Change::Dismiss => continue,
        };
        let is_implied = matches!(change, Change::AllowNull { .. })
            && changes.contains(&Change::MakeOptional { column: column.clone() });
        match attributes.iter_mut().find(|(name, _)| name == column) {
            _ if is_implied => {}
            Some((_, text)) => *text += &format!(" {attribute}"),
            None => attributes.push((column, attribute)),
        }
    }
    let attributes: Vec<String> =
        attributes.iter().map(|(column, text)| format!("{} {text}", identifier(column))).collect();
    let mut statements = Vec::from_iter(modify_columns(table, &attributes));
    statements.extend(additions);
    statements.extend(modify_columns(table, &types));
    statements.extend(reverts);
    statements
}

fn modify_columns(table: &str, columns: &[String]) -> Option<String> {
    (!columns.is_empty()).then(|| format!("ALTER TABLE {table} MODIFY COLUMN {}", columns.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql_type::SqlType;

    #[test]
    fn each_column_is_named_once_and_all_types_change_in_one_rewrite() {
        let changes = [
            Change::SetType { column: "zip".into(), ty: SqlType::String },
            Change::AddColumn {
                column: "Tax \"net\"".into(),
                ty: SqlType::Int64,
                null_markers: vec!["NA".into()],
                is_provisional: false,
            },
            Change::SetAliases { column: "score".into(), names: vec!["it's".into()] },
            Change::SetNullIf { column: "score".into(), markers: vec!["NA".into()] },
            Change::AllowNull { column: "unit".into() },
            Change::MakeOptional { column: "unit".into() },
            Change::SetType { column: "day".into(), ty: SqlType::Timestamp },
        ];
        assert_eq!(
            table_statements("d.t", &changes),
            [
                "ALTER TABLE d.t MODIFY COLUMN score ALIASES ('it''s') NULL_IF ('NA'), unit NULL DEFAULT NULL",
                r#"ALTER TABLE d.t ADD COLUMN IF NOT EXISTS "Tax ""net""" BIGINT DEFAULT NULL NULL_IF ('NA')"#,
                "ALTER TABLE d.t MODIFY COLUMN zip VARCHAR, day TIMESTAMP",
            ]
        );
    }
}
