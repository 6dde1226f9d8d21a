//! Schema evolution: finds the columns that the files of a COPY have and its table lacks, or has with too narrow a type.
//!
//! Takes the files, which workers inspect.
//! This module merges the results across files and compares them with the table, matching names by the same rule as the load.
//! Returns the columns to add, without ids. Never returns a column whose name differs from another column's only in case,
//! because no table can have both.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use futures::stream::{FuturesOrdered, Stream, StreamExt, TryStreamExt};
use iceberg::spec::{Schema, TableMetadata};
use stevedore_cluster::worker_directory::WorkerDirectory;
use stevedore_proto::v1::{QuerySpec, TableTarget};
use stevedore_state::jobs;
use stevedore_state::view::ReadView;
use stevedore_tables::committer::{Evolution, check_column_name};
use stevedore_tables::file_versions::display_name;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::case_variants::number_case_variants;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::file_names::is_archive_name;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::ids::JobId;
use stevedore_types::schema::evolution::{EvolutionScope, differences};
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{merged, merged_inferred, widen};
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use super::copy_questions;
use super::plan::{CopyPlan, EvolutionPlan};
use super::spec::table_target;

/// Files per request to a worker.
const FILES_PER_REQUEST: usize = 1_000;
const REQUEST_CONCURRENCY: usize = 4;
/// The headers of larger files cost little to read in advance, compared with starting their load again.
const ON_DEMAND_BYTES: u64 = 16 << 20;
/// A longer note would be truncated.
const NOTE_BYTES: usize = 200;

/// The columns of files, merged over all of them, in order of appearance.
#[derive(Debug)]
pub struct FileColumns {
    case_sensitive: bool,
    /// The types come from the values of text files, and not from a schema.
    has_inferred_types: bool,
    /// Names that differ only in case were found in one JSON record, and get a column each.
    keeps_case_variants: bool,
    /// If the files declare their types: the id of the schema that they were compared with.
    compared_schema: Option<i32>,
    columns: Vec<(String, Option<SqlType>)>,
    index_by_name: HashMap<String, usize>,
    /// The first file with each of `columns`, by index.
    files: HashMap<usize, String>,
    /// For columns of the table, the wider types that files need, with the names of these files.
    wider: HashMap<String, Vec<(SqlType, String)>>,
}

/// A row of a worker's response.
struct FoundColumn {
    name: String,
    ty: Option<SqlType>,
    file: String,
    widens: bool,
}

fn folded(name: &str) -> String {
    name.to_lowercase()
}

impl FileColumns {
    /// Starts empty. Names that differ only in case are one column, unless the load is case-sensitive.
    pub fn new(case_sensitive: bool) -> Self {
        Self {
            case_sensitive,
            has_inferred_types: false,
            keeps_case_variants: false,
            compared_schema: None,
            columns: Vec::new(),
            index_by_name: HashMap::new(),
            files: HashMap::new(),
            wider: HashMap::new(),
        }
    }

    /// Adds a column of one file. `ty` is `None` if only NULLs were seen.
    pub fn add(&mut self, name: String, ty: Option<SqlType>) {
        let key = if self.case_sensitive || self.keeps_case_variants { name.clone() } else { folded(&name) };
        let index = *self.index_by_name.entry(key).or_insert(self.columns.len());
        match self.columns.get_mut(index) {
            Some((_, known)) if self.has_inferred_types => *known = merged_inferred(known.take(), ty),
            Some((_, known)) => *known = merged(known.take(), ty),
            None => self.columns.push((name, ty)),
        }
    }

    fn add_found(&mut self, found: FoundColumn) {
        let FoundColumn { name, ty, file, widens } = found;
        if widens {
            self.wider.entry(name).or_default().extend(ty.map(|ty| (ty, file)));
        } else {
            self.add(name, ty);
            self.files.entry(self.columns.len() - 1).or_insert(file);
        }
    }

    /// The columns to add to a schema of the table, followed by those to widen, with their new types.
    pub fn changes(&self, metadata: &TableMetadata, schema: &Schema) -> Result<Vec<Column>> {
        let table = TableSchema::from_iceberg(schema, metadata.properties())?;
        let compared = self.compared_schema.and_then(|id| metadata.schema_by_id(id));
        let mut changes = self.new_to(&table)?;
        for column in &table.columns {
            let found = self.wider.get(&column.name).into_iter().flatten().map(|(ty, _)| ty);
            // Another statement may have added the column since.
            let is_newer = compared.is_some_and(|compared| compared.field_by_id(column.id).is_none());
            let declared = self
                .index_of(&column.name)
                .filter(|_| is_newer)
                .and_then(|index| self.columns[index].1.as_ref());
            changes.extend(widened_column(metadata, column, found.chain(declared)));
        }
        Ok(changes)
    }

    /// The first file that has a new column, or needs the change of an existing column at `path`.
    pub(crate) fn file_of(&self, column: &str, old: Option<&SqlType>, path: &str) -> Option<&str> {
        let needs = |ty| differences(column, old, ty).iter().any(|change| change.path == path);
        let widening = self.wider.get(column).into_iter().flatten().find(|(ty, _)| needs(ty));
        widening.map(|(_, file)| file).or_else(|| self.files.get(&self.index_of(column)?)).map(String::as_str)
    }

    /// Whether a file has a field of this name, with or without values.
    pub fn contains(&self, name: &str) -> bool {
        self.index_of(name).is_some()
    }

    fn index_of(&self, column: &str) -> Option<usize> {
        self.index_by_name.get(column).or_else(|| self.index_by_name.get(&folded(column))).copied()
    }

    /// The columns that a table lacks. They are nullable, and are to be appended to it.
    ///
    /// # Errors
    /// Invalid input for names that differ only in case if the load is case-sensitive, and for names that no column may have.
    pub(crate) fn new_to(&self, table: &TableSchema) -> Result<Vec<Column>> {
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

/// The column with a type for values of the `found` types, if it needs one and can get it.
pub(crate) fn widened_column<'a>(
    metadata: &TableMetadata,
    column: &Column,
    found: impl IntoIterator<Item = &'a SqlType>,
) -> Option<Column> {
    let mut ty = column.ty.clone();
    found.into_iter().for_each(|found| widen(&column.ty, &mut ty, found));
    (ty != column.ty && Evolution::can_widen(metadata, column, &ty)).then(|| Column { ty, ..column.clone() })
}

/// What the workers of a load that writes the schema `written` must know about its `columns`.
pub(super) fn scope(metadata: &TableMetadata, written: &Schema, columns: &[Column]) -> EvolutionScope {
    let missing_from = |schema: &Schema| {
        let names: HashSet<String> =
            schema.as_struct().fields().iter().map(|field| folded(&field.name)).collect();
        columns.iter().filter(move |column| !names.contains(&folded(&column.name)))
    };
    let summary = metadata.current_snapshot().map(|snapshot| &snapshot.summary().additional_properties);
    let unwritten =
        missing_from(written).zip(written.highest_field_id().max(metadata.last_column_id()) + 1..);
    EvolutionScope {
        has_rows: summary.is_some_and(|summary| summary.get("total-records").is_none_or(|rows| rows != "0")),
        new: missing_from(metadata.current_schema()).map(|column| column.name.clone()).collect(),
        unwritten: unwritten.map(|(column, id)| Column { id, ..column.clone() }).collect(),
        is_unexamined: false,
    }
}

/// Whether a load starts with the table's columns, and has its files inspected only if one does not fit.
pub(crate) fn inspects_on_demand(view: &dyn ReadView, job: JobId, plan: &CopyPlan) -> Result<bool> {
    if plan.evolution.is_none() {
        return Ok(false);
    }
    let mean_bytes = jobs::job(view, job)?.map_or(0, |job| job.bytes / u64::from(job.files.max(1)));
    let first = jobs::job_files(view, job, None, 1)?.pop().map(|(_, file)| file.path).unwrap_or_default();
    Ok(is_inspected_on_demand(&plan.format, mean_bytes, &first))
}

/// Other files are inspected in advance.
fn is_inspected_on_demand(format: &FileFormat, mean_bytes: u64, first_path: &str) -> bool {
    match format.kind {
        // Change events declare types, which may be wider than any of their values. So do files with a schema.
        _ if format.change_format.is_some() => false,
        // Finding the headers of an archive's members takes a pass over all of it.
        FormatKind::Csv | FormatKind::Tsv | FormatKind::FixedWidth => {
            mean_bytes <= ON_DEMAND_BYTES || is_archive_name(&first_path.to_ascii_lowercase())
        }
        kind => kind.is_json(),
    }
}

/// Whether the slices of a job run although its files have not been inspected.
pub(crate) fn is_unexamined(view: &dyn ReadView, job: JobId, plan: &CopyPlan) -> Result<bool> {
    let known = jobs::job_columns(view, job)?;
    Ok(known.is_some_and(|known| known.rounds == 0 && known.columns.is_empty())
        && inspects_on_demand(view, job, plan)?)
}

/// Describes how `columns` change a table. `file_of` takes the arguments of [`FileColumns::file_of`].
pub(crate) fn change_notes<'a>(
    table: &TableSchema,
    columns: &[Column],
    file_of: impl Fn(&str, Option<&SqlType>, &str) -> &'a str,
) -> Vec<Note> {
    let mut by_file: BTreeMap<&str, Vec<Note>> = BTreeMap::new();
    for column in columns {
        let old = table.column(&column.name).map(|old| &old.ty);
        for change in differences(&column.name, old, &column.ty) {
            let (file, change) = (file_of(&column.name, old, &change.path), change.to_string());
            let notes = by_file.entry(file).or_default();
            match notes.last_mut().filter(|note| note.text.len() + change.len() < NOTE_BYTES) {
                Some(note) => note.text += &format!(", {change}"),
                None => notes.push(Note::new(
                    Diagnostic::from(Code::SCHEMA_CHANGED).with_file(file),
                    format!("the schema changed: {change}"),
                )),
            }
        }
    }
    by_file
        .into_iter()
        .flat_map(|(file, notes)| notes.into_iter().map(move |note| note.naming_file(display_name(file))))
        .collect()
}

/// How files are inspected.
#[derive(Debug, Clone, Default)]
pub struct Inspection {
    /// With a table, files that are unrelated to it are ignored, and wider types are found for its columns.
    pub(crate) table: Option<TableTarget>,
    pub(crate) schema_id: i32,
    /// A file that its store does not deliver causes an error within seconds.
    pub(crate) fails_fast: bool,
}

impl Inspection {
    /// Compares the files with a schema of the table.
    pub fn against(metadata: &TableMetadata, schema: &Schema) -> Result<Self> {
        let table = table_target(metadata, schema, &[], "", &[])?;
        Ok(Self { table: Some(table), schema_id: schema.schema_id(), fails_fast: false })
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
    inspect_files(workers, group, source, plan, evolution, files, &Inspection::default()).await
}

/// Like [`columns_of_files`].
pub async fn inspect_files(
    workers: &Arc<WorkerDirectory>,
    group: &WorkerGroup,
    source: &ResolvedSource,
    plan: &CopyPlan,
    evolution: &EvolutionPlan,
    files: impl Stream<Item = Result<FileEntry>> + Send,
    inspection: &Inspection,
) -> Result<FileColumns> {
    let has_bytes = |file: &FileEntry| std::future::ready(file.version.size > 0);
    let chunks = files.try_filter(has_bytes).try_chunks(FILES_PER_REQUEST);
    let mut chunks = std::pin::pin!(chunks);
    let mut columns = FileColumns::new(plan.case_sensitive);
    columns.has_inferred_types = plan.format.kind.is_text() && plan.format.change_format.is_none();
    // A worker has already merged the spellings that never occur in the same record.
    columns.keeps_case_variants = plan.format.kind.is_json() && !plan.case_sensitive;
    columns.compared_schema =
        (inspection.table.is_some() && !plan.format.kind.is_text()).then_some(inspection.schema_id);
    let mut asked = FuturesOrdered::new();
    loop {
        while asked.len() < REQUEST_CONCURRENCY
            && let Some(files) = chunks.next().await
        {
            let files = files.map_err(|error| error.1)?;
            let mut question = copy_questions::file_columns(source, plan, evolution, &files)?;
            if let Some(check) = &mut question.check {
                check.target.clone_from(&inspection.table);
                check.copy.iter_mut().for_each(|copy| copy.skips_unreadable = inspection.fails_fast);
            }
            asked.push_back(ask(Arc::clone(workers), group, question));
        }
        let Some(found) = asked.next().await else { break };
        found?.into_iter().for_each(|found| columns.add_found(found));
    }
    Ok(columns)
}

async fn ask(
    workers: Arc<WorkerDirectory>,
    group: &WorkerGroup,
    question: QuerySpec,
) -> Result<Vec<FoundColumn>> {
    let (_, batches) = workers.run(group, &question).await?;
    let batches: Vec<RecordBatch> = batches.try_collect().await?;
    let mut columns = Vec::new();
    for batch in &batches {
        let unexpected = || Error::internal("a worker returned the columns of files in an unexpected format");
        let texts = |column| {
            batch
                .columns()
                .get(column)
                .and_then(|column: &ArrayRef| column.as_string_opt::<i32>())
                .ok_or_else(unexpected)
        };
        let (names, types, files) = (texts(0)?, texts(1)?, texts(2)?);
        let widens =
            batch.columns().get(3).and_then(|column| column.as_boolean_opt()).ok_or_else(unexpected)?;
        for row in 0..batch.num_rows() {
            let ty = types.is_valid(row).then(|| SqlType::parse(types.value(row))).transpose()?;
            columns.push(FoundColumn {
                name: names.value(row).to_owned(),
                ty,
                file: files.value(row).to_owned(),
                widens: widens.value(row),
            });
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
    fn only_json_archives_and_small_files_with_headers_are_inspected_on_demand() {
        for (kind, mean_bytes, path, expected) in [
            (FormatKind::Ndjson, 1 << 30, "a.json", true),
            (FormatKind::Csv, 5_000, "a.csv", true),
            (FormatKind::Tsv, 5_000, "a.tsv", true),
            (FormatKind::Csv, 1 << 30, "a.csv.gz", false),
            (FormatKind::Csv, 1 << 30, "A.ZIP", true),
            (FormatKind::Csv, 1 << 30, "a.tar.zst", true),
            (FormatKind::Xlsx, 5_000, "a.xlsx", false),
            (FormatKind::Parquet, 5_000, "a.parquet", false),
        ] {
            assert_eq!(
                is_inspected_on_demand(&FileFormat::defaults(kind), mean_bytes, path),
                expected,
                "{path}"
            );
        }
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
