//! Samples the values that a table's columns had in its newest files, with which a held file's new fields are compared.

use std::collections::BTreeMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use futures::TryStreamExt;
use stevedore_cluster::supervisor::blocking;
use stevedore_types::drift::{UnmatchedNames, ValueSample, ValueSampler};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Result, quote};

use super::loaded_files::{LoadedFile, loaded_files, newest_files, rows_of};
use super::rehearsal::Rehearsal;
use super::{other_statement, table_in_sql};

/// This bounds the coordinator's memory and time.
const MAX_CELLS: usize = 1_000_000;
const MAX_ROWS: usize = 50_000;
/// Files with fewer rows than this are sampled together with those before them.
const WANTED_ROWS: u64 = 200;
const MAX_FILES: usize = 20;

/// By the names of the columns. Empty unless the file lacks a column and has a new field, or if the values cannot be read: the load's
/// owner may lack SELECT.
pub(super) async fn sample_loaded_values(
    rehearsal: &Rehearsal<'_>,
    names: &UnmatchedNames,
) -> BTreeMap<String, ValueSample> {
    if names.new.is_empty() || names.needed.is_empty() && names.optional.is_empty() {
        return BTreeMap::new();
    }
    sample_newest_rows(rehearsal).await.unwrap_or_else(|error| {
        tracing::info!(error = %error.for_log(), "the values of the newest loaded files are unknown");
        BTreeMap::new()
    })
}

async fn sample_newest_rows(rehearsal: &Rehearsal<'_>) -> Result<BTreeMap<String, ValueSample>> {
    let is_scalar = |column: &&Column| !column.ty.to_arrow().is_nested() && column.ty != SqlType::Binary;
    let columns: Vec<&Column> = rehearsal.schema.columns.iter().filter(is_scalar).collect();
    let names: Vec<String> = columns.iter().map(|column| quote::name(&column.name)).collect();
    let loaded = loaded_files(&*rehearsal.engine.replica.local(), &rehearsal.bound.table)?;
    let files = sampled_files(rehearsal, &loaded).await?;
    let filter = if files.is_empty() { String::new() } else { format!(" WHERE {}", rows_of(&files)) };
    let limit = MAX_ROWS.min(MAX_CELLS / columns.len().max(1));
    let table = table_in_sql(rehearsal.handle, rehearsal.copy);
    let sql = format!("SELECT {} FROM {table}{filter} LIMIT {limit}", names.join(", "));
    let mut batches = rehearsal.engine.execute(&other_statement(rehearsal.handle, sql)).await?.batches;
    let mut samplers: Vec<ValueSampler> = columns.iter().map(|_| ValueSampler::default()).collect();
    while let Some(batch) = batches.try_next().await? {
        samplers = blocking(move || add_batch(samplers, &batch)).await??;
    }
    let samples =
        blocking(move || Vec::from_iter(samplers.into_iter().map(|sampler| sampler.finish(usize::MAX))))
            .await?;
    Ok(columns.iter().map(|column| column.name.clone()).zip(samples).collect())
}

/// The newest files and, if they have few rows, those before the held one.
async fn sampled_files<'a>(
    rehearsal: &Rehearsal<'_>,
    loaded: &'a [LoadedFile],
) -> Result<Vec<&'a LoadedFile>> {
    let mut files = newest_files(rehearsal, loaded).await?;
    let mut predecessors: Vec<&LoadedFile> =
        loaded.iter().filter(|file| file.status.path < rehearsal.file.path).collect();
    predecessors.sort_by(|one, other| other.status.path.cmp(&one.status.path));
    for file in predecessors.into_iter().chain(loaded) {
        if files.len() == MAX_FILES || files.iter().map(|file| file.status.rows).sum::<u64>() >= WANTED_ROWS {
            break;
        }
        if files.iter().all(|known| known.status.path != file.status.path) {
            files.push(file);
        }
    }
    Ok(files)
}

fn add_batch(mut samplers: Vec<ValueSampler>, batch: &RecordBatch) -> Result<Vec<ValueSampler>> {
    for (sampler, values) in samplers.iter_mut().zip(batch.columns()) {
        cast(values, &DataType::Utf8)?.as_string::<i32>().iter().flatten().for_each(|text| sampler.add(text));
    }
    Ok(samplers)
}
