//! Schema inference for files, and Parquet file inspection.
//!
//! Takes a stage scan. Returns the columns and their types, merged over all files, along with the files that contain each; or a
//! summary of a Parquet footer. Parquet schemas come from footers. Text schemas come from the first records of each file, read
//! as a load would read them (decompressed, in their charset). `columns` merges schemas, `text` infers the type of a text
//! field, and `json` that of a JSON value.
//!
//! Never reads more of a text file than its first records need, and never infers a type that would change a value (`007` is a
//! string). Errors name the file that cannot be read.

mod changes;
mod column_type;
mod columns;
mod detection;
mod evidence;
pub mod evolution;
mod headers;
mod heads;
pub mod json;
mod nesting;
mod postgres_arrays;
mod prefetch;
mod sampling;
mod text;
mod value_samples;
mod wider_types;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray};
use column_type::ColumnType;
pub use columns::InferredColumn;
use columns::{FileColumn, Merge};
pub use detection::detect_all;
pub use detection::detect_failed_file;
pub use detection::{FileDetection, FormatDetection};
use futures::{StreamExt, TryStreamExt};
use prefetch::{Prefetched, prefetch};
use sampling::text_columns;
use stevedore_decode::binding::Contract;
use stevedore_decode::columns_in_sql;
use stevedore_decode::spec::DecodeSpec;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::case_variants::number_case_variants;
use stevedore_types::drift;

use evolution::{Collector, EvolvingTable, FoundColumn};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::flattening::FlatColumns;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};
use text::Matching;
pub use value_samples::sample_values;
use wider_types::WiderTypes;

use crate::read::{WorkerResources, declared_columns, is_fault_of_file, parquet_footer, read_file};

/// The number of files examined concurrently.
const FILE_CONCURRENCY: usize = 8;
/// The same for Parquet files, of which only the footers are read.
const FOOTER_CONCURRENCY: usize = 64;
/// The maximum number of records decoded in one batch.
const BATCH_RECORDS: usize = 1000;

fn concurrency(format: &FileFormat, files: &[FileTask]) -> usize {
    match format.kind {
        // A workbook is held in memory as a whole.
        FormatKind::Xlsx => 1,
        // So is a Parquet file that cannot be read in ranges.
        FormatKind::Parquet if files.iter().all(|task| !task.etag.is_empty()) => FOOTER_CONCURRENCY,
        _ => FILE_CONCURRENCY,
    }
}

/// A summary of a Parquet file's footer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParquetInfo {
    /// The writer, if the file records it.
    pub created_by: Option<String>,
    /// The number of leaf columns.
    pub num_columns: u64,
    pub num_rows: u64,
    pub num_row_groups: u64,
    /// The footer size in bytes.
    pub serialized_size: u64,
    /// The stored size of the largest row group, in bytes.
    pub max_row_groups_size_compressed: u64,
    /// The decompressed size of the largest row group, in bytes.
    pub max_row_groups_size_uncompressed: u64,
}

/// Infers the columns of files, merged in order of appearance. Text files are sampled up to `max_records` each. Names that
/// differ only in case are one column, unless `case_sensitive` is set or they occur in the same file. Two such keys in one JSON
/// record are numbered, as in a CSV header.
///
/// # Errors
/// Fails, naming the file, if one cannot be read.
pub async fn infer_columns(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    resources: &WorkerResources,
) -> Result<Vec<InferredColumn>> {
    infer_columns_for(&FlatColumns::default(), files, store, format, case_sensitive, max_records, resources)
        .await
}

/// Like [`infer_columns`]. Under FLATTEN_OBJECTS, the `table` decides about the objects that it knows.
pub async fn infer_columns_for(
    table: &FlatColumns,
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    resources: &WorkerResources,
) -> Result<Vec<InferredColumn>> {
    let mut merge = merge_files(files, store, format, case_sensitive, max_records, resources).await?;
    merge.flatten(format, table);
    let mut columns = merge.finish();
    if format.kind.is_json() && !case_sensitive {
        number_case_variants(columns.iter_mut().map(|column| &mut column.name), &[]);
    }
    Ok(columns)
}

/// Like [`infer_columns`], with all that the values show.
pub async fn profile_files(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    resources: &WorkerResources,
) -> Result<drift::SampleProfile> {
    let mut merge = merge_files(files, store, format, case_sensitive, max_records, resources).await?;
    merge.flatten(format, &FlatColumns::default());
    let spans = merge.spans();
    let mut profile = merge.profile();
    value_samples::add_changing_values(&mut profile, &spans, files, store, format, resources).await?;
    if format.kind.is_json() && !case_sensitive {
        number_case_variants(profile.fields.iter_mut().map(|field| &mut field.name), &[]);
    }
    Ok(profile)
}

async fn merge_files(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    resources: &WorkerResources,
) -> Result<Merge> {
    let mut merge = Merge::new(format.is_positional(), case_sensitive);
    let mut found = prefetch(files, store, resources)
        .map(|file| async move {
            let Prefetched { task, store, .. } = &file;
            let depth = Depth { records: max_records, finds_times: true, table: None };
            let found = columns_of(task, store, format, case_sensitive, depth, resources).await;
            Ok::<_, Error>((found.map_err(|error| error.in_file(&task.name))?, task.name.clone()))
        })
        .buffered(concurrency(format, files));
    while let Some((samples, name)) = found.try_next().await? {
        for sample in samples {
            merge.add(&sample.name(&name), sample.columns);
        }
        merge.end_file();
    }
    Ok(merge)
}

/// Returns the column names of files in order of appearance, each with a common type for all readable files, or none if only
/// NULLs were seen. CSV and TSV columns come from the headers and are all VARCHAR. Up to `max_records` of each JSON file are
/// examined. Unreadable files are skipped; the load handles their errors.
///
/// # Errors
/// Fails if the store is unreachable, or if a file (which is named) has a column with no SQL type.
pub async fn columns_in_order(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    resources: &WorkerResources,
) -> Result<Vec<(String, Option<SqlType>)>> {
    let found = columns_for_table(files, store, format, case_sensitive, max_records, None, resources).await?;
    Ok(found.into_iter().map(|column| (column.name, column.ty)).collect())
}

/// Like [`columns_in_order`], and compares the files with a table.
pub async fn columns_for_table(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    max_records: usize,
    table: Option<&EvolvingTable>,
    resources: &WorkerResources,
) -> Result<Vec<FoundColumn>> {
    let mut collector = Collector::new(table, format, case_sensitive);
    let types = table.map(|table| WiderTypes::of(table, format));
    let depth = Depth { records: max_records.max(1), finds_times: table.is_some(), table: types.as_ref() };
    let mut found = prefetch(files, store, resources)
        .map(|file| async move {
            let Prefetched { task, store, .. } = &file;
            let found = match format.kind.is_delimited() {
                true => header_columns(task, store, format, case_sensitive, depth, resources).await,
                false => columns_of(task, store, format, case_sensitive, depth, resources).await,
            };
            (found, task.name.clone())
        })
        .buffered(concurrency(format, files));
    while let Some((found, name)) = found.next().await {
        match found {
            Ok(samples) => samples.into_iter().for_each(|sample| collector.add(&name, sample)),
            Err(error) if is_fault_of_file(&error) && error.kind() != ErrorKind::Unsupported => {
                tracing::debug!(file = name, %error, "cannot infer columns from a file");
            }
            Err(error) => return Err(error.in_file(&name)),
        }
    }
    collector.finish()
}

/// The fields of a whole file, with the types that a table would give them.
pub async fn profile_fields(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    contract: &Contract,
    resources: &WorkerResources,
) -> Result<Vec<drift::Field>> {
    let table = WiderTypes::default();
    let depth = Depth { records: usize::MAX, finds_times: true, table: Some(&table) };
    let mut merge = Merge::new(format.is_positional(), case_sensitive);
    for sample in columns_of(task, store, format, case_sensitive, depth, resources).await? {
        merge.add(&task.name, sample.columns);
    }
    merge.flatten(format, &contract.flat_columns(format.kind));
    Ok(merge.profile().fields)
}

/// How closely one text file is examined.
#[derive(Debug, Clone, Copy)]
struct Depth<'a> {
    records: usize,
    /// Whether to infer dates and timestamps from JSON strings.
    finds_times: bool,
    /// For schema evolution, the columns that values may widen.
    table: Option<&'a WiderTypes>,
}

/// The result of sampling one file.
struct FileSample {
    columns: Vec<FileColumn>,
    /// The label of the archive member that was sampled.
    member: Option<String>,
    /// The columns of the table that the sampled values do not fit, with types that they do.
    wider: Vec<(String, SqlType)>,
}

impl FileSample {
    fn name(&self, file: &str) -> String {
        let path = self.member.as_deref().and_then(|label| label.split_once('\'')?.1.strip_suffix('\''));
        member_name(file, path)
    }
}

/// Separates the name of an archive from the path of a member, as in JAR URLs.
const MEMBER_SEPARATOR: &str = "!/";

fn member_name(file: &str, member: Option<&str>) -> String {
    member.map_or_else(|| file.to_owned(), |member| format!("{file}{MEMBER_SEPARATOR}{member}"))
}

async fn columns_of(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    depth: Depth<'_>,
    resources: &WorkerResources,
) -> Result<Vec<FileSample>> {
    if format.kind.is_text() {
        return text_columns(task, store, format, case_sensitive, depth, resources).await;
    }
    let declared = declared_columns(task, store, format, resources).await?;
    let mut columns = Vec::new();
    for ((name, ty, nullable), column) in columns_in_sql(&declared)?.into_iter().zip(&declared) {
        let known = column.known_type()?;
        // A change file declares its types, so a new column of the null type would be VARCHAR. It waits for a file with values.
        let is_hidden = known.is_none()
            && format.kind == FormatKind::Parquet
            && format.change_format.is_some()
            && depth.table.is_some_and(|table| table.needs_type(&name));
        if !is_hidden {
            columns.push(FileColumn { name, ty: ColumnType::with_relaxed(ty, known), nullable });
        }
    }
    Ok(vec![FileSample { columns, member: None, wider: Vec::new() }])
}

/// The columns named by the header of a CSV or TSV file, or of each member of an archive; none if the file is empty.
async fn header_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    depth: Depth<'_>,
    resources: &WorkerResources,
) -> Result<Vec<FileSample>> {
    let column = |name: String| FileColumn { ty: header_type(&name, format).into(), name, nullable: true };
    let table = depth.table;
    let (names, is_archive) = first_header(task, store, format, case_sensitive, resources).await?;
    if table.is_some_and(|table| is_archive || names.iter().any(|name| table.needs_type(name))) {
        return text_columns(task, store, format, case_sensitive, depth, resources).await;
    }
    if !is_archive && table.is_none_or(WiderTypes::is_empty) {
        let columns = names.into_iter().map(column).collect();
        return Ok(vec![FileSample { columns, member: None, wider: Vec::new() }]);
    }
    let depth = Depth { records: BATCH_RECORDS, finds_times: false, table };
    let samples = text_columns(task, store, format, case_sensitive, depth, resources).await?;
    let as_strings = |sample: FileSample| FileSample {
        columns: sample.columns.into_iter().map(|found| column(found.name)).collect(),
        ..sample
    };
    Ok(samples.into_iter().map(as_strings).collect())
}

/// The type of a CSV or TSV field if its values are not examined.
pub fn header_type(name: &str, format: &FileFormat) -> SqlType {
    format.change_format.and_then(|_| stevedore_decode::changes::field_type(name)).unwrap_or(SqlType::String)
}

/// The column names in the header of a CSV or TSV file; none if the file is empty.
///
/// # Errors
/// The file or its header cannot be read.
pub async fn header_names(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    resources: &WorkerResources,
) -> Result<Vec<String>> {
    Ok(first_header(task, store, format, case_sensitive, resources).await?.0)
}

/// The flag is true for an archive, whose other members may have other headers.
async fn first_header(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    resources: &WorkerResources,
) -> Result<(Vec<String>, bool)> {
    let mut spec = DecodeSpec::new(format.clone(), Vec::new());
    (spec.raw_records, spec.batch_rows, spec.records_per_member) = (true, 1, Some(1));
    // Dropping the stream stops the read.
    let mut batches = read_file(task.clone(), store.clone(), Arc::new(spec), resources.clone());
    while let Some(batch) = batches.try_next().await? {
        if let Some(record) = batch.batch.column(0).as_list::<i32>().iter().flatten().next() {
            let header = field_strings(record);
            let mut columns = text::columns(&header, &[], Matching::ByName { case_sensitive });
            if format.change_format.is_some() {
                changes::DeclaredTypes::default().apply(format, &header, &mut columns)?;
            }
            let is_archive = sampling::member_of(&batch, format).is_some();
            return Ok((columns.into_iter().map(|column| column.name).collect(), is_archive));
        }
    }
    Ok((Vec::new(), false))
}

/// The fields of a record as strings. NULL becomes the empty string.
fn field_strings(record: ArrayRef) -> Vec<String> {
    record.as_string::<i32>().iter().map(|text| text.unwrap_or_default().to_owned()).collect()
}

/// Summarizes the footer of a Parquet file.
///
/// # Errors
/// The file cannot be read, or is not a Parquet file.
pub async fn inspect_parquet(
    task: &FileTask,
    store: &Store,
    resources: &WorkerResources,
) -> Result<ParquetInfo> {
    let (metadata, serialized_size) =
        parquet_footer(task, store, resources).await.map_err(|error| error.in_file(&task.name))?;
    let file = metadata.file_metadata();
    let largest = |size: &dyn Fn(usize) -> i64| {
        (0..metadata.num_row_groups()).map(size).max().unwrap_or_default().unsigned_abs()
    };
    Ok(ParquetInfo {
        created_by: file.created_by().map(str::to_owned),
        num_columns: file.schema_descr().num_columns() as u64,
        num_rows: file.num_rows().unsigned_abs(),
        num_row_groups: metadata.num_row_groups() as u64,
        serialized_size,
        max_row_groups_size_compressed: largest(&|group| metadata.row_group(group).compressed_size()),
        max_row_groups_size_uncompressed: largest(&|group| metadata.row_group(group).total_byte_size()),
    })
}

/// The number of fields in the first record of the first CSV or TSV file that has a record. Unreadable files are skipped.
pub async fn first_record_fields(
    files: &[FileTask],
    store: &Store,
    format: &FileFormat,
    resources: &WorkerResources,
) -> Option<usize> {
    let mut spec = DecodeSpec::new(format.clone(), Vec::new());
    (spec.raw_records, spec.batch_rows, spec.records_per_member) = (true, 1, Some(1));
    let spec = Arc::new(spec);
    for task in files.iter().filter(|task| task.size > 0).take(FILE_CONCURRENCY) {
        // Dropping the stream stops the read.
        let whole = FileTask { range_start: 0, range_end: 0, lines_before: 0, ..task.clone() };
        let mut batches = read_file(whole, store.clone(), Arc::clone(&spec), resources.clone());
        while let Some(Ok(batch)) = batches.next().await {
            if let Some(record) = batch.batch.column(0).as_list::<i32>().iter().flatten().next() {
                return Some(record.len());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests;
