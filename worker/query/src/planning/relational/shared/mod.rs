//! Evaluates a plan once for all the places that read it. Used where a second evaluation could return other rows.
//!
//! Each place has its own copy of the plan, and the first that runs provides the rows. So no filter, limit or projection may be
//! pushed into a copy.

mod exec;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::common::DFSchemaRef;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Distinct, Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
pub(crate) use exec::SharedPlanner;

use super::nodes::has_expression;

/// Returns a plan whose clones all return the same rows.
pub(super) fn share(input: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(SharedNode { input, rows: Arc::default() }) })
}

pub(crate) fn is_shared(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(extension) if extension.node.as_any().is::<SharedNode>())
}

/// Whether a plan without subqueries returns the same rows in whatever order its tables are read.
pub(super) fn is_repeatable(plan: &LogicalPlan) -> bool {
    use LogicalPlan as P;
    let depends_on_order = match plan {
        _ if is_shared(plan) => return true,
        // FLATTEN numbers its input rows.
        P::Limit(_) | P::Window(_) | P::Distinct(Distinct::On(_)) | P::Extension(_) => true,
        P::Aggregate(aggregate) => {
            let is_exact = !aggregate.schema.fields().iter().any(|field| field.data_type().is_floating());
            let is_stable = |name: &str| matches!(name, "count" | "min" | "max") || name == "sum" && is_exact;
            has_expression(
                plan,
                |expr| matches!(expr, Expr::AggregateFunction(call) if !is_stable(call.func.name())),
            )
        }
        _ => false,
    };
    !depends_on_order
        && !has_expression(plan, Expr::is_volatile_node)
        && plan.inputs().into_iter().all(is_repeatable)
}

#[derive(Debug)]
struct SharedNode {
    input: LogicalPlan,
    rows: Arc<exec::Rows>,
}

impl SharedNode {
    fn identity(&self) -> (*const exec::Rows, &LogicalPlan) {
        (Arc::as_ptr(&self.rows), &self.input)
    }
}

impl PartialEq for SharedNode {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for SharedNode {}

impl PartialOrd for SharedNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.identity().partial_cmp(&other.identity())
    }
}

impl Hash for SharedNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl UserDefinedLogicalNodeCore for SharedNode {
    fn name(&self) -> &str {
        "Shared"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        Ok(Self { input: inputs.swap_remove(0), rows: Arc::clone(&self.rows) })
    }

    fn necessary_children_exprs(&self, _: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![(0..self.schema().fields().len()).collect()])
    }
}
