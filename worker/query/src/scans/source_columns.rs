//! The hidden `source$…` columns of a table, and their values from a data file's source column and footer
//! (`stevedore_iceberg::row_source`).

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, StringArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field};
use arrow::error::ArrowError;
use stevedore_iceberg::row_source::{self, Segment, SegmentIndex, SegmentMap};
use stevedore_types::error::ResultExt;
use stevedore_types::schema::SOURCE_COLUMNS;
use stevedore_types::{Error, Result};

use super::table_files::ParquetFiles;

/// The number of footers that one reader of sources requests concurrently.
pub const CONCURRENT_FOOTERS: usize = 16;

/// In the order of [`SOURCE_COLUMNS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceColumn {
    File,
    Row,
    Job,
    /// The file's index within its job.
    FileIndex,
    /// Whether the row has been updated since it was inserted.
    Updated,
    /// Whether another engine first wrote the row.
    Foreign,
}

impl SourceColumn {
    const ALL: [Self; SOURCE_COLUMNS.len()] =
        [Self::File, Self::Row, Self::Job, Self::FileIndex, Self::Updated, Self::Foreign];

    /// The columns that a rendered query may refer to.
    pub(crate) fn mentioned_in(sql: &str) -> Vec<Self> {
        Self::ALL.into_iter().filter(|column| sql.contains(column.name())).collect()
    }

    pub(crate) const fn name(self) -> &'static str {
        SOURCE_COLUMNS[self as usize]
    }

    pub(super) fn field(self) -> Field {
        let data_type = match self {
            Self::File | Self::Job => DataType::Utf8,
            Self::Row | Self::FileIndex => DataType::Int64,
            Self::Updated | Self::Foreign => DataType::Boolean,
        };
        Field::new(self.name(), data_type, !self.is_from_lineage())
    }

    pub(super) fn is_from_lineage(self) -> bool {
        matches!(self, Self::Updated | Self::Foreign)
    }
}

/// Reads the segments in a data file's footer. There are none if the sources of its rows are unknown.
pub async fn read_segments(files: ParquetFiles, location: String, bytes: u64) -> Result<SegmentMap> {
    let footer = files.footer(&location, bytes).await?;
    let mut entries = footer.file_metadata().key_value_metadata().into_iter().flatten();
    let entry = entries.find(|entry| entry.key == row_source::FOOTER_KEY);
    let Some(value) = entry.and_then(|entry| entry.value.clone()) else { return Ok(SegmentMap::default()) };
    let decoded = files.io.spawn_blocking(move || SegmentMap::decode(&value)).await;
    decoded
        .map_err(|e| Error::internal(format!("decoding row sources failed: {e}")))?
        .context(|| format!("reading '{location}'"))
}

/// The segments of one data file, as arrays.
pub(super) struct FileSources {
    segments: SegmentIndex,
    names: StringArray,
    jobs: StringArray,
    file_indexes: Int64Array,
    /// Whether the scan returns the segment's rows.
    wanted: BooleanArray,
}

impl FileSources {
    pub(super) fn new(
        segments: SegmentMap,
        uses_order_names: bool,
        is_wanted: impl Fn(&Segment) -> bool,
    ) -> Self {
        let names: Vec<&str> = segments
            .with_order_names()
            .map(|(segment, order_name)| order_name.filter(|_| uses_order_names).unwrap_or(&*segment.name))
            .collect();
        Self {
            names: StringArray::from(names),
            jobs: StringArray::from_iter_values(segments.segments().map(|segment| segment.job.to_string())),
            file_indexes: segments.segments().map(|segment| i64::from(segment.file)).collect(),
            wanted: BooleanBuffer::from_iter(segments.segments().map(is_wanted)).into(),
            segments: segments.index(),
        }
    }

    pub(super) fn has_wanted_rows(&self) -> bool {
        self.wanted.true_count() > 0
    }

    /// Looks up the values of the source column.
    pub(super) fn of_rows(&self, stored: &Int64Array) -> Result<RowSources<'_>> {
        let rows = stored.len();
        // A tool may have copied the column without the footer.
        let nulls =
            if self.segments.is_empty() { Some(NullBuffer::new_null(rows)) } else { stored.nulls().cloned() };
        let (mut segments, mut records, mut segment) = (vec![0; rows], vec![0; rows], 0);
        for row in (0..rows).filter(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row))) {
            records[row] = self.segments.locate(stored.value(row), &mut segment)?.cast_signed();
            segments[row] = segment as u32;
        }
        let has_record = BooleanBuffer::collect_bool(rows, |row| records[row] > 0);
        Ok(RowSources {
            file: self,
            segments: UInt32Array::new(segments.into(), nulls),
            records: Int64Array::new(records.into(), Some(has_record.into())),
        })
    }
}

/// The sources of the rows in a batch.
pub(super) struct RowSources<'a> {
    file: &'a FileSources,
    /// Indexes into the arrays of `file`.
    segments: UInt32Array,
    records: Int64Array,
}

impl RowSources<'_> {
    pub(super) fn names(&self) -> Result<ArrayRef, ArrowError> {
        take(&self.file.names, &self.segments, None)
    }

    pub(super) fn jobs(&self) -> Result<ArrayRef, ArrowError> {
        take(&self.file.jobs, &self.segments, None)
    }

    pub(super) fn file_indexes(&self) -> Result<ArrayRef, ArrowError> {
        take(&self.file.file_indexes, &self.segments, None)
    }

    pub(super) fn records(&self) -> ArrayRef {
        Arc::new(self.records.clone())
    }

    /// A mask of the rows of wanted segments.
    pub(super) fn wanted(&self) -> Result<ArrayRef, ArrowError> {
        take(&self.file.wanted, &self.segments, None)
    }
}
