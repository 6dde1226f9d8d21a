//! The query of a DELETE, UPDATE or MERGE INTO, which returns one row per change.

use stevedore_bind::names::target_columns;
use stevedore_parser::ast::{Assignment, Change, MergeAction, MergeClause, Mutation, ObjectRef};
use stevedore_types::row_action::RowAction;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result, quote};

/// The expression for a column's value; `None` means its default.
fn given<'a>(column: &'a Column, value: Option<&'a str>) -> &'a str {
    value.or(column.default.as_deref()).unwrap_or("NULL")
}

/// The value cast to the column's type, so that the values of several clauses can form one column.
pub(super) fn value_of(column: &Column, value: Option<&str>) -> String {
    format!("__cast({}, {})", given(column, value), quote::worker_literal(&column.ty.to_string()))
}

/// The assigned values, by column.
pub(super) fn assigned<'a>(
    schema: &'a TableSchema,
    set: &'a [Assignment],
    table: &ObjectRef,
) -> Result<Vec<(&'a Column, Option<&'a str>)>> {
    let names: Vec<String> = set.iter().map(|assignment| assignment.column.clone()).collect();
    let columns = target_columns(schema, Some(&names), table)?;
    Ok(columns.into_iter().zip(set.iter().map(|assignment| assignment.value.as_deref())).collect())
}

/// Which source rows a MERGE considers. Other statements always use all rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SourceRows {
    All,
    /// Those that match rows of the target.
    Matched,
    /// Those that match none, and are inserted.
    Unmatched,
}

/// Builds the query that returns one row per change.
pub(crate) fn changes_sql(mutation: &Mutation, schema: &TableSchema, rows: SourceRows) -> Result<String> {
    let alias = &mutation.alias;
    let row = format!("{alias}.\"__target_file\", {alias}.\"__target_row\"");
    // The lineage of the row that the new row replaces.
    let lineage =
        ["origin", "origin_row", "added"].map(|name| format!("{alias}.\"__target_{name}\"")).join(", ");
    let tail = |from: &str, filter: &Option<String>| match filter {
        Some(filter) => format!("FROM {from} WHERE {filter}"),
        None => format!("FROM {from}"),
    };
    Ok(match &mutation.change {
        Change::Delete { from, filter } => {
            format!("SELECT {row}, {} AS \"__target_action\" {}", RowAction::Delete, tail(from, filter))
        }
        Change::Update { from, filter, set } => {
            let set = assigned(schema, set, &mutation.table)?;
            let new = |column: &Column| match set.iter().find(|(known, _)| known.id == column.id) {
                // The writer casts the value, and can report which column it does not fit.
                Some((_, value)) => given(column, *value).to_owned(),
                None => format!("{alias}.{}", quote::worker_name(&column.name)),
            };
            let new = values(schema, &mut |column| Ok(new(column)))?;
            format!(
                "SELECT {row}, {} AS \"__target_action\", {lineage}, {new} {}",
                RowAction::Update,
                tail(from, filter)
            )
        }
        Change::Merge { source, source_alias, on, clauses } => {
            let merge = Merge { alias, source_alias, schema, table: &mutation.table };
            let action = merge.by_clause(clauses, &RowAction::Keep.to_string(), &mut |action| {
                Ok(match action {
                    MergeAction::Update(_) | MergeAction::UpdateAll => RowAction::Update,
                    MergeAction::Delete => RowAction::Delete,
                    MergeAction::Insert { .. } | MergeAction::InsertAll => RowAction::Insert,
                }
                .to_string())
            })?;
            let new = values(schema, &mut |column| merge.new_value(clauses, column))?;
            // Unmatched source rows are needed only if they are inserted.
            let (join, filter) = match rows {
                SourceRows::All if mutation.inserts() => ("LEFT", String::new()),
                SourceRows::All | SourceRows::Matched => ("INNER", String::new()),
                SourceRows::Unmatched => ("LEFT", format!(" WHERE {alias}.\"__target_file\" IS NULL")),
            };
            format!(
                "SELECT {row}, {action} AS \"__target_action\", {lineage}, {new} FROM {source} {join} JOIN \"{}\" AS {alias} ON {on}{filter}",
                mutation.target
            )
        }
    })
}

/// The columns of the new row, each with its own alias.
fn values(schema: &TableSchema, value: &mut dyn FnMut(&Column) -> Result<String>) -> Result<String> {
    let columns = schema
        .columns
        .iter()
        .enumerate()
        .map(|(index, column)| Ok(format!("{} AS \"__target_value_{index}\"", value(column)?)));
    Ok(columns.collect::<Result<Vec<_>>>()?.join(", "))
}

/// The context for rendering the clauses of a MERGE.
struct Merge<'a> {
    alias: &'a str,
    source_alias: &'a str,
    schema: &'a TableSchema,
    table: &'a ObjectRef,
}

impl Merge<'_> {
    /// The value of a column in the new row. A CASE for each column is slow to plan, so an upsert does without.
    fn new_value(&self, clauses: &[MergeClause], column: &Column) -> Result<String> {
        let copied = self.value(&MergeAction::UpdateAll, column)?;
        let is_copied = |clause: &MergeClause| {
            clause.condition.is_none()
                && self.value(&clause.action, column).is_ok_and(|value| value == copied)
        };
        // The cast must not see matched rows that no clause applies to.
        if clauses.iter().all(is_copied) && clauses.iter().any(|clause| !clause.action.inserts()) {
            return Ok(copied);
        }
        self.by_clause(clauses, "NULL", &mut |action| self.value(action, column))
    }

    /// The value from the first clause that applies to a row.
    fn by_clause(
        &self,
        clauses: &[MergeClause],
        otherwise: &str,
        give: &mut dyn FnMut(&MergeAction) -> Result<String>,
    ) -> Result<String> {
        let mut text = "CASE".to_owned();
        for MergeClause { condition, action } in clauses {
            let not = if action.inserts() { "" } else { " NOT" };
            let and = condition.as_ref().map(|condition| format!(" AND {condition}")).unwrap_or_default();
            let given = give(action)?;
            text.push_str(&format!(" WHEN {}.\"__target_file\" IS{not} NULL{and} THEN {given}", self.alias));
        }
        Ok(format!("{text} ELSE {otherwise} END"))
    }

    /// The value of a column in the row that an action produces.
    fn value(&self, action: &MergeAction, column: &Column) -> Result<String> {
        let same = || format!("{}.{}", self.source_alias, quote::worker_name(&column.name));
        Ok(match action {
            MergeAction::Delete => "NULL".to_owned(),
            MergeAction::UpdateAll | MergeAction::InsertAll => value_of(column, Some(&same())),
            MergeAction::Update(set) => {
                let set = assigned(self.schema, set, self.table)?;
                match set.iter().find(|(known, _)| known.id == column.id) {
                    Some((_, value)) => value_of(column, *value),
                    None => format!("{}.{}", self.alias, quote::worker_name(&column.name)),
                }
            }
            MergeAction::Insert { columns, values } => {
                let columns = target_columns(self.schema, columns.as_deref(), self.table)?;
                if columns.len() != values.len() {
                    return Err(Error::invalid(format!(
                        "the INSERT clause of MERGE INTO has {} values, but table '{}' has {} columns",
                        values.len(),
                        self.table,
                        columns.len()
                    ))
                    .hint("list the columns: INSERT (a, b) VALUES (…)"));
                }
                let given = columns.iter().zip(values).find(|(known, _)| known.id == column.id);
                value_of(column, given.and_then(|(_, value)| value.as_deref()))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_parser::ast::Statement;
    use stevedore_types::sql_type::SqlType;

    use super::*;

    fn sql(statement: &str, rows: SourceRows) -> Result<String> {
        let Statement::Mutation(mutation) = stevedore_parser::parse(statement).unwrap() else {
            panic!("'{statement}' changes no rows");
        };
        let column = |id, name: &str, default: Option<&str>| Column {
            id,
            name: name.to_owned(),
            ty: SqlType::Int64,
            nullable: true,
            default: default.map(str::to_owned),
            comment: None,
        };
        let schema = TableSchema { columns: vec![column(1, "a", None), column(2, "b", Some("7"))] };
        changes_sql(&mutation, &schema, rows)
    }

    #[test]
    fn delete_returns_one_row_per_deleted_row() {
        let sql = sql("DELETE FROM t WHERE a > 1", SourceRows::All).unwrap();
        assert!(sql.starts_with("SELECT ") && sql.contains("2 AS \"__target_action\""), "{sql}");
        assert!(sql.contains(" WHERE ") && !sql.contains("__target_value_0"), "{sql}");
    }

    #[test]
    fn update_returns_every_column_and_resolves_defaults() {
        let sql = sql("UPDATE t SET b = DEFAULT", SourceRows::All).unwrap();
        assert!(sql.contains("1 AS \"__target_action\""), "{sql}");
        assert!(sql.contains("\"a\" AS \"__target_value_0\""), "{sql}");
        assert!(sql.contains("7 AS \"__target_value_1\""), "{sql}");
    }

    #[test]
    fn merge_reads_only_needed_source_rows() {
        let update = "MERGE INTO t USING s ON t.a = s.a WHEN MATCHED THEN UPDATE SET b = s.b";
        let both = format!("{update} WHEN NOT MATCHED THEN INSERT (a) VALUES (s.a)");
        assert!(sql(update, SourceRows::All).unwrap().contains(" INNER JOIN "));
        assert!(sql(&both, SourceRows::All).unwrap().contains(" LEFT JOIN "));
        assert!(sql(&both, SourceRows::Matched).unwrap().contains(" INNER JOIN "));
        let unmatched = sql(&both, SourceRows::Unmatched).unwrap();
        assert!(
            unmatched.contains(" LEFT JOIN ") && unmatched.ends_with("\"__target_file\" IS NULL"),
            "{unmatched}"
        );
    }

    #[test]
    fn a_column_that_every_row_copies_needs_no_case() {
        for (clauses, columns_with_case) in [
            ("WHEN MATCHED THEN UPDATE * WHEN NOT MATCHED THEN INSERT *", 0),
            ("WHEN MATCHED THEN UPDATE SET b = s.b WHEN NOT MATCHED THEN INSERT *", 2),
            ("WHEN MATCHED AND s.a > 1 THEN UPDATE *", 2),
            ("WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT *", 2),
            ("WHEN NOT MATCHED THEN INSERT *", 2),
        ] {
            let sql = sql(&format!("MERGE INTO t USING s ON t.a = s.a {clauses}"), SourceRows::All).unwrap();
            assert_eq!(sql.matches("ELSE NULL END").count(), columns_with_case, "{sql}");
        }
    }

    #[test]
    fn an_insertion_with_too_few_values_is_refused() {
        let merge = "MERGE INTO t USING s ON t.a = s.a WHEN NOT MATCHED THEN INSERT VALUES (s.a)";
        let error = sql(merge, SourceRows::All).unwrap_err().to_string();
        assert!(
            error.contains("INSERT clause of MERGE INTO has 1 values, but table 't' has 2 columns"),
            "{error}"
        );
    }
}
