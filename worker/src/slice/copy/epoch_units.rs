//! Decides a column's epoch unit when its first numbers appear, before any row that contains them is passed on.
//!
//! The unit comes from a sample that starts at the beginning of the current file, so all parts of a file agree however it was
//! split. Loads without such numbers read nothing twice.

use std::ops::Range;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use stevedore_decode::cast::try_cast;
use stevedore_decode::parse::epoch_unit::{Epochs, InferredUnit};
use stevedore_decode::spec::{CastOptions, DecodeSpec, OutputColumn};
use stevedore_files::read::{FileEvent, ReadOptions, read_files};
use stevedore_proto::v1::FileTask;
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::{Input, Ready};

/// Counted from the first batch that has a number.
const SAMPLE_ROWS: usize = 8192;
/// How many rows are searched for that batch.
const MAX_SCANNED_ROWS: usize = 1 << 22;
const SAMPLE_FILES: usize = 16;

type Events = BoxStream<'static, (usize, Result<Ready>)>;

/// Reads some files, using a single epoch unit for each column.
pub(super) fn read(input: &Input, files: Range<usize>, consumer: ReadOptions) -> Events {
    let events = input.read_by_columns(files.clone(), consumer);
    let reading = Reading { input: input.clone(), end: files.end, events, delivered: None };
    stream::unfold(reading, |mut reading| async move { Some((reading.next().await?, reading)) }).boxed()
}

struct Reading {
    input: Input,
    end: usize,
    events: Events,
    /// The last file whose rows were passed on.
    delivered: Option<usize>,
}

impl Reading {
    async fn next(&mut self) -> Option<(usize, Result<Ready>)> {
        loop {
            let (index, event) = self.events.next().await?;
            if matches!(event, Ok(Ready::Other(FileEvent::Started))) {
                return Some((index, event));
            }
            match decide(&self.input, index).await {
                None => {
                    self.delivered = Some(index);
                    return Some((index, event));
                }
                Some(column) if self.delivered == Some(index) => {
                    let error = Error::invalid(format!(
                        "the numbers for column '{column}' suggest different epoch units"
                    ))
                    .hint("set EPOCH_UNIT in the file format");
                    return Some((index, Ok(Ready::Other(FileEvent::Failed(error)))));
                }
                // Decode again, so that rows in other units are rejected.
                Some(_) => self.events = self.input.read_by_columns(index..self.end, ReadOptions::default()),
            }
        }
    }
}

/// Decides the pending units by sampling from `file` onwards. Returns a column for which numbers in another unit have already
/// been accepted, if any.
async fn decide(input: &Input, file: usize) -> Option<String> {
    let mut mixed = None;
    let pending: Vec<_> = input.transforms.as_ref()?.rules.pending_units().collect();
    for (name, unit) in pending {
        let sample = Box::pin(sample(input, file, unit)).await;
        if !unit.decide(&sample) {
            mixed = Some(name.to_owned());
        }
    }
    mixed
}

/// Counts the units in the first rows of the column that `unit` belongs to. The counts are empty if an expression computes the
/// column, or if the files cannot be read, which the load itself reports.
async fn sample(input: &Input, file: usize, unit: &Arc<InferredUnit>) -> Arc<InferredUnit> {
    let (counts, spec) = (Arc::<InferredUnit>::default(), input.transform.spec());
    let has_unit =
        |(_, cast): &(&OutputColumn, &CastOptions)| cast.epochs == Epochs::Inferred(Arc::clone(unit));
    let Some((column, cast)) = spec.columns.iter().zip(&spec.column_casts).find(has_unit) else {
        return counts;
    };
    let Some(ty) = &column.ty else { return counts };
    let counting = CastOptions { epochs: Epochs::Inferred(Arc::clone(&counts)), ..cast.clone() };
    let text = OutputColumn { ty: Some(SqlType::String), nullable: true, ..column.clone() };
    let mut as_text = DecodeSpec::new(spec.format.clone(), vec![text]);
    (as_text.case_sensitive, as_text.format.missing_field_as) =
        (spec.case_sensitive, MissingFieldAs::FieldDefault);
    let whole = |task: &FileTask| FileTask { range_start: 0, range_end: 0, ..task.clone() };
    let tasks = input.files.iter().skip(file).take(SAMPLE_FILES).map(whole).collect();
    let mut reads = read_files(tasks, input.store.clone(), Arc::new(as_text), input.resources.clone());
    let (mut left, mut scanned) = (SAMPLE_ROWS, 0);
    while left > 0
        && scanned < MAX_SCANNED_ROWS
        && let Some(read) = reads.next().await
    {
        let FileEvent::Batch(decoded) = read.event else { continue };
        let values = decoded.batch.column(0).slice(0, left.min(decoded.batch.num_rows()));
        let rows = values.len();
        let (ty, counting) = (ty.clone(), counting.clone());
        let count = move || try_cast(&values, &SqlType::String.to_field("", true), &ty, &counting);
        if input.resources.cpu.run(count).await.is_err() {
            break;
        }
        scanned += rows;
        if counts.is_pending() {
            left -= rows;
        }
    }
    counts
}
