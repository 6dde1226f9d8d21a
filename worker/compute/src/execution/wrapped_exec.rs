//! Wraps the execution of an operator in one of our functions. Plans and EXPLAIN ANALYZE show the operator itself.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use datafusion::common::Statistics;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties, replace_children_if_necessary,
};

pub type Plan = Arc<dyn ExecutionPlan>;

pub type ExpressionVisitor<'a> = &'a mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>;

/// The estimates for all partitions of an operator.
pub fn statistics_of(operator: &Plan) -> DfResult<Arc<Statistics>> {
    StatisticsContext::new().compute(operator.as_ref(), &StatisticsArgs::new())
}

type Execute = dyn Fn(&Plan, usize, Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> + Send + Sync;

/// Wraps an operator of an optimized plan. `execute` receives the operator and the partition, and must preserve schema and
/// order.
pub(crate) fn wrap(
    operator: Plan,
    execute: impl Fn(&Plan, usize, Arc<TaskContext>) -> DfResult<SendableRecordBatchStream>
    + Send
    + Sync
    + 'static,
) -> Plan {
    Arc::new(WrappedExec { operator, execute: Arc::new(execute) })
}

struct WrappedExec {
    operator: Plan,
    execute: Arc<Execute>,
}

impl WrappedExec {
    fn around(&self, operator: Plan) -> Plan {
        Arc::new(Self { operator, execute: Arc::clone(&self.execute) })
    }
}

impl fmt::Debug for WrappedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt(f)
    }
}

impl DisplayAs for WrappedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt_as(format, f)
    }
}

impl ExecutionPlan for WrappedExec {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.operator.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> DfResult<Plan> {
        Ok(self.around(replace_children_if_necessary(Arc::clone(&self.operator), children)?))
    }

    fn reset_state(self: Arc<Self>) -> DfResult<Plan> {
        Ok(self.around(Arc::clone(&self.operator).reset_state()?))
    }

    fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<Plan> {
        Some(self.around(self.operator.with_new_state(state)?))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.operator.metrics()
    }

    fn apply_expressions(&self, visit: ExpressionVisitor<'_>) -> DfResult<TreeNodeRecursion> {
        self.operator.apply_expressions(visit)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.operator.child_stats_requests(partition)
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        self.operator.statistics_from_inputs(inputs, args)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        (self.execute)(&self.operator, partition, context)
    }
}
