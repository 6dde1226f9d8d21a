//! The bounds of a column that is ready to be written.

use std::sync::Arc;

use ::parquet::file::statistics::{Statistics, ValueStatistics};
use arrow::array::{ArrayRef, Decimal128Array, Float64Array, Int64Array, StringArray, new_null_array};
use arrow::compute::cast;
use stevedore_types::sql_type::SqlType;

use super::pages::decimal;
use super::{EncodedChunk, RowGroupColumn};
use crate::parquet::ColumnBounds;

impl RowGroupColumn {
    /// Returns `None` for a nested column, and for one that contains NaN.
    pub fn bounds(&self, ty: &SqlType) -> Option<ColumnBounds> {
        let (metadata, nans) = match self {
            Self::Copied(chunks) => chunks.first().map(|chunk| (&chunk.metadata, chunk.nans))?,
            Self::Encoded(column) => match column.chunks.first()? {
                EncodedChunk::Pages { metadata, nans, .. } => {
                    (&**metadata, *nans + column.nans.values().sum::<u64>())
                }
                EncodedChunk::Library(_) => return None,
            },
        };
        let to = ty.to_arrow();
        let statistics = metadata.statistics().filter(|_| nans == 0 && !to.is_nested())?;
        let both = min_and_max(statistics, ty).and_then(|both| cast(&both, &to).ok());
        let both = both.unwrap_or_else(|| new_null_array(&to, 2));
        let nulls = vec![statistics.null_count_opt()].into();
        Some(ColumnBounds { least: both.slice(0, 1), greatest: both.slice(1, 1), nulls })
    }
}

fn min_and_max(statistics: &Statistics, ty: &SqlType) -> Option<ArrayRef> {
    Some(match (statistics, ty) {
        // Adding zero turns -0 into 0, which SQL does not distinguish.
        (Statistics::Float(of), _) => Arc::new(Float64Array::from(pair(of, |n| f64::from(*n) + 0.0)?)),
        (Statistics::Double(of), _) => Arc::new(Float64Array::from(pair(of, |n| n + 0.0)?)),
        (Statistics::ByteArray(of), SqlType::String) if of.max_is_exact() => {
            Arc::new(StringArray::from(pair(of, |text| text.as_utf8().ok())?))
        }
        (_, SqlType::Decimal(..)) => {
            Arc::new(Decimal128Array::from(integers(statistics)?).with_data_type(ty.to_arrow()))
        }
        _ => {
            Arc::new(Int64Array::from_iter(integers(statistics)?.into_iter().map(|n| i64::try_from(n).ok())))
        }
    })
}

fn integers(statistics: &Statistics) -> Option<Vec<i128>> {
    match statistics {
        Statistics::Int32(of) => pair(of, |n| i128::from(*n)),
        Statistics::Int64(of) => pair(of, |n| i128::from(*n)),
        Statistics::FixedLenByteArray(of) => pair(of, |bytes| decimal(bytes.data())),
        _ => None,
    }
}

fn pair<'a, T, U>(of: &'a ValueStatistics<T>, convert: impl Fn(&'a T) -> U) -> Option<Vec<U>> {
    Some(vec![convert(of.min_opt()?), convert(of.max_opt()?)])
}
