//! Schema evolution: finds the columns that the files of a COPY have and its table lacks.
//!
//! Takes the files and the sampling limits. A worker inspects all files that have a schema, and a sample of the others.
//! This module merges the results across files and compares them with the table, matching names by the same rule as the load.
//! Returns the columns to add, without ids. Never returns a column whose name differs from another column's only in case,
//! because no table can have both.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use futures::stream::{FuturesOrdered, Stream, StreamExt, TryStreamExt};
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_proto::v1::QuerySpec;
use stevedore_tables::committer::check_column_name;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::case_variants::number_case_variants;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::merged_type::merged;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::copy_questions;
use super::plan::{CopyPlan, EvolutionPlan};

/// Files per request to a worker.
const FILES_PER_REQUEST: usize = 1_000;
const REQUEST_CONCURRENCY: usize = 4;

/// The columns of files, merged over all of them, in order of appearance.
#[derive(Debug)]
pub struct FileColumns {
    case_sensitive: bool,
    /// Names that differ only in case were found in one JSON record, and get a column each.
    keeps_case_variants: bool,
    columns: Vec<(String, Option<SqlType>)>,
    index_by_name: HashMap<String, usize>,
}

fn folded(name: &str) -> String {
    name.to_lowercase()
}

impl FileColumns {
    /// Starts empty. Names that differ only in case are one column, unless the load is case-sensitive.
    pub fn new(case_sensitive: bool) -> Self {
        Self {
            case_sensitive,
            keeps_case_variants: false,
            columns: Vec::new(),
            index_by_name: HashMap::new(),
        }
    }

    /// Adds a column of one file. `ty` is `None` if only NULLs were seen.
    pub fn add(&mut self, name: String, ty: Option<SqlType>) {
        let key = if self.case_sensitive || self.keeps_case_variants { name.clone() } else { folded(&name) };
        let index = *self.index_by_name.entry(key).or_insert(self.columns.len());
        match self.columns.get_mut(index) {
            Some((_, known)) => *known = merged(known.take(), ty),
            None => self.columns.push((name, ty)),
        }
    }

    /// The columns that a table lacks. They are nullable, and are to be appended to it.
    ///
    /// # Errors
    /// Invalid input for names that differ only in case if the load is case-sensitive, and for names that no column may have.
    pub fn new_to(&self, table: &TableSchema) -> Result<Vec<Column>> {
        let mut columns = self.columns.clone();
        if self.keeps_case_variants {
            let known: Vec<&str> = table.columns.iter().map(|column| column.name.as_str()).collect();
            number_case_variants(columns.iter_mut().map(|(name, _)| name), &known);
        }
        // Maps each case-folded name to its original spelling and its origin.
        let mut names: HashMap<String, (&str, &str)> = table
            .columns
            .iter()
            .map(|column| (folded(&column.name), (column.name.as_str(), "the table")))
            .collect();
        let mut new = Vec::new();
        for (name, ty) in &columns {
            match names.get(&folded(name)) {
                None => {
                    check_column_name(name)?;
                    names.insert(folded(name), (name, "the files"));
                    new.push(Column {
                        id: 0,
                        name: name.clone(),
                        ty: ty.clone().unwrap_or(SqlType::String),
                        nullable: true,
                        default: None,
                        comment: None,
                    });
                }
                Some((other, _)) if other == name || !self.case_sensitive => {}
                Some((other, whose)) => {
                    return Err(Error::invalid(format!(
                        "column '{name}' of the files differs from column '{other}' of {whose} only in case, \
                         and a table cannot have both"
                    ))
                    .hint("COLUMN_MATCH_MODE = CASE_INSENSITIVE loads both into one column"));
                }
            }
        }
        Ok(new)
    }
}

/// Asks the workers of a group to inspect files.
///
/// # Errors
/// Unavailable if there is no worker; a column type that has no SQL equivalent, with the file's name. Unreadable files are left
/// for the load to report.
pub async fn columns_of_files(
    workers: &Arc<WorkerDirectory>,
    group: &WorkerGroup,
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    files: impl Stream<Item = Result<FileEntry>> + Send,
) -> Result<FileColumns> {
    inspect_files(workers, group, source, plan, evolution, files, false).await
}

/// Like [`columns_of_files`]. With `fails_fast`, a file that its store does not deliver causes an error within seconds.
pub(crate) async fn inspect_files(
    workers: &Arc<WorkerDirectory>,
    group: &WorkerGroup,
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    files: impl Stream<Item = Result<FileEntry>> + Send,
    fails_fast: bool,
) -> Result<FileColumns> {
    // The record limit of a sample applies to all of its files together.
    let (max, at_once) = match plan.format.kind.is_json() {
        true => (evolution.sample_files as usize, evolution.sample_files as usize),
        false => (usize::MAX, FILES_PER_REQUEST),
    };
    let has_bytes = |file: &FileEntry| std::future::ready(file.version.size > 0);
    let chunks = files.try_filter(has_bytes).take(max).try_chunks(at_once.max(1));
    let mut chunks = std::pin::pin!(chunks);
    let mut columns = FileColumns::new(plan.case_sensitive);
    // A single worker sees the whole sample, and has already merged the spellings that never occur in the same record.
    columns.keeps_case_variants = plan.format.kind.is_json() && !plan.case_sensitive;
    let mut asked = FuturesOrdered::new();
    loop {
        while asked.len() < REQUEST_CONCURRENCY
            && let Some(files) = chunks.next().await
        {
            let files = files.map_err(|error| error.1)?;
            let mut question = copy_questions::file_columns(source, plan, evolution, &files)?;
            if let Some(copy) = question.check.as_mut().and_then(|check| check.copy.as_mut()) {
                copy.skips_unreadable = fails_fast;
            }
            asked.push_back(ask(Arc::clone(workers), group, question));
        }
        let Some(found) = asked.next().await else { break };
        for (name, ty) in found? {
            columns.add(name, ty);
        }
    }
    Ok(columns)
}

async fn ask(
    workers: Arc<WorkerDirectory>,
    group: &WorkerGroup,
    question: QuerySpec,
) -> Result<Vec<(String, Option<SqlType>)>> {
    let (_, batches) = workers.run(group, &question).await?;
    let batches: Vec<RecordBatch> = batches.try_collect().await?;
    let mut columns = Vec::new();
    for batch in &batches {
        let texts = |column: usize| {
            let texts = batch.columns().get(column).and_then(|column| column.as_string_opt::<i32>());
            texts.ok_or_else(|| {
                Error::internal("a worker returned the columns of files in an unexpected format")
            })
        };
        let (names, types) = (texts(0)?, texts(1)?);
        for row in 0..batch.num_rows() {
            let ty = types.is_valid(row).then(|| SqlType::parse(types.value(row))).transpose()?;
            columns.push((names.value(row).to_owned(), ty));
        }
    }
    Ok(columns)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn table(names: &[&str]) -> TableSchema {
        let column = |name: &&str| Column {
            id: 1,
            name: (*name).to_owned(),
            ty: SqlType::Int32,
            nullable: true,
            default: None,
            comment: None,
        };
        TableSchema { columns: names.iter().map(column).collect() }
    }

    fn found(case_sensitive: bool, columns: &[(&str, Option<&str>)]) -> FileColumns {
        let mut all = FileColumns::new(case_sensitive);
        for (name, ty) in columns {
            all.add((*name).to_owned(), ty.map(|ty| SqlType::parse(ty).unwrap()));
        }
        all
    }

    fn new(columns: &FileColumns, names: &[&str]) -> Vec<String> {
        let new = columns.new_to(&table(names)).unwrap();
        assert!(new.iter().all(|column| column.nullable && column.id == 0));
        new.into_iter().map(|column| format!("{} {}", column.name, column.ty)).collect()
    }

    #[test]
    fn new_columns_keep_their_order_and_get_a_common_type() {
        let columns = found(
            false,
            &[
                ("id", Some("BIGINT")),
                ("n", Some("BIGINT")),
                ("only_null", None),
                ("v", Some("BOOLEAN")),
                ("n", Some("DOUBLE")),
                ("v", Some("BIGINT")),
                ("deep", Some("VARIANT")),
                ("deep", Some("VARCHAR")),
                ("late", None),
                ("late", Some("DATE")),
            ],
        );
        let expected = ["n DOUBLE", "only_null VARCHAR", "v VARCHAR", "deep VARIANT", "late DATE"];
        assert_eq!(new(&columns, &["id"]), expected);
        assert_eq!(new(&columns, &["id", "N", "deep"]), ["only_null VARCHAR", "v VARCHAR", "late DATE"]);
    }

    #[test]
    fn names_merge_across_case_unless_the_load_is_case_sensitive() {
        let names =
            [("ID", Some("INT")), ("Größe", Some("INT")), ("GRÖSSE", Some("INT")), ("größe", Some("DOUBLE"))];
        assert_eq!(new(&found(false, &names), &["id"]), ["Größe DOUBLE", "GRÖSSE INT"]);
        let error = found(true, &names).new_to(&table(&["id"])).unwrap_err().to_string();
        assert!(error.contains("column 'ID' of the files differs from column 'id' of the table"), "{error}");
        let error = found(true, &names).new_to(&table(&["ID"])).unwrap_err().to_string();
        assert!(error.contains("'größe' of the files differs from column 'Größe' of the files"), "{error}");
        assert_eq!(new(&found(true, &[("ID", None), ("x", None)]), &["ID"]), ["x VARCHAR"]);
    }
}
