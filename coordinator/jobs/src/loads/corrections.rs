//! Finds the replacements that are probably not meant as corrections: they undo a DELETE, or have the rows of other keys.

use std::collections::{BTreeSet, HashMap};

use arrow::array::RecordBatch;
use arrow::util::display::array_value_to_string;
use stevedore_cluster::replica::Replica;
use stevedore_iceberg::converted_fields::current_id;
use stevedore_parser::stored_default;
use stevedore_state::jobs::{self, FileStatus, FileStatusKind, Job};
use stevedore_state::keyed::ranking_tables_of;
use stevedore_state::ledger::LoadId;
use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{ErrorKind, Result, quote, remedy};

use super::removal_plan::{RemovalPlan, Targets};
use super::row_counts::RowCounter;
use crate::planner::row_sample::RowSampler;

/// The rows at the start of a new version whose keys are compared.
const SAMPLED_ROWS: u64 = 1_000;
/// A correction shares at least one in this many keys with the version that it replaces.
const KEYS_PER_SHARED_KEY: u64 = 10;
/// Each comparison takes two requests to a worker, so there is a limit unless the result can stop the load.
const MAX_FILES_FOR_WARNINGS: usize = 10;
/// Without a declared key, the values of a column must differ in at least this many rows before it is taken for one.
const MIN_DISTINCT_VALUES: usize = 20;
const MAX_PROBABLE_KEYS: usize = 3;
/// The rows at the start of a file, and the columns, that are looked for among earlier rows.
const COMPARED_ROWS: u64 = 20;
const COMPARED_COLUMNS: usize = 16;
const PAGE: usize = 1_000;

fn note_about(code: Code, file: &str, problem: impl Into<Remedy>) -> Note {
    Note::new(Diagnostic::from(code).with_file(file), problem)
}

/// A note for each replaced load of which the table no longer has all rows.
pub(crate) fn undone_deletes(targets: &Targets, plan: &RemovalPlan) -> Vec<Note> {
    let notes = plan.loads.iter().filter_map(|removed| {
        let (name, load) = targets.loads.get(&removed.id).filter(|(_, load)| load.is_live())?;
        let deleted = load.by.rows.checked_sub(removed.deleted).filter(|rows| *rows > 0)?;
        let problem =
            format!("the new version may bring back rows that were deleted from the earlier one ({deleted})");
        Some(note_about(Code::UNDONE_DELETE, name, &problem))
    });
    notes.collect()
}

/// A note for each file that shares almost no keys with its earlier version. A keyed table of the loaded table defines the key.
/// Without one, a column whose values all differ is used as the key.
///
/// `successors` name files that replace others of their delivery. Rows may move between the files of a delivery, so one related
/// file is enough there.
pub(crate) async fn unrelated_versions(
    sampler: &RowSampler<'_>,
    job: &Job,
    targets: &Targets,
    plan: &RemovalPlan,
    successors: &BTreeSet<&str>,
) -> Result<Vec<Note>> {
    let replica = &sampler.context.replica;
    let rules = sampler.plan.rules()?;
    let can_stop = rules.on_warning.applies_to(&Code::UNRELATED_CORRECTION);
    let followers = ranking_tables_of(&*replica.local(), targets.table.id)?;
    let mut columns = TableSchema::from_metadata(sampler.metadata)?.columns;
    columns.retain(has_literals);
    match followers.iter().find(|keyed| !keyed.definition.with_ties) {
        Some(keyed) => {
            let key = &keyed.definition.key;
            columns.retain(|column| key.iter().any(|id| current_id(sampler.metadata, *id) == column.id));
        }
        None if followers.is_empty() => columns.retain(may_be_key),
        None => columns.clear(),
    }
    let mut notes = Vec::new();
    if columns.is_empty() {
        return Ok(notes);
    }
    let options = jobs::load_options(&*replica.local(), job.id)?;
    let has_deliveries = options.marker_file.is_some() || options.manifest.is_some();
    let mut by_name: HashMap<&str, EarlierRows> = HashMap::new();
    let mut all = EarlierRows::default();
    for load in plan.loads.iter().filter(|load| load.deleted > 0) {
        for rows in [by_name.entry(&load.name).or_default(), &mut all] {
            rows.loads.push(load.id);
            rows.count += load.deleted;
        }
    }
    let counter = RowCounter::new(sampler.context, &job.group, &targets.table);
    let files = loaded_files(replica, job, |file| {
        by_name.contains_key(&*file.name) || successors.contains(&*file.name)
    })?;
    for file in files.into_iter().take(if can_stop { usize::MAX } else { MAX_FILES_FOR_WARNINGS }) {
        let earlier = by_name.get(file.name.as_str()).filter(|_| !has_deliveries).unwrap_or(&all);
        let sample = match sampler
            .first_rows(&FileEntry { path: file.path, version: file.version }, SAMPLED_ROWS)
            .await
        {
            // ON_ERROR has tolerated a bad row, or the file has changed again.
            Err(error) if error.kind() != ErrorKind::Unavailable => continue,
            sample => sample?,
        };
        let comparable = sample.iter().map(|batch| batch.num_rows() as u64).sum::<u64>().min(earlier.count);
        let condition = if followers.is_empty() {
            has_probable_key(&columns, &sample)
        } else {
            has_sampled_key(&columns, &sample)
        };
        let Some(condition) = condition.filter(|_| comparable > 0) else { continue };
        if counter.count_where(&condition, &earlier.loads).await? * KEYS_PER_SHARED_KEY < comparable {
            let problem = remedy!(
                "it shares almost no keys with the rows that it replaces; if it is a new delivery, use `ON_CHANGE = APPEND`"
            );
            notes.push(note_about(Code::UNRELATED_CORRECTION, &file.name, problem));
        } else if has_deliveries {
            return Ok(Vec::new());
        }
    }
    Ok(notes)
}

/// Whether at least half of the first rows of a file are among the `earlier_rows` that the `loads` have in the table.
pub(crate) async fn repeats_rows(
    sampler: &RowSampler<'_>,
    counter: &RowCounter<'_>,
    file: &FileEntry,
    loads: &[LoadId],
    earlier_rows: u64,
) -> Result<bool> {
    let mut columns = TableSchema::from_metadata(sampler.metadata)?.columns;
    columns.retain(|column| has_literals(column) && !stored_default::facts(column).is_generated());
    let sample = match sampler.first_rows(file, COMPARED_ROWS).await {
        // The load reports a bad file.
        Err(error) if error.kind() != ErrorKind::Unavailable => return Ok(false),
        sample => sample?,
    };
    let mut conditions = BTreeSet::new();
    for batch in &sample {
        for row in 0..batch.num_rows() {
            let Some(condition) = equals_row(&columns, batch, row) else { return Ok(false) };
            // Rows that repeat within one file are likely to repeat in unrelated ones.
            if !conditions.insert(condition) {
                return Ok(false);
            }
        }
    }
    let comparable = earlier_rows.min(conditions.len() as u64);
    if comparable == 0 {
        return Ok(false);
    }
    let found = counter.count_where(&Vec::from_iter(conditions).join(" OR "), loads).await?;
    Ok(found * 2 >= comparable)
}

/// A condition for the rows that have the values of one sampled row. `None` if it has none to compare.
fn equals_row(columns: &[Column], batch: &RecordBatch, row: usize) -> Option<String> {
    let mut comparisons = Vec::new();
    for column in columns {
        let Some(values) = batch.column_by_name(&column.name).filter(|values| values.is_valid(row)) else {
            continue;
        };
        let value = array_value_to_string(values, row).ok()?;
        comparisons.push(format!("{} = {}", quote::worker_name(&column.name), quote::worker_literal(&value)));
    }
    comparisons.truncate(COMPARED_COLUMNS);
    (!comparisons.is_empty()).then(|| format!("({})", comparisons.join(" AND ")))
}

/// The wanted files of a job that have not failed.
pub(crate) fn loaded_files(
    replica: &Replica,
    job: &Job,
    is_wanted: impl Fn(&FileStatus) -> bool,
) -> Result<Vec<FileStatus>> {
    let mut files = Vec::new();
    let mut after = None;
    loop {
        let page = jobs::file_statuses(&*replica.local(), job, after, PAGE)?;
        let Some(last) = page.last() else { return Ok(files) };
        after = Some(last.file);
        files
            .extend(page.into_iter().filter(|file| file.status != FileStatusKind::Failed && is_wanted(file)));
    }
}

#[derive(Default)]
struct EarlierRows {
    loads: Vec<LoadId>,
    count: u64,
}

fn has_literals(column: &Column) -> bool {
    column.ty.is_numeric() || matches!(column.ty, SqlType::String | SqlType::Date | SqlType::Timestamp)
}

/// A correction may well change every amount, and a DEFAULT such as `uuid()` gives each load other values.
fn may_be_key(column: &Column) -> bool {
    let is_fractional = matches!(column.ty, SqlType::Float32 | SqlType::Float64 | SqlType::Decimal(_, 1..));
    !is_fractional && !stored_default::facts(column).is_generated()
}

/// A condition for the rows in which each key column has one of the sampled values.
fn has_sampled_key(key: &[Column], sample: &[RecordBatch]) -> Option<String> {
    let conditions = key.iter().map(|column| Some(is_among(column, distinct_literals(column, sample)?)));
    Some(conditions.collect::<Option<Vec<_>>>()?.join(" AND "))
}

/// A condition for the rows that have a sampled value in any of the first columns whose sampled values all differ.
fn has_probable_key(columns: &[Column], sample: &[RecordBatch]) -> Option<String> {
    let rows: usize = sample.iter().map(RecordBatch::num_rows).sum();
    let conditions = columns.iter().filter_map(|column| {
        let literals = distinct_literals(column, sample)?;
        (literals.len() >= rows.max(MIN_DISTINCT_VALUES)).then(|| is_among(column, literals))
    });
    let conditions: Vec<String> = conditions.take(MAX_PROBABLE_KEYS).collect();
    (!conditions.is_empty()).then(|| format!("({})", conditions.join(" OR ")))
}

fn distinct_literals(column: &Column, sample: &[RecordBatch]) -> Option<BTreeSet<String>> {
    let mut literals = BTreeSet::new();
    for batch in sample {
        let values = batch.column_by_name(&column.name)?;
        for row in 0..values.len() {
            let text = array_value_to_string(values, row).ok()?;
            literals.insert(if values.is_null(row) {
                "NULL".to_owned()
            } else {
                quote::worker_literal(&text)
            });
        }
    }
    Some(literals)
}

fn is_among(column: &Column, literals: BTreeSet<String>) -> String {
    format!("{} IN ({})", quote::worker_name(&column.name), Vec::from_iter(literals).join(", "))
}
