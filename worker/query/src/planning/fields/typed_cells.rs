//! Compares the numbers and times of a workbook or a delimited file by value, although their columns are VARCHAR.
//!
//! Comparisons cast them. For sorting, each string gets a prefix that sorts like its value. A word such as `NA` counts as NULL, and
//! other strings sort last, as in Excel. The prefix is removed from the results of `min`, `max`, `least` and `greatest`.

use std::io::Write;
use std::mem::{replace, take};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BinaryBuilder, StringArray};
use arrow::datatypes::{DataType, Float64Type, TimestampMicrosecondType};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as DfResult;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, LogicalPlan, Operator, Projection, Sort, SortExpr, Volatility, create_udf,
    ident, lit, not, when,
};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::functions::cast::{Edit, FieldFormat};
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::COMMON_MARKERS;

use super::conversions::Conversions;
use super::edits::text_of;
use super::origin::Origin;
use crate::planning::rewriting::rewrite_expressions;

/// A rank has 128 bits, and an ASCII character holds 7 of them.
const PREFIX_LENGTH: usize = 19;
pub(super) const KEY: &str = "__value_key";

/// What a load would infer for the strings of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellType {
    Integer,
    Number,
    Time,
}

impl CellType {
    pub(crate) fn of(ty: &SqlType) -> Option<Self> {
        match ty {
            SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => Some(Self::Time),
            SqlType::Int64 | SqlType::UInt64 => Some(Self::Integer),
            _ => ty.is_numeric().then_some(Self::Number),
        }
    }

    /// The type of a value that can be of either.
    pub(super) fn or(self, other: Self) -> Option<Self> {
        match (self, other) {
            _ if self == other => Some(self),
            (Self::Time, _) | (_, Self::Time) => None,
            _ => Some(Self::Number),
        }
    }

    fn compared_as(self) -> SqlType {
        match self {
            // A DOUBLE would round long ids. Rows beyond the sample may have a fraction.
            Self::Integer => SqlType::Decimal(38, 18),
            Self::Number => SqlType::Float64,
            Self::Time => SqlType::Timestamp,
        }
    }

    /// Integers that sort like the values of the strings.
    fn ranks(self, texts: &ArrayRef, format: &FieldFormat) -> DfResult<Vec<Option<u128>>> {
        let field = SqlType::String.to_field("", true);
        let to = if self == Self::Time { SqlType::Timestamp } else { SqlType::Float64 };
        let values = format.cast(texts, &field, &to, &CastOptions::default()).map_err(to_datafusion)?.values;
        Ok(match self {
            Self::Integer | Self::Number => {
                let cells = values.as_primitive::<Float64Type>().iter().zip(texts.as_string::<i32>());
                cells.map(|(number, text)| Some(number_rank(number?, text?))).collect()
            }
            Self::Time => {
                let times = values.as_primitive::<TimestampMicrosecondType>().iter();
                times.map(|micros| Some(u128::from(integer_rank(micros?)) << 64)).collect()
            }
        })
    }
}

fn integer_rank(integer: i64) -> u64 {
    integer.cast_unsigned() ^ 1 << 63
}

/// Long integers that round to the same DOUBLE are ordered by their distance from it.
fn number_rank(number: f64, text: &str) -> u128 {
    const FIRST_ROUNDED: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    let rounded = if number < 0.0 { !number.to_bits() } else { number.to_bits() | 1 << 63 };
    let distance = if number.abs() >= FIRST_ROUNDED
        && let Ok(exact) = text.trim().parse::<i128>()
    {
        exact.saturating_sub(number as i128).clamp(i64::MIN.into(), i64::MAX.into()) as i64
    } else {
        0
    };
    u128::from(rounded) << 64 | u128::from(integer_rank(distance))
}

/// The operand of a call that adds or removes the prefix, or else the expression itself.
pub(super) fn without_key(expr: &Expr) -> &Expr {
    let Expr::ScalarFunction(call) = expr else { return expr };
    match (call.name(), &call.args[..]) {
        (KEY, [cell]) => cell,
        ("substr", [key, start]) if *start == lit(PREFIX_LENGTH as i64 + 1) => key,
        _ => expr,
    }
}

/// False if SQL that a coordinator has rendered neither orders values, nor has a quoted date or a parameter to compare them with.
pub(crate) fn may_compare(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    let is_date =
        |text: &str| text.starts_with(|c: char| c.is_ascii_digit()) && text.contains(['-', '/', '.']);
    ["order by", "min", "max", "least", "greatest", "between", "<", ">", "= $"]
        .iter()
        .any(|part| sql.contains(part))
        || sql.split('\'').any(is_date)
}

pub(super) fn order_by_value(mut plan: LogicalPlan, conversions: &Conversions<'_>) -> DfResult<LogicalPlan> {
    let mut inputs = conversions.scope.inputs.iter().flat_map(|(_, origins)| origins);
    if !inputs.any(|origin| matches!(origin, Origin::Cell(..))) {
        return Ok(plan);
    }
    let cells = Cells(conversions);
    let mut calls: &[Expr] = &[];
    match &mut plan {
        LogicalPlan::Sort(node) => cells.sort(&mut node.expr),
        LogicalPlan::Distinct(Distinct::On(node)) => {
            cells.sort(node.sort_expr.iter_mut().flatten().skip(node.on_expr.len()))
        }
        LogicalPlan::Aggregate(node) => calls = &node.aggr_expr,
        LogicalPlan::Window(node) => calls = &node.window_expr,
        _ => {}
    }
    let has_prefix: Vec<bool> = calls.iter().map(|call| cells.of_extreme(call).is_some()).collect();
    let plan = rewrite_expressions(plan, &|expr| cells.rewrite(expr))?.data;
    if let LogicalPlan::Sort(sort) = plan {
        return with_projected_keys(sort);
    }
    if !has_prefix.contains(&true) {
        return Ok(plan);
    }
    let mut columns: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
    for (column, _) in
        columns.iter_mut().rev().zip(has_prefix.into_iter().rev()).filter(|(_, has_prefix)| *has_prefix)
    {
        let (table, name) = column.qualified_name();
        *column = cells.without_prefix(take(column))?.alias_qualified(table, name);
    }
    Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection)
}

/// Computes the keys below the sort. With a LIMIT, DataFusion evaluates a sort expression up to three times for each row.
fn with_projected_keys(mut sort: Sort) -> DfResult<LogicalPlan> {
    let columns: Vec<Expr> = sort.input.schema().columns().into_iter().map(Expr::Column).collect();
    let mut with_keys = columns.clone();
    for (index, key) in sort.expr.iter_mut().enumerate() {
        if matches!(&key.expr, Expr::ScalarFunction(call) if call.name() == KEY) {
            let name = format!("{KEY}_{index}");
            with_keys.push(replace(&mut key.expr, ident(&name)).alias(name));
        }
    }
    if with_keys.len() == columns.len() {
        return Ok(LogicalPlan::Sort(sort));
    }
    sort.input = Arc::new(LogicalPlan::Projection(Projection::try_new(with_keys, sort.input)?));
    Projection::try_new(columns, Arc::new(LogicalPlan::Sort(sort))).map(LogicalPlan::Projection)
}

struct Cells<'a>(&'a Conversions<'a>);

impl Cells<'_> {
    fn cell(&self, expr: &Expr) -> Option<(FieldFormat, CellType)> {
        let Origin::Cell(format, ty) = self.0.scope.origin(expr) else { return None };
        (self.0.scope.type_of(expr) == Some(SqlType::String)).then_some((format, ty))
    }

    /// If the operands are cells of one type, or such cells and values in quotes: that type, and the format of those values.
    fn common<'e>(&self, operands: impl IntoIterator<Item = &'e Expr>) -> Option<(FieldFormat, CellType)> {
        let (quoted, cells): (Vec<_>, Vec<_>) =
            operands.into_iter().partition(|operand| text_of(operand).is_some());
        let (format, ty) = self.cell(cells.first()?)?;
        let ty = cells.iter().try_fold(ty, |ty, cell| ty.or(self.cell(cell)?.1))?;
        let format = format.after(Edit::Normalize);
        let fits = |text: &str| {
            let ranks = ty.ranks(&(Arc::new(StringArray::from(vec![text])) as ArrayRef), &format);
            // As a time, a year would count as seconds.
            ranks.is_ok_and(|ranks| ranks[0].is_some())
                && (ty != CellType::Time || text.parse::<f64>().is_err())
        };
        quoted.into_iter().filter_map(text_of).all(fits).then_some((format, ty))
    }

    /// Like [`Self::common`], for a call that returns the smallest or the largest of its arguments.
    fn of_extreme(&self, expr: &Expr) -> Option<(FieldFormat, CellType)> {
        let (name, arguments) = match expr {
            Expr::Alias(alias) => return self.of_extreme(&alias.expr),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            Expr::ScalarFunction(call) => (call.name(), &call.args),
            _ => return None,
        };
        matches!(name, "min" | "max" | "least" | "greatest").then(|| self.common(arguments))?
    }

    /// Rewrites a node before its operands, whose origin is lost when they are rewritten.
    fn rewrite(&self, mut expr: Expr) -> DfResult<Transformed<Expr>> {
        if let Some(test) = self.same_time(&expr)? {
            return Ok(Transformed::yes(test));
        }
        match (self.of_extreme(&expr), &mut expr) {
            (_, Expr::BinaryExpr(binary))
                if matches!(binary.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq) =>
            {
                self.cast_to_values([&mut *binary.left, &mut *binary.right])?
            }
            (_, Expr::Between(range)) => {
                self.cast_to_values([&mut *range.expr, &mut *range.low, &mut *range.high])?
            }
            (Some(common), Expr::ScalarFunction(call)) => {
                self.add_prefixes(&mut call.args, &common);
                expr = self.without_prefix(expr)?;
            }
            (Some(common), Expr::AggregateFunction(call)) => {
                self.add_prefixes(&mut call.params.args, &common)
            }
            (None, Expr::AggregateFunction(call)) if !call.params.distinct => {
                self.sort(&mut call.params.order_by)
            }
            (extreme, Expr::WindowFunction(call)) => {
                if let Some(common) = extreme {
                    self.add_prefixes(&mut call.params.args, &common);
                }
                self.sort(&mut call.params.order_by);
            }
            _ => {}
        }
        Ok(Transformed::yes(expr.map_children(|operand| self.rewrite(operand))?.data))
    }

    /// A time also equals a quoted one that is spelled differently.
    fn same_time(&self, expr: &Expr) -> DfResult<Option<Expr>> {
        let (cell, quoted, is_negated) = match expr {
            Expr::BinaryExpr(binary) if matches!(binary.op, Operator::Eq | Operator::NotEq) => {
                let (left, right) = (&*binary.left, &*binary.right);
                let (cell, other) = if text_of(left).is_some() { (right, left) } else { (left, right) };
                (cell, std::slice::from_ref(other), binary.op == Operator::NotEq)
            }
            Expr::InList(test) => (&*test.expr, &test.list[..], test.negated),
            _ => return Ok(None),
        };
        let are_quoted = quoted.iter().all(|other| text_of(other).is_some());
        let common = are_quoted.then(|| self.common([cell].into_iter().chain(quoted))).flatten();
        let Some((format, CellType::Time)) = common else { return Ok(None) };
        let to = CellType::Time.compared_as();
        let times =
            quoted.iter().map(|text| self.0.cast_in(text.clone(), &format, &to)).collect::<DfResult<_>>()?;
        let is_same_time = self.0.cast(cell.clone(), &to, true)?.in_list(times, false).is_true();
        let is_same = cell.clone().in_list(quoted.to_vec(), false).or(is_same_time);
        Ok(Some(if is_negated { not(is_same) } else { is_same }))
    }

    fn cast_to_values<const N: usize>(&self, operands: [&mut Expr; N]) -> DfResult<()> {
        let Some((format, ty)) = self.common(operands.iter().map(|operand| &**operand)) else {
            return Ok(());
        };
        for operand in operands {
            *operand = if text_of(operand).is_some() {
                self.0.cast_in(take(operand), &format, &ty.compared_as())?
            } else {
                let has_value = operand.clone().in_list(COMMON_MARKERS.map(lit).to_vec(), true);
                when(has_value, self.0.cast(take(operand), &ty.compared_as(), false)?).end()?
            };
        }
        Ok(())
    }

    fn sort<'e>(&self, keys: impl IntoIterator<Item = &'e mut SortExpr>) {
        for key in keys {
            if let Some(cell) = self.cell(&key.expr) {
                self.add_prefixes([&mut key.expr], &cell);
            }
        }
    }

    fn add_prefixes<'e>(
        &self,
        operands: impl IntoIterator<Item = &'e mut Expr>,
        common: &(FieldFormat, CellType),
    ) {
        for operand in operands {
            let (format, ty) = self.cell(operand).unwrap_or_else(|| common.clone());
            let body = Arc::new(move |arguments: &[ColumnarValue]| with_prefix(arguments, &format, ty));
            let function = create_udf(KEY, vec![DataType::Utf8], DataType::Utf8, Volatility::Immutable, body);
            *operand = function.call(vec![take(operand)]);
        }
    }

    fn without_prefix(&self, key: Expr) -> DfResult<Expr> {
        Ok(self.0.state.udf("substr")?.call(vec![key, lit(PREFIX_LENGTH as i64 + 1)]))
    }
}

fn with_prefix(arguments: &[ColumnarValue], format: &FieldFormat, ty: CellType) -> DfResult<ColumnarValue> {
    let texts = ColumnarValue::values_to_arrays(arguments)?.swap_remove(0);
    let ranks = ty.ranks(&texts, format)?;
    let texts = texts.as_string::<i32>();
    let bytes = ranks.len() * PREFIX_LENGTH + texts.value_data().len();
    let mut keys = BinaryBuilder::with_capacity(ranks.len(), bytes);
    for (text, rank) in texts.iter().zip(ranks) {
        let text = text.filter(|text| rank.is_some() || !text.is_empty() && !COMMON_MARKERS.contains(text));
        if text.is_some() {
            let rank = rank.unwrap_or(u128::MAX);
            let prefix: [u8; PREFIX_LENGTH] =
                std::array::from_fn(|index| (rank >> (7 * (PREFIX_LENGTH - 1 - index))) as u8 & 0x7f);
            keys.write_all(&prefix)?;
        }
        keys.append_option(text);
    }
    Ok(ColumnarValue::Array(Arc::new(StringArray::try_from_binary(keys.finish())?)))
}
