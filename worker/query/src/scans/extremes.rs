//! Computes a column's minimum and maximum from manifests alone, so that `min` and `max` on a table read no data files.
//!
//! Iceberg's bounds must be valid but need not be tight. They are known to be actual column values only in files that our
//! workers wrote, and only for types that are never truncated and have no NaN.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::LogicalPlan;
use iceberg::spec::DataFile;
use stevedore_files::write::is_written_by_worker;

use super::literals;

/// Marks a session whose scans report minimums, maximums and NULL counts. Other plans must not get them: DataFusion treats a
/// column whose minimum equals its maximum as a constant although it may have NULLs, and its join estimates overflow on NULL
/// counts under a LIMIT.
#[derive(Debug)]
pub(crate) struct Wanted;

/// Whether a plan aggregates all rows of a table into one row.
pub(crate) fn are_wanted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => are_wanted(&projection.input),
        LogicalPlan::Explain(explain) => are_wanted(&explain.plan),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty() && is_scan(&aggregate.input),
        _ => false,
    }
}

fn is_scan(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_scan(&alias.input),
        plan => matches!(plan, LogicalPlan::TableScan(_)),
    }
}

/// Returns the minimum and maximum of the column with this field id, in files that have no deleted rows. Returns `None` if the
/// rows must be read.
pub(crate) fn of<'a>(
    files: impl Iterator<Item = &'a DataFile>,
    id: i32,
    ty: &DataType,
) -> Option<(ScalarValue, ScalarValue)> {
    if !ty.is_integer()
        && !matches!(ty, DataType::Date32 | DataType::Timestamp(..) | DataType::Decimal128(..))
    {
        return None;
    }
    let mut extremes = None;
    for file in files.filter(|file| file.null_value_counts().get(&id) != Some(&file.record_count())) {
        if !is_written_by_worker(file.file_path()) {
            return None;
        }
        let (lower, upper) = (file.lower_bounds().get(&id)?, file.upper_bounds().get(&id)?);
        let (least, greatest) = extremes.get_or_insert((lower, upper));
        // Bounds from before and after a column was widened are not comparable.
        if lower.partial_cmp(*least)?.is_lt() {
            *least = lower;
        }
        if upper.partial_cmp(*greatest)?.is_gt() {
            *greatest = upper;
        }
    }
    let (least, greatest) = extremes?;
    let value = |bound| literals::bound(bound)?.cast_to(ty).ok();
    Some((value(least)?, value(greatest)?))
}
