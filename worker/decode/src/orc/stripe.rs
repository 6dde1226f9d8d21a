//! Decodes stripes: reads batches from the library, casts columns, and rejects rows.

use std::io::Read;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Decimal128Type};
use orc_rust::array_decoder::NaiveStripeDecoder;
use orc_rust::proto::column_encoding::Kind as Encoding;
use orc_rust::proto::stream::Kind as StreamKind;
use orc_rust::schema::DataType as OrcType;
use orc_rust::stripe::Stripe;
use stevedore_types::error::{Error, Result};

use super::file::{OrcFile, StripeTask, damaged, part};
use super::footer::{OLD_PRECISION, OLD_SCALE};
use super::lengths::{Lengths, sum_within};
use super::ranges::Fetched;
use super::timezone::WriterZone;
use super::{decimals, short_decimals};
use crate::arrow_border::{batch_from_older, schema_to_older};
use crate::columnar::{PartRows, change_leaves, guarded};
use crate::spec::{DecodeSpec, DecodedBatch};

/// The maximum dictionary entries that a stripe may declare. Memory is allocated for them before they are read.
const MAX_DICTIONARY: usize = 1 << 26;
/// The maximum list items that a stripe may declare, for the same reason.
const MAX_ITEMS: u128 = 1 << 27;
/// An upper bound on the sum of a stripe's encoded nanoseconds. A single negative value exceeds it.
const MAX_NANOSECONDS: u128 = (1 << 31) * 8_000_000_008;
/// The maximum number of bytes of lengths that are examined.
const MAX_LENGTHS: u64 = 64 << 20;
const BATCH_BYTES: u128 = DecodeSpec::BATCH_BYTES as u128;
/// The overhead of each value in addition to the bytes that it points to.
const ENTRY_BYTES: u128 = 16;
/// The factor by which the row count shrinks when a batch would be too large.
const SHORTER: usize = 8;

/// Yields the batches of one stripe, in order. Stops after an error.
pub struct StripeDecoder {
    file: Arc<OrcFile>,
    task: StripeTask,
    /// `None` if no column is read and rows are only counted.
    reader: Option<NaiveStripeDecoder>,
    /// The writer's time zone, unless it is UTC.
    zone: Option<WriterZone>,
    rows: PartRows,
    failed: bool,
}

impl StripeDecoder {
    pub(super) fn new(file: Arc<OrcFile>, task: StripeTask, bytes: Fetched) -> Result<Self> {
        let mut zone = None;
        let reader = if file.columns.read.is_empty() {
            None
        } else {
            let (stripe, writer_zone) = file.stripe(&task, &bytes)?;
            zone = writer_zone;
            let reader = guarded(
                || part(&task),
                || {
                    let has_old_decimals = file.metadata.has_old_decimals;
                    let rows = rows_of_batch(&stripe, task.rows, &file.columns.spec, has_old_decimals)
                        .map_err(|error| damaged(&task, &error))?;
                    let schema = match file.metadata.types_with_decimals {
                        Some(_) => short_decimals::schema_with_integers(&file.raw),
                        None => file.raw.clone(),
                    };
                    NaiveStripeDecoder::new(stripe, schema_to_older(&schema)?, rows)
                        .map_err(|error| damaged(&task, &error))
                },
            )?;
            Some(reader)
        };
        let rows = PartRows::new(task.rows, task.input_bytes);
        Ok(Self { file, task, reader, zone, rows, failed: false })
    }

    fn next_columns(&mut self) -> Result<Option<RecordBatch>> {
        let left = self.rows.left();
        match &mut self.reader {
            None => self.rows.count(self.file.columns.spec.batch_rows),
            _ if left == 0 => Ok(None),
            Some(reader) => {
                let task = &self.task;
                let batch = guarded(
                    || part(task),
                    || reader.next().transpose().map_err(|error| damaged(task, &error)),
                )?;
                match batch.as_ref().map(batch_from_older).transpose()? {
                    Some(mut batch)
                        if (1..=left).contains(&(batch.num_rows() as u64))
                            && batch.num_columns() == self.file.columns.read.len() =>
                    {
                        if self.file.metadata.types_with_decimals.is_some() {
                            batch = short_decimals::restore(&batch, &self.file.raw)?;
                        }
                        match self.zone {
                            Some(zone) => self.in_zone(&batch, zone).map(Some),
                            None => Ok(Some(batch)),
                        }
                    }
                    _ => Err(damaged(
                        task,
                        &format!("it ends after {} of its {} rows", self.rows.done(), task.rows),
                    )),
                }
            }
        }
    }

    /// Converts a batch to the local times that the writer meant.
    fn in_zone(&self, batch: &RecordBatch, zone: WriterZone) -> Result<RecordBatch> {
        let change = |array: &ArrayRef, leaf: &DataType| {
            let times = array.as_primitive_opt::<Decimal128Type>()?;
            // Timestamps with a time zone are instants, regardless of the writer.
            if !matches!(leaf, DataType::Timestamp(_, None)) {
                return None;
            }
            let changed = times.unary::<_, Decimal128Type>(|time| zone.local(time));
            Some(Arc::new(changed.with_data_type(array.data_type().clone())) as ArrayRef)
        };
        let columns = self.file.columns.read.iter().zip(batch.columns()).map(|(column, array)| {
            let column = &self.file.columns.columns[*column];
            change_leaves(array, column.raw.as_ref().unwrap_or(&column.field).data_type(), &change)
        });
        RecordBatch::try_new(batch.schema(), columns.collect::<Result<_>>()?)
            .map_err(|error| Error::internal(format!("columns do not match their schema: {error}")))
    }

    fn decode(&mut self, batch: &RecordBatch) -> Result<DecodedBatch> {
        let rows = batch.num_rows() as u64;
        let bytes = self.rows.share_of(rows);
        let first_row = self.task.first_row + self.rows.done();
        let task = &self.task;
        let decoded = guarded(|| part(task), || self.file.columns.decode(batch, first_row, bytes))?;
        self.rows.advance(rows);
        Ok(decoded)
    }
}

impl Iterator for StripeDecoder {
    type Item = Result<DecodedBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let result = match self.next_columns() {
            Ok(None) => return None,
            Ok(Some(batch)) => self.decode(&batch),
            Err(error) => Err(error),
        };
        self.failed = result.is_err();
        Some(result)
    }
}

/// Returns the number of rows per batch: the configured number, or fewer if they would exceed [`BATCH_BYTES`].
///
/// # Errors
/// The stripe declares implausible sizes, which would be allocated before anything is read, or a value is too large.
fn rows_of_batch(
    stripe: &Stripe,
    rows: u64,
    spec: &DecodeSpec,
    has_old_decimals: bool,
) -> Result<usize, String> {
    let counts: Vec<usize> = std::iter::successors(Some(spec.batch_rows.max(1)), |rows| {
        (*rows > 1).then_some((*rows / SHORTER).max(1))
    })
    .collect();
    let mut weight = SizeEstimate { counts: &counts, bytes: vec![0; counts.len()], largest: 0 };
    // Each column with its average number of values per row.
    let mut columns: Vec<_> = stripe.columns().iter().map(|column| (column.clone(), 1)).collect();
    while let Some((column, in_row)) = columns.pop() {
        let stream = |kind| {
            let Some(stream) = stripe.stream_map().get_opt(&column, kind) else { return Ok(Vec::new()) };
            let mut bytes = Vec::new();
            stream.take(MAX_LENGTHS).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
            Ok(bytes)
        };
        let claims = Claims {
            name: column.name(),
            data_type: column.data_type(),
            encoding: column.encoding().kind(),
            entries: column.dictionary_size(),
            in_row,
            stream: &stream,
        };
        let items = claims.estimate_size(rows, spec.max_block_bytes, &mut weight)?;
        let is_old =
            matches!(column.data_type(), OrcType::Decimal { precision: OLD_PRECISION, scale: OLD_SCALE, .. });
        if has_old_decimals && is_old {
            let version_2 = claims.encoding == Encoding::DirectV2;
            let values = stripe.stream_map().get(&column, StreamKind::Data);
            decimals::check(values, &stream(StreamKind::Secondary)?, version_2)
                .map_err(|what| format!("column '{}' {what}", column.name()))?;
        }
        columns.extend(column.children().into_iter().map(|child| (child, items)));
    }
    let most = BATCH_BYTES.saturating_add(weight.largest.saturating_mul(3));
    let fits = counts.iter().zip(&weight.bytes).find(|(_, bytes)| **bytes <= most);
    Ok(fits.map_or(1, |(rows, _)| *rows))
}

/// Estimates the size of batches.
struct SizeEstimate<'a> {
    /// The candidate row counts per batch.
    counts: &'a [usize],
    /// The estimated batch size for each candidate.
    bytes: Vec<u128>,
    /// The sum of the largest value of each column.
    largest: u128,
}

impl SizeEstimate<'_> {
    fn add(&mut self, of: impl Fn(usize, u128) -> u128) {
        for (n, (rows, bytes)) in self.counts.iter().zip(&mut self.bytes).enumerate() {
            *bytes = bytes.saturating_add(of(n, *rows as u128));
        }
    }
}

/// The sizes that a stripe declares for a column.
struct Claims<'a> {
    name: &'a str,
    data_type: &'a OrcType,
    encoding: Encoding,
    /// The number of dictionary entries.
    entries: usize,
    /// The average number of values per row.
    in_row: u64,
    stream: &'a dyn Fn(StreamKind) -> Result<Vec<u8>, String>,
}

impl Claims<'_> {
    /// Adds the size of the values to the estimate. Returns the average number of child values per row.
    fn estimate_size(&self, rows: u64, largest: usize, weight: &mut SizeEstimate<'_>) -> Result<u64, String> {
        let Self { name, encoding, entries, in_row, stream, .. } = *self;
        if entries > MAX_DICTIONARY {
            return Err(format!("column '{name}' claims a dictionary of {entries} entries"));
        }
        let version_2 = matches!(encoding, Encoding::DirectV2 | Encoding::DictionaryV2);
        let (in_row, all) = (u128::from(in_row), u128::from(rows.max(1)));
        weight.add(|_, rows| rows.saturating_mul(ENTRY_BYTES).saturating_mul(in_row));
        match self.data_type {
            OrcType::List { .. } | OrcType::Map { .. } => {
                let Some(items) = sum_within(&stream(StreamKind::Length)?, version_2, MAX_ITEMS) else {
                    return Err(format!("column '{name}' claims more than {MAX_ITEMS} items"));
                };
                return Ok(u64::try_from(items.div_ceil(all)).unwrap_or(u64::MAX).max(1));
            }
            // Arrow C++ (pyarrow) writes negative nanoseconds for fractional seconds before 1970. The library silently reads
            // them as different instants.
            OrcType::Timestamp { .. } | OrcType::TimestampWithLocalTimezone { .. }
                if sum_within(&stream(StreamKind::Secondary)?, version_2, MAX_NANOSECONDS).is_none() =>
            {
                return Err(format!(
                    "column '{name}' has timestamps with negative nanoseconds, which pyarrow writes for \
                     times before 1970; they are not supported"
                ));
            }
            OrcType::String { .. }
            | OrcType::Varchar { .. }
            | OrcType::Char { .. }
            | OrcType::Binary { .. } => {
                let is_dictionary = matches!(encoding, Encoding::Dictionary | Encoding::DictionaryV2);
                let lengths = Lengths::read(&stream(StreamKind::Length)?, version_2, weight.counts);
                let (what, whole) = match is_dictionary {
                    true => ("a dictionary", lengths.sum),
                    false => ("a value", lengths.largest),
                };
                if whole > largest as u128 {
                    return Err(format!(
                        "column '{name}' has {what} of {whole} bytes; the maximum is {largest} (limit \
                         max_block_bytes)"
                    ));
                }
                weight.largest = weight.largest.saturating_add(lengths.largest);
                weight.add(|n, rows| match is_dictionary {
                    true => rows.saturating_mul(in_row).saturating_mul(lengths.largest),
                    false if in_row == 1 => lengths.of_values.get(n).copied().unwrap_or_default(),
                    // Use the average over all rows.
                    false => lengths.sum.saturating_mul(rows.min(all)) / all,
                });
            }
            _ => {}
        }
        Ok(self.in_row)
    }
}
