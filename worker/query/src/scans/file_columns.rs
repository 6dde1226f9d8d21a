//! Columns that describe the source file of a row: `metadata$…` and Hive partition columns.
//!
//! Most have one value per file, so a condition on only these columns can prune files ([`wanted_files`]).

use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchOptions, StringArray, TimestampMicrosecondArray,
    new_null_array,
};
use arrow::datatypes::SchemaRef;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use stevedore_decode::spec::{CastOptions, Member};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::hive_partitions::{HivePartitionColumn, HivePartitionValues};
use super::stage_scan::StageFile;

/// A `metadata$…` column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metadata {
    Filename,
    RowNumber,
    LastModified,
    StartScanTime,
    SheetName,
}

impl Metadata {
    pub const ALL: [(&'static str, Self); 5] = [
        ("metadata$filename", Self::Filename),
        ("metadata$file_row_number", Self::RowNumber),
        ("metadata$file_last_modified", Self::LastModified),
        ("metadata$start_scan_time", Self::StartScanTime),
        ("metadata$sheet_name", Self::SheetName),
    ];

    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, metadata)| *metadata)
    }

    pub(crate) fn sql_type(self) -> SqlType {
        match self {
            Self::Filename | Self::SheetName => SqlType::String,
            Self::RowNumber => SqlType::Int64,
            Self::LastModified | Self::StartScanTime => SqlType::Timestamp,
        }
    }

    /// The values for some rows.
    pub(crate) fn values(
        self,
        file: &StageFile,
        member: Option<&Member>,
        rows: &[u64],
        scan_start_us: i64,
    ) -> ArrayRef {
        let times = |us: i64| -> ArrayRef {
            Arc::new(TimestampMicrosecondArray::from_value(us, rows.len()).with_timezone("UTC"))
        };
        match self {
            Self::Filename => Arc::new(StringArray::new_repeated(&file.name, rows.len())),
            Self::RowNumber => Arc::new(Int64Array::from_iter_values(
                rows.iter().map(|row| i64::try_from(*row).unwrap_or(i64::MAX)),
            )),
            // Not every store reports it.
            Self::LastModified if file.last_modified_ms == 0 => {
                let times = TimestampMicrosecondArray::new_null(rows.len());
                Arc::new(times.with_timezone("UTC"))
            }
            Self::LastModified => times(file.last_modified_ms.saturating_mul(1000)),
            Self::StartScanTime => times(scan_start_us),
            Self::SheetName => Arc::new(StringArray::from_iter(std::iter::repeat_n(
                member.and_then(Member::sheet),
                rows.len(),
            ))),
        }
    }
}

/// A column that describes the source file of a row.
#[derive(Debug, Clone)]
pub enum FileColumn {
    Metadata(Metadata),
    Folder(HivePartitionColumn),
}

impl FileColumn {
    pub fn sql_type(&self) -> SqlType {
        match self {
            Self::Metadata(metadata) => metadata.sql_type(),
            Self::Folder(column) => column.ty.clone(),
        }
    }

    /// Returns the values for the given row numbers of a file.
    pub fn values(
        &self,
        file: &StageFile,
        member: Option<&Member>,
        rows: &[u64],
        scan_start_us: i64,
        cast: &CastOptions,
    ) -> Result<HivePartitionValues> {
        match self {
            Self::Metadata(metadata) => {
                Ok(HivePartitionValues::Present(metadata.values(file, member, rows, scan_start_us)))
            }
            Self::Folder(column) => column.values(file, rows.len(), cast),
        }
    }

    pub fn is_constant_in_batch(&self) -> bool {
        !matches!(self, Self::Metadata(Metadata::RowNumber))
    }

    /// Whether all rows of a file have the same value.
    fn is_of_file(&self) -> bool {
        !matches!(self, Self::Metadata(Metadata::RowNumber | Metadata::StartScanTime | Metadata::SheetName))
    }

    /// Returns one value per file, or `None` if the value varies within a file or cannot be cast.
    fn of_files(&self, files: &[Arc<StageFile>], cast: &CastOptions) -> Option<ArrayRef> {
        match self {
            Self::Metadata(Metadata::Filename) => {
                Some(Arc::new(StringArray::from_iter_values(files.iter().map(|file| file.name.as_str()))))
            }
            Self::Metadata(Metadata::LastModified) => {
                let time = |file: &Arc<StageFile>| {
                    (file.last_modified_ms != 0).then_some(file.last_modified_ms.saturating_mul(1000))
                };
                let times: TimestampMicrosecondArray = files.iter().map(time).collect();
                Some(Arc::new(times.with_timezone("UTC")))
            }
            Self::Metadata(Metadata::RowNumber | Metadata::StartScanTime | Metadata::SheetName) => None,
            Self::Folder(column) => column.of_files(files, cast),
        }
    }
}

/// Evaluates the parts of a condition that reference only file columns, and returns whether each file may have matching rows.
/// Returns `None` if there is no such part or it cannot be evaluated here. `columns` gives the index of each file column in
/// `schema`.
pub fn wanted_files(
    condition: &Arc<dyn PhysicalExpr>,
    schema: &SchemaRef,
    columns: &[(usize, &FileColumn)],
    files: &[Arc<StageFile>],
    cast: &CastOptions,
) -> Option<Vec<bool>> {
    let parts: Vec<_> = split_conjunction(condition)
        .into_iter()
        .filter(|part| {
            let used = collect_columns(part);
            let of_file = |index: usize| {
                columns.iter().any(|(position, column)| *position == index && column.is_of_file())
            };
            !used.is_empty() && !is_volatile(part) && used.iter().all(|column| of_file(column.index()))
        })
        .collect();
    if parts.is_empty() {
        return None;
    }
    let mut arrays: Vec<ArrayRef> =
        schema.fields().iter().map(|field| new_null_array(field.data_type(), files.len())).collect();
    let used: Vec<usize> = parts.iter().flat_map(|part| collect_columns(part)).map(|c| c.index()).collect();
    for (position, column) in columns.iter().filter(|(position, _)| used.contains(position)) {
        *arrays.get_mut(*position)? = column.of_files(files, cast)?;
    }
    let options = RecordBatchOptions::new().with_row_count(Some(files.len()));
    let batch = RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options).ok()?;
    let mut wanted = vec![true; files.len()];
    for part in parts {
        let holds = part.evaluate(&batch).ok()?.into_array(files.len()).ok()?;
        let holds = holds.as_boolean_opt()?;
        for (wanted, holds) in wanted.iter_mut().zip(holds) {
            *wanted &= holds == Some(true);
        }
    }
    Some(wanted)
}
