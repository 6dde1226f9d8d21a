//! Rebases dates and timestamps before 1582-10-15 from writers that use the hybrid calendar, which is Julian up to 1582-10-04.
//!
//! Java's legacy date classes use that calendar, and so do Hive and Spark before 3.0. The file formats and SQL use the
//! proleptic Gregorian calendar, in which a Julian `0001-01-01` would be read as `0000-12-30`. Rebasing preserves the date as
//! the user wrote it. Arrays without such early values are scanned and returned unchanged.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray, make_array};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, FieldRef, TimeUnit, TimestampMicrosecondType,
    TimestampMillisecondType, TimestampSecondType,
};
use stevedore_types::error::{Error, Result};

use super::map_fields;

/// 1582-10-15, the first day of the Gregorian calendar, in days since 1970-01-01.
pub(crate) const FIRST_GREGORIAN: i32 = -141_427;
const SECONDS_PER_DAY: i64 = 86_400;

/// Which values of a file use the hybrid calendar, according to its metadata. Without such metadata, the format's own calendar
/// applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Calendars {
    /// Applies to dates, and to timestamps other than INT96.
    pub(crate) is_hybrid: bool,
    /// Applies to Parquet INT96 timestamps.
    pub(crate) is_hybrid_int96: bool,
}

impl Calendars {
    /// Reads the metadata that Spark and Hive write to Parquet and Avro files.
    pub(crate) fn of<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let has = |key| value(key).is_some();
        let of_spark = |first: [u32; 2], legacy| match value("org.apache.spark.version") {
            Some(version) => spark_version(version) < first || has(legacy),
            // Only versions before 2.4.1 omit the version.
            None => has("org.apache.spark.sql.parquet.row.metadata"),
        };
        let of_hive =
            ["writer.date.proleptic", "writer.proleptic"].into_iter().any(|key| value(key) == Some("false"));
        Self {
            is_hybrid: of_hive || of_spark([3, 0], "org.apache.spark.legacyDateTime"),
            is_hybrid_int96: of_hive || of_spark([3, 1], "org.apache.spark.legacyINT96"),
        }
    }
}

fn spark_version(version: &str) -> [u32; 2] {
    let mut parts = version.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
    std::array::from_fn(|_| parts.next().unwrap_or(0))
}

/// Transforms the values of one leaf of a column. Returns `None` to leave them unchanged.
pub(crate) type LeafChange<'a> = &'a dyn Fn(&ArrayRef, &DataType) -> Option<ArrayRef>;

/// Returns the column's field with every leaf that does not use the hybrid calendar replaced by the NULL type. Returns `None`
/// if no leaf uses it.
pub(crate) fn hybrid_leaves(field: &Field, is_hybrid: &mut dyn FnMut(&Field) -> bool) -> Option<Field> {
    let mut any = false;
    let marked = mark(field, is_hybrid, &mut any);
    any.then_some(marked)
}

fn mark(field: &Field, is_hybrid: &mut dyn FnMut(&Field) -> bool, any: &mut bool) -> Field {
    let mut walk = |field: &FieldRef| Arc::new(mark(field, is_hybrid, any));
    let data_type = match field.data_type() {
        DataType::Union(fields, mode) => {
            DataType::Union(fields.iter().map(|(id, field)| (id, walk(field))).collect(), *mode)
        }
        other => match map_fields(other, walk) {
            Some(nested) => nested,
            None => {
                let early = matches!(other, DataType::Date32 | DataType::Timestamp(..));
                // `is_hybrid` must be called for every leaf in order, whatever its type.
                let is_hybrid = is_hybrid(field) && early;
                *any |= is_hybrid;
                if is_hybrid { other.clone() } else { DataType::Null }
            }
        },
    };
    Field::new(field.name(), data_type, true)
}

/// Rebases the dates and timestamps of an array to the Gregorian calendar.
///
/// # Errors
/// An individual value never causes an error.
pub(crate) fn to_gregorian(array: &ArrayRef, hybrid: &Field) -> Result<ArrayRef> {
    change_leaves(array, hybrid.data_type(), &gregorian)
}

/// Applies a change to the leaves of an array. `data_type` gives their logical types, even if the array uses another
/// representation, such as decimal nanoseconds for timestamps.
///
/// # Errors
/// The array does not match the type.
pub(crate) fn change_leaves(
    array: &ArrayRef,
    data_type: &DataType,
    change: LeafChange<'_>,
) -> Result<ArrayRef> {
    Ok(match changed(array, data_type, change)? {
        Some(data) => make_array(data),
        None => Arc::clone(array),
    })
}

/// `None` for a leaf.
pub(crate) fn child_types(data_type: &DataType) -> Option<Vec<&DataType>> {
    Some(match data_type {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::ListView(item)
        | DataType::LargeListView(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => vec![item.data_type()],
        DataType::Struct(fields) => fields.iter().map(|field| field.data_type()).collect(),
        DataType::Union(fields, _) => fields.iter().map(|(_, field)| field.data_type()).collect(),
        _ => return None,
    })
}

fn changed(array: &ArrayRef, data_type: &DataType, change: LeafChange<'_>) -> Result<Option<ArrayData>> {
    if data_type.is_null() {
        return Ok(None);
    }
    let Some(children) = child_types(data_type) else {
        return Ok(change(array, data_type).map(|array| array.to_data()));
    };
    let data = array.to_data();
    if data.child_data().len() != children.len() {
        return Err(Error::internal("an array does not match its data type"));
    }
    let mut any = false;
    let mut changed_children = Vec::with_capacity(children.len());
    for (child, ty) in data.child_data().iter().zip(children) {
        let new = changed(&make_array(child.clone()), ty, change)?;
        any |= new.is_some();
        changed_children.push(new.unwrap_or_else(|| child.clone()));
    }
    if !any {
        return Ok(None);
    }
    let data = data.into_builder().child_data(changed_children).build();
    data.map(Some).map_err(|error| Error::internal(format!("an array cannot be rebuilt: {error}")))
}

fn gregorian(array: &ArrayRef, leaf: &DataType) -> Option<ArrayRef> {
    match (array.data_type(), leaf) {
        (DataType::Date32, _) => early::<Date32Type>(array, FIRST_GREGORIAN, gregorian_day),
        (DataType::Timestamp(unit, _), _) => {
            let day = match unit {
                TimeUnit::Second => SECONDS_PER_DAY,
                TimeUnit::Millisecond => SECONDS_PER_DAY * 1000,
                TimeUnit::Microsecond => SECONDS_PER_DAY * 1_000_000,
                // Nanosecond timestamps cannot be earlier than 1677.
                TimeUnit::Nanosecond => return None,
            };
            let first = i64::from(FIRST_GREGORIAN) * day;
            let time =
                |time| i64::try_from(gregorian_time(i128::from(time), i128::from(day))).unwrap_or(time);
            match unit {
                TimeUnit::Second => early::<TimestampSecondType>(array, first, time),
                TimeUnit::Millisecond => early::<TimestampMillisecondType>(array, first, time),
                _ => early::<TimestampMicrosecondType>(array, first, time),
            }
        }
        (DataType::Decimal128(..), DataType::Timestamp(..)) => {
            let day = i128::from(SECONDS_PER_DAY) * 1_000_000_000;
            early::<Decimal128Type>(array, i128::from(FIRST_GREGORIAN) * day, |time| {
                gregorian_time(time, day)
            })
        }
        _ => None,
    }
}

/// Changes the values below `first`, if there are any.
fn early<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    first: T::Native,
    change: impl Fn(T::Native) -> T::Native,
) -> Option<ArrayRef>
where
    T::Native: PartialOrd,
{
    let array: &PrimitiveArray<T> = array.as_primitive_opt()?;
    // There is no early exit, so that the comparison is vectorized.
    if !array.values().iter().fold(false, |any, value| any | (*value < first)) {
        return None;
    }
    let changed = array.unary::<_, T>(|value| if value < first { change(value) } else { value });
    Some(Arc::new(changed.with_data_type(array.data_type().clone())))
}

fn gregorian_time(time: i128, units_of_day: i128) -> i128 {
    let day = time.div_euclid(units_of_day);
    // Calendars are undefined beyond the range of dates.
    let Ok(day) = i32::try_from(day) else { return time };
    time + (i128::from(gregorian_day(day)) - i128::from(day)) * units_of_day
}

/// Returns the day number whose Gregorian date equals the hybrid-calendar date of `day`. Leap days that exist only in the
/// Julian calendar become March 1.
pub(crate) fn gregorian_day(day: i32) -> i32 {
    if day >= FIRST_GREGORIAN {
        return day;
    }
    // Days since the Julian 0000-03-01, so that leap days end a year.
    let since = i64::from(day) + 719_470;
    let cycle = since.div_euclid(1461);
    let of_cycle = since.rem_euclid(1461);
    let year = 4 * cycle + (of_cycle / 365).min(3);
    // Since then, the Gregorian calendar has skipped the leap day in three of every four century years. It started two days
    // later.
    let left_out = year.div_euclid(100) - year.div_euclid(400);
    i32::try_from(i64::from(day) + 2 - left_out).unwrap_or(day)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::array::{Date32Array, Decimal128Array, ListArray, StructArray, TimestampMicrosecondArray};
    use arrow::buffer::OffsetBuffer;
    use chrono::NaiveDate;

    use super::*;

    fn day(year: i32, month: u32, day: u32) -> i32 {
        let epoch = NaiveDate::from_ymd_opt(1970, 1, 1).unwrap();
        (NaiveDate::from_ymd_opt(year, month, day).unwrap() - epoch).num_days() as i32
    }

    /// Computes a Julian date from the definition: every fourth year is a leap year.
    fn julian(year: i32, month: usize, day: i32) -> i32 {
        let days = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
        let leap = i32::from(year.rem_euclid(4) == 0 && month > 2);
        // The Julian 0001-01-01 is the Gregorian 0000-12-30.
        let first = super::tests::day(0, 12, 30);
        first + (year - 1) * 365 + (year - 1).div_euclid(4) + days[month - 1] + leap + day - 1
    }

    #[test]
    fn dates_of_the_hybrid_calendar_stay_as_they_were_written() {
        assert_eq!(julian(1582, 10, 5), FIRST_GREGORIAN);
        assert_eq!(gregorian_day(julian(1, 1, 1)), day(1, 1, 1));
        assert_eq!(gregorian_day(julian(1582, 10, 4)), day(1582, 10, 4));
        assert_eq!(gregorian_day(FIRST_GREGORIAN), FIRST_GREGORIAN);
        assert_eq!(gregorian_day(julian(1500, 2, 29)), day(1500, 3, 1));
        for year in
            (-2000..1582).step_by(7).chain(-401..-398).chain(-1..2).chain([100, 300, 400, 1000, 1400, 1500])
        {
            for (month, of_month) in [(1, 1), (2, 28), (3, 1), (12, 31)] {
                let expected = day(year, month as u32, of_month as u32);
                assert_eq!(
                    gregorian_day(julian(year, month, of_month)),
                    expected,
                    "{year}-{month}-{of_month}"
                );
            }
        }
    }

    #[test]
    fn writers_tell_their_calendar() {
        let of = |pairs: &[(&str, &'static str)]| {
            let calendars =
                Calendars::of(|key| pairs.iter().find(|(other, _)| *other == key).map(|(_, value)| *value));
            (calendars.is_hybrid, calendars.is_hybrid_int96)
        };
        let spark = |version| of(&[("org.apache.spark.version", version)]);
        assert_eq!(of(&[]), (false, false));
        assert_eq!(spark("2.4.8"), (true, true));
        assert_eq!(spark("3.0.1"), (false, true));
        assert_eq!(spark("3.1.0"), (false, false));
        assert_eq!(spark("10.0.0"), (false, false));
        assert_eq!(of(&[("org.apache.spark.sql.parquet.row.metadata", "{}")]), (true, true));
        let legacy = [("org.apache.spark.version", "3.5.1"), ("org.apache.spark.legacyDateTime", "")];
        assert_eq!(of(&legacy), (true, false));
        assert_eq!(of(&[("writer.date.proleptic", "false")]), (true, true));
        assert_eq!(of(&[("writer.date.proleptic", "true")]), (false, false));
    }

    #[test]
    fn only_marked_leaves_change_at_any_depth() {
        let old = julian(1, 1, 1);
        let days: ArrayRef = Arc::new(Date32Array::from(vec![Some(old), None, Some(0)]));
        let times: ArrayRef =
            Arc::new(TimestampMicrosecondArray::from(vec![i64::from(old) * 86_400_000_000 + 5; 3]));
        let fields = vec![
            Arc::new(Field::new("d", DataType::Date32, true)),
            Arc::new(Field::new("t", times.data_type().clone(), true)),
        ];
        let both: ArrayRef =
            Arc::new(StructArray::new(fields.into(), vec![days.clone(), times.clone()], None));
        let item = Arc::new(Field::new("item", both.data_type().clone(), true));
        let list: ArrayRef =
            Arc::new(ListArray::new(item, OffsetBuffer::from_lengths([1, 2]), both.clone(), None));
        let field = Field::new("l", list.data_type().clone(), true);
        let hybrid = hybrid_leaves(&field, &mut |leaf| leaf.name() == "d").unwrap();
        let changed = to_gregorian(&list, &hybrid).unwrap();
        let rows = changed.as_list::<i32>().values().as_struct().clone();
        assert_eq!(rows.column(0).as_primitive::<Date32Type>().value(0), day(1, 1, 1));
        assert_eq!(rows.column(0).null_count(), 1);
        assert_eq!(rows.column(1), &times);
        assert!(hybrid_leaves(&field, &mut |_| false).is_none());
        // Without early values, the same array is returned.
        let late: ArrayRef = Arc::new(Date32Array::from(vec![0, 1]));
        let hybrid = Field::new("d", DataType::Date32, true);
        assert!(Arc::ptr_eq(&to_gregorian(&late, &hybrid).unwrap(), &late));
    }

    #[test]
    fn timestamps_keep_their_time_of_day_in_every_unit() {
        let (old, new) = (i128::from(julian(1000, 6, 1)), i128::from(day(1000, 6, 1)));
        let nanoseconds = |day: i128| day * 86_400_000_000_000 + 12_345;
        let times: ArrayRef = Arc::new(Decimal128Array::from(vec![nanoseconds(old), nanoseconds(0)]));
        let hybrid = Field::new("t", DataType::Timestamp(TimeUnit::Microsecond, None), true);
        let changed = to_gregorian(&times, &hybrid).unwrap();
        assert_eq!(changed.as_primitive::<Decimal128Type>().values()[..], [nanoseconds(new), nanoseconds(0)]);
        // A decimal that is not a timestamp is unchanged.
        let hybrid = Field::new("t", DataType::Null, true);
        assert!(Arc::ptr_eq(&to_gregorian(&times, &hybrid).unwrap(), &times));
    }
}
