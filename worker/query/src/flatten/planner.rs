//! Builds the logical plan for the calls that [`super::syntax`] has prepared.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, TableReference, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::Unnest;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannedRelation, PlannerResult, RawBinaryExpr, RelationPlanner, RelationPlannerContext,
    RelationPlanning,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, ScalarUDF, lit};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Join, JoinConstraint, JoinOperator, TableFactor, Value,
};
use stevedore_compute::error::to_datafusion;
use stevedore_compute::expand::{Expansion, JsonOptions};
use stevedore_compute::functions::variant::encoding::Encoding;
use stevedore_compute::functions::variant::fields;
use stevedore_compute::functions::{CAST, is_variant, parse_path};
use stevedore_compute::normalize::natural_field;
use stevedore_types::Error;
use stevedore_types::sql_type::SqlType;

use super::syntax::{Call, UNNEST, is_lateral};
use super::{FlattenNode, element_field};

#[derive(Debug)]
pub(crate) struct FlattenPlanner {
    cast: Arc<ScalarUDF>,
    parse_json: Arc<ScalarUDF>,
}

fn sql_type(expr: &Expr, schema: &DFSchema) -> DfResult<SqlType> {
    SqlType::from_arrow_field(&natural_field(&expr.to_field(schema)?.1)).map_err(to_datafusion)
}

impl FlattenPlanner {
    pub(crate) fn new(functions: &[Arc<ScalarUDF>]) -> Option<Self> {
        let find = |name: &str| functions.iter().find(|function| function.name() == name).cloned();
        Some(Self { cast: find(CAST)?, parse_json: find("parse_json")? })
    }

    fn as_variant(&self, value: Expr, schema: &DFSchema) -> DfResult<Expr> {
        match sql_type(&value, schema)? {
            _ if is_variant(&value, schema) => Ok(value),
            _ if value.get_type(schema)?.is_nested() => Ok(self.cast.call(vec![value, lit("VARIANT")])),
            SqlType::String => Ok(self.parse_json.call(vec![value])),
            other => Err(to_datafusion(Error::invalid(format!(
                "INPUT of FLATTEN must be a VARIANT, ARRAY, MAP, TUPLE or JSON text, not {other}"
            )))),
        }
    }

    fn as_list(&self, value: Expr, schema: &DFSchema) -> DfResult<Expr> {
        if element_field(&value.get_type(schema)?).is_ok() {
            return Ok(value);
        }
        match sql_type(&value, schema)? {
            SqlType::Variant | SqlType::String => {
                Ok(self.cast.call(vec![self.as_variant(value, schema)?, lit("ARRAY(VARIANT)")]))
            }
            other => Err(to_datafusion(
                Error::invalid(format!("unnest takes an ARRAY or a VARIANT, not {other}"))
                    .hint("for a MAP or TUPLE, write FROM t, LATERAL FLATTEN(INPUT => v)"),
            )),
        }
    }

    fn expand(
        &self,
        left: LogicalPlan,
        call: Call<'_>,
        outer: bool,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<LogicalPlan> {
        let Call { alias, columns, is_flatten, mut arguments, renamed } = call;
        if renamed > columns.len() {
            let message = format!("'{alias}' has {} columns, but {renamed} names are given", columns.len());
            return Err(to_datafusion(Error::invalid(message)));
        }
        let mut expansion = Expansion::default();
        if is_flatten {
            expansion = flatten_options(&arguments)?;
            arguments.truncate(1);
        }
        expansion.outer |= outer;
        let schema = left.schema();
        let arguments = arguments.into_iter().map(|argument| {
            let value = context.sql_to_expr(argument.clone(), schema)?;
            if value.contains_outer() {
                let error = Error::not_supported("FLATTEN or unnest of a column of an outer query");
                return Err(to_datafusion(
                    error.hint("put it after its table: FROM t, LATERAL FLATTEN(t.v) f"),
                ));
            }
            if is_flatten { self.as_variant(value, schema) } else { self.as_list(value, schema) }
        });
        let arguments = arguments.collect::<DfResult<_>>()?;
        let names;
        (names, expansion.outputs) = columns
            .into_iter()
            .map(|(name, output)| (Column::new(Some(TableReference::bare(alias)), name), output))
            .unzip();
        FlattenNode::plan(left, arguments, expansion, names)
    }

    fn join(
        &self,
        left: LogicalPlan,
        join: Join,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<LogicalPlan> {
        use JoinOperator as J;
        let is_always = |on: &JoinConstraint| match on {
            JoinConstraint::On(ast::Expr::Value(value)) => value.value == Value::Boolean(true),
            other => *other == JoinConstraint::None,
        };
        let (outer, condition) = match join.join_operator {
            J::CrossApply => (false, None),
            J::OuterApply => (true, None),
            J::CrossJoin(on) | J::Join(on) | J::Inner(on) if is_always(&on) => (false, None),
            J::Left(on) | J::LeftOuter(on) if is_always(&on) => (true, None),
            J::Join(JoinConstraint::On(on)) | J::Inner(JoinConstraint::On(on)) => (false, Some(on)),
            _ => {
                let error = Error::not_supported("this kind of join with FLATTEN or unnest");
                return Err(to_datafusion(error.hint("use a comma, JOIN … ON, or LEFT JOIN … ON TRUE")));
            }
        };
        let Some(call) = Call::of(&join.relation) else { return internal_err!("a lateral join has no call") };
        let plan = self.expand(left, call, outer, context)?;
        let Some(condition) = condition else { return Ok(plan) };
        let condition = context.sql_to_expr(condition, plan.schema())?;
        LogicalPlanBuilder::from(plan).filter(condition)?.build()
    }
}

fn flatten_options(arguments: &[&ast::Expr]) -> DfResult<Expansion> {
    use Value::{Boolean, SingleQuotedString as Text};
    let literals = arguments.iter().skip(1).filter_map(|argument| match argument {
        ast::Expr::Value(literal) => Some(&literal.value),
        _ => None,
    });
    let [Text(path), Boolean(outer), Boolean(recursive), Text(mode)] = literals.collect::<Vec<_>>()[..]
    else {
        return internal_err!("the options of FLATTEN are not literals");
    };
    parse_path("FLATTEN", path).map_err(to_datafusion)?;
    let [objects, arrays] = ["ARRAY", "OBJECT"].map(|other| !mode.eq_ignore_ascii_case(other));
    let json = JsonOptions { path: path.clone(), recursive: *recursive, objects, arrays, value_paths: None };
    Ok(Expansion { json: Some(json), outer: *outer, outputs: Vec::new() })
}

/// DataFusion unnests a TUPLE into columns instead of rows.
fn is_tuple(value: &Expr, schema: &DFSchema) -> bool {
    matches!(value.get_type(schema), Ok(DataType::Struct(_)))
}

/// Whether DataFusion plans a call that reads no relation. Queries depend on its column names and types for ARRAYs and TUPLEs.
fn is_native(relation: &TableFactor, context: &mut dyn RelationPlannerContext) -> bool {
    let TableFactor::UNNEST { array_exprs, with_ordinality: false, .. } = relation else { return false };
    let schema = DFSchema::empty();
    let is_nested = |value: Expr| {
        !value.contains_outer()
            && value.get_type(&schema).is_ok_and(|ty| {
                matches!(ty, DataType::Struct(_))
                    || element_field(&ty).is_ok_and(|item| !fields::is_variant(&item))
            })
    };
    array_exprs.iter().all(|argument| {
        // Planning a nested call twice would double the work at each level.
        argument.to_string().contains("UNNEST(")
            || context.sql_to_expr(argument.clone(), &schema).is_ok_and(is_nested)
    })
}

impl RelationPlanner for FlattenPlanner {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        let planned = |plan| RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None)));
        if let TableFactor::NestedJoin { table_with_joins: group, alias: None } = &mut relation
            && let Some(join) = group.joins.pop_if(|join| is_lateral(join))
        {
            let left = context.plan(relation)?;
            return self.join(left, join, context).map(planned);
        }
        if let Some(call) = Call::of(&relation) {
            let one_row = LogicalPlanBuilder::empty(true).build()?;
            if !is_native(&relation, context) {
                return self.expand(one_row, call, false, context).map(planned);
            }
        }
        Ok(RelationPlanning::Original(Box::new(relation)))
    }
}

impl ExprPlanner for FlattenPlanner {
    fn plan_binary_op(
        &self,
        expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        if !matches!(&expr.op, BinaryOperator::Custom(name) if name == UNNEST) {
            return Ok(PlannerResult::Original(expr));
        }
        let list = if is_tuple(&expr.left, schema) { expr.left } else { self.as_list(expr.left, schema)? };
        let item = element_field(&list.get_type(schema)?).ok().filter(fields::is_variant);
        let element = Expr::Unnest(Unnest::new(list));
        // DataFusion returns VARIANT elements as plain strings.
        Ok(PlannerResult::Planned(match item {
            Some(item) => Encoding::Json.decode(element, &item),
            None => element,
        }))
    }
}
