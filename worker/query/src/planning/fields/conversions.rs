//! Gives the format of a field to the expressions that parse it: our casts, DataFusion's casts, and functions that cast their
//! own arguments.

use std::mem::take;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result as DfResult;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Cast, Expr, TryCast, lit};
use stevedore_compute::functions::cast::{FieldFormat, plain_number, target_of, with_format};
use stevedore_compute::functions::dates::parsed_argument;
use stevedore_compute::functions::numbers::keys::{EQUALITY_KEY, ORDERING_KEY};
use stevedore_compute::functions::{CAST, NUMBER, TRY_CAST, argument_cast};
use stevedore_types::sql_type::SqlType;

use super::origin::{Scope, has_text, sql_type};

pub(super) struct Conversions<'a> {
    pub(super) state: &'a SessionState,
    pub(super) scope: &'a Scope,
}

impl Conversions<'_> {
    /// Rewrites one node of an expression.
    pub(super) fn rewrite(&self, mut expr: Expr) -> DfResult<Transformed<Expr>> {
        let (is_try, mut changed) = (matches!(expr, Expr::TryCast(_)), false);
        match expr {
            Expr::ScalarFunction(call) if target_of(&call).is_some() => return Ok(self.formatted(call)),
            Expr::ScalarFunction(ref mut call) => {
                let count = call.args.len();
                for (index, argument) in call.args.iter_mut().enumerate() {
                    let cast = match call.func.name() {
                        NUMBER | ORDERING_KEY => Some((SqlType::Float64, false)),
                        EQUALITY_KEY => Some((SqlType::Float64, true)),
                        name => parsed_argument(name, index, count)
                            .map(|ty| (ty, false))
                            .or_else(|| argument_cast(&call.func, index)),
                    };
                    if let Some((to, lenient)) = cast {
                        changed |= self.parse_first(argument, &to, lenient)?;
                    }
                }
            }
            Expr::Cast(Cast { ref mut expr, ref field })
            | Expr::TryCast(TryCast { ref mut expr, ref field }) => {
                if let Some(to) = sql_type(field.data_type()) {
                    changed = self.parse_first(expr, &to, is_try)?;
                }
            }
            _ => {}
        }
        Ok(Transformed::new_transformed(expr, changed))
    }

    /// Casts a value in its format.
    pub(super) fn cast(&self, value: Expr, to: &SqlType, lenient: bool) -> DfResult<Expr> {
        let cast = self.state.udf(if lenient { TRY_CAST } else { CAST })?;
        Ok(self.formatted(ScalarFunction::new_udf(cast, vec![value, lit(to.to_string())])).data)
    }

    /// Casts a literal that may be in the notation of a file.
    pub(super) fn cast_in(&self, value: Expr, format: &FieldFormat, to: &SqlType) -> DfResult<Expr> {
        let (cast, arguments) = (self.state.udf(CAST)?, vec![value, lit(to.to_string())]);
        Ok(with_format(&cast, arguments.len(), format.clone()).map_or(cast, Arc::new).call(arguments))
    }

    fn formatted(&self, mut cast: ScalarFunction) -> Transformed<Expr> {
        let to = target_of(&cast).filter(|to| *to != SqlType::String);
        let Some((format, to)) = to.and_then(|to| Some((self.scope.origin(&cast.args[0]).format()?, to)))
        else {
            return Transformed::no(Expr::ScalarFunction(cast));
        };
        // Branches that differ in their format are cast separately.
        if format.is_ambiguous() && format.affects(&to) && !branches(&mut cast.args[0]).is_empty() {
            let mut choice = take(&mut cast.args[0]);
            for branch in branches(&mut choice) {
                let mut own = cast.clone();
                own.args[0] = take(branch);
                *branch = self.formatted(own).data;
            }
            return Transformed::yes(choice);
        }
        cast.func = with_format(&cast.func, cast.args.len(), format).map_or(cast.func, Arc::new);
        Transformed::yes(Expr::ScalarFunction(cast))
    }

    /// Prepares a value for a conversion that knows only SQL's notation. Returns whether it needed that.
    fn parse_first(&self, value: &mut Expr, to: &SqlType, lenient: bool) -> DfResult<bool> {
        if matches!(to, SqlType::String | SqlType::Variant | SqlType::Binary) {
            return Ok(false);
        }
        let format = self.scope.origin(value).format().filter(|format| format.affects(to));
        let Some((format, from)) = format.and_then(|format| Some((format, self.scope.type_of(value)?)))
        else {
            return Ok(false);
        };
        *value = match from {
            // The conversion keeps its own rules for rounding and precision.
            SqlType::String if to.is_numeric() => self.plain_number(take(value), format, lenient),
            _ if has_text(&from) || from.is_numeric() && !to.is_numeric() => {
                self.cast(take(value), to, lenient)?
            }
            _ => return Ok(false),
        };
        Ok(true)
    }

    fn plain_number(&self, mut value: Expr, format: FieldFormat, lenient: bool) -> Expr {
        if !format.is_ambiguous() || branches(&mut value).is_empty() {
            return plain_number(value, format, lenient);
        }
        for branch in branches(&mut value) {
            if let Some(format) = self.scope.origin(branch).format() {
                *branch = self.plain_number(take(branch), format, lenient);
            }
        }
        value
    }
}

/// The results of a CASE. Other expressions have none.
fn branches(expr: &mut Expr) -> Vec<&mut Expr> {
    let Expr::Case(case) = expr else { return Vec::new() };
    case.when_then_expr
        .iter_mut()
        .map(|(_, result)| result)
        .chain(&mut case.else_expr)
        .map(AsMut::as_mut)
        .collect()
}
