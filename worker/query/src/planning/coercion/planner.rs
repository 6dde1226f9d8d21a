//! Types expressions and relations while DataFusion plans the SQL.
//!
//! DataFusion shows the types of operands only to the planners of binary operators. [`prepare`] therefore makes every other
//! node the left operand of a marker operator. Likewise, it encloses relations in parentheses, which a planner can intercept.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::functions_nested::planner::NestedFunctionPlanner;
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannedRelation, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RelationPlanner,
    RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Query, SelectItem, SetExpr, TableFactor, TableWithJoins, Value, VisitMut,
    VisitorMut,
};
use stevedore_compute::functions::MAP;
use stevedore_walk::walk_mut;

use super::numbers::literals::keep_exponents_approximate;
use super::{Coercion, Context, Role, chains, float_variables, plans, sites, typed, variant};

/// The marker operator. Its right operand states whether the node gives a column its name.
const TYPED: &str = "typed";
/// These represent a unary minus and NOT, which DataFusion would refuse for an operand that has yet to be converted.
const NEGATED: &str = "negated";
const INVERTED: &str = "inverted";

/// Marks the nodes of a statement or expression for typing. This must be the last change before DataFusion plans it.
pub fn prepare(tree: &mut impl VisitMut) {
    let _ = walk_mut(tree, &mut Marking { has_set_operation: false });
}

/// Plans and types an expression that reads no columns.
pub fn plan_constant(state: &SessionState, sql: &str) -> DfResult<Expr> {
    let mut parsed = state.sql_to_expr_with_alias(sql, &state.config_options().sql_parser.dialect)?;
    prepare(&mut parsed.expr);
    state.create_logical_expr_from_sql_expr(parsed, &DFSchema::empty())
}

struct Marking {
    /// Whether one has been visited. A relation is visited after its definition.
    has_set_operation: bool,
}

fn is_marker(op: &BinaryOperator) -> bool {
    matches!(op, BinaryOperator::Custom(name) if name == TYPED)
}

fn needs_marker(expr: &ast::Expr) -> bool {
    use ast::Expr as E;
    match expr {
        E::UnaryOp { expr, .. } => {
            !matches!(expr.as_ref(), E::Value(value) if matches!(value.value, Value::Number(..)))
        }
        E::BinaryOp { .. }
        | E::Identifier(_)
        | E::CompoundIdentifier(_)
        | E::Value(_)
        | E::Interval(_)
        | E::Nested(_)
        | E::Named { .. }
        | E::Tuple(_)
        | E::Rollup(_)
        | E::Cube(_)
        | E::GroupingSets(_)
        | E::Wildcard(_)
        | E::QualifiedWildcard(..) => false,
        _ => true,
    }
}

impl VisitorMut for Marking {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        float_variables::recognize(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
        // DataFusion recognizes the subquery of ANY and ALL by its syntax.
        if let ast::Expr::AnyOp { right, .. } | ast::Expr::AllOp { right, .. } = expr
            && let ast::Expr::BinaryOp { left, op, .. } = right.as_mut()
            && is_marker(op)
            && matches!(left.as_ref(), ast::Expr::Subquery(_))
        {
            **right = std::mem::replace(left, ast::Expr::value(Value::Null));
        }
        keep_exponents_approximate(expr);
        super::time::lower_at_time_zone(expr);
        if needs_marker(expr) {
            let left = Box::new(match std::mem::replace(expr, ast::Expr::value(Value::Null)) {
                ast::Expr::UnaryOp {
                    op: op @ (ast::UnaryOperator::Minus | ast::UnaryOperator::Not),
                    expr: left,
                } if !matches!(*left, ast::Expr::Interval(_)) => {
                    let name = if op == ast::UnaryOperator::Not { INVERTED } else { NEGATED };
                    let right = Box::new(ast::Expr::value(Value::Null));
                    ast::Expr::BinaryOp { left, op: BinaryOperator::Custom(name.to_owned()), right }
                }
                other => other,
            });
            let right = Box::new(ast::Expr::value(Value::Boolean(false)));
            *expr = ast::Expr::BinaryOp { left, op: BinaryOperator::Custom(TYPED.to_owned()), right };
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            if let SetExpr::SetOperation { left, right, .. } = body {
                self.has_set_operation = true;
                bodies.extend([left.as_mut(), right.as_mut()]);
            } else if let SetExpr::Select(select) = body {
                select.projection.iter_mut().for_each(keep_name);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if self.has_set_operation
            && matches!(
                factor,
                TableFactor::Derived { lateral: false, .. } | TableFactor::Table { args: None, .. }
            )
        {
            let empty = TableFactor::TableFunction { expr: ast::Expr::value(Value::Null), alias: None };
            let group = TableWithJoins { relation: std::mem::replace(factor, empty), joins: Vec::new() };
            *factor = TableFactor::NestedJoin { table_with_joins: Box::new(group), alias: None };
        }
        ControlFlow::Continue(())
    }
}

fn keep_name(item: &mut SelectItem) {
    if let SelectItem::UnnamedExpr(ast::Expr::BinaryOp { op, right, .. }) = item
        && is_marker(op)
    {
        **right = ast::Expr::value(Value::Boolean(true));
    }
}

/// Types a plan early if the types of its columns are not final, because expressions over these columns are typed next.
fn with_final_types(cx: &Context<'_>, plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let is_untyped =
        |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Union(union) if plans::is_untyped(union)));
    if plan.exists(is_untyped)? && plan.get_parameter_names()?.is_empty() {
        plans::typed(cx, plan)
    } else {
        Ok(plan)
    }
}

fn plan_marked(cx: &Context<'_>, mut expr: Expr, keeps_name: bool) -> DfResult<Expr> {
    // DataFusion wraps a call by a function's second name, such as `ifnull`, in an alias.
    if let Expr::Alias(mut alias) = expr {
        *alias.expr = typed(cx, *alias.expr)?;
        return Ok(Expr::Alias(alias));
    }
    let name = keeps_name.then(|| NamePreserver::new_for_projection().save(&expr));
    if let Expr::ScalarSubquery(subquery)
    | Expr::InSubquery(InSubquery { subquery, .. })
    | Expr::SetComparison(SetComparison { subquery, .. }) = &mut expr
    {
        subquery.subquery = Arc::new(with_final_types(cx, subquery.subquery.as_ref().clone())?);
    }
    let expr = typed(cx, expr)?;
    Ok(match name {
        Some(name) => name.restore(expr),
        None => expr,
    })
}

impl ExprPlanner for Coercion {
    fn plan_binary_op(
        &self,
        expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        let cx = &self.context(schema);
        match &expr.op {
            BinaryOperator::Custom(name) if name == NEGATED => return Ok(PlannerResult::Planned(-expr.left)),
            BinaryOperator::Custom(name) if name == INVERTED => {
                return Ok(PlannerResult::Planned(Expr::Not(Box::new(expr.left))));
            }
            _ => {}
        }
        if is_marker(&expr.op) {
            return plan_marked(cx, expr.left, expr.right == lit(true)).map(PlannerResult::Planned);
        }
        // The operators of arrays become calls. Their planner would derive the type of a whole chain for each `||`.
        let planned = match chains::is_concatenation(&expr.left) && cx.is_text(&expr.right) {
            true => PlannerResult::Original(expr),
            false => NestedFunctionPlanner.plan_binary_op(expr, schema)?,
        };
        let planned = match planned {
            PlannerResult::Planned(call) => call,
            PlannerResult::Original(expr) => match operator_of(&expr.op) {
                Some(operator) => binary_expr(expr.left, operator, expr.right),
                None => return Ok(PlannerResult::Original(expr)),
            },
        };
        typed(cx, planned).map(PlannerResult::Planned)
    }

    fn plan_field_access(
        &self,
        expr: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawFieldAccessExpr>> {
        variant::subscript(&self.context(schema), expr)
    }

    /// `{key: value}`. DataFusion's implementation panics if only the keys are constants.
    fn plan_make_map(&self, args: Vec<Expr>) -> DfResult<PlannerResult<Vec<Expr>>> {
        self.context(&DFSchema::empty()).call(MAP, args).map(PlannerResult::Planned)
    }

    /// SUBSTR and SUBSTRING have their own syntax.
    fn plan_substring(&self, args: Vec<Expr>) -> DfResult<PlannerResult<Vec<Expr>>> {
        self.context(&DFSchema::empty()).call("substr", args).map(PlannerResult::Planned)
    }
}

impl RelationPlanner for Coercion {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        planner: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        let schema = DFSchema::empty();
        let cx = &self.context(&schema);
        let planned = |plan, alias| RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias)));
        if let TableFactor::Derived { subquery, alias, .. } = &mut relation
            && let Query { with: None, order_by: None, limit_clause: None, fetch: None, body, .. } =
                subquery.as_mut()
            && let SetExpr::Values(values) = body.as_mut()
        {
            return Ok(planned(
                plan_values(cx, values.rows.drain(..).map(|row| row.content).collect(), planner)?,
                alias.take(),
            ));
        }
        Ok(match relation {
            TableFactor::NestedJoin { table_with_joins: group, alias: None } if group.joins.is_empty() => {
                planned(with_final_types(cx, planner.plan(group.relation)?)?, None)
            }
            other => RelationPlanning::Original(Box::new(other)),
        })
    }
}

fn plan_values(
    cx: &Context<'_>,
    rows: Vec<Vec<ast::Expr>>,
    planner: &mut dyn RelationPlannerContext,
) -> DfResult<LogicalPlan> {
    let plan_row =
        |row: Vec<ast::Expr>| row.into_iter().map(|value| planner.sql_to_expr(value, cx.schema)).collect();
    let mut rows: Vec<Vec<Expr>> = rows.into_iter().map(plan_row).collect::<DfResult<_>>()?;
    for index in 0..rows.first().map_or(0, Vec::len) {
        sites::unify_all(cx, Role::Choice, rows.iter_mut().filter_map(|row| row.get_mut(index)))?;
    }
    LogicalPlanBuilder::values(rows)?.build()
}

fn operator_of(op: &BinaryOperator) -> Option<Operator> {
    Some(match op {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        BinaryOperator::Multiply => Operator::Multiply,
        BinaryOperator::Divide => Operator::Divide,
        BinaryOperator::Modulo => Operator::Modulo,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::And => Operator::And,
        BinaryOperator::Or => Operator::Or,
        BinaryOperator::StringConcat => Operator::StringConcat,
        BinaryOperator::BitwiseAnd => Operator::BitwiseAnd,
        BinaryOperator::BitwiseOr => Operator::BitwiseOr,
        BinaryOperator::BitwiseXor => Operator::BitwiseXor,
        BinaryOperator::Spaceship => Operator::IsNotDistinctFrom,
        _ => return None,
    })
}
