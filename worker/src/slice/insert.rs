//! INSERT … VALUES | SELECT and CREATE TABLE AS: writes the rows of a query to the table.
//!
//! Result columns match the target columns by position and are cast to their types. The other columns get their defaults. The
//! first invalid row fails the statement.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::SchemaRef;
use datafusion::sql::sqlparser::ast::Statement;
use futures::TryStreamExt;
use stevedore_compute::functions;
use stevedore_compute::functions::cast::{FieldFormat, cast_column};
use stevedore_decode::cast::{CastContext, check_field};
use stevedore_decode::errors::null_value;
use stevedore_decode::spec::CastOptions;
use stevedore_files::write::BatchSink;
use stevedore_iceberg::converted_fields::lossy_property;
use stevedore_proto::v1::{QuerySpec, TableTarget};
use stevedore_query::QueryEngine;
use stevedore_query::planning::values::cast_to_columns;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::is_marker;
use stevedore_types::{Error, Result};

use super::conversion_error::RejectedValue;
use super::{SliceCounters, SliceFailure, SliceRunner};
use crate::transform::{Checks, DefaultValue};

impl SliceRunner {
    /// Runs the query and writes its rows to the sink.
    pub(super) async fn insert(
        &self,
        query: &QuerySpec,
        target: &TableTarget,
        table: &TableSchema,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<(), SliceFailure> {
        let checks = self.checks_of(target, table).await?;
        let types = target_types(target, table);
        let cast_values = move |statement: &mut Statement| {
            if let Statement::Query(query) = statement {
                cast_to_columns(query, &types);
            }
        };
        let planned = self.engine.plan_edited(query, cast_values).await?;
        let mut planned = planned.stored_as(&target_types(target, table))?.counted_in(&counters.scanned);
        let rows_of = "the query";
        let insert =
            Insert::compile(&self.engine, &query.settings, target, table, planned.schema(), rows_of)?;
        let insert = Arc::new(insert.with_formats(planned.field_formats()).with_checks(checks));
        if let Some(sources) = insert.sources().filter(|_| insert.checks.is_empty()) {
            planned = self.pass_through(query, planned, &sources, table, sink, counters).await?;
        }
        let mut first = 0;
        let rows = self.engine.execute(planned).await?.map_ok(|batch| self.cast(&insert, batch, &mut first));
        let mut rows = rows.try_buffered(self.resources.cpu.threads() + 1);
        while let Some(batch) = rows.try_next().await? {
            self.take(batch, sink, counters).await?;
        }
        Ok(())
    }

    /// Casts a batch to table rows. `first` is the number of its first row, and is advanced past the batch.
    pub(super) fn cast(
        &self,
        insert: &Arc<Insert>,
        batch: RecordBatch,
        first: &mut u64,
    ) -> impl Future<Output = Result<RecordBatch>> + use<> {
        let (insert, before, cpu) = (insert.clone(), *first, self.resources.cpu.clone());
        *first += batch.num_rows() as u64;
        async move { cpu.run(move || insert.apply(&batch, before)).await }
    }

    /// Writes rows to the sink and counts them.
    pub(super) async fn take(
        &self,
        batch: RecordBatch,
        sink: &mut dyn BatchSink,
        counters: &SliceCounters,
    ) -> Result<()> {
        if batch.num_rows() > 0 {
            SliceCounters::add(&counters.rows, batch.num_rows() as u64);
            sink.write(batch).await?;
        }
        Ok(())
    }
}

/// The types of the columns that receive values, in the order of the values.
pub(super) fn target_types(target: &TableTarget, table: &TableSchema) -> Vec<SqlType> {
    if target.field_ids.is_empty() {
        return table.columns.iter().map(|column| column.ty.clone()).collect();
    }
    let columns: HashMap<i32, &Column> = table.columns.iter().map(|column| (column.id, column)).collect();
    target.field_ids.iter().map_while(|id| columns.get(id)).map(|column| column.ty.clone()).collect()
}

/// Converts rows from another source, such as a query result, to rows of a table.
pub(super) struct Insert {
    columns: Vec<(Column, ValueSource)>,
    result: SchemaRef,
    /// The formats of the result columns that derive from the fields of files.
    formats: Vec<Option<FieldFormat>>,
    schema: SchemaRef,
    cast: CastOptions,
    /// The ids of the columns that [`Self::lossless`] does not apply to.
    lossy_fields: Vec<i32>,
    /// See [`PlanOptions::stores_inferred_types`].
    reads_markers: bool,
    checks: Checks,
    /// The name of the rows' source in error messages.
    rows_of: &'static str,
}

enum ValueSource {
    /// The result column at this index.
    Result(usize),
    Default(Option<Box<DefaultValue>>),
}

impl Insert {
    /// Matches the result columns to the target columns by position. `rows_of` names the source in errors.
    pub(super) fn compile(
        engine: &QueryEngine,
        settings: &HashMap<String, String>,
        target: &TableTarget,
        table: &TableSchema,
        result: &SchemaRef,
        rows_of: &'static str,
    ) -> Result<Self> {
        let cast = functions::cast_options(settings)?;
        let all: Vec<i32> = table.columns.iter().map(|column| column.id).collect();
        let targets = if target.field_ids.is_empty() { &all } else { &target.field_ids };
        if targets.len() != result.fields().len() {
            return Err(Error::invalid(format!(
                "{rows_of} has {} columns, but {} are expected for table '{}'",
                result.fields().len(),
                targets.len(),
                target.name
            )));
        }
        let positions: HashMap<i32, usize> = targets.iter().copied().zip(0..).collect();
        let mut session = None;
        let options = PlanOptions::from_settings(settings)?;
        let now = options.statement_start();
        let mut columns = Vec::with_capacity(table.columns.len());
        for (index, column) in table.columns.iter().enumerate() {
            let source = match positions.get(&column.id).copied() {
                Some(position) => {
                    let from = result.field(position);
                    if !from.data_type().is_null() {
                        check_field(from, &column.ty)
                            .map_err(|e| e.context(format!("column '{}'", column.name)))?;
                    }
                    ValueSource::Result(position)
                }
                None => {
                    let session = match &session {
                        Some(session) => session,
                        None => session.insert(engine.session(settings)?),
                    };
                    let default = DefaultValue::compile(session, column, index + 1, &cast, now)?;
                    ValueSource::Default(default.map(Box::new))
                }
            };
            columns.push((column.clone(), source));
        }
        Ok(Self {
            columns,
            result: result.clone(),
            formats: Vec::new(),
            schema: table.to_arrow(),
            cast,
            lossy_fields: Vec::new(),
            reads_markers: options.stores_inferred_types,
            checks: Checks::default(),
            rows_of,
        })
    }

    pub(super) fn with_formats(self, formats: &[Option<FieldFormat>]) -> Self {
        Self { formats: formats.to_vec(), ..self }
    }

    pub(super) fn with_checks(self, checks: Checks) -> Self {
        Self { checks, ..self }
    }

    /// Also rejects values that a cast would round, and explains rejected values as those of a type change.
    pub(super) fn lossless(mut self) -> Self {
        self.cast.lossless = true;
        self
    }

    /// Rejects the values that a load of files would not round either.
    pub(super) fn like_load(mut self) -> Self {
        self.cast = CastOptions { lossless: true, is_of_load: true, accepts_codes: true, ..self.cast };
        self
    }

    /// Exempts the columns that ALTER TABLE converts with USING from [`Self::lossless`].
    pub(super) fn with_lossy_fields(self, target: &TableTarget) -> Self {
        let ids = self.columns.iter().map(|(column, _)| column.id);
        let lossy_fields = ids.filter(|id| target.properties.contains_key(&lossy_property(*id))).collect();
        Self { lossy_fields, ..self }
    }

    /// The result column for each table column; `None` if any column gets its default.
    fn sources(&self) -> Option<Vec<usize>> {
        let position = |(_, source): &(Column, ValueSource)| match source {
            ValueSource::Result(position) => Some(*position),
            ValueSource::Default(_) => None,
        };
        self.columns.iter().map(position).collect()
    }

    /// `first` is the number of the first row within the result.
    pub(super) fn apply(&self, batch: &RecordBatch, first: u64) -> Result<RecordBatch> {
        let columns = self
            .columns
            .iter()
            .enumerate()
            .map(|(index, (column, source))| self.column(batch, first, index, column, source))
            .collect::<Result<Vec<ArrayRef>>>()?;
        if let Some((row, error)) = self.checks.first_error(&columns)? {
            return Err(self.in_row(error, first, row));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
            .map_err(|e| Error::internal(format!("rows do not match the table schema: {e}")))
    }

    fn in_row(&self, error: Error, first: u64, row: usize) -> Error {
        error.context(format!("row {} of {}", first + row as u64 + 1, self.rows_of))
    }

    fn column(
        &self,
        batch: &RecordBatch,
        first: u64,
        index: usize,
        column: &Column,
        source: &ValueSource,
    ) -> Result<ArrayRef> {
        let bad_row = |row: usize, message: String| self.in_row(Error::bad_data(message), first, row);
        let (number, values) = match source {
            ValueSource::Default(None) => {
                (index + 1, new_null_array(&column.ty.to_arrow(), batch.num_rows()))
            }
            ValueSource::Default(Some(default)) => (index + 1, default.values(batch.num_rows())?),
            ValueSource::Result(position) => {
                let context = CastContext { column_number: position + 1, column_name: column.name.clone() };
                let values = batch.column(*position);
                let lossless = self.cast.lossless && !self.lossy_fields.contains(&column.id);
                let options = CastOptions { lossless, ..self.cast.clone() };
                let format = self.formats.get(*position).and_then(Option::as_ref);
                let field = self.result.field(*position);
                let cast = cast_column(format, values, field, &column.ty, &options, &context)?;
                let texts = values.as_string_opt::<i32>().filter(|_| self.reads_markers);
                let is_missing = |row: usize| texts.is_some_and(|texts| is_marker(texts.value(row)));
                if let Some((row, fault)) = cast.rejects.into_iter().find(|(row, _)| !is_missing(*row)) {
                    if !self.cast.lossless || self.cast.is_of_load {
                        return Err(bad_row(row, fault.to_string()));
                    }
                    let value = values.slice(row, 1);
                    let rejected =
                        RejectedValue { value, field, format, column, options: &options, context: &context };
                    return Err(self.in_row(rejected.explain(fault)?, first, row));
                }
                (position + 1, cast.values)
            }
        };
        if !column.nullable
            && values.null_count() > 0
            && let Some(row) = (0..values.len()).find(|row| values.is_null(*row))
        {
            return Err(bad_row(row, null_value(number, &column.name, &column.ty)));
        }
        Ok(values)
    }
}
