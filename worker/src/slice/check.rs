//! Dry runs of a COPY: VALIDATION_MODE and EXPLAIN COPY INTO.
//!
//! Takes the files and the table of a COPY, and the kind of check: the rows that it would reject, the rows as it would load
//! them, or the source of each table column. Streams rows with a fixed schema, or with the table's. It reads, decodes,
//! transforms and casts with the same code as a load. It never writes: no sink is created, and the message contains no
//! warehouse to create one from.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use stevedore_compute::normalize::{natural_batch, natural_schema};
use stevedore_files::infer::columns_for_table;
use stevedore_files::infer::evolution::EvolvingTable;
use stevedore_files::read::{FileEvent, ReadOptions, is_fault_of_file};
use stevedore_proto::v1::{CopyCheck, CopyCheckKind, CopySource};
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::{Error, Result, rejects};

use super::column_report::COLUMNS;
use super::copy::{Input, KeyRules, Prepared, Ready};
use super::dry_run::{row_error, warning_error};
use super::unreadable::for_load;
use super::{SliceRunner, missing, parse_target};
use crate::transform::RejectedRow;

/// The rows of a check and their schema.
pub type Checked = (SchemaRef, BoxStream<'static, Result<RecordBatch>>);

/// The result schema for rejected rows.
static ERRORS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let text = |name: &str| Field::new(name, DataType::Utf8, true);
    let number = |name: &str| Field::new(name, DataType::Int64, true);
    Arc::new(Schema::new(vec![
        text("file"),
        number("line"),
        number("row"),
        text("column"),
        text("value"),
        text("reason"),
    ]))
});

/// The columns of a rejects table that do not depend on a job.
static REJECTS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let columns = rejects::COLUMNS.into_iter().take_while(|(name, _)| *name != "job");
    Arc::new(Schema::new(columns.map(|(name, ty)| ty.to_field(name, true)).collect::<Vec<_>>()))
});

/// The result schema for the columns of files.
static FILE_COLUMNS: LazyLock<SchemaRef> = LazyLock::new(|| {
    let text = |name: &str, nullable| Field::new(name, DataType::Utf8, nullable);
    Arc::new(Schema::new(vec![
        text("name", false),
        text("type", true),
        text("file", false),
        Field::new("widens", DataType::Boolean, false),
    ]))
});

impl SliceRunner {
    /// Returns the result schema of a check without reading any file.
    ///
    /// # Errors
    /// Internal, for an unknown kind of check.
    pub(crate) fn check_schema(check: &CopyCheck) -> Result<SchemaRef> {
        match check.kind() {
            CopyCheckKind::CheckErrors if check.copy.as_ref().is_some_and(|copy| copy.rejects.is_some()) => {
                Ok(Arc::clone(&REJECTS))
            }
            CopyCheckKind::CheckErrors => Ok(Arc::clone(&ERRORS)),
            CopyCheckKind::CheckColumns => Ok(Arc::clone(&COLUMNS)),
            CopyCheckKind::CheckFileColumns => Ok(Arc::clone(&FILE_COLUMNS)),
            CopyCheckKind::CheckUnwantedFiles => {
                Ok(Arc::new(Schema::new(vec![Field::new("file", DataType::Utf8, false)])))
            }
            CopyCheckKind::CheckRows => {
                let target = check.target.as_ref().ok_or_else(|| missing("the target table"))?;
                Ok(natural_schema(&parse_target(target)?.table.to_arrow()))
            }
            CopyCheckKind::Unspecified => Err(Error::internal("unknown kind of COPY check")),
        }
    }

    /// Runs a check.
    ///
    /// # Errors
    /// Any error that would fail the COPY before it reads rows. Later failures are items of the stream.
    pub fn check<'a>(
        &'a self,
        check: &'a CopyCheck,
        settings: &'a HashMap<String, String>,
    ) -> BoxFuture<'a, Result<Checked>> {
        Box::pin(self.checked(check, settings))
    }

    async fn checked(&self, check: &CopyCheck, settings: &HashMap<String, String>) -> Result<Checked> {
        let schema = Self::check_schema(check)?;
        let source = check.copy.as_ref().ok_or_else(|| missing("its source"))?;
        if check.kind() == CopyCheckKind::CheckFileColumns {
            return Ok((schema, stream::iter([self.file_columns(check, source, settings).await]).boxed()));
        }
        let target = check.target.as_ref().ok_or_else(|| missing("the target table"))?;
        let table = parse_target(target)?.table;
        if PlanOptions::from_settings(settings)?.wants_profile {
            let batch = self.profile(check, source, target, &table, settings).await?;
            return Ok((batch.schema(), stream::iter([Ok(batch)]).boxed()));
        }
        let rows = usize::try_from(check.rows).unwrap_or(usize::MAX);
        let stream = match check.kind() {
            CopyCheckKind::CheckErrors => {
                match self.prepared(source, target, &table, settings, None).await? {
                    Prepared::Input(input) => errors_of(*input, source.rejects.is_some()),
                    Prepared::Unreadable(errors) => {
                        let found = errors
                            .iter()
                            .map(|(file, error)| (name(source, *file), RejectedRow::of_file(error)));
                        stream::iter([errors_batch(found, source.rejects.is_some())]).boxed()
                    }
                }
            }
            CopyCheckKind::CheckRows => {
                // Limit the batch to the requested number of rows, so that later rows are not validated.
                let batch_rows = (rows > 0).then_some(rows);
                match self.prepared(source, target, &table, settings, batch_rows).await? {
                    Prepared::Input(input) => {
                        rows_of(*input, if rows > 0 { rows } else { usize::MAX }, Arc::clone(&schema))
                    }
                    Prepared::Unreadable(errors) => match errors.into_iter().next() {
                        Some((file, error)) => {
                            return Err(error.in_file(name(source, file)));
                        }
                        None => stream::empty().boxed(),
                    },
                }
            }
            CopyCheckKind::CheckUnwantedFiles => {
                let mut names = Vec::new();
                if let Prepared::Input(input) = self.prepared(source, target, &table, settings, None).await? {
                    names.extend(input.unwanted_files().map(|file| name(source, file)));
                }
                let batch =
                    RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(StringArray::from(names))])?;
                stream::iter([Ok(batch)]).boxed()
            }
            _ => stream::iter([self.columns_of(check, source, target, &table, settings).await]).boxed(),
        };
        Ok((schema, stream))
    }

    /// The columns of the readable files.
    async fn file_columns(
        &self,
        check: &CopyCheck,
        source: &CopySource,
        settings: &HashMap<String, String>,
    ) -> Result<RecordBatch> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let (store, format) = self.source_of(scan)?;
        let store = for_load(&store, source);
        let max_records = usize::try_from(check.max_records_per_file).unwrap_or(usize::MAX);
        let rules = PlanOptions::from_settings(settings)?.load_rules;
        let table = match &check.target {
            Some(target) => Some(EvolvingTable {
                schema: parse_target(target)?.table,
                has_rows: EvolutionScope::of(&target.properties)?.is_some_and(|scope| scope.has_rows),
                rules: rules.clone(),
            }),
            None => None,
        };
        let mut columns = columns_for_table(
            &scan.files,
            &store,
            &format,
            scan.case_sensitive,
            max_records,
            table.as_ref(),
            &self.resources,
        )
        .await?;
        let schema = table.map_or(TableSchema { columns: Vec::new() }, |table| table.schema);
        KeyRules { table: &schema, rules: &rules, has_select: false }.add_new_columns(scan, &mut columns);
        let names: StringArray = columns.iter().map(|column| Some(&column.name)).collect();
        let types: StringArray =
            columns.iter().map(|column| column.ty.as_ref().map(ToString::to_string)).collect();
        let files: StringArray = columns.iter().map(|column| Some(&column.file)).collect();
        let widens: BooleanArray = columns.iter().map(|column| Some(column.widens)).collect();
        Ok(RecordBatch::try_new(
            Arc::clone(&FILE_COLUMNS),
            vec![Arc::new(names), Arc::new(types), Arc::new(files), Arc::new(widens)],
        )?)
    }
}

fn name(source: &CopySource, file: usize) -> &str {
    source.scan.as_ref().and_then(|scan| scan.files.get(file)).map_or("", |file| file.name.as_str())
}

/// The rows that would be rejected, and the files that cannot be read or that ON_WARNING stops.
fn errors_of(input: Input, as_rejects: bool) -> BoxStream<'static, Result<RecordBatch>> {
    let ready = input.read_all(ReadOptions::default());
    ready
        .filter_map(move |(index, event)| {
            let file = input.name(index);
            let batch = match event {
                Ok(Ready::Rows(loaded)) if loaded.errors.is_empty() => None,
                Ok(Ready::Rows(loaded)) => {
                    Some(errors_batch(loaded.rejected().map(|row| (file, row)), as_rejects))
                }
                Ok(Ready::Other(FileEvent::Failed(error))) if is_fault_of_file(&error) => {
                    Some(errors_batch([(file, RejectedRow::of_file(&error))], as_rejects))
                }
                Ok(Ready::Other(FileEvent::Failed(error))) => Some(Err(error.in_file(file))),
                Ok(Ready::Other(FileEvent::Finished(totals))) => warning_error(&input, index, totals.rows)
                    .map(|error| errors_batch([(file, RejectedRow::of_file(&error))], as_rejects)),
                Ok(Ready::Other(_)) => None,
                Err(error) => Some(Err(error)),
            };
            std::future::ready(batch)
        })
        .boxed()
}

/// The first rows as they would be loaded. The first error in the examined rows ends the stream.
fn rows_of(input: Input, most: usize, schema: SchemaRef) -> BoxStream<'static, Result<RecordBatch>> {
    let ready = input.read_all(ReadOptions::default());
    let state = Some((ready, input, schema, most));
    stream::unfold(state, |state| async move {
        let (mut ready, input, schema, left) = state?;
        while left > 0
            && let Some((index, event)) = ready.next().await
        {
            let file = input.name(index);
            match event {
                Ok(Ready::Rows(loaded)) => {
                    if let Some(error) = loaded.errors.first() {
                        return Some((Err(row_error(&input, index, error)), None));
                    }
                    let rows = loaded.batch.num_rows().min(left);
                    if rows > 0 {
                        let batch = natural_batch(&loaded.batch.slice(0, rows), &schema);
                        return Some((batch, Some((ready, input, schema, left - rows))));
                    }
                }
                Ok(Ready::Other(FileEvent::Failed(error))) => {
                    return Some((Err(error.in_file(file)), None));
                }
                Ok(Ready::Other(FileEvent::Finished(totals))) => {
                    if let Some(error) = warning_error(&input, index, totals.rows) {
                        return Some((Err(error.in_file(file)), None));
                    }
                }
                Ok(Ready::Other(_)) => {}
                Err(error) => return Some((Err(error), None)),
            }
        }
        None
    })
    .boxed()
}

/// Takes errors with the names of their files.
fn errors_batch<'a>(
    found: impl IntoIterator<Item = (&'a str, RejectedRow)>,
    as_rejects: bool,
) -> Result<RecordBatch> {
    let (files, found): (Vec<&str>, Vec<RejectedRow>) = found.into_iter().unzip();
    let number = |of: &dyn Fn(&RejectedRow) -> Option<u64>| -> ArrayRef {
        let numbers = found.iter().map(|error| of(error).and_then(|n| i64::try_from(n).ok()));
        Arc::new(numbers.collect::<Int64Array>())
    };
    let text = |of: fn(&RejectedRow) -> Option<&str>| -> ArrayRef {
        Arc::new(found.iter().map(of).collect::<StringArray>())
    };
    let mut arrays: Vec<ArrayRef> =
        vec![Arc::new(StringArray::from(files)), number(&|error| error.line), number(&|error| error.row)];
    if as_rejects {
        arrays.extend([
            text(|row| row.column.as_deref()),
            text(|row| Some(row.code.name())),
            text(|row| Some(&row.message)),
            text(|row| row.raw_record.as_deref()),
        ]);
        return Ok(RecordBatch::try_new(Arc::clone(&REJECTS), arrays)?);
    }
    arrays.extend([
        text(|error| error.field.as_deref()),
        text(|error| error.value.as_deref()),
        text(|error| Some(&error.reason)),
    ]);
    Ok(RecordBatch::try_new(Arc::clone(&ERRORS), arrays)?)
}
