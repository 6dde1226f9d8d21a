//! The destination of a COPY: gives valid rows their sources, and selects the rejected rows to keep.
//!
//! Files are identified by their index among the files being read, and arrive in that order.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use stevedore_decode::parquet::{EncodedRowGroup, ParquetLayout};
use stevedore_files::read::FileTotals;
use stevedore_proto::v1::CopySource;
use stevedore_types::rejects::RejectCode;
use stevedore_types::{Error, Result};

use super::reject_buffer::{Position, RejectBuffer};
use super::rejects::FileQuota;
use super::sources::{SourceColumn, run_of, sources_of};
use crate::transform;

/// Rejected rows are passed on in amounts of this size.
const REJECTED_BYTES: usize = 1 << 20;

/// The writers of a slice, or a helper's route to them.
#[async_trait]
pub(super) trait LoadOutput: Send {
    async fn write(&mut self, batch: RecordBatch) -> Result<()>;

    /// The Parquet layout, if encoded row groups are accepted.
    fn stored_layout(&self) -> Option<Arc<ParquetLayout>>;

    /// See [`stevedore_files::write::TableWriter::write_group`].
    async fn write_group(&mut self, group: EncodedRowGroup, sources: Vec<Range<i64>>) -> Result<()>;

    async fn reject(&mut self, rows: RejectBuffer) -> Result<()>;
}

pub(super) struct LoadSink<'a> {
    output: &'a mut dyn LoadOutput,
    /// The segment of the first file, which those of the others follow. `None` if rows get no source.
    first_segment: Option<u32>,
    column: SourceColumn,
    /// Set if rejected rows are kept.
    quota: Option<FileQuota>,
    rejected: RejectBuffer,
    discards_rows: bool,
}

impl<'a> LoadSink<'a> {
    pub(super) fn new(
        output: &'a mut dyn LoadOutput,
        source: &CopySource,
        first_segment: Option<u32>,
    ) -> Self {
        let quota = source.rejects.as_ref().map(|rejects| FileQuota::new(rejects.limit));
        Self {
            output,
            first_segment,
            column: SourceColumn::default(),
            quota,
            rejected: RejectBuffer::default(),
            discards_rows: false,
        }
    }

    /// Drops all further valid rows, because the data files will not be used. Rejected rows are still kept.
    pub(super) fn discard_rows(&mut self) {
        self.discards_rows = true;
    }

    pub(super) fn has_sources(&self) -> bool {
        self.first_segment.is_some()
    }

    /// How many rejected rows of each file are kept; `None` without REJECTS.
    pub(super) fn rejects_limit(&self) -> Option<u64> {
        self.quota.as_ref().map(|quota| quota.limit)
    }

    pub(super) fn stored_layout(&self) -> Option<Arc<ParquetLayout>> {
        self.output.stored_layout()
    }

    fn segment(&self, file: usize) -> Option<u32> {
        self.first_segment.map(|first| first + file as u32)
    }

    /// Prepares the valid rows of a file for [`LoadSink::write`].
    pub(super) fn with_sources(&mut self, file: usize, rows: transform::TableRows) -> Result<RecordBatch> {
        match self.segment(file) {
            Some(segment) => self.column.append(rows.batch, sources_of(segment, rows.row_numbers)?),
            None => Ok(rows.batch),
        }
    }

    pub(super) async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        if self.discards_rows { Ok(()) } else { self.output.write(batch).await }
    }

    /// Writes a row group that holds these rows of a file.
    pub(super) async fn write_group(
        &mut self,
        file: usize,
        group: EncodedRowGroup,
        rows: &[Range<u64>],
    ) -> Result<()> {
        let sources = match self.segment(file) {
            Some(segment) => rows.iter().map(|rows| run_of(segment, rows.clone())).collect::<Result<_>>()?,
            None => Vec::new(),
        };
        if self.discards_rows { Ok(()) } else { self.output.write_group(group, sources).await }
    }

    /// Writes batches that hold all records of consecutive files.
    pub(super) async fn write_joined(
        &mut self,
        first_file: usize,
        batches: Vec<RecordBatch>,
        files: &[FileTotals],
    ) -> Result<()> {
        let segments = (first_file..).map_while(|file| self.segment(file));
        let runs: Vec<_> = segments
            .zip(files)
            .map(|(segment, file)| run_of(segment, 0..file.rows))
            .collect::<Result<_>>()?;
        let mut runs = runs.into_iter().peekable();
        for mut batch in batches {
            if self.has_sources() {
                let mut sources = Vec::with_capacity(batch.num_rows());
                while sources.len() < batch.num_rows()
                    && let Some(run) = runs.peek_mut()
                {
                    let end = run.end.min(run.start + (batch.num_rows() - sources.len()) as i64);
                    sources.extend(std::mem::replace(&mut run.start, end)..end);
                    runs.next_if(Range::is_empty);
                }
                batch = self.column.append(batch, sources)?;
            }
            self.write(batch).await?;
        }
        Ok(())
    }

    /// Keeps the rejected rows of a batch, up to the limit of their file.
    pub(super) async fn reject_rows(&mut self, file: usize, rows: &transform::TableRows) -> Result<()> {
        for (index, error) in rows.errors.iter().enumerate().take(self.admit(file, rows.errors.len())) {
            let position = Position {
                task: file as u32,
                line: rows.has_lines.then_some(error.line),
                row: Some(error.row + 1),
            };
            let (column, code) = (error.column.as_deref(), error.fault.code());
            self.rejected.push(position, column, code.name(), error, rows.raw_record(index));
            self.flush_if_full().await?;
        }
        Ok(())
    }

    /// Keeps the error of a whole file, which counts as one rejected row.
    pub(super) async fn reject_file(&mut self, file: usize, error: &Error) -> Result<()> {
        if self.admit(file, 1) > 0 {
            let position = Position { task: file as u32, line: None, row: None };
            self.rejected.push(position, None, RejectCode::FileError.name(), error, None);
        }
        self.flush_if_full().await
    }

    fn admit(&mut self, file: usize, rows: usize) -> usize {
        self.quota.as_mut().map_or(0, |quota| quota.take(file, rows))
    }

    async fn flush_if_full(&mut self) -> Result<()> {
        if self.rejected.bytes() >= REJECTED_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Passes on the buffered rejected rows.
    pub(super) async fn flush(&mut self) -> Result<()> {
        match self.rejected.bytes() {
            0 => Ok(()),
            _ => self.output.reject(std::mem::take(&mut self.rejected)).await,
        }
    }
}
