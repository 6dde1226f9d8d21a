//! Merges the columns of files for schema evolution.
//!
//! A file that is unrelated to the table contributes nothing, and the load then fails it. If the table has rows, that is a file
//! with none of its columns. Otherwise it is one whose first line is also not a plausible header.

use std::collections::HashSet;

use stevedore_types::Result;
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::Field;
use stevedore_types::file_format::FileFormat;
use stevedore_types::flattening::FlatColumns;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::schema::TableSchema;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;

use super::FileSample;
use super::column_type::ColumnType;
use super::columns::{FileColumn, Merge};
use super::headers::Headers;
use super::wider_types::WiderTypes;

/// The table that the files are loaded into.
#[derive(Debug)]
pub struct EvolvingTable {
    pub schema: TableSchema,
    pub has_rows: bool,
    pub rules: LoadRules,
}

#[derive(Debug)]
pub struct FoundColumn {
    pub name: String,
    /// `None` if only NULLs were seen.
    pub ty: Option<SqlType>,
    /// The first file that has the column, or needs the type.
    pub file: String,
    /// This is a wider type for a column of the table.
    pub widens: bool,
}

pub(super) struct Collector<'a> {
    table: Option<&'a EvolvingTable>,
    format: &'a FileFormat,
    /// The table's columns, in lower case.
    names: HashSet<String>,
    merge: Merge,
    headers: Headers,
    /// The files whose headers are judged once all are known.
    waiting: Vec<(String, FileSample)>,
    types: WiderTypes,
    wider: Vec<FoundColumn>,
}

impl<'a> Collector<'a> {
    pub(super) fn new(
        table: Option<&'a EvolvingTable>,
        format: &'a FileFormat,
        case_sensitive: bool,
    ) -> Self {
        let names = table
            .iter()
            .flat_map(|table| &table.schema.columns)
            .map(|column| column.name.to_lowercase())
            .collect();
        let mut headers = Headers::default();
        headers.add_table(&names);
        let types = table.map(|table| WiderTypes::of(table, format)).unwrap_or_default();
        let merge = Merge::new(false, case_sensitive);
        Self { table, format, names, merge, headers, waiting: Vec::new(), types, wider: Vec::new() }
    }

    pub(super) fn add(&mut self, file: &str, mut sample: FileSample) {
        if self.table.is_some() {
            sample.columns.retain(|column| !self.format.is_optional_change_field(&column.name));
        }
        for column in &mut sample.columns {
            if let Some(name) = self.types.column_of_alias(&column.name) {
                column.name = name.to_owned();
                // The objects around the alias are not around the column.
                column.ty.leave_objects();
            }
        }
        let names = || sample.columns.iter().map(|column| column.name.as_str());
        match self.table {
            Some(table) if table.rules.allows_unrelated_files => self.accept(file, sample),
            Some(table) if table.has_rows => {
                if names().any(|name| self.names.contains(&name.to_lowercase())) {
                    self.accept(file, sample);
                }
            }
            _ if self.format.kind.is_delimited() => {
                self.headers.add(&sample.name(file), names());
                match self.table {
                    Some(_) => self.waiting.push((file.to_owned(), sample)),
                    None => self.accept(file, sample),
                }
            }
            _ => self.accept(file, sample),
        }
    }

    fn accept(&mut self, file: &str, mut sample: FileSample) {
        let fields: Vec<Field> = sample.columns.iter().map(FileColumn::profile).collect();
        let policy = self.policy(&fields);
        let mut declared = Vec::new();
        for (column, field) in sample.columns.iter_mut().zip(fields) {
            let inferred = policy.new_column(&field);
            if policy.needs_fix(&field) && self.holds_file_for(&field.name) {
                column.ty = ColumnType::default();
            } else if !self.format.kind.is_text() && !inferred.is_provisional {
                declared.push((field.name, inferred.ty));
            }
        }
        for (name, found) in declared.into_iter().chain(sample.wider) {
            if let Some((name, ty)) = self.types.add_type(&name, &found) {
                self.wider.push(FoundColumn { name, ty: Some(ty), file: file.to_owned(), widens: true });
            }
        }
        self.merge.add(file, sample.columns);
    }

    pub(super) fn finish(mut self) -> Result<Vec<FoundColumn>> {
        let headers = std::mem::take(&mut self.headers);
        if self.table.is_none() {
            headers.check()?;
        }
        let unrelated = headers.unrelated();
        for (file, sample) in std::mem::take(&mut self.waiting) {
            if !unrelated.contains(sample.name(&file).as_str()) {
                self.accept(&file, sample);
            }
        }
        let flat_columns = self.table.map(|table| {
            FlatColumns::of_table(&table.schema.columns, &table.rules.aliases, self.format.kind)
        });
        self.merge.flatten(self.format, &flat_columns.unwrap_or_default());
        let (fields, files) = self.merge.found();
        let policy = self.policy(&fields);
        let mut found = Vec::new();
        for (field, file) in fields.into_iter().zip(files) {
            let inferred = policy.new_column(&field);
            let ty = if self.table.is_none() || field.ty.is_none() || !inferred.null_markers.is_empty() {
                field.ty
            } else if inferred.is_provisional {
                None
            } else {
                Some(inferred.ty)
            };
            // A table waits for a value that shows the type.
            if ty.is_some() || self.table.is_none() {
                found.push(FoundColumn { name: field.name, ty, file, widens: false });
            }
        }
        found.append(&mut self.wider);
        Ok(found)
    }

    fn policy(&self, fields: &[Field]) -> TypePolicy {
        match self.table {
            Some(table) => TypePolicy::for_load(&table.rules, self.format, fields),
            None => TypePolicy::new(fields),
        }
    }

    /// Whether a file that has values for this field stays out of the table until the field has a column.
    fn holds_file_for(&self, field: &str) -> bool {
        let Some(EvolvingTable { rules, .. }) = self.table else { return false };
        self.types.needs_type(field)
            && rules.rescued_data_column.is_none()
            && rules.on_warning.applies_to(&Code::UNMATCHED_FIELDS)
    }
}
