//! The smallest and the largest value of a column, from manifests alone: `min` and `max` of a table then read no file.
//!
//! Iceberg's bounds need only be true, not tight. They are known to be values of the column only in files that workers
//! wrote, and only for types that are never cut short and have no NaN.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::LogicalPlan;
use iceberg::spec::DataFile;

use super::literals;
use crate::write::is_written_by_worker;

/// Marks the session of a query whose scan reports them, and NULL counts. Other plans do without: DataFusion takes a column
/// whose extremes are equal for a constant, although it may have NULLs, and its join estimates overflow on NULL counts under a LIMIT.
#[derive(Debug)]
pub(crate) struct Wanted;

/// Whether a plan makes one row of all rows of a table.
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

/// Of the column with this field id, in files of which no row was deleted. `None`: only the rows can tell.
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
        // Bounds from before and after a column was widened do not compare.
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
