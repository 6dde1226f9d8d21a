//! Determines the spelling of result column names.
//!
//! Identifiers are case-insensitive, so relations are planned with lower-case column names. A result column that is a plain
//! column of a relation is spelled as in the table or file. Other columns are spelled as in the statement.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::datatypes::{Field, Fields, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::sql::sqlparser::ast::{ObjectNamePart, Statement, TableFactor, Visitor};
use stevedore_types::quote;
use stevedore_types::schema::special_names::readable_names;
use stevedore_walk::walk;

/// The spellings of the columns of a query's relations.
#[derive(Debug, Default)]
pub(crate) struct Spelling {
    /// Keyed by the relation's name in the statement, then by the planned column name.
    relations: HashMap<String, HashMap<String, String>>,
    /// For columns that come through a subquery: the spelling in the first relation that has them.
    any: HashMap<String, String>,
}

/// Returns the planned name of each column: its lower-case name or, if an earlier column already has that, a name that users
/// cannot write.
pub fn planned_names<'n>(names: impl Iterator<Item = &'n str>) -> Vec<String> {
    let (mut planned, mut seen) = (Vec::new(), HashSet::new());
    for (index, name) in names.enumerate() {
        let folded = name.to_lowercase();
        planned.push(if seen.insert(folded.clone()) { folded } else { format!("{name}\u{0}{index}") });
    }
    planned
}

impl Spelling {
    /// Adds a relation with its planned names and their spellings.
    pub(crate) fn add(&mut self, relation: &str, columns: Vec<(String, String)>) {
        for (planned, spelt) in &columns {
            self.any.entry(planned.clone()).or_insert_with(|| spelt.clone());
        }
        self.relations.insert(relation.to_owned(), columns.into_iter().collect());
    }

    /// Records the aliases of the relations.
    pub(crate) fn aliases(&mut self, statement: &Statement) {
        let _ = walk(statement, self);
    }

    /// Returns the result schema with the final spellings. `aliases` has those of the select list, by planned name.
    pub(crate) fn output(&self, schema: &DFSchema, aliases: &HashMap<String, String>) -> Schema {
        let fields = schema.iter().map(|(qualifier, field)| {
            let in_relation =
                || self.relations.get(qualifier?.table()).unwrap_or(&self.any).get(field.name());
            let name = aliases.get(field.name()).or_else(in_relation).unwrap_or(field.name());
            field.as_ref().clone().with_name(name)
        });
        Schema::new(fields.collect::<Vec<_>>())
    }
}

impl Visitor for Spelling {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, alias: Some(alias), .. } = factor
            && let Some(ObjectNamePart::Identifier(relation)) = name.0.last()
            && let Some(columns) = self.relations.get(&relation.value)
        {
            let columns = columns.clone();
            self.relations.insert(alias.name.value.clone(), columns);
        }
        ControlFlow::Continue(())
    }
}

/// Names nested fields after their keys. A name that the query spells out stays.
pub(super) fn with_readable_names(schema: &Schema, sql: &str) -> SchemaRef {
    let names = readable_names(schema.fields().iter().map(|field| field.name().as_str()));
    let fields = schema.fields().iter().zip(names).map(|(field, name)| {
        let stays = name == *field.name() || sql.contains(&format!("AS {}", quote::name(field.name())));
        if stays { Arc::clone(field) } else { Arc::new(Field::clone(field).with_name(name)) }
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Fields>(), schema.metadata().clone()))
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_only_in_case_stay_apart() {
        let names = planned_names(["Id", "id", "NAME"].into_iter());
        assert_eq!(names[0], "id");
        assert_eq!(names[2], "name");
        assert!(names[1].starts_with("id\u{0}"));
    }
}
