//! REJECTS: writes the rejected rows of a slice to a second table, under the slice's own attempt.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use arrow::compute::filter;
use arrow::datatypes::{Schema, SchemaRef};
use stevedore_decode::selected;
use stevedore_files::read::CpuPool;
use stevedore_files::write::{BatchSink, TableWriter};
use stevedore_iceberg::row_source::{self, Segment};
use stevedore_proto::v1::{FileReport, FileTask, Rejects, SliceSpec};
use stevedore_status::diagnostic_message;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::rejects::COLUMNS;
use stevedore_types::sql_type::SqlType;

use super::insert::Insert;
use super::reject_buffer::{Position, RejectBuffer};
use super::sources::{SourceColumn, checked_pack, segment_of};
use super::{SliceRunner, attempt_of, missing, parse_target};

/// Limits the number of rejected rows kept for each file. Files must arrive one after another.
pub(super) struct FileQuota {
    pub(super) limit: u64,
    file: usize,
    left: u64,
}

impl FileQuota {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, file: 0, left: limit }
    }

    /// Returns how many of the file's next `rows` rejected rows to keep.
    pub(super) fn take(&mut self, file: usize, rows: usize) -> usize {
        if file != self.file {
            (self.file, self.left) = (file, self.limit);
        }
        let kept = self.left.min(rows as u64);
        self.left -= kept;
        kept as usize
    }
}

/// What to add to the numbers in a portion's rejected rows, so that they refer to the slice and to whole files.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Offsets {
    pub(super) files: usize,
    pub(super) lines: u64,
    pub(super) records: u64,
}

pub(super) struct RejectsWriter {
    pub(super) writer: TableWriter,
    format: Arc<RowFormat>,
    /// Each portion has applied the limit already, but a file may consist of several.
    quota: FileQuota,
    cpu: CpuPool,
}

/// Converts rejected rows to rows of the rejects table.
struct RowFormat {
    /// The slice's files. Each is one segment, whose number is its index.
    files: Vec<Segment>,
    job: String,
    time_us: i64,
    /// The schema of [`COLUMNS`]. The table may order them differently and have more.
    schema: SchemaRef,
    insert: Insert,
}

impl SliceRunner {
    pub(super) fn rejects_writer(
        &self,
        spec: &SliceSpec,
        rejects: &Rejects,
        tasks: &[FileTask],
    ) -> Result<RejectsWriter> {
        let target = rejects.target.as_ref().ok_or_else(|| missing("the rejects table"))?;
        let (parsed, job) = (parse_target(target)?, attempt_of(spec)?.slice.job);
        let writer =
            self.table_writer(spec, target, row_source::with_source(&parsed.schema)?, parsed.spec)?;
        let files: Vec<_> = tasks.iter().map(|task| segment_of(job, task, 0)).collect();
        if let Some(registry) = writer.sources() {
            (0..).zip(&files).try_for_each(|(number, file)| registry.insert(number, file.clone()))?;
        }
        let schema = Arc::new(Schema::new(COLUMNS.map(|(name, ty)| ty.to_field(name, true)).to_vec()));
        let insert = Insert::compile(
            &self.engine,
            &spec.settings,
            target,
            &parsed.table,
            &schema,
            "the rejected rows",
        )?;
        let time_us = rejects.started_on_ms.saturating_mul(1000);
        Ok(RejectsWriter {
            writer,
            format: Arc::new(RowFormat { files, job: job.to_string(), time_us, schema, insert }),
            quota: FileQuota::new(rejects.limit),
            cpu: self.resources.cpu.clone(),
        })
    }
}

impl RejectsWriter {
    pub(super) async fn write(&mut self, rows: RejectBuffer, offsets: Offsets) -> Result<()> {
        let (mut rows, texts) = rows.finish();
        let mut is_kept = Vec::with_capacity(rows.len());
        for row in &mut rows {
            row.task += offsets.files as u32;
            row.line = row.line.map(|line| line + offsets.lines);
            row.row = row.row.map(|row| row + offsets.records);
            is_kept.push(self.quota.take(row.task as usize, 1) > 0);
        }
        let format = Arc::clone(&self.format);
        let batch =
            self.cpu.run_writing(move || format.batch(&rows, texts, &BooleanArray::from(is_kept))).await?;
        self.writer.write(batch).await
    }

    /// Adds a note to the first file that has more rejected rows than were kept.
    pub(super) fn note_limit(&self, files: &mut [FileReport]) {
        let limit = self.quota.limit;
        let mut cut = files.iter_mut().zip(&self.format.files).filter(|(report, _)| report.errors > limit);
        if let Some((FileReport { note, note_diagnostic, .. }, Segment { name, .. })) = cut.next() {
            let others = if cut.next().is_some() { " and other files" } else { "" };
            *note_diagnostic =
                Some(diagnostic_message(&Diagnostic::from(Code::REJECTS_LIMIT).with_file(&**name)));
            // It comes first, because long notes are truncated.
            let separator = if note.is_empty() { "" } else { "; " };
            *note = format!(
                "some rejected rows were not kept: REJECTS_LIMIT is {limit} for each file, too few for '{name}'{others}{separator}{note}"
            );
        }
    }
}

impl RowFormat {
    /// CPU-bound.
    fn batch(
        &self,
        rows: &[Position],
        texts: [StringArray; 4],
        is_kept: &BooleanArray,
    ) -> Result<RecordBatch> {
        fn numbers(rows: &[Position], value: impl Fn(&Position) -> Option<u64>) -> ArrayRef {
            Arc::new(rows.iter().map(|row| value(row).map(u64::cast_signed)).collect::<Int64Array>())
        }
        let rows = selected(rows, is_kept);
        let [column, code, message, raw_record] = texts.map(|texts| filter(&texts, is_kept));
        let files: StringArray =
            rows.iter().map(|row| self.files.get(row.task as usize).map(|file| &*file.name)).collect();
        let time = TimestampMicrosecondArray::from_value(self.time_us, rows.len());
        let columns: Vec<ArrayRef> = vec![
            Arc::new(files),
            numbers(&rows, |row| row.line),
            numbers(&rows, |row| row.row),
            column?,
            code?,
            message?,
            raw_record?,
            Arc::new(StringArray::from_iter_values(std::iter::repeat_n(&self.job, rows.len()))),
            Arc::new(time.with_data_type(SqlType::Timestamp.to_arrow())),
        ];
        let batch = self.insert.apply(&RecordBatch::try_new(Arc::clone(&self.schema), columns)?, 0)?;
        let sources = rows.iter().map(|row| checked_pack(row.task, row.row.unwrap_or(0)));
        SourceColumn::default().append(batch, sources.collect::<Result<_>>()?)
    }
}
