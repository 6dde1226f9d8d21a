//! The position delete files that workers write, and an index of a snapshot's delete files.
//!
//! A worker's delete file lists all deleted rows of one data file, and supersedes that file's earlier delete files.

use std::collections::HashMap;

use iceberg::metadata_columns::RESERVED_FIELD_ID_DELETE_FILE_PATH;
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, Summary, TableMetadata,
};
use serde::{Deserialize, Serialize};
use stevedore_types::{Error, Result};

use crate::table_file::TableFile;

/// A data file is worth rewriting once more than one in this many rows is deleted.
pub const ROWS_PER_DELETE: u64 = 10;

/// A delete file as a worker reports it, among its data files. The commit adds the partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReportedDeletes {
    /// The location of the data file. [`is_reported`] needs this field to come first.
    pub deletes_from: String,
    pub file_path: String,
    pub record_count: u64,
    pub file_size_in_bytes: u64,
}

/// Whether the JSON of a reported file is that of a [`ReportedDeletes`].
pub fn is_reported(json: &str) -> bool {
    json.starts_with("{\"deletes_from\":")
}

impl ReportedDeletes {
    pub fn to_json(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|e| Error::internal(format!("reporting a delete file: {e}")))
    }

    pub fn from_json(json: &str) -> Result<Self> {
        serde_json::from_str(json)
            .map_err(|e| Error::internal(format!("reading a reported delete file: {e}")))
    }

    /// The form for a manifest. Older engines find the data file only by the equal path bounds.
    pub fn for_manifest(&self, data: &TableFile) -> Result<DataFile> {
        let bounds = HashMap::from([(RESERVED_FIELD_ID_DELETE_FILE_PATH, Datum::string(&self.deletes_from))]);
        DataFileBuilder::default()
            .content(DataContentType::PositionDeletes)
            .file_path(self.file_path.clone())
            .file_format(DataFileFormat::Parquet)
            .partition_spec_id(data.spec_id)
            .partition(data.entry.data_file().partition().clone())
            .record_count(self.record_count)
            .file_size_in_bytes(self.file_size_in_bytes)
            .lower_bounds(bounds.clone())
            .upper_bounds(bounds)
            .referenced_data_file(Some(self.deletes_from.clone()))
            .build()
            .map_err(|e| Error::internal(format!("describing a delete file: {e}")))
    }
}

/// Finds the delete files of a data file without comparing it with those that name another one.
#[derive(Debug, Default)]
pub struct DeleteIndex {
    by_data_file: HashMap<String, Vec<TableFile>>,
    shared: Vec<TableFile>,
}

impl DeleteIndex {
    pub fn new(deletes: impl IntoIterator<Item = TableFile>) -> Self {
        let mut index = Self::default();
        for delete in deletes {
            match delete.only_data_file() {
                Some(path) => index.by_data_file.entry(path.into_owned()).or_default().push(delete),
                None => index.shared.push(delete),
            }
        }
        index
    }

    /// The delete files that apply to a data file.
    pub fn of<'a>(
        &'a self,
        data: &TableFile,
        metadata: &TableMetadata,
    ) -> impl Iterator<Item = &'a TableFile> {
        let own = self.by_data_file.get(data.entry.file_path()).into_iter().flatten();
        own.chain(&self.shared).filter(move |delete| delete.applies_to(data, metadata))
    }
}

/// The rows that position deletes leave. Other engines may keep deletes of files that are gone, so the difference never proves
/// that a table is empty. Our commits drop a file with its last row.
pub fn live_rows(records: u64, position_deletes: u64) -> u64 {
    records.saturating_sub(position_deletes).max(records.min(1))
}

/// The live rows that a snapshot removed, with their files or by position.
pub fn removed_rows(summary: &Summary) -> u64 {
    let count = |key| summary.additional_properties.get(key).and_then(|n| n.parse::<u64>().ok()).unwrap_or(0);
    count("deleted-records")
        .saturating_add(count("added-position-deletes"))
        .saturating_sub(count("removed-position-deletes"))
}
