//! Checks from the footer whether all dates and timestamps of a file are within SQL's range of years.
//!
//! A value out of range rejects its row. If that cannot happen, rows may be filtered out before all their columns are decoded.

use ::parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as PhysicalType};
use ::parquet::file::metadata::ColumnChunkMetaData;
use ::parquet::file::statistics::Statistics;
use ::parquet::schema::types::ColumnDescriptor;

use super::file::ParquetFile;
use crate::columnar::gregorian_day;
use crate::parse::datetime::DAYS;

/// The time unit of a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Counts {
    /// Not a date or timestamp, or always in range.
    Nothing,
    /// The number of units per day.
    PerDay(i64),
    /// Timestamps without statistics.
    Unknown,
}

impl Counts {
    fn of(leaf: &ColumnDescriptor) -> Self {
        const MILLIS: Counts = Counts::PerDay(86_400_000);
        const MICROS: Counts = Counts::PerDay(86_400_000_000);
        match (leaf.physical_type(), leaf.logical_type_ref(), leaf.converted_type()) {
            (PhysicalType::INT96, ..) => Self::Unknown,
            (_, Some(LogicalType::Date), _) | (_, None, ConvertedType::DATE) => Self::PerDay(1),
            (_, Some(LogicalType::Timestamp(timestamp)), _) => match timestamp.unit {
                TimeUnit::MILLIS => MILLIS,
                TimeUnit::MICROS => MICROS,
                TimeUnit::NANOS => Self::Nothing,
            },
            (_, None, ConvertedType::TIMESTAMP_MILLIS) => MILLIS,
            (_, None, ConvertedType::TIMESTAMP_MICROS) => MICROS,
            _ => Self::Nothing,
        }
    }
}

impl ParquetFile {
    /// Whether all dates and timestamps of a column are within SQL's range of years.
    pub(super) fn has_years_of_sql(&self, column: usize) -> bool {
        let (Some(described), Some(leaves)) = (self.columns.columns.get(column), self.leaves.get(column))
        else {
            return false;
        };
        if described.physical.is_some() {
            return true;
        }
        let schema = self.metadata.file_metadata().schema_descr();
        leaves.clone().all(|leaf| match Counts::of(&schema.column(leaf)) {
            Counts::Nothing => true,
            Counts::Unknown => false,
            Counts::PerDay(count) => self.metadata.row_groups().iter().all(|group| {
                let chunk = group.columns().get(leaf);
                chunk.is_some_and(|chunk| lies_within(chunk, count, described.hybrid.is_some()))
            }),
        })
    }
}

fn lies_within(chunk: &ColumnChunkMetaData, per_day: i64, is_hybrid: bool) -> bool {
    let Some(statistics) = chunk.statistics() else { return chunk.num_values() == 0 };
    let bounds = match statistics {
        Statistics::Int32(of) => {
            [of.min_opt().map(|day| i64::from(*day)), of.max_opt().map(|day| i64::from(*day))]
        }
        Statistics::Int64(of) => [of.min_opt().copied(), of.max_opt().copied()],
        _ => return false,
    };
    let only_nulls =
        statistics.null_count_opt().is_some_and(|nulls| i64::try_from(nulls) == Ok(chunk.num_values()));
    let is_of_sql = |bound: &Option<i64>| {
        let day = bound.and_then(|bound| i32::try_from(bound.div_euclid(per_day)).ok());
        day.is_some_and(|day| DAYS.contains(&if is_hybrid { gregorian_day(day) } else { day }))
    };
    only_nulls || bounds.iter().all(is_of_sql)
}
