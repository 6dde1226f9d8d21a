//! Groups by numbers in place of the strings of a small table that is joined to a large one, as in `GROUP BY customers.segment`.
//!
//! The join would copy such a string for each row of the large table, and the aggregate would hash and compare each copy. String
//! views avoid that too, but an aggregate of DataFusion spills all their buffers with every batch.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, JoinType};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, TableScan};
use stevedore_compute::execution::string_codes::StringCodes;

/// Encoding costs a lookup for each row of the small table, so the large one must have this many times its rows.
const MIN_ROW_RATIO: usize = 4;
/// The distinct strings stay in memory, so the small table may have at most 1/N of the size of the query memory.
const MEMORY_DIVISOR: usize = 8;
/// The memory for a distinct string, apart from its bytes.
const STRING_OVERHEAD_BYTES: usize = 64;

/// Takes an optimized plan.
pub(super) fn encode_strings(plan: LogicalPlan, memory_bytes: usize) -> DfResult<LogicalPlan> {
    let encoded = plan.transform_up(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let with_codes = group_by_codes(aggregate, memory_bytes)?;
        Ok(with_codes.map_or(Transformed::no(node), Transformed::yes))
    });
    encoded.data()
}

fn group_by_codes(aggregate: &Aggregate, memory_bytes: usize) -> DfResult<Option<LogicalPlan>> {
    let encoder = Encoder {
        codes: StringCodes::default(),
        max_rows: largest_table_rows(&aggregate.input)? / MIN_ROW_RATIO,
        max_bytes: (memory_bytes / MEMORY_DIVISOR).min(u32::MAX as usize),
    };
    let mut input = Arc::clone(&aggregate.input);
    let mut encoded_keys = Vec::new();
    for (position, key) in aggregate.group_expr.iter().enumerate() {
        let Expr::Column(column) = key else { continue };
        let index = input.schema().index_of_column(column)?;
        let field = input.schema().field(index);
        // A VARIANT has metadata.
        let is_string = *field.data_type() == DataType::Utf8 && field.metadata().is_empty();
        let expressions = aggregate.group_expr.iter().chain(&aggregate.aggr_expr);
        if is_string
            && count_readers(expressions, input.schema(), index) == 1
            && let Some(encoded) = encoder.encode_below_join(&input, index)?
        {
            input = Arc::new(encoded);
            encoded_keys.push(position);
        }
    }
    if encoded_keys.is_empty() {
        return Ok(None);
    }
    let grouped = Aggregate::try_new(input, aggregate.group_expr.clone(), aggregate.aggr_expr.clone())?;
    convert_columns(LogicalPlan::Aggregate(grouped), &encoded_keys, |key| encoder.codes.decode(key)).map(Some)
}

struct Encoder {
    codes: StringCodes,
    /// The limits of a small table.
    max_rows: usize,
    max_bytes: usize,
}

impl Encoder {
    /// Returns the plan with codes in this column, if the column passes unread from a small table through a join.
    fn encode_below_join(&self, plan: &LogicalPlan, index: usize) -> DfResult<Option<LogicalPlan>> {
        let Some((child, index)) = passed_column(plan, index) else { return Ok(None) };
        let input = plan.inputs()[child];
        let encoded = match plan {
            LogicalPlan::Join(_) if self.is_small_table(input) => {
                Some(convert_columns(input.clone(), &[index], |column| self.codes.encode(column))?)
            }
            _ => self.encode_below_join(input, index)?,
        };
        encoded.map(|encoded| with_input(plan, child, encoded)).transpose()
    }

    fn is_small_table(&self, plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::TableScan(scan) => table_size(scan).is_some_and(|(rows, bytes)| {
                let memory_bytes = rows.saturating_mul(STRING_OVERHEAD_BYTES).saturating_add(bytes);
                rows <= self.max_rows && memory_bytes <= self.max_bytes
            }),
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::SubqueryAlias(_) => {
                self.is_small_table(plan.inputs()[0])
            }
            _ => false,
        }
    }
}

/// The input that an operator takes a column from, and its index there. `None` if the operator computes or reads the column.
fn passed_column(plan: &LogicalPlan, index: usize) -> Option<(usize, usize)> {
    match plan {
        LogicalPlan::SubqueryAlias(_) => Some((0, index)),
        LogicalPlan::Filter(filter) => {
            (count_readers([&filter.predicate], filter.input.schema(), index) == 0).then_some((0, index))
        }
        LogicalPlan::Projection(Projection { expr, input, .. }) => {
            let index = input.schema().maybe_index_of_column(expr[index].clone().unalias().try_as_col()?)?;
            (count_readers(expr, input.schema(), index) == 1).then_some((0, index))
        }
        LogicalPlan::Join(join) => {
            let has_both_sides =
                matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right | JoinType::Full);
            let conditions = join.on.iter().flat_map(|(left, right)| [left, right]).chain(&join.filter);
            if !has_both_sides || count_readers(conditions, &join.schema, index) > 0 {
                return None;
            }
            let right_index = index.checked_sub(join.left.schema().fields().len());
            Some(right_index.map_or((0, index), |index| (1, index)))
        }
        _ => None,
    }
}

/// How many of the expressions may read this column of their input.
fn count_readers<'a>(
    expressions: impl IntoIterator<Item = &'a Expr>,
    input: &DFSchema,
    index: usize,
) -> usize {
    let is_it = |column: &Column| input.maybe_index_of_column(column).is_none_or(|found| found == index);
    expressions.into_iter().filter(|expr| expr.column_refs().into_iter().any(is_it)).count()
}

fn with_input(plan: &LogicalPlan, child: usize, input: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut replacements = std::iter::repeat_n(None, child).chain([Some(input)]);
    let replaced = plan
        .clone()
        .map_children(|old| Ok(Transformed::yes(replacements.next().flatten().unwrap_or(old))))?;
    replaced.data.recompute_schema()
}

/// The columns keep their names.
fn convert_columns(
    plan: LogicalPlan,
    indexes: &[usize],
    convert: impl Fn(Expr) -> Expr,
) -> DfResult<LogicalPlan> {
    let mut expressions = Vec::new();
    for (index, (qualifier, field)) in plan.schema().iter().enumerate() {
        let column = Expr::Column(Column::from((qualifier, field)));
        expressions.push(match indexes.contains(&index) {
            true => convert(column).alias_qualified(qualifier.cloned(), field.name()),
            false => column,
        });
    }
    Projection::try_new(expressions, Arc::new(plan)).map(LogicalPlan::Projection)
}

/// The estimated rows and bytes.
fn table_size(scan: &TableScan) -> Option<(usize, usize)> {
    let statistics = source_as_provider(&scan.source).ok()?.statistics()?;
    Some((*statistics.num_rows.get_value()?, *statistics.total_byte_size.get_value()?))
}

fn largest_table_rows(plan: &LogicalPlan) -> DfResult<usize> {
    let mut largest = 0;
    plan.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some((rows, _)) = table_size(scan)
        {
            largest = largest.max(rows);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(largest)
}
