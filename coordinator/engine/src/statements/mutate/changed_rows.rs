//! Queries of the rows that a DELETE, UPDATE or MERGE INTO changes, with everything that decides it in their WHERE.

use stevedore_parser::ast::{Assignment, Change, MergeAction, Mutation};
use stevedore_parser::subqueries_reading;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Result, quote};

use super::changes_sql::{assigned, value_of};

/// Returns a query for the rows of each clause, and one for each value that is assigned from one of the relations.
pub(super) fn queries(mutation: &Mutation, schema: &TableSchema, relations: &[&str]) -> Result<Vec<String>> {
    let mut queries = Vec::new();
    for (rows, set) in clauses(mutation) {
        for (column, value) in assigned(schema, set, &mutation.table)? {
            let new_value = value_of(column, value);
            if !subqueries_reading(&format!("SELECT {new_value}"), relations).is_empty() {
                let old_value = format!("{}.{}", mutation.alias, quote::worker_name(&column.name));
                queries.push(format!("{rows} AND ({})", differs(column, &new_value, &old_value)));
            }
        }
        queries.push(rows);
    }
    Ok(queries)
}

/// For each clause, the query of its rows, which ends with a condition, and its assignments.
fn clauses(mutation: &Mutation) -> Vec<(String, &[Assignment])> {
    match &mutation.change {
        Change::Delete { from, filter } => vec![(rows_of(from, "true", filter.as_deref()), &[][..])],
        Change::Update { from, filter, set } => {
            vec![(rows_of(from, "true", filter.as_deref()), set.as_slice())]
        }
        Change::Merge { source, on, clauses, .. } => {
            let Mutation { target, alias, .. } = mutation;
            let mut found = Vec::new();
            for clause in clauses {
                let (join, test) =
                    if clause.action.inserts() { ("LEFT", "IS NULL") } else { ("INNER", "IS NOT NULL") };
                let from = format!("{source} {join} JOIN \"{target}\" AS {alias} ON {on}");
                let applies = format!("{alias}.\"__target_file\" {test}");
                let set: &[Assignment] = match &clause.action {
                    MergeAction::Update(set) => set,
                    _ => &[],
                };
                found.push((rows_of(&from, &applies, clause.condition.as_deref()), set));
            }
            found
        }
    }
}

fn rows_of(from: &str, applies: &str, condition: Option<&str>) -> String {
    format!("SELECT 1 FROM {from} WHERE ({applies}) AND ({})", condition.unwrap_or("true"))
}

fn differs(column: &Column, new_value: &str, old_value: &str) -> String {
    match column.ty {
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_) | SqlType::Variant => {
            format!("__cast({new_value}, 'VARCHAR') IS DISTINCT FROM __cast({old_value}, 'VARCHAR')")
        }
        _ => format!("{new_value} IS DISTINCT FROM {old_value}"),
    }
}
