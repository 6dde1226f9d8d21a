//! The typing pass: applies the dialect's implicit casts and chooses the implementations of operators.
//!
//! `sites` finds the operands that must share a type. Each family of types then has two functions: `unify` casts such operands,
//! and `rewrite` handles one node whose operands are typed. DataFusion coerces whatever the families leave.
//!
//! DataFusion checks types while it plans the SQL, so `planner` types each node as soon as it is built. The analyzer types the
//! plan again when parameters have their values, and once more before it is optimized. Typing a node again must not change it.

mod chains;
mod conditionals;
mod context;
pub(crate) mod float_variables;
mod null_variables;
mod numbers;
mod planner;
mod plans;
mod sites;
mod strings;
pub mod text;
mod text_comparison;
pub(crate) mod time;
mod variant;

use std::collections::HashMap;
use std::sync::Arc;

use context::Context;
use datafusion::common::DFSchema;
use datafusion::common::config::ConfigOptions;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF};
use datafusion::optimizer::AnalyzerRule;
pub(crate) use numbers::settle_round;
pub use planner::{plan_constant, prepare};
use stevedore_compute::execution::control::check_planning;
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
pub use variant::fit_to_target;
pub(crate) use variant::{
    VariantOrder, bind_calls, encode as encode_variants, fit_to_targets, prepare_joins,
};

/// Why operands must share a type. In a comparison, the first operand is tested against the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Equality,
    Ordering,
    /// Any of them can be the result.
    Choice,
}

#[derive(Debug)]
pub(crate) struct Coercion {
    functions: HashMap<String, Arc<ScalarUDF>>,
    options: CastOptions,
    is_utc: bool,
}

impl Coercion {
    /// Of the session's `functions` that share a name, the last one applies.
    pub(crate) fn new(functions: &[Arc<ScalarUDF>], options: CastOptions) -> Self {
        let functions = functions.iter().map(|function| (function.name().to_owned(), Arc::clone(function)));
        let is_utc = Zone::parse(&options.timezone).is_ok_and(|zone| zone == Zone::Utc);
        Self { functions: functions.collect(), options, is_utc }
    }

    fn context<'a>(&'a self, schema: &'a DFSchema) -> Context<'a> {
        Context { schema, options: &self.options, is_utc: self.is_utc, functions: &self.functions }
    }
}

impl AnalyzerRule for Coercion {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> DfResult<LogicalPlan> {
        plans::typed(&self.context(&DFSchema::empty()), plan)
    }

    fn name(&self) -> &str {
        "coercion"
    }
}

fn unify(cx: &Context<'_>, role: Role, operands: &mut [&mut Expr]) -> DfResult<()> {
    if role != Role::Choice {
        sites::unify_tuples(cx, role, operands)?;
    }
    [
        null_variables::unify,
        float_variables::unify,
        variant::unify,
        text::unify,
        text_comparison::unify,
        time::unify,
        numbers::unify,
    ]
    .iter()
    .try_for_each(|unify| unify(cx, role, operands))
}

/// Types one node whose operands are typed.
fn typed(cx: &Context<'_>, mut expr: Expr) -> DfResult<Expr> {
    if matches!(expr, Expr::Column(_) | Expr::Alias(_)) {
        return Ok(expr);
    }
    check_planning()?;
    expr = variant::expand(cx, conditionals::expand(cx, expr)?)?;
    sites::unify_operands(cx, &mut expr)?;
    float_variables::narrow_operands(cx, &mut expr)?;
    [
        variant::rewrite,
        strings::rewrite,
        text::rewrite,
        text_comparison::rewrite,
        time::rewrite,
        numbers::rewrite,
        conditionals::rewrite,
    ]
    .iter()
    .try_fold(expr, |expr, rewrite| rewrite(cx, expr))
}
