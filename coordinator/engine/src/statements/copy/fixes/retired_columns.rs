//! Finds the columns that a feed has stopped sending. A file that lacks only those gives no evidence of a rename.

use std::collections::{BTreeSet, HashMap};

use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use futures::stream;
use stevedore_jobs::planner::evolution::columns_of_files;
use stevedore_jobs::planner::plan::EvolutionPlan;
use stevedore_state::jobs::FileStatus;
use stevedore_types::drift::UnmatchedNames;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::flattening::{enclosing_objects, split_name};
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::{Result, quote};

use super::loaded_files::{LoadedFile, loaded_files, newest_files, rows_of};
use super::rehearsal::Rehearsal;
use super::table_in_sql;

/// The rows of a file that is gone do not tell an empty field from a missing one. A column then counts as retired once this many
/// files have had no value for it.
const FILES_WITHOUT_VALUES: usize = 10;
/// With fewer values in a large file, a field is the fullest of its object only by chance.
const MIN_VALUES: i64 = 5;
const FIELD_SAMPLE: EvolutionPlan =
    EvolutionPlan { sample_files: 1, sample_records_per_file: 1_000, sample_total_records: 1_000 };

/// The optional columns whose absence is weak evidence of a rename. Each list is that of a `Situation`.
#[derive(Default)]
pub(super) struct UnusedColumns {
    pub(super) retired: Vec<String>,
    pub(super) rare: Vec<String>,
}

/// None, if the feed's newest files are unknown.
pub(super) async fn find_unused_columns(rehearsal: &Rehearsal<'_>, names: &UnmatchedNames) -> UnusedColumns {
    if names.optional.is_empty() || names.new.is_empty() {
        return UnusedColumns::default();
    }
    unused_in_newest_files(rehearsal, &names.optional).await.unwrap_or_else(|error| {
        tracing::info!(error = %error.for_log(), "the fields of the newest loaded files are unknown");
        UnusedColumns::default()
    })
}

async fn unused_in_newest_files(rehearsal: &Rehearsal<'_>, columns: &[String]) -> Result<UnusedColumns> {
    let loaded = loaded_files(&*rehearsal.engine.replica.local(), &rehearsal.bound.table)?;
    let newest = newest_files(rehearsal, &loaded).await?;
    let mut occasional = occasional_fields(rehearsal, columns, &newest).await?;
    let mut absent = columns_without_values(rehearsal, columns.to_vec(), &newest).await?;
    for file in newest {
        if absent.is_empty() {
            break;
        }
        if let Some(present) = columns_of_file(rehearsal, &file.status).await? {
            absent.retain(|column| !present.contains(column));
        } else {
            let recent: Vec<&LoadedFile> = loaded.iter().take(FILES_WITHOUT_VALUES).collect();
            absent = columns_without_values(rehearsal, absent, &recent).await?;
        }
    }
    let rare =
        occasional.extract_if(.., |name| columns.contains(name) && split_name(name).0.is_none()).collect();
    Ok(UnusedColumns { retired: [absent, occasional].concat(), rare })
}

/// Under FLATTEN_OBJECTS: those of the `columns`, and of the objects around them, that had fewer values in the files than another field
/// of their object, or fewer than half as many as another field of the record. Such a field is often missing by chance.
async fn occasional_fields(
    rehearsal: &Rehearsal<'_>,
    columns: &[String],
    files: &[&LoadedFile],
) -> Result<Vec<String>> {
    if !rehearsal.bound.plan.format.flatten_objects {
        return Ok(Vec::new());
    }
    let all_columns = rehearsal.schema.columns.iter().map(|column| column.name.clone()).collect();
    let of_columns = count_values(rehearsal, all_columns, files).await?;
    // An object counts as its fullest field. `None` is the record.
    let mut counts: HashMap<Option<&str>, i64> = HashMap::new();
    for (name, count) in &of_columns {
        for field in enclosing_objects(name).chain([name.as_str()]).map(Some).chain([None]) {
            let highest = counts.entry(field).or_default();
            *highest = (*count).max(*highest);
        }
    }
    let mut occasional = BTreeSet::new();
    for name in columns.iter().flat_map(|column| enclosing_objects(column).chain([column.as_str()])) {
        let object = split_name(name).0;
        let Some((own, fullest)) = counts.get(&Some(name)).zip(counts.get(&object)) else { continue };
        let weight = if object.is_some() { 1 } else { 2 };
        if weight * own < *fullest || *own < MIN_VALUES.min(counts[&None] / 2) {
            occasional.insert(name.to_owned());
        }
    }
    Ok(occasional.into_iter().collect())
}

/// The columns for which a loaded file has a field. `None` if the COPY can no longer read that version of it.
async fn columns_of_file(rehearsal: &Rehearsal<'_>, file: &FileStatus) -> Result<Option<Vec<String>>> {
    let Rehearsal { engine, handle, bound, metadata, schema, source, .. } = rehearsal;
    if !file.path.starts_with(&source.naming().folder) {
        return Ok(None);
    }
    let files = stream::iter([Ok(FileEntry { path: file.path.clone(), version: file.version.clone() })]);
    let group = handle.group()?;
    // It skips a file that it cannot read.
    let fields = columns_of_files(&engine.workers, &group, source, &bound.plan, &FIELD_SAMPLE, files).await?;
    let aliases = FieldOptions::from_properties(metadata.properties(), schema).aliases;
    let mut present = Vec::new();
    for column in &schema.columns {
        if aliases.names_of(&column.name).any(|name| fields.contains(name)) {
            present.push(column.name.clone());
        }
    }
    Ok(Some(present).filter(|present| !present.is_empty()))
}

/// Those of the `columns` that are NULL in all rows of the files. None, if the table has no such rows.
async fn columns_without_values(
    rehearsal: &Rehearsal<'_>,
    columns: Vec<String>,
    files: &[&LoadedFile],
) -> Result<Vec<String>> {
    let counts = count_values(rehearsal, columns, files).await?;
    Ok(counts.into_iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect())
}

/// How many values each column has in the rows of the files. Empty if the table has no such rows.
async fn count_values(
    rehearsal: &Rehearsal<'_>,
    columns: Vec<String>,
    files: &[&LoadedFile],
) -> Result<Vec<(String, i64)>> {
    if files.is_empty() || columns.is_empty() {
        return Ok(Vec::new());
    }
    let counts: Vec<String> =
        columns.iter().map(|name| format!("count({})::BIGINT", quote::name(name))).collect();
    let sql = format!(
        "SELECT {} FROM {} WHERE {} HAVING count(*) > 0",
        counts.join(", "),
        table_in_sql(rehearsal.handle, rehearsal.copy),
        rows_of(files)
    );
    let mut counted = Vec::new();
    for batch in rehearsal.query(sql).await?.iter().filter(|batch| batch.num_rows() > 0) {
        for (name, count) in columns.iter().zip(batch.columns()) {
            if let Some(count) = count.as_primitive_opt::<Int64Type>() {
                counted.push((name.clone(), count.value(0)));
            }
        }
    }
    Ok(counted)
}
