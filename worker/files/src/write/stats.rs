//! Computes the statistics of a data file from the footer of the Parquet file just written, and from NaN counts collected
//! during writing, which Parquet does not record.

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, FieldRef, Float32Type, Float64Type};
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, PrimitiveType, Schema, Struct,
    StructType,
};
use parquet::basic::Type as PhysicalType;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;
use parquet::schema::types::ColumnDescriptor;
use stevedore_iceberg::row_lineage::is_reserved;
use stevedore_iceberg::row_source::SegmentMap;
use stevedore_iceberg::{data_file_json, source_bounds};
use stevedore_types::schema::FIELD_ID;
use stevedore_types::{Error, Result};

/// The number of columns that get statistics other than their size, as in Iceberg's default. Manifest entries with thousands of
/// columns would cost more in planning than they save.
const COLUMNS_WITH_STATISTICS: usize = 100;
/// The maximum length of a bound, in characters or bytes.
const BOUND_LENGTH: usize = 16;
/// A data file's JSON must fit into one chunk of a report.
const JSON_BYTES: usize = 40 << 10;

/// NaN counts by field id.
#[derive(Debug, Default)]
pub(super) struct NanCounts(HashMap<i32, u64>);

impl NanCounts {
    /// Adds to the count of a column.
    pub(super) fn add_to(&mut self, field: &FieldRef, nans: u64) {
        let floats = matches!(field.data_type(), DataType::Float32 | DataType::Float64);
        if floats && let Some(id) = field_id(field) {
            *self.0.entry(id).or_default() += nans;
        }
    }

    /// Adds the NaN count of a column chunk. Values inside lists are not counted.
    pub(super) fn add_chunk(&mut self, column: &ColumnDescriptor, nans: u64) {
        let floats = matches!(column.physical_type(), PhysicalType::FLOAT | PhysicalType::DOUBLE);
        let info = column.self_type().get_basic_info();
        if floats && column.max_rep_level() == 0 && info.has_id() {
            *self.0.entry(info.id()).or_default() += nans;
        }
    }

    /// Adds counts by field id.
    pub(super) fn add_counts(&mut self, counts: &HashMap<i32, u64>) {
        for (id, count) in counts {
            *self.0.entry(*id).or_default() += count;
        }
    }

    /// The counts by field id.
    pub(super) fn into_counts(self) -> HashMap<i32, u64> {
        self.0
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.add_counts(&other.0);
    }
}

fn field_id(field: &FieldRef) -> Option<i32> {
    field.metadata().get(FIELD_ID).and_then(|id| id.parse().ok())
}

/// Counts the NaNs in the fields of a tuple. Lists and maps have no statistics. `above` marks the rows in which an enclosing
/// tuple is NULL.
pub(super) fn count_nans(
    field: &FieldRef,
    array: &ArrayRef,
    above: Option<&NullBuffer>,
    counts: &mut NanCounts,
) {
    let nulls = NullBuffer::union(above, array.nulls());
    match array.data_type() {
        DataType::Float32 => {
            counts.add_to(field, nans_of(array.as_primitive::<Float32Type>(), f32::is_nan, nulls))
        }
        DataType::Float64 => {
            counts.add_to(field, nans_of(array.as_primitive::<Float64Type>(), f64::is_nan, nulls))
        }
        DataType::Struct(fields) => {
            for (field, column) in fields.iter().zip(array.as_struct().columns()) {
                count_nans(field, column, nulls.as_ref(), counts);
            }
        }
        _ => {}
    }
}

fn nans_of<T: ArrowPrimitiveType>(
    array: &PrimitiveArray<T>,
    is_nan: impl Fn(T::Native) -> bool,
    nulls: Option<NullBuffer>,
) -> u64 {
    let nans = BooleanBuffer::collect_bool(array.len(), |row| is_nan(array.value(row)));
    nulls.map_or(nans.count_set_bits(), |nulls| (&nans & nulls.inner()).count_set_bits()) as u64
}

/// The metadata of a written file.
pub(super) struct Finished<'a> {
    pub(super) location: &'a str,
    pub(super) bytes: u64,
    pub(super) metadata: &'a ParquetMetaData,
    pub(super) nans: &'a NanCounts,
    pub(super) sources: Option<&'a SegmentMap>,
    pub(super) partition: Struct,
    pub(super) spec_id: i32,
}

/// Serializes the data file as JSON that is small enough for a report. If necessary, the bounds of the last columns are dropped.
pub(super) fn data_file_json(
    file: &Finished<'_>,
    schema: &Schema,
    partition_type: &StructType,
) -> Result<String> {
    let mut columns = COLUMNS_WITH_STATISTICS;
    loop {
        let data_file = data_file(file, schema, columns)?;
        let json = data_file_json::to_json(data_file, file.spec_id, partition_type)?;
        if json.len() <= JSON_BYTES || columns == 0 {
            return Ok(json);
        }
        columns /= 2;
    }
}

fn data_file(file: &Finished<'_>, schema: &Schema, columns: usize) -> Result<DataFile> {
    let mut sizes: HashMap<i32, u64> = HashMap::new();
    let mut values: HashMap<i32, u64> = HashMap::new();
    let mut nulls: HashMap<i32, u64> = HashMap::new();
    let mut bounds = Bounds::default();
    // Limit the sizes too: they are useless without the other statistics, and with thousands of columns they are all that
    // remains.
    for group in file.metadata.row_groups() {
        for chunk in group.columns().iter().take(columns) {
            let descriptor = chunk.column_descr();
            let info = descriptor.self_type().get_basic_info();
            if !info.has_id() || is_reserved(info.id()) {
                continue;
            }
            let id = info.id();
            *sizes.entry(id).or_default() += u64::try_from(chunk.compressed_size()).unwrap_or(0);
            if descriptor.max_rep_level() > 0 {
                continue;
            }
            *values.entry(id).or_default() += u64::try_from(chunk.num_values()).unwrap_or(0);
            if let Some(count) = chunk.statistics().and_then(Statistics::null_count_opt) {
                *nulls.entry(id).or_default() += count;
            }
            if let Some(ty) = schema.field_by_id(id).and_then(|field| field.field_type.as_primitive_type()) {
                bounds.include(id, ty, chunk);
            }
        }
    }
    for (id, lower, upper) in file.sources.into_iter().flat_map(source_bounds::of) {
        bounds.lower.insert(id, lower);
        bounds.upper.insert(id, upper);
    }
    let nans =
        file.nans.0.iter().filter(|(id, _)| values.contains_key(id)).map(|(id, n)| (*id, *n)).collect();
    let mut builder = DataFileBuilder::default();
    builder
        .content(DataContentType::Data)
        .file_path(file.location.to_owned())
        .file_format(DataFileFormat::Parquet)
        .partition(file.partition.clone())
        .partition_spec_id(file.spec_id)
        .record_count(u64::try_from(file.metadata.file_metadata().num_rows()).unwrap_or(0))
        .file_size_in_bytes(file.bytes)
        .column_sizes(sizes)
        .value_counts(values)
        .null_value_counts(nulls)
        .nan_value_counts(nans)
        .lower_bounds(bounds.lower)
        .upper_bounds(bounds.upper)
        .split_offsets(Some(
            file.metadata.row_groups().iter().filter_map(|group| group.file_offset()).collect(),
        ));
    builder.build().map_err(|e| Error::internal(format!("building a data file: {e}")))
}

/// Bounds across row groups. A column permanently loses its bounds if any row group has values but no bound for them.
#[derive(Default)]
struct Bounds {
    lower: HashMap<i32, Datum>,
    upper: HashMap<i32, Datum>,
    unbounded: std::collections::HashSet<i32>,
}

impl Bounds {
    fn include(&mut self, id: i32, ty: &PrimitiveType, chunk: &ColumnChunkMetaData) {
        if self.unbounded.contains(&id) {
            return;
        }
        let statistics = chunk.statistics();
        let min = statistics.and_then(Statistics::min_bytes_opt);
        let max = statistics.and_then(Statistics::max_bytes_opt);
        if min.is_none() && max.is_none() {
            let nulls = statistics.and_then(Statistics::null_count_opt);
            let only_nulls = nulls.is_some_and(|nulls| i64::try_from(nulls) == Ok(chunk.num_values()));
            // Bounds exclude NULLs and NaNs, as in Parquet.
            if only_nulls || matches!(ty, PrimitiveType::Float | PrimitiveType::Double) {
                return;
            }
        }
        let min = min.and_then(|bytes| lower_bound(ty, bytes));
        let max = max.and_then(|bytes| upper_bound(ty, bytes));
        let (Some(min), Some(max)) = (min, max) else {
            self.unbounded.insert(id);
            self.lower.remove(&id);
            self.upper.remove(&id);
            return;
        };
        let lower = self.lower.entry(id).or_insert_with(|| min.clone());
        if min < *lower {
            *lower = min;
        }
        let upper = self.upper.entry(id).or_insert_with(|| max.clone());
        if max > *upper {
            *upper = max;
        }
    }
}

fn lower_bound(ty: &PrimitiveType, bytes: &[u8]) -> Option<Datum> {
    match ty {
        PrimitiveType::String => {
            let text = std::str::from_utf8(bytes).ok()?;
            Some(Datum::string(prefix(text)))
        }
        PrimitiveType::Binary => Some(Datum::binary(bytes[..bytes.len().min(BOUND_LENGTH)].to_vec())),
        _ => exact(ty, bytes),
    }
}

fn upper_bound(ty: &PrimitiveType, bytes: &[u8]) -> Option<Datum> {
    match ty {
        PrimitiveType::String => {
            let text = std::str::from_utf8(bytes).ok()?;
            let cut = prefix(text);
            if cut.len() == text.len() {
                Some(Datum::string(text))
            } else {
                next_text(cut).map(Datum::string)
            }
        }
        PrimitiveType::Binary if bytes.len() > BOUND_LENGTH => {
            let mut cut = bytes[..BOUND_LENGTH].to_vec();
            while let Some(last) = cut.pop() {
                if last < u8::MAX {
                    cut.push(last + 1);
                    return Some(Datum::binary(cut));
                }
            }
            None
        }
        PrimitiveType::Binary => Some(Datum::binary(bytes.to_vec())),
        _ => exact(ty, bytes),
    }
}

/// The first characters of a string.
fn prefix(text: &str) -> &str {
    text.char_indices().nth(BOUND_LENGTH).map_or(text, |(end, _)| &text[..end])
}

/// The smallest string of at most this length that is greater than every string with this prefix.
fn next_text(prefix: &str) -> Option<String> {
    let mut chars: Vec<char> = prefix.chars().collect();
    while let Some(last) = chars.pop() {
        // Skip the surrogates, which are not valid characters.
        let next = if last == '\u{D7FF}' { Some('\u{E000}') } else { char::from_u32(last as u32 + 1) };
        if let Some(next) = next {
            chars.push(next);
            return Some(chars.into_iter().collect());
        }
    }
    None
}

/// Converts Parquet's plain encoding of a fixed-width value to a datum. Parquet stores decimals as little-endian integers in
/// its narrow types and as big-endian bytes in its wide type; Iceberg requires big-endian.
fn exact(ty: &PrimitiveType, bytes: &[u8]) -> Option<Datum> {
    match ty {
        PrimitiveType::Decimal { precision, .. } => {
            let big_endian = match (precision, bytes.len()) {
                (0..=9, 4) | (10..=18, 8) => bytes.iter().rev().copied().collect(),
                _ => bytes.to_vec(),
            };
            Datum::try_from_bytes(&big_endian, ty.clone()).ok()
        }
        PrimitiveType::Boolean
        | PrimitiveType::Int
        | PrimitiveType::Long
        | PrimitiveType::Float
        | PrimitiveType::Double
        | PrimitiveType::Date
        | PrimitiveType::Timestamp
        | PrimitiveType::Timestamptz => Datum::try_from_bytes(bytes, ty.clone()).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn truncated_upper_bound_exceeds_every_string_with_its_prefix() {
        for text in ["short", "exactly 16 chars", "longer than sixteen characters", "ääääääääääääääääää"]
        {
            let Some(bound) = upper_bound(&PrimitiveType::String, text.as_bytes()) else { panic!("{text}") };
            assert!(bound >= Datum::string(text), "{text}");
            assert!(
                lower_bound(&PrimitiveType::String, text.as_bytes()).unwrap() <= Datum::string(text),
                "{text}"
            );
        }
        let highest = "\u{10FFFF}".repeat(20);
        assert_eq!(upper_bound(&PrimitiveType::String, highest.as_bytes()), None);
        assert_eq!(next_text("a\u{10FFFF}").as_deref(), Some("b"));
        assert_eq!(next_text("\u{D7FF}").as_deref(), Some("\u{E000}"));
        assert_eq!(upper_bound(&PrimitiveType::Binary, &[0xFF; 20]), None);
    }
}
