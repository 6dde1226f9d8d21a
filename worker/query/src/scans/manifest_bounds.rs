//! Derives the bounds of columns from the partition summaries in a manifest list, so that a scan can skip whole manifests.
//!
//! Each manifest is judged by its own partition spec. Whatever a summary does not prove is unknown, which keeps the manifest.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, UInt64Array};
use arrow::datatypes::{DataType, Date32Type, Schema};
use chrono::NaiveDate;
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::{Column, ScalarValue};
use iceberg::spec::{
    Datum, FieldSummary, ManifestFile, NestedFieldRef, PrimitiveType, TableMetadata, Transform,
};
use stevedore_compute::canonical::canonical_array;

use super::literals;

const MICROS_PER_HOUR: i64 = 3_600_000_000;
const MICROS_PER_DAY: i64 = 24 * MICROS_PER_HOUR;

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Lower,
    Upper,
}

pub(super) struct ManifestBounds<'a> {
    pub(super) metadata: &'a TableMetadata,
    pub(super) schema: &'a Schema,
    /// The table's fields for the columns of `schema`.
    pub(super) fields: &'a [NestedFieldRef],
    pub(super) manifests: &'a [ManifestFile],
}

impl ManifestBounds<'_> {
    /// The summaries of the partition fields that derive from a column.
    fn summaries<'a>(
        &'a self,
        manifest: &'a ManifestFile,
        id: i32,
    ) -> impl Iterator<Item = (Transform, &'a FieldSummary)> {
        let summaries = manifest.partitions.as_deref().unwrap_or_default();
        let fields = self.metadata.partition_spec_by_id(manifest.partition_spec_id).map(|spec| spec.fields());
        let fields = fields.filter(|fields| fields.len() == summaries.len()).unwrap_or_default();
        let of_column = fields.iter().zip(summaries).filter(move |(field, _)| {
            field.source_id == id && !matches!(field.transform, Transform::Void | Transform::Unknown)
        });
        of_column.map(|(field, summary)| (field.transform, summary))
    }

    fn bounds(&self, column: &Column, side: Side) -> Option<ArrayRef> {
        let index = self.schema.index_of(column.name()).ok()?;
        let (field, data_type) = (self.fields.get(index)?, self.schema.field(index).data_type());
        let ty = field.field_type.as_primitive_type()?;
        let unknown = ScalarValue::try_from(data_type).ok()?;
        let values = self.manifests.iter().map(|manifest| {
            self.summaries(manifest, field.id)
                .filter_map(|(transform, summary)| {
                    bound(ty, transform, summary, side)?.cast_to(data_type).ok()
                })
                .reduce(|a, b| if (a < b) == (side == Side::Upper) { a } else { b })
                .unwrap_or_else(|| unknown.clone())
        });
        let bounds = ScalarValue::iter_to_array(values).ok()?;
        Some(canonical_array(&bounds).ok()?.unwrap_or(bounds))
    }
}

/// A bound of the values of type `ty` in the summarized partitions.
fn bound(
    ty: &PrimitiveType,
    transform: Transform,
    summary: &FieldSummary,
    side: Side,
) -> Option<ScalarValue> {
    let bytes: &[u8] = match side {
        Side::Lower => summary.lower_bound.as_ref()?,
        Side::Upper => summary.upper_bound.as_ref()?,
    };
    // This also reads the shorter bounds from before a type was promoted.
    let stored = || literals::bound(&Datum::try_from_bytes(bytes, ty.clone()).ok()?);
    match (transform, ty) {
        // Bounds exclude NaN, which is greater than every number.
        (_, PrimitiveType::Float | PrimitiveType::Double) if summary.contains_nan != Some(false) => None,
        (Transform::Identity, _) => stored(),
        (Transform::Truncate(_), PrimitiveType::Int | PrimitiveType::Long | PrimitiveType::String)
            if side == Side::Lower =>
        {
            stored()
        }
        (Transform::Truncate(width), PrimitiveType::Int | PrimitiveType::Long) => {
            let start = i64::try_from(stored()?.cast_to(&DataType::Int64).ok()?).ok()?;
            start.checked_add(i64::from(width) - 1).map(ScalarValue::from)
        }
        (Transform::Truncate(_), PrimitiveType::String) => {
            let mut prefix = std::str::from_utf8(bytes).ok()?.to_owned();
            let next = char::from_u32(u32::from(prefix.pop()?) + 1)?;
            prefix.push(next);
            Some(ScalarValue::from(prefix))
        }
        _ => time_bound(ty, transform, i32::from_le_bytes(bytes.try_into().ok()?), side),
    }
}

/// The first or last value of an hour, day, month or year, which is counted from 1970.
fn time_bound(ty: &PrimitiveType, transform: Transform, period: i32, side: Side) -> Option<ScalarValue> {
    // Some writers put a time before 1970 into an adjacent period.
    let margin = i32::from(period <= 0);
    let micros = match side {
        Side::Lower => start_micros(transform, period.checked_sub(margin)?)?,
        Side::Upper => start_micros(transform, period.checked_add(1 + margin)?)? - 1,
    };
    literals::bound(&match ty {
        PrimitiveType::Date => Datum::date(i32::try_from(micros.div_euclid(MICROS_PER_DAY)).ok()?),
        PrimitiveType::Timestamp | PrimitiveType::Timestamptz => Datum::timestamp_micros(micros),
        _ => return None,
    })
}

fn start_micros(transform: Transform, period: i32) -> Option<i64> {
    let (years, months) = match transform {
        Transform::Hour => return i64::from(period).checked_mul(MICROS_PER_HOUR),
        Transform::Day => return i64::from(period).checked_mul(MICROS_PER_DAY),
        Transform::Month => (period.div_euclid(12), period.rem_euclid(12).unsigned_abs()),
        Transform::Year => (period, 0),
        _ => return None,
    };
    let first_day = NaiveDate::from_ymd_opt(years.checked_add(1970)?, months + 1, 1)?;
    start_micros(Transform::Day, Date32Type::from_naive_date(first_day))
}

impl PruningStatistics for ManifestBounds<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, Side::Lower)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.bounds(column, Side::Upper)
    }

    fn num_containers(&self) -> usize {
        self.manifests.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        let id = self.fields.get(self.schema.index_of(column.name()).ok()?)?.id;
        let counts = self.manifests.iter().map(|manifest| {
            self.summaries(manifest, id).any(|(_, summary)| !summary.contains_null).then_some(0)
        });
        Some(Arc::new(counts.collect::<UInt64Array>()))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        None
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use PrimitiveType::{Date, Double, Int, Long, Timestamp};

    use super::*;

    /// The bounds of a column in a manifest of one partition.
    fn range(ty: PrimitiveType, transform: Transform, value: Datum, contains_nan: Option<bool>) -> String {
        let bytes = Some(value.to_bytes().unwrap());
        let summary = FieldSummary {
            contains_null: false,
            contains_nan,
            lower_bound: bytes.clone(),
            upper_bound: bytes,
        };
        let text =
            |side| bound(&ty, transform, &summary, side).map_or("?".to_owned(), |bound| bound.to_string());
        [Side::Lower, Side::Upper].map(text).join(" ")
    }

    #[test]
    fn bounds_cover_whole_partitions() {
        for (ty, transform, value, expected) in [
            (Long, Transform::Identity, Datum::int(-5), "-5 -5"),
            (Int, Transform::Identity, Datum::long(5), "? ?"),
            (Long, Transform::Truncate(10), Datum::int(-10), "-10 -1"),
            (PrimitiveType::String, Transform::Truncate(2), Datum::string("ab"), "ab ac"),
            (Date, Transform::Bucket(4), Datum::int(1), "? ?"),
            (Date, Transform::Year, Datum::int(54), "2024-01-01 2024-12-31"),
            (Date, Transform::Month, Datum::int(649), "2024-02-01 2024-02-29"),
            (Date, Transform::Month, Datum::int(-2), "1969-10-01 1969-12-31"),
            (Timestamp, Transform::Day, Datum::int(1), "86400000000 172799999999"),
            (Timestamp, Transform::Hour, Datum::int(1), "3600000000 7199999999"),
            (Timestamp, Transform::Day, Datum::int(i32::MAX), "? ?"),
        ] {
            assert_eq!(range(ty, transform, value, None), expected, "{transform}");
        }
    }

    #[test]
    fn floats_have_bounds_only_without_nan() {
        for (contains_nan, expected) in [(Some(false), "1.5 1.5"), (Some(true), "? ?"), (None, "? ?")] {
            assert_eq!(range(Double, Transform::Identity, Datum::float(1.5_f32), contains_nan), expected);
        }
    }
}
