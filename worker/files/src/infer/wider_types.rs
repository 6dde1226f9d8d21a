//! Finds the wider types that a table's columns need for the values of text files.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::value::RawValue;
use stevedore_types::file_format::FileFormat;
use stevedore_types::flattening::{FlatColumns, SEPARATOR};
use stevedore_types::schema::evolution::field_position;
use stevedore_types::schema::{Column, widens_to};
use stevedore_types::sql_type::SqlType::{self, Array, Decimal, Map, Tuple};
use stevedore_types::type_policy::{add_field, widen, widen_for_text};

use super::evolution::EvolvingTable;
use super::json::{Members, Objects};

/// The columns of a table whose types can grow, with the types that they need so far.
#[derive(Debug, Clone, Default)]
pub(super) struct WiderTypes {
    columns: Vec<(Column, SqlType)>,
    /// By lowercase name or alias.
    indexes: HashMap<String, usize>,
    /// The name of each column of the table, by its lowercase name and aliases.
    names: Arc<HashMap<String, String>>,
    /// Under FLATTEN_OBJECTS, the objects around `columns`.
    objects: Arc<FlatColumns>,
}

impl WiderTypes {
    pub(super) fn of(table: &EvolvingTable, format: &FileFormat) -> Self {
        let can_grow = |ty: &SqlType| {
            matches!(ty, Array(_) | Map(..) | Tuple(_) | Decimal(..) | SqlType::Float32)
                || *ty != SqlType::Int64 && widens_to(ty, &SqlType::Int64)
        };
        let keys = |column: &Column| {
            let aliases = table.rules.aliases.of_column(&column.name);
            Vec::from_iter(aliases.iter().chain([&column.name]).map(|name| name.to_lowercase()))
        };
        let names = table
            .schema
            .columns
            .iter()
            .flat_map(|column| keys(column).into_iter().map(|key| (key, column.name.clone())));
        let columns = table.schema.columns.iter().filter(|column| can_grow(&column.ty));
        let indexes = columns
            .clone()
            .enumerate()
            .flat_map(|(index, column)| keys(column).into_iter().map(move |key| (key, index)));
        Self {
            names: Arc::new(names.collect()),
            objects: Arc::new(FlatColumns::of_table(
                columns.clone().filter(|_| format.flatten_objects),
                &table.rules.aliases,
                format.kind,
            )),
            indexes: indexes.collect(),
            columns: columns.map(|column| (column.clone(), column.ty.clone())).collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Whether a field becomes a new column of the table.
    pub(super) fn needs_type(&self, field: &str) -> bool {
        !self.names.contains_key(&field.to_lowercase())
    }

    pub(super) fn column_of_alias(&self, field: &str) -> Option<&str> {
        let key = field.to_lowercase();
        self.names.get(&key).map(String::as_str).filter(|column| column.to_lowercase() != key)
    }

    pub(super) fn index_of(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).or_else(|| self.indexes.get(&name.to_lowercase())).copied()
    }

    /// Returns the column's name and its new type, if it had to grow.
    pub(super) fn add_type(&mut self, name: &str, found: &SqlType) -> Option<(String, SqlType)> {
        let index = self.index_of(name)?;
        let (column, ty) = &mut self.columns[index];
        let before = ty.clone();
        widen(&column.ty, ty, found);
        (*ty != before).then(|| (column.name.clone(), ty.clone()))
    }

    /// Adds a CSV field or a JSON value. `objects` infers the types of new nested fields.
    pub(super) fn add_value(&mut self, index: usize, value: &str, objects: &Objects) {
        let (column, ty) = &mut self.columns[index];
        grow(&column.ty, ty, value, objects);
    }

    pub(super) fn add_record(&mut self, record: &str, objects: &Objects) {
        if self.is_empty() {
            return;
        }
        for (name, value) in Members::of(record) {
            self.add_field(&name, value.get(), objects);
        }
    }

    fn add_field(&mut self, name: &str, value: &str, objects: &Objects) {
        if let Some(index) = self.index_of(name) {
            self.add_value(index, value, objects);
        }
        if value.starts_with('{') && self.objects.has_columns_within(name) {
            for (key, member) in Members::of(value) {
                self.add_field(&[name, SEPARATOR, &key].concat(), member.get(), objects);
            }
        }
    }

    /// `other` must be for the same table.
    pub(super) fn merge(&mut self, other: Self) {
        for ((column, ty), (_, needed)) in self.columns.iter_mut().zip(other.columns) {
            if needed != column.ty {
                widen(&column.ty, ty, &needed);
            }
        }
    }

    pub(super) fn finish(self) -> Vec<(String, SqlType)> {
        self.columns
            .into_iter()
            .filter(|(column, ty)| column.ty != *ty)
            .map(|(column, ty)| (column.name, ty))
            .collect()
    }
}

fn grow(base: &SqlType, ty: &mut SqlType, value: &str, objects: &Objects) {
    match (base, ty) {
        (Array(base), Array(ty)) => {
            for element in serde_json::from_str::<Vec<&RawValue>>(value).unwrap_or_default() {
                grow(base, ty, element.get(), objects);
            }
        }
        (Map(_, base), Map(_, ty)) => {
            Members::of(value).into_iter().for_each(|(_, value)| grow(base, ty, value.get(), objects));
        }
        (Tuple(base), Tuple(fields)) => {
            for (name, value) in Members::of(value) {
                if let Some(index) = field_position(base, &name) {
                    grow(&base[index].1, &mut fields[index].1, value.get(), objects);
                } else if let Some(found) = objects.type_of(value.get()).sql_type() {
                    add_field(fields, base.len(), &name, found);
                }
            }
        }
        (_, ty) => widen_for_text(ty, value.trim_matches(['"', ' '])),
    }
}
