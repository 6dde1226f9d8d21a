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
use stevedore_decode::cast::check_field;
use stevedore_types::diagnostic::Code;
use stevedore_types::plan_options::PlanOptions;

use stevedore_decode::names::{NameIndex, are_of_old_hive};
use stevedore_files::infer::evolution::EvolvingTable;
use stevedore_files::infer::{InferredColumn, Sample, columns_for_table, infer_columns};
use stevedore_files::read::{FileEvent, ReadOptions, is_fault_of_file};
use stevedore_proto::v1::{CopyCheck, CopyCheckKind, CopySource, TableTarget};
use stevedore_query::scans::hive_partitions::add_inferred;
use stevedore_types::file_format::{FileFormat, FormatKind, MissingFieldAs};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::schema::evolution::EvolutionScope;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, rejects};

use super::copy::{Input, Prepared, Ready};
use super::unreadable::for_load;
use super::{SliceRunner, missing, parse_target};
use crate::transform::{RejectedRow, rescued_column, target_columns, zero_text};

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

/// The result schema for the column mapping.
static COLUMNS: LazyLock<SchemaRef> = LazyLock::new(|| {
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
    pub fn check_schema(check: &CopyCheck) -> Result<SchemaRef> {
        match check.kind() {
            CopyCheckKind::CheckErrors if check.copy.as_ref().is_some_and(|copy| copy.rejects.is_some()) => {
                Ok(Arc::clone(&REJECTS))
            }
            CopyCheckKind::CheckErrors => Ok(Arc::clone(&ERRORS)),
            CopyCheckKind::CheckColumns => Ok(Arc::clone(&COLUMNS)),
            CopyCheckKind::CheckFileColumns => Ok(Arc::clone(&FILE_COLUMNS)),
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
            _ => stream::iter([self.columns_of(check, source, target, &table, settings).await]).boxed(),
        };
        Ok((schema, stream))
    }

    async fn prepared(
        &self,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
        batch_rows: Option<usize>,
    ) -> Result<Prepared> {
        self.prepare(source, target, table, settings, batch_rows).await.map_err(|failure| failure.error)
    }

    /// Reports the source of each table column, and the file columns that are unused.
    async fn columns_of(
        &self,
        check: &CopyCheck,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
    ) -> Result<RecordBatch> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let (store, format) = self.source_of(scan)?;
        let records = usize::try_from(check.max_records_per_file).unwrap_or(usize::MAX).max(1);
        let mut inferred =
            infer_columns(&scan.files, &store, &format, scan.case_sensitive, records, &self.resources)
                .await?;
        let targets = target_columns(table, &target.field_ids)?;
        let rules = &PlanOptions::from_settings(settings)?.load_rules;
        let names = Names {
            rules,
            case_sensitive: scan.case_sensitive,
            evolves: source.evolves,
            in_files: inferred.len(),
        };
        add_inferred(scan, &mut inferred);
        // A load reads Hive partition values as strings.
        inferred.iter_mut().skip(names.in_files).for_each(|column| column.ty = SqlType::String);
        let mut matched = match_columns(&targets, table, &inferred, &format, names);
        if let Some(column) = rescued_column(table, settings)? {
            mark_rescued(&mut matched, column, &inferred[names.in_files..]);
        }
        columns_batch(&matched)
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
        let sample = Sample {
            records_per_file: usize::try_from(check.max_records_per_file).unwrap_or(usize::MAX),
            records: usize::try_from(check.max_records).unwrap_or(usize::MAX),
        };
        let table = match &check.target {
            Some(target) => Some(EvolvingTable {
                schema: parse_target(target)?.table,
                has_rows: EvolutionScope::of(&target.properties)?.is_some_and(|scope| scope.has_rows),
                rules: PlanOptions::from_settings(settings)?.load_rules,
            }),
            None => None,
        };
        let columns = columns_for_table(
            &scan.files,
            &store,
            &format,
            scan.case_sensitive,
            sample,
            table.as_ref(),
            &self.resources,
        )
        .await?;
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

/// Why ON_WARNING would stop a file that has ended.
fn warning_error(input: &Input, index: usize, records: u64) -> Option<Error> {
    let note = input.stopping_note(index, records == 0)?;
    Some(Error::bad_data(input.on_warning.cause(&note)).diagnosed(note.diagnostic))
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
                        let place = match input.has_lines() {
                            true => format!("file '{file}', line {}", error.line),
                            false => format!("file '{file}', row {}", error.row + 1),
                        };
                        let diagnostic = error.diagnostic().with_file(file).with_line(error.line);
                        return Some((
                            Err(Error::bad_data(error.message()).diagnosed(diagnostic).context(place)),
                            None,
                        ));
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

/// A column of the table, of the files, or of both.
#[derive(Debug, Default, PartialEq, Eq)]
struct Matched {
    column: Option<String>,
    ty: Option<String>,
    source: Option<String>,
    source_type: Option<String>,
    status: &'static str,
    problem: Option<String>,
}

/// The rules for matching column names.
#[derive(Debug, Clone, Copy)]
struct Names<'a> {
    rules: &'a LoadRules,
    case_sensitive: bool,
    /// Nullable columns may be missing.
    evolves: bool,
    /// The number of columns that are in the files. The rest are Hive partition columns.
    in_files: usize,
}

impl Names<'_> {
    fn holds_unknown_fields(&self) -> bool {
        let keeps_them = self.evolves || self.rules.rescued_data_column.is_some();
        self.rules.is_strict() && !keeps_them && self.rules.on_warning.applies_to(&Code::UNMATCHED_FIELDS)
    }
}

/// Assigns each column a status: `same`, `cast`, `default` (includes NULL), `ignored`, `incompatible` or `missing`.
fn match_columns(
    targets: &[&Column],
    table: &TableSchema,
    inferred: &[InferredColumn],
    format: &FileFormat,
    names: Names<'_>,
) -> Vec<Matched> {
    let (by_place, is_parsed) = (format.is_positional(), format.kind.is_delimited());
    let in_folder = |column: &Column| {
        let mut folders = (names.in_files..).zip(inferred.get(names.in_files..).unwrap_or_default());
        folders.find(|(_, found)| found.name.eq_ignore_ascii_case(&column.name)).map(|(at, _)| at)
    };
    let in_folders = Vec::from_iter((0..targets.len()).filter(|place| in_folder(targets[*place]).is_some()));
    // Records with enough fields contain the partition columns themselves.
    let lacks_some = by_place && names.in_files + in_folders.len() <= targets.len();
    let find_by_place = |place: usize, column: &Column| -> Option<usize> {
        let place = match in_folder(column) {
            Some(at) if lacks_some => return Some(at),
            _ if lacks_some => place - in_folders.partition_point(|other| *other < place),
            _ => place,
        };
        (place < names.in_files).then_some(place)
    };
    let index = NameIndex::new(inferred.iter().map(|found| found.name.as_str()));
    let find_by_name = |column: &Column| {
        let mut wanted = names.rules.aliases.names_of(&column.name);
        wanted.find_map(|name| index.find(name, names.case_sensitive).first().copied())
    };
    // ORC files from old Hive versions load by position.
    let of_old_hive = format.kind == FormatKind::Orc
        && are_of_old_hive(inferred.iter().map(|found| found.name.as_str()))
        && !targets.iter().any(|column| find_by_name(column).is_some());
    let find = |place: usize, column: &Column| match by_place || of_old_hive {
        true => find_by_place(place, column),
        false => find_by_name(column),
    };
    let forgiving = if by_place {
        !format.error_on_column_count_mismatch || format.field_count == names.in_files
    } else {
        format.missing_field_as != MissingFieldAs::Error
    };
    let source_name = |at: usize, source: &InferredColumn| match by_place && at < names.in_files {
        true => format!("${}", at + 1),
        false => source.name.clone(),
    };
    let places: HashMap<i32, usize> = targets.iter().map(|target| target.id).zip(0..).collect();
    let mut used = vec![false; inferred.len()];
    let mut matched = Vec::new();
    for column in &table.columns {
        let mut row = Matched {
            column: Some(column.name.clone()),
            ty: Some(column.ty.to_string()),
            ..Matched::default()
        };
        let place = places.get(&column.id).copied();
        let found = place.and_then(|place| find(place, column));
        match found.and_then(|at| inferred.get(at).map(|source| (at, source))) {
            Some((at, source)) => {
                used[at] = true;
                if !by_place && !names.case_sensitive {
                    // A different spelling of the name in other files or records maps to the same column.
                    let spellings = names.rules.aliases.names_of(&column.name);
                    spellings.flat_map(|name| index.in_any_case(name)).for_each(|other| used[*other] = true);
                }
                row.source = Some(source_name(at, source));
                row.source_type = Some(source.ty.to_string());
                let checked = check_field(&source.ty.to_field(&source.name, true), &column.ty);
                row.status = match &checked {
                    // Text is parsed directly into the column's type, whatever type was inferred for it.
                    _ if is_parsed && source.ty == column.ty => "same",
                    _ if is_parsed => "cast",
                    Ok(()) if source.ty == column.ty => "same",
                    Ok(()) => "cast",
                    Err(_) => "incompatible",
                };
                if row.status == "incompatible" {
                    row.problem = checked.err().map(|error| error.to_string());
                }
            }
            None => {
                let is_zero = place.is_some()
                    && !names.rules.only_declared_defaults
                    && format.missing_field_as == MissingFieldAs::FieldDefault;
                let needs_value = !column.nullable && column.default.is_none() && !is_zero;
                let is_optional = names.rules.is_strict()
                    && !by_place
                    && (column.default.is_some() || format.kind.is_json());
                let may_be_missing = forgiving || is_optional || (names.evolves && column.nullable);
                let is_wanted = place.is_some() && !may_be_missing;
                row.status = if needs_value || is_wanted { "missing" } else { "default" };
                if needs_value {
                    row.problem = Some(
                        "it is NOT NULL without a DEFAULT, and the files have no such column".to_owned(),
                    );
                } else if is_wanted {
                    let option = if by_place { "ERROR_ON_COLUMN_COUNT_MISMATCH" } else { "MISSING_FIELD_AS" };
                    row.problem = Some(format!("the files have no such column; see the option {option}"));
                } else {
                    let other = || if column.nullable { "NULL".to_owned() } else { zero_text(&column.ty) };
                    row.source = Some(column.default.clone().unwrap_or_else(other));
                }
            }
        }
        matched.push(row);
    }
    for (at, (source, _)) in inferred.iter().zip(&used).enumerate().filter(|(_, (_, used))| !**used) {
        let problem = (by_place && !forgiving && at < names.in_files).then(|| {
            format!("records have {} fields, but the target has {} columns", names.in_files, targets.len())
        });
        let is_held =
            names.holds_unknown_fields() && at < names.in_files && table.column(&source.name).is_none();
        let problem = problem
            .or_else(|| is_held.then(|| "the table has no such column, so it holds the file".to_owned()));
        matched.push(Matched {
            source: Some(source_name(at, source)),
            source_type: Some(source.ty.to_string()),
            status: "ignored",
            problem,
            ..Matched::default()
        });
    }
    matched
}

/// Marks the RESCUED_DATA_COLUMN and the fields that it gets, which do not include the Hive partitions.
fn mark_rescued(matched: &mut [Matched], column: &Column, partitions: &[InferredColumn]) {
    for row in matched {
        if row.column.as_ref() == Some(&column.name) {
            (row.status, row.source) = ("rescued", None);
        } else if row.column.is_none()
            && !partitions.iter().any(|partition| row.source.as_ref() == Some(&partition.name))
        {
            row.status = "rescued";
        }
    }
}

fn columns_batch(matched: &[Matched]) -> Result<RecordBatch> {
    let text = |of: &dyn Fn(&Matched) -> Option<&str>| -> ArrayRef {
        Arc::new(matched.iter().map(of).collect::<StringArray>())
    };
    let arrays = vec![
        text(&|row| row.column.as_deref()),
        text(&|row| row.ty.as_deref()),
        text(&|row| row.source.as_deref()),
        text(&|row| row.source_type.as_deref()),
        text(&|row| Some(row.status)),
        text(&|row| row.problem.as_deref()),
    ];
    Ok(RecordBatch::try_new(Arc::clone(&COLUMNS), arrays)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]

    use super::*;

    fn column(id: i32, name: &str, ty: SqlType, nullable: bool) -> Column {
        Column { id, name: name.into(), ty, nullable, default: None, comment: None }
    }

    fn inferred(name: &str, ty: SqlType) -> InferredColumn {
        InferredColumn { name: name.into(), ty, nullable: true, filenames: String::new() }
    }

    fn statuses(format: &FileFormat, case_sensitive: bool) -> Vec<(String, &'static str)> {
        statuses_of(format, case_sensitive, 4, 4)
    }

    /// Uses the first `most` columns, of which `in_files` are in the files and the rest are Hive partition columns.
    fn statuses_of(
        format: &FileFormat,
        case_sensitive: bool,
        most: usize,
        in_files: usize,
    ) -> Vec<(String, &'static str)> {
        let table = TableSchema {
            columns: vec![
                column(1, "a", SqlType::Int64, true),
                column(2, "B", SqlType::Int32, true),
                column(3, "c", SqlType::Int64, false),
                column(4, "d", SqlType::Int64, true),
            ],
        };
        let files = [
            inferred("a", SqlType::Int64),
            inferred("b", SqlType::String),
            inferred("d", SqlType::Array(Box::new(SqlType::Int64))),
            inferred("x", SqlType::Int64),
        ];
        let targets: Vec<&Column> = table.columns.iter().collect();
        let names = Names { rules: &LoadRules::default(), case_sensitive, evolves: false, in_files };
        match_columns(&targets, &table, files.get(..most).unwrap(), format, names)
            .into_iter()
            .map(|row| (row.column.or(row.source).unwrap(), row.status))
            .collect()
    }

    #[test]
    fn columns_match_by_name_and_say_what_becomes_of_them() {
        let mut format = FileFormat::defaults(FormatKind::Parquet);
        let expected =
            [("a", "same"), ("B", "cast"), ("c", "missing"), ("d", "incompatible"), ("x", "ignored")];
        assert!(statuses(&format, false).iter().map(|(n, s)| (n.as_str(), *s)).eq(expected));
        let sensitive = statuses(&format, true);
        assert!(sensitive.contains(&("B".into(), "missing")) && sensitive.contains(&("b".into(), "ignored")));
        format.missing_field_as = MissingFieldAs::FieldDefault;
        let forgiving = statuses(&format, true);
        assert!(forgiving.contains(&("B".into(), "default")) && forgiving.contains(&("c".into(), "default")));
    }

    #[test]
    fn columns_of_old_hive_match_by_place() {
        let table = TableSchema {
            columns: vec![column(1, "id", SqlType::Int32, true), column(2, "name", SqlType::String, true)],
        };
        let files = [inferred("_col0", SqlType::Int32), inferred("_col1", SqlType::String)];
        let targets: Vec<&Column> = table.columns.iter().collect();
        let names =
            Names { rules: &LoadRules::default(), case_sensitive: false, evolves: false, in_files: 2 };
        let sources = |kind| {
            let matched = match_columns(&targets, &table, &files, &FileFormat::defaults(kind), names);
            matched
                .into_iter()
                .filter(|row| row.status == "same")
                .filter_map(|row| row.source)
                .collect::<Vec<_>>()
        };
        assert_eq!(sources(FormatKind::Orc), ["_col0", "_col1"]);
        assert!(sources(FormatKind::Parquet).is_empty());
    }

    #[test]
    fn columns_of_csv_match_by_place_or_by_header() {
        let mut format = FileFormat::defaults(FormatKind::Csv);
        let expected = [("a", "same"), ("B", "cast"), ("c", "cast"), ("d", "same")];
        assert!(statuses(&format, false).iter().map(|(n, s)| (n.as_str(), *s)).eq(expected));
        // The path provides b, so the second field goes to the column after it.
        let expected = [("a", "same"), ("B", "cast"), ("c", "missing"), ("d", "missing")];
        assert!(statuses_of(&format, false, 2, 1).iter().map(|(n, s)| (n.as_str(), *s)).eq(expected));
        format.parse_header = true;
        let expected = [("a", "same"), ("B", "cast"), ("c", "missing"), ("d", "cast"), ("x", "ignored")];
        assert!(statuses(&format, false).iter().map(|(n, s)| (n.as_str(), *s)).eq(expected));
    }
}
