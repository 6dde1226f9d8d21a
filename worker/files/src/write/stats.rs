//! Computes the statistics of a data file from the footer of the Parquet file just written, and from NaN counts collected
//! during writing, which Parquet does not record.

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, FieldRef, Float32Type, Float64Type};
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, PrimitiveType, Struct,
};
use parquet::basic::Type as PhysicalType;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;
use parquet::schema::types::{ColumnDescriptor, SchemaDescriptor};
use stevedore_iceberg::metrics_modes::{MetricsMode, MetricsModes};
use stevedore_iceberg::row_lineage::is_reserved;
use stevedore_iceberg::row_source::SegmentMap;
use stevedore_iceberg::{data_file_json, source_bounds};
use stevedore_types::schema::FIELD_ID;
use stevedore_types::{Error, Result};

use super::TableLayout;

/// Parquet statistics of the usual length hold at least this many characters.
const SHORT_BOUND: usize = 16;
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
    pub(super) sort_order_id: Option<i32>,
}

/// A Parquet column whose metrics mode is not `none`.
#[derive(Debug, Clone, Copy)]
pub(super) struct MeasuredLeaf {
    pub(super) index: usize,
    id: i32,
    mode: MetricsMode,
}

impl MeasuredLeaf {
    pub(super) fn has_long_bounds(&self) -> bool {
        self.mode.bound_length() > Some(SHORT_BOUND)
    }
}

pub(super) fn measured_leaves(schema: &SchemaDescriptor, metrics: &MetricsModes) -> Vec<MeasuredLeaf> {
    let leaves = schema.columns().iter().enumerate().filter_map(|(index, column)| {
        let info = column.self_type().get_basic_info();
        let id = info.has_id().then(|| info.id()).filter(|id| !is_reserved(*id))?;
        Some(MeasuredLeaf { index, id, mode: metrics.of_field(id, index) })
    });
    leaves.filter(|leaf| leaf.mode != MetricsMode::None).collect()
}

/// Serializes the data file as JSON that is small enough for a report. If necessary, the last columns get no statistics.
pub(super) fn data_file_json(file: &Finished<'_>, table: &TableLayout) -> Result<String> {
    let mut leaves = table.measured.as_slice();
    loop {
        let data_file = data_file(file, table, leaves)?;
        let json = data_file_json::to_json(data_file, table.spec.spec_id(), &table.partition_type)?;
        if json.len() <= JSON_BYTES || leaves.is_empty() {
            return Ok(json);
        }
        leaves = &leaves[..leaves.len() * JSON_BYTES / json.len()];
    }
}

fn data_file(file: &Finished<'_>, table: &TableLayout, leaves: &[MeasuredLeaf]) -> Result<DataFile> {
    let mut sizes: HashMap<i32, u64> = HashMap::new();
    let mut values: HashMap<i32, u64> = HashMap::new();
    let mut nulls: HashMap<i32, u64> = HashMap::new();
    let mut bounds = Bounds::default();
    for group in file.metadata.row_groups() {
        for &MeasuredLeaf { index, id, mode } in leaves {
            let chunk = group.column(index);
            *sizes.entry(id).or_default() += u64::try_from(chunk.compressed_size()).unwrap_or(0);
            if chunk.column_descr().max_rep_level() > 0 {
                continue;
            }
            *values.entry(id).or_default() += u64::try_from(chunk.num_values()).unwrap_or(0);
            if let Some(count) = chunk.statistics().and_then(Statistics::null_count_opt) {
                *nulls.entry(id).or_default() += count;
            }
            if let Some(ty) =
                table.schema.field_by_id(id).and_then(|field| field.field_type.as_primitive_type())
            {
                bounds.include(id, ty, mode, chunk);
            }
        }
    }
    let of_sources = file.sources.map(|sources| source_bounds::with_mode(sources, table.source_metrics));
    for (id, lower, upper) in of_sources.unwrap_or_default() {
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
        .partition_spec_id(table.spec.spec_id())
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
    if let Some(order_id) = file.sort_order_id {
        builder.sort_order_id(order_id);
    }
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
    fn include(&mut self, id: i32, ty: &PrimitiveType, mode: MetricsMode, chunk: &ColumnChunkMetaData) {
        let Some(length) = mode.bound_length().filter(|_| !self.unbounded.contains(&id)) else { return };
        let statistics = chunk.statistics();
        // The library's bounds of a chunk that has only NaNs are NaN.
        let bounds = statistics.filter(|statistics| match statistics {
            Statistics::Float(of) => !of.min_opt().is_some_and(|min| min.is_nan()),
            Statistics::Double(of) => !of.min_opt().is_some_and(|min| min.is_nan()),
            _ => true,
        });
        let min = bounds.and_then(Statistics::min_bytes_opt);
        let max = bounds.and_then(Statistics::max_bytes_opt);
        if min.is_none() && max.is_none() {
            let nulls = statistics.and_then(Statistics::null_count_opt);
            let only_nulls = nulls.is_some_and(|nulls| i64::try_from(nulls) == Ok(chunk.num_values()));
            // Bounds exclude NULLs and NaNs, as in Parquet.
            if only_nulls || matches!(ty, PrimitiveType::Float | PrimitiveType::Double) {
                return;
            }
        }
        let min = min.and_then(|bytes| lower_bound(ty, bytes, length));
        let max = max.and_then(|bytes| upper_bound(ty, bytes, length));
        // Under `full`, engines compute MIN and MAX of strings from the bounds.
        let is_truncated =
            matches!(statistics, Some(Statistics::ByteArray(of)) if !of.min_is_exact() || !of.max_is_exact());
        let Some((min, max)) = min.zip(max).filter(|_| mode != MetricsMode::Full || !is_truncated) else {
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

fn lower_bound(ty: &PrimitiveType, bytes: &[u8], length: usize) -> Option<Datum> {
    match ty {
        PrimitiveType::String => {
            let text = std::str::from_utf8(bytes).ok()?;
            Some(Datum::string(prefix(text, length)))
        }
        PrimitiveType::Binary => Some(Datum::binary(bytes[..bytes.len().min(length)].to_vec())),
        _ => exact(ty, bytes),
    }
}

fn upper_bound(ty: &PrimitiveType, bytes: &[u8], length: usize) -> Option<Datum> {
    match ty {
        PrimitiveType::String => {
            let text = std::str::from_utf8(bytes).ok()?;
            let cut = prefix(text, length);
            if cut.len() == text.len() {
                Some(Datum::string(text))
            } else {
                next_text(cut).map(Datum::string)
            }
        }
        PrimitiveType::Binary if bytes.len() > length => {
            let mut cut = bytes[..length].to_vec();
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
fn prefix(text: &str, length: usize) -> &str {
    text.char_indices().nth(length).map_or(text, |(end, _)| &text[..end])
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
            let Some(bound) = upper_bound(&PrimitiveType::String, text.as_bytes(), 16) else {
                panic!("{text}")
            };
            assert!(bound >= Datum::string(text), "{text}");
            assert!(
                lower_bound(&PrimitiveType::String, text.as_bytes(), 16).unwrap() <= Datum::string(text),
                "{text}"
            );
        }
        let highest = "\u{10FFFF}".repeat(20);
        assert_eq!(upper_bound(&PrimitiveType::String, highest.as_bytes(), 16), None);
        assert_eq!(next_text("a\u{10FFFF}").as_deref(), Some("b"));
        assert_eq!(next_text("\u{D7FF}").as_deref(), Some("\u{E000}"));
        assert_eq!(upper_bound(&PrimitiveType::Binary, &[0xFF; 20], 16), None);
    }
}
