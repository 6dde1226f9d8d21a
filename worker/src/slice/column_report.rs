//! The columns section of EXPLAIN COPY INTO: the source of each table column, and the fields that none takes.
//!
//! The load's own code decides: its binder about the columns, and its readers about each small file. This module only words
//! their verdicts.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use futures::StreamExt;
use stevedore_decode::binding::{Preview, Source, check_file};
use stevedore_decode::cast::check_field;
use stevedore_decode::spec::DecodeSpec;
use stevedore_files::infer::{InferredColumn, infer_columns_for};
use stevedore_files::read::{FileEvent, ReadOptions};
use stevedore_proto::v1::{CopyCheck, CopySource, ErrorMode, TableTarget};
use stevedore_query::scans::hive_partitions::add_inferred;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::copy::{Input, Prepared, Ready};
use super::dry_run::{row_error, warning_error};
use super::{SliceRunner, missing};
use crate::transform::{target_columns, zero_text};

/// EXPLAIN must stay quick, so only the names of the fields of a larger file are checked.
const MAX_TRIED_FILE_BYTES: u64 = 1 << 20;

/// The result schema for the column mapping.
pub(super) static COLUMNS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let text = |name: &str| Field::new(name, DataType::Utf8, true);
    Arc::new(Schema::new(vec![
        text("column"),
        text("type"),
        text("source"),
        text("source_type"),
        text("status"),
        text("problem"),
    ]))
});

/// A column of the table, a field of the files, or both. With neither, it is a problem of one file.
#[derive(Debug, Default)]
struct Row {
    column: Option<String>,
    ty: Option<String>,
    source: Option<String>,
    source_type: Option<String>,
    /// `same`, `cast`, `default` (includes NULL), `ignored`, `rescued`, `incompatible` or `missing`.
    status: &'static str,
    problem: Option<String>,
}

impl SliceRunner {
    pub(super) async fn columns_of(
        &self,
        check: &CopyCheck,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
    ) -> Result<RecordBatch> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let input = match self.prepared(source, target, table, settings, None).await? {
            Prepared::Input(input) => input,
            Prepared::Unreadable(errors) => {
                let rows = errors
                    .into_iter()
                    .map(|(index, error)| Row::of_file(error.in_file(&scan.files[index].name)));
                return to_batch(&rows.collect::<Vec<_>>());
            }
        };
        let spec = input.transform.spec();
        let (store, format) = self.source_of(scan)?;
        let records = usize::try_from(check.max_records_per_file).unwrap_or(usize::MAX).max(1);
        let flat_columns = spec.contract.flat_columns(format.kind);
        let infer = |files| {
            infer_columns_for(
                &flat_columns,
                files,
                &store,
                &format,
                scan.case_sensitive,
                records,
                &self.resources,
            )
        };
        // The coordinator describes the columns of a SELECT.
        let has_select = !source.transform.is_empty();
        let mut rows = Vec::new();
        if !has_select {
            let mut inferred = infer(&scan.files).await?;
            let in_files = inferred.len();
            add_inferred(scan, &mut inferred);
            let (fields, directories) = inferred.split_at(in_files);
            let targets = target_columns(table, &target.field_ids)?;
            rows = Report { spec, targets: &targets, fields, directories }.rows(table);
        }
        if rows.iter().any(|row| row.problem.is_some()) {
            // Every file would repeat it.
            return to_batch(&rows);
        }
        for (index, file) in scan.files.iter().enumerate() {
            if file.size <= MAX_TRIED_FILE_BYTES {
                rows.extend(first_stop(&input, source, index).await?.map(Row::of_file));
            } else if !has_select && !format.is_positional() {
                let fields = infer(std::slice::from_ref(file)).await?;
                if let Err(error) = check_file(&names_of(&fields), input.transform_of(index).await?.spec()) {
                    rows.push(Row::of_file(error.in_file(&file.name)));
                }
            }
        }
        to_batch(&rows)
    }
}

impl Row {
    fn of_file(error: Error) -> Self {
        Self { problem: Some(error.to_string()), ..Self::default() }
    }
}

/// Reads a file as its load would, and returns the first error or warning that would keep it out of the table.
async fn first_stop(input: &Input, source: &CopySource, index: usize) -> Result<Option<Error>> {
    let error_mode = source.on_error.as_ref().map_or(ErrorMode::Abort, |on_error| on_error.mode());
    // Under schema evolution, the load widens a column instead of rejecting its value.
    let stops_at_bad_row = matches!(error_mode, ErrorMode::Abort | ErrorMode::SkipFile) && !source.evolves;
    let name = input.name(index);
    let mut events = input.read(index..index + 1, ReadOptions::default());
    while let Some((_, event)) = events.next().await {
        match event? {
            Ready::Rows(loaded) if stops_at_bad_row && !loaded.errors.is_empty() => {
                return Ok(Some(row_error(input, index, &loaded.errors[0])));
            }
            Ready::Other(FileEvent::Failed(error)) => return Ok(Some(error.in_file(name))),
            Ready::Other(FileEvent::Finished(totals)) => {
                return Ok(warning_error(input, index, totals.rows).map(|error| error.in_file(name)));
            }
            _ => {}
        }
    }
    Ok(None)
}

fn names_of(fields: &[InferredColumn]) -> Vec<&str> {
    fields.iter().map(|field| field.name.as_str()).collect()
}

struct Report<'a> {
    spec: &'a DecodeSpec,
    targets: &'a [&'a Column],
    /// Of all inspected files together.
    fields: &'a [InferredColumn],
    /// The Hive partition columns that the files do not have as fields.
    directories: &'a [InferredColumn],
}

impl Report<'_> {
    fn rows(&self, table: &TableSchema) -> Vec<Row> {
        let preview = Preview::new(&names_of(self.fields), self.spec);
        let decoded = self.spec.matched_columns().iter().map(|column| column.name.as_str());
        let sources: HashMap<&str, Source> = decoded.zip(preview.sources).collect();
        let mut rows: Vec<Row> = table
            .columns
            .iter()
            .map(|column| self.column_row(column, sources.get(column.name.as_str())))
            .collect();
        rows.extend(preview.unread.iter().map(|position| self.unread_row(*position)));
        for directory in self.directories {
            if !rows.iter().any(|row| row.source.as_ref() == Some(&directory.name)) {
                rows.push(Row {
                    source: Some(directory.name.clone()),
                    source_type: Some(SqlType::String.to_string()),
                    status: "ignored",
                    ..Row::default()
                });
            }
        }
        rows
    }

    /// `source` is `None` for a column that is not decoded from a field.
    fn column_row(&self, column: &Column, source: Option<&Source>) -> Row {
        let row =
            Row { column: Some(column.name.clone()), ty: Some(column.ty.to_string()), ..Row::default() };
        if self.spec.rescues && self.spec.columns.last().is_some_and(|last| last.name == column.name) {
            return Row { status: "rescued", ..row };
        }
        // Records without names do not have the fields that their directories supply.
        let may_be_in_path = match source {
            Some(source) => *source == Source::Directory,
            None => self.targets.iter().any(|target| target.id == column.id),
        };
        let mut names = self.spec.contract.names_of(&column.name);
        let directory = names
            .find_map(|name| self.directories.iter().find(|found| found.name.eq_ignore_ascii_case(name)));
        match (source, directory) {
            // A load reads the values of directories as strings.
            (_, Some(directory)) if may_be_in_path => {
                self.with_source(row, column, &directory.name, &SqlType::String)
            }
            (Some(Source::Field(position)), _) => {
                self.with_source(row, column, &self.field_name(*position), &self.fields[*position].ty)
            }
            (Some(Source::WholeRecord), _) => self.with_source(row, column, "$1", &SqlType::Variant),
            (Some(Source::Held), _) => Row { status: "missing", ..row },
            _ => self.without_source(row, column, source),
        }
    }

    fn with_source(&self, mut row: Row, column: &Column, name: &str, ty: &SqlType) -> Row {
        row.source = Some(name.to_owned());
        row.source_type = Some(ty.to_string());
        row.status = if *ty == column.ty { "same" } else { "cast" };
        // Text is parsed directly into the column's type, whatever type was inferred for it.
        if !self.spec.format.kind.is_delimited()
            && let Err(error) = check_field(&ty.to_field(name, true), &column.ty)
        {
            row.status = "incompatible";
            row.problem = Some(error.to_string());
        }
        row
    }

    fn without_source(&self, row: Row, column: &Column, source: Option<&Source>) -> Row {
        let takes_zero = source == Some(&Source::Default) && !self.spec.format.is_positional();
        let value = match (source, &column.default) {
            (Some(Source::Null), _) => None,
            (_, Some(default)) => Some(default.clone()),
            (_, None) if takes_zero && !column.nullable => Some(zero_text(&column.ty)),
            (_, None) => None,
        };
        let problem = if value.is_none() && !column.nullable && column.default.is_none() {
            "it is NOT NULL without a DEFAULT, and the files have no such column"
        } else if source != Some(&Source::Missing) && (value.is_some() || column.nullable) {
            return Row {
                source: Some(value.unwrap_or_else(|| "NULL".to_owned())),
                status: "default",
                ..row
            };
        } else if self.spec.format.is_positional() {
            "the files have no such column; see the option ERROR_ON_COLUMN_COUNT_MISMATCH"
        } else {
            "the files have no such column; see the option MISSING_FIELD_AS"
        };
        Row { status: "missing", problem: Some(problem.to_owned()), ..row }
    }

    fn unread_row(&self, position: usize) -> Row {
        let mut row = Row {
            source: Some(self.field_name(position)),
            source_type: Some(self.fields[position].ty.to_string()),
            status: if self.spec.rescues { "rescued" } else { "ignored" },
            ..Row::default()
        };
        let fields = self.fields.len();
        if self.spec.format.is_positional() && !Preview::accepts_field_count(fields, self.spec) {
            row.problem = Some(format!(
                "records have {fields} fields, but the target has {} columns",
                self.targets.len()
            ));
        }
        row
    }

    fn field_name(&self, position: usize) -> String {
        if self.spec.format.is_positional() {
            format!("${}", position + 1)
        } else {
            self.fields[position].name.clone()
        }
    }
}

fn to_batch(rows: &[Row]) -> Result<RecordBatch> {
    let columns: [fn(&Row) -> Option<&str>; 6] = [
        |row| row.column.as_deref(),
        |row| row.ty.as_deref(),
        |row| row.source.as_deref(),
        |row| row.source_type.as_deref(),
        |row| Some(row.status),
        |row| row.problem.as_deref(),
    ];
    let arrays = columns.map(|value| Arc::new(rows.iter().map(value).collect::<StringArray>()) as ArrayRef);
    Ok(RecordBatch::try_new(Arc::clone(&COLUMNS), arrays.into())?)
}
