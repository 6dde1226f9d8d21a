//! Counts the epoch units among the first numbers that a load puts into a column.
//!
//! The sample files are read from their start, and one batch is counted at a time, so the counts do not depend on the slice or
//! on timing. Only if they have no numbers does a slice sample its own files.

use std::sync::Arc;

use arrow::array::ArrayRef;
use futures::stream::{self, StreamExt};
use stevedore_decode::cast::try_cast;
use stevedore_decode::parse::epoch_unit::{Epochs, InferredUnit};
use stevedore_decode::spec::{CastOptions, DecodeSpec, OutputColumn};
use stevedore_files::read::{FileEvent, read_files};
use stevedore_proto::v1::FileTask;
use stevedore_types::Result;
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::sql_type::SqlType;

use super::{Input, Transforms};
use crate::transform::Transform;

/// Counted from the first batch that has a number.
const SAMPLE_ROWS: usize = 8192;
/// How many rows of the load's sample files are searched for that batch.
const MAX_SHARED_ROWS: usize = 1 << 18;
/// The same for the slice's own files.
const MAX_OWN_ROWS: usize = 1 << 22;
const MAX_OWN_FILES: usize = 16;

/// Samples a column whose first numbers the slice met in `file`. Invalid files are skipped, since the load itself reports them.
pub(super) async fn count(
    input: &Input,
    transforms: &Transforms,
    column: &str,
    file: usize,
) -> Result<Arc<InferredUnit>> {
    let counts = Arc::<InferredUnit>::default();
    let rules = Arc::new(transforms.rules.counting(column, &counts));
    let counting = Arc::new(Transforms { rules, compiled: Arc::default(), ..transforms.clone() });
    let own = file..input.files.len().min(file + MAX_OWN_FILES);
    for (files, names, max_rows) in [
        (&transforms.source.sample_files[..], &transforms.sample_names[..], MAX_SHARED_ROWS),
        (&input.files[own.clone()], &input.names[own], MAX_OWN_ROWS),
    ] {
        let whole = |task: &FileTask| FileTask { range_start: 0, range_end: 0, ..task.clone() };
        let mut sample =
            Input { files: files.iter().map(whole).collect(), names: names.into(), ..input.clone() };
        sample.skip_unwanted_files();
        if let Some(transform) = first_transform(&sample, &counting).await? {
            read(&Input { transform, ..sample }, &counts, max_rows).await?;
        }
        if counts.is_pending() {
            break;
        }
    }
    Ok(counts)
}

/// The transform for the first file that the statement can read.
async fn first_transform(sample: &Input, transforms: &Arc<Transforms>) -> Result<Option<Arc<Transform>>> {
    for task in sample.files.iter().filter(|task| task.size > 0) {
        let columns = transforms.columns_of(task, &sample.store, &sample.resources).await;
        match async { transforms.of(&columns?).await }.await {
            Ok(transform) => return Ok(Some(transform)),
            Err(error) if error.is_retryable() && !sample.skips_unreadable() => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
}

async fn read(sample: &Input, counts: &InferredUnit, max_rows: usize) -> Result<()> {
    let decoded = DecodedColumn::of(sample.transform.spec());
    let spec = decoded.as_ref().map_or(sample.transform.spec(), |column| &column.as_text).clone();
    let mut reads =
        read_files(sample.files.to_vec(), sample.store.clone(), Arc::new(spec), sample.resources.clone());
    let (mut left, mut scanned) = (SAMPLE_ROWS, 0);
    while left > 0
        && scanned < max_rows
        && let Some(read) = reads.next().await
    {
        let batch = match &read.event {
            FileEvent::Batch(decoded) => &decoded.batch,
            // Another slice may read this file, and would then infer another unit.
            FileEvent::Failed(error) if error.is_retryable() && !sample.skips_unreadable() => {
                return Err(error.clone());
            }
            _ => continue,
        };
        let rows = left.min(batch.num_rows());
        if let Some(column) = &decoded {
            column.count(batch.column(0).slice(0, rows), sample).await?;
        } else {
            sample.transformed(&sample.transform, 0, stream::iter([read]).boxed()).count().await;
        }
        scanned += rows;
        if counts.is_pending() {
            left -= rows;
        }
    }
    Ok(())
}

/// A sampled column that the decoder converts. Decoders read ahead, so it is read as text and converted afterwards.
struct DecodedColumn {
    as_text: DecodeSpec,
    ty: SqlType,
    cast: CastOptions,
}

impl DecodedColumn {
    /// Returns `None` if an expression computes the column.
    fn of(spec: &DecodeSpec) -> Option<Self> {
        let mut columns = spec.columns.iter().zip(&spec.column_casts);
        let (column, cast) = columns.find(|(_, cast)| matches!(cast.epochs, Epochs::Inferred(_)))?;
        let text = OutputColumn { ty: Some(SqlType::String), nullable: true, ..column.clone() };
        let mut as_text = DecodeSpec::new(spec.format.clone(), vec![text]);
        as_text.case_sensitive = spec.case_sensitive;
        as_text.format.missing_field_as = MissingFieldAs::FieldDefault;
        Some(Self { as_text, ty: column.ty.clone()?, cast: cast.clone() })
    }

    async fn count(&self, values: ArrayRef, sample: &Input) -> Result<()> {
        let (ty, cast) = (self.ty.clone(), self.cast.clone());
        let convert = move || try_cast(&values, &SqlType::String.to_field("", true), &ty, &cast).map(drop);
        sample.resources.cpu.run(convert).await
    }
}
