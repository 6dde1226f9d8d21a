//! What a table expects of the files that are loaded into it.

use std::collections::HashMap;

use stevedore_types::file_format::FormatKind;
use stevedore_types::flattening::FlatColumns;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::quote;
use stevedore_types::schema::{Column, TableSchema, inferred_type_property};

use crate::names::NameIndex;

/// Whether a file must supply a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// NOT NULL without a DEFAULT.
    Required,
    /// Nullable without a DEFAULT.
    Expected,
    /// It has a constant DEFAULT, or schema evolution has added it.
    Optional,
    /// Schema evolution adds it in this load. Columns are numbered in the order in which files have brought them.
    New(usize),
    /// Its DEFAULT is a call such as `now()`, so files are not meant to have it.
    Generated,
}

/// The default is that of a query, which has no table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contract {
    /// The table's name in SQL, for remedies.
    pub table: String,
    pub rules: LoadRules,
    /// By name in lower case.
    columns: HashMap<String, (Column, Need)>,
}

impl Contract {
    /// `name` is `database.table`. `new_columns` are those of `schema` that the table does not have yet.
    /// `is_generated` tells whether a DEFAULT gives each load another value.
    pub fn new(
        name: &str,
        schema: &TableSchema,
        properties: &HashMap<String, String>,
        new_columns: &[String],
        rules: LoadRules,
        is_generated: &dyn Fn(&str) -> bool,
    ) -> Self {
        let numbers: HashMap<&String, usize> = new_columns.iter().zip(0..).collect();
        let need_of = |column: &Column| match (numbers.get(&column.name), &column.default) {
            (Some(number), _) => Need::New(*number),
            (None, Some(sql)) if is_generated(sql) => Need::Generated,
            (None, Some(_)) => Need::Optional,
            (None, None) if !column.nullable => Need::Required,
            (None, None) if properties.contains_key(&inferred_type_property(column.id)) => Need::Optional,
            (None, None) => Need::Expected,
        };
        let columns = schema
            .columns
            .iter()
            .map(|column| (column.name.to_lowercase(), (column.clone(), need_of(column))));
        Self { table: quote::qualified(name.split('.')), rules, columns: columns.collect() }
    }

    /// False for a query on files.
    pub(crate) fn is_of_load(&self) -> bool {
        !self.table.is_empty()
    }

    /// The names that the field of a column may have, in order of precedence.
    pub fn names_of<'a>(&'a self, column: &'a str) -> impl Iterator<Item = &'a str> {
        self.rules.aliases.names_of(column)
    }

    /// The NULL_IF of the column that takes a field.
    pub(crate) fn null_markers_of_field(&self, field: &str) -> &[String] {
        let markers = &self.rules.null_markers;
        if markers.is_empty() || self.entry(field).is_some() {
            return markers.of_column(field);
        }
        let folded = field.to_lowercase();
        let mut columns = self.columns.keys();
        let owner = columns.find(|column| self.names_of(column).any(|name| name.to_lowercase() == folded));
        owner.map_or(&[], |column| markers.of_column(column))
    }

    /// The positions of the fields that none of the columns can take, under any of its names or spellings.
    pub fn fields_besides(&self, columns: &[&str], fields: &[&str], case_sensitive: bool) -> Vec<usize> {
        let index = NameIndex::new(fields.iter().copied());
        let mut is_taken = vec![false; fields.len()];
        for name in columns.iter().flat_map(|column| self.names_of(column)) {
            let positions = if case_sensitive { index.find(name, true) } else { index.in_any_case(name) };
            for position in positions {
                is_taken[*position] = true;
            }
        }
        (0..fields.len()).filter(|position| !is_taken[*position]).collect()
    }

    pub fn flat_columns(&self, kind: FormatKind) -> FlatColumns {
        FlatColumns::of_table(self.columns.values().map(|(column, _)| column), &self.rules.aliases, kind)
    }

    pub fn column(&self, name: &str) -> Option<&Column> {
        self.entry(name).map(|(column, _)| column)
    }

    /// A field that is not a column, but that a WHERE reads, is expected too.
    pub(crate) fn need(&self, name: &str) -> Need {
        self.entry(name).map_or(Need::Expected, |(_, need)| *need)
    }

    pub(super) fn has_new_columns(&self) -> bool {
        self.columns.values().any(|(_, need)| matches!(need, Need::New(_)))
    }

    pub(crate) fn is_optional(&self, name: &str) -> bool {
        self.need(name) >= Need::Optional
    }

    /// The statement that gives a column these attributes.
    pub(crate) fn modify_column(&self, name: &str, attributes: &str) -> String {
        let table = &self.table;
        match self.entry(name) {
            Some((column, Need::New(_))) => {
                format!(
                    "ALTER TABLE {table} ADD COLUMN {} {} {attributes}",
                    quote::identifier(name),
                    column.ty
                )
            }
            _ => format!("ALTER TABLE {table} MODIFY COLUMN {} {attributes}", quote::identifier(name)),
        }
    }

    fn entry(&self, name: &str) -> Option<&(Column, Need)> {
        self.columns.get(name).or_else(|| self.columns.get(&name.to_lowercase()))
    }
}
