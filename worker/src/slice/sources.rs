//! Builds the source column for the rows of a load (`stevedore_iceberg::row_source`).

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use stevedore_iceberg::row_source::{self, MAX_RECORD, Segment};
use stevedore_proto::v1::slice_spec::Source;
use stevedore_proto::v1::{FileTask, SliceSpec};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use super::{SliceRunner, missing};

impl SliceRunner {
    /// Whether the data files of a slice get the source column.
    pub(super) fn writes_sources(&self, spec: &SliceSpec) -> Result<bool> {
        match &spec.source {
            Some(Source::Copy(source)) => {
                // Version 0.2 planned text files across slices. Such a part cannot number its records.
                let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
                Ok(scan.files.iter().all(|task| task.parts <= 1) || !self.source_of(scan)?.1.kind.is_text())
            }
            source => Ok(matches!(source, Some(Source::Mutation(_)))),
        }
    }
}

pub(super) fn segment_of(job: JobId, task: &FileTask, records_before: u64) -> Segment {
    Segment { job, file: task.file, name: task.name.as_str().into(), records_before }
}

/// Like [`row_source::pack`], for a record number that a corrupt file may have inflated.
pub(super) fn checked_pack(segment: u32, record: u64) -> Result<i64> {
    if record >= MAX_RECORD {
        return Err(Error::not_supported(format!("a file with {MAX_RECORD} or more records")));
    }
    Ok(row_source::pack(segment, record))
}

/// The sources of a segment's rows, which are numbered from 0.
pub(super) fn run_of(segment: u32, rows: Range<u64>) -> Result<Range<i64>> {
    Ok(checked_pack(segment, rows.start)? + 1..checked_pack(segment, rows.end)? + 1)
}

/// Converts ascending row numbers, from 0, to sources.
pub(super) fn sources_of(segment: u32, rows: Vec<u64>) -> Result<Vec<i64>> {
    let first = run_of(segment, 0..rows.last().map_or(0, |last| last.saturating_add(1)))?.start;
    Ok(rows.into_iter().map(|row| first + row.cast_signed()).collect())
}

/// Appends the source column to batches that all have the same schema.
#[derive(Default)]
pub(super) struct SourceColumn {
    schema: Option<SchemaRef>,
}

impl SourceColumn {
    pub(super) fn append(&mut self, rows: RecordBatch, sources: Vec<i64>) -> Result<RecordBatch> {
        self.append_array(rows, Arc::new(Int64Array::from(sources)))
    }

    pub(super) fn append_array(&mut self, rows: RecordBatch, sources: ArrayRef) -> Result<RecordBatch> {
        let (schema, mut columns, _) = rows.into_parts();
        let schema = self.schema.get_or_insert_with(|| {
            let source = Arc::new(Field::new(row_source::COLUMN, DataType::Int64, true));
            Arc::new(Schema::new(schema.fields().iter().cloned().chain([source]).collect::<Fields>()))
        });
        columns.push(sources);
        RecordBatch::try_new(Arc::clone(schema), columns)
            .map_err(|e| Error::internal(format!("adding the source column to rows: {e}")))
    }
}
