//! Keeps integers and decimals exact where they meet other numbers.
//!
//! A literal such as `0.1` is a DOUBLE, except beside a DECIMAL or an integer literal that a DOUBLE would round. A BIGINT beside
//! such a literal becomes a DOUBLE, and fails if that changes it.

mod arithmetic;
pub(super) mod literals;
mod math;

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{AggregateUDF, BinaryExpr, Expr, WindowFunctionDefinition};
use literals::{as_written, decimal_literal, has_written_operand, magnitude, written_digits};
pub(crate) use math::settle_round;
use stevedore_compute::functions::Arithmetic;
use stevedore_compute::functions::aggregates::decimal_average;
use stevedore_compute::functions::numbers::AS_DOUBLE;
use stevedore_compute::functions::numbers::decimals::{Digits, MAX_DIGITS};
use stevedore_types::sql_type::SqlType;

use super::{Context, Role};

/// From these magnitudes on, a FLOAT and a DOUBLE cannot tell all integers apart.
const FLOAT_INTEGERS: f64 = (1u64 << f32::MANTISSA_DIGITS) as f64;
const DOUBLE_INTEGERS: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
/// The digits that a FLOAT and a DOUBLE contribute to a common DECIMAL type.
const FLOAT_DIGITS: Digits = Digits { whole: 7, scale: 7 };
const DOUBLE_DIGITS: Digits = Digits { whole: 15, scale: 15 };

pub(super) fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    match Mixed::of(cx, operands.iter_mut().map(|operand| &mut **operand)) {
        Some(mixed) if role == Role::Choice => mixed.choose(cx),
        Some(mixed) => mixed.compare(cx),
        None => Ok(()),
    }
}

/// Unifies a DECIMAL with a float as arithmetic does.
pub(super) fn unify_like_arithmetic<'a>(
    cx: &Context<'_>,
    operands: impl IntoIterator<Item = &'a mut Expr>,
) -> DfResult<()> {
    Mixed::of(cx, operands).filter(Mixed::has_decimal).map_or(Ok(()), |mixed| mixed.exact_or_double(cx))
}

pub(super) fn rewrite(cx: &Context<'_>, expr: Expr) -> DfResult<Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => arithmetic::rewrite(cx, *left, op, *right),
        Expr::Negative(inner)
            if cx.type_of(&inner).and_then(|ty| Arithmetic::Negate.result(&[ty])).is_some() =>
        {
            cx.call(Arithmetic::Negate.name(), vec![*inner])
        }
        Expr::ScalarFunction(call) => math::rewrite(cx, call),
        Expr::AggregateFunction(mut call) => {
            choose_average(cx, &mut call.func, &call.params.args);
            Ok(Expr::AggregateFunction(call))
        }
        Expr::WindowFunction(mut call) => {
            if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
                choose_average(cx, function, &call.params.args);
            }
            Ok(Expr::WindowFunction(call))
        }
        other => Ok(other),
    }
}

fn choose_average(cx: &Context<'_>, function: &mut Arc<AggregateUDF>, arguments: &[Expr]) {
    if let ("avg", [value]) = (function.name(), arguments)
        && matches!(cx.type_of(value), Some(DataType::Decimal128(..) | DataType::Decimal256(..)))
    {
        *function = decimal_average();
    }
}

struct Operand<'a> {
    expr: &'a mut Expr,
    ty: DataType,
}

impl Operand<'_> {
    fn is_big_literal(&self) -> bool {
        magnitude(self.expr).is_some_and(|size| size >= DOUBLE_INTEGERS)
    }

    fn is_bigint(&self) -> bool {
        matches!(self.ty, DataType::Int64 | DataType::UInt64)
            && magnitude(self.expr).is_none_or(|size| size >= DOUBLE_INTEGERS)
    }

    fn fits_float(&self) -> bool {
        self.ty.primitive_width() <= Some(2) || magnitude(self.expr).is_some_and(|size| size < FLOAT_INTEGERS)
    }
}

/// Numeric operands of which some are integers or decimals, and some are floats.
struct Mixed<'a> {
    exact: Vec<Operand<'a>>,
    floats: Vec<Operand<'a>>,
}

impl<'a> Mixed<'a> {
    fn of(cx: &Context<'_>, operands: impl IntoIterator<Item = &'a mut Expr>) -> Option<Self> {
        let (mut exact, mut floats) = (Vec::new(), Vec::new());
        for expr in operands {
            match cx.type_of(expr)? {
                ty if ty.is_floating() => floats.push(Operand { expr, ty }),
                ty if Digits::of(&ty).is_some() => exact.push(Operand { expr, ty }),
                DataType::Null => {}
                _ => return None,
            }
        }
        (!exact.is_empty() && !floats.is_empty()).then_some(Self { exact, floats })
    }

    fn has_decimal(&self) -> bool {
        self.exact.iter().any(|operand| operand.ty.is_decimal())
    }

    fn has_double(&self) -> bool {
        self.floats.iter().any(|operand| operand.ty == DataType::Float64)
    }

    fn has_big_integer(&self) -> bool {
        self.exact.iter().any(Operand::is_big_literal)
    }

    fn has_written_operand(&self) -> bool {
        self.exact.iter().any(|operand| operand.ty.is_decimal() && has_written_operand(operand.expr))
    }

    fn exact_digits(&self) -> Digits {
        self.exact.iter().filter_map(|operand| Digits::of(&operand.ty)).fold(Digits::default(), Digits::union)
    }

    fn compare(self, cx: &Context<'_>) -> DfResult<()> {
        let has_big_float =
            self.floats.iter().any(Operand::is_big_literal) && self.exact.iter().any(Operand::is_bigint);
        if !(self.has_decimal() || self.has_big_integer() || has_big_float) {
            return self.widen_floats(cx);
        }
        if !self.has_double() {
            return self.choose(cx);
        }
        let room = self.exact_digits();
        let literal = |operand: &Operand<'_>| {
            decimal_literal(operand.expr).filter(|(_, digits)| digits.union(room).total() <= MAX_DIGITS)
        };
        let Some(literals) = self.floats.iter().map(literal).collect::<Option<Vec<_>>>() else {
            return self.exact_or_double(cx);
        };
        self.floats
            .into_iter()
            .zip(literals)
            .try_for_each(|(float, (_, digits))| as_written(cx, float.expr, digits))
    }

    fn choose(mut self, cx: &Context<'_>) -> DfResult<()> {
        // A DOUBLE holds every short DECIMAL, but no DECIMAL holds every DOUBLE.
        let is_approximate = || {
            self.exact_digits().total() <= f64::DIGITS
                && self.has_double()
                && self.floats.iter().any(|float| written_digits(cx, float.expr).is_none())
        };
        match self.has_decimal() {
            true if !self.has_written_operand() && !is_approximate() => self.floats_to_decimal(cx),
            false if !self.has_big_integer() => {
                self.guard_bigints(cx)?;
                self.widen_floats(cx)
            }
            _ => self.exact_or_double(cx),
        }
    }

    /// Makes all operands exact if the floats consist of literals, and otherwise makes them DOUBLE.
    fn exact_or_double(self, cx: &Context<'_>) -> DfResult<()> {
        let digits: Option<Vec<_>> = self.floats.iter().map(|float| written_digits(cx, float.expr)).collect();
        let Some(digits) = digits else {
            return self.exact.into_iter().try_for_each(|operand| match operand.ty.is_decimal() {
                true => cx.wrap(AS_DOUBLE, operand.expr),
                false => cx.cast(operand.expr, &SqlType::Float64),
            });
        };
        self.floats.into_iter().zip(digits).try_for_each(|(float, digits)| as_written(cx, float.expr, digits))
    }

    /// DataFusion chooses the same type, but its cast exposes the binary error of a number such as 1234567.89.
    fn floats_to_decimal(self, cx: &Context<'_>) -> DfResult<()> {
        let least = self.exact_digits().union(if self.has_double() { DOUBLE_DIGITS } else { FLOAT_DIGITS });
        let literals = self.floats.iter().filter_map(|float| decimal_literal(float.expr));
        let ty = literals.map(|(_, digits)| digits).fold(least, Digits::union).to_type();
        self.floats.into_iter().try_for_each(|float| cx.cast(float.expr, &ty))
    }

    /// DataFusion would round integers to FLOAT.
    fn widen_floats(self, cx: &Context<'_>) -> DfResult<()> {
        if self.has_double() || self.exact.iter().all(Operand::fits_float) {
            return Ok(());
        }
        self.floats.into_iter().try_for_each(|float| cx.cast(float.expr, &SqlType::Float64))
    }

    /// A literal does not ask for an approximate result, whereas a DOUBLE column does.
    fn guard_bigints(&mut self, cx: &Context<'_>) -> DfResult<()> {
        if self.floats.iter().any(|float| magnitude(float.expr).is_none()) {
            return Ok(());
        }
        let mut bigints = self.exact.iter_mut().filter(|operand| operand.is_bigint());
        bigints.try_for_each(|operand| cx.wrap(AS_DOUBLE, operand.expr))
    }
}
