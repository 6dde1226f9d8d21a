//! Binds the parameters of a statement: one row of values, or many rows that an INSERT handles as one statement.
//!
//! Takes a plan with `$1`, `$2`, … and the rows, and returns the plan with the values bound. Multiple rows become a relation,
//! which replaces the single input row of VALUES or of a SELECT without FROM.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, ScalarValue, plan_err};
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Values};
use datafusion::sql::sqlparser::ast::{self, Statement, Value, visit_expressions_mut};

use super::calls::call;
use crate::planning::rewriting::map_expressions;

/// The name of the relation that holds the parameter rows.
const ROWS: &str = "__parameters";

/// Infers the types of `$1`, `$2`, … from where they are used. The default is a string.
pub(crate) fn types(plan: &LogicalPlan) -> Result<Vec<DataType>> {
    let found = plan.get_parameter_types()?;
    let number = |name: &String| name.strip_prefix('$')?.parse::<usize>().ok();
    let count = found.keys().filter_map(number).max().unwrap_or_default();
    let ty = |number: usize| found.get(&format!("${number}")).cloned().flatten().unwrap_or(DataType::Utf8);
    Ok((1..=count).map(ty).collect())
}

/// Casts each parameter to the type of its value, so that the planner does not guess one.
pub(super) fn declare_types(statement: &mut Statement, rows: &RecordBatch) {
    replace_parameters(statement, |index, parameter| {
        let ty = rows.schema_ref().fields().get(index)?.data_type().to_string();
        Some(call("arrow_cast", [parameter.clone(), ast::Expr::value(Value::SingleQuotedString(ty))]))
    });
}

/// Writes the strings and integers of a single row into the statement, for the places that need to know a value: the unit of
/// `date_trunc`, or an expression that GROUP BY repeats.
pub(super) fn write_constants(statement: &mut Statement, rows: &RecordBatch) {
    replace_parameters(statement, |index, _| {
        let column = rows.columns().get(index).filter(|column| column.len() == 1)?;
        let value = ScalarValue::try_from_array(column, 0).ok().filter(|value| !value.is_null())?;
        let literal = match value.try_as_str().flatten() {
            Some(text) => Value::SingleQuotedString(text.to_owned()),
            None if value.data_type().is_integer() => Value::Number(value.to_string(), false),
            None => return None,
        };
        Some(ast::Expr::value(literal))
    });
}

/// Makes all parameters the same one, and returns whether there are several.
pub(super) fn equate(statement: &mut Statement) -> bool {
    let mut has_several = false;
    replace_parameters(statement, |index, _| {
        has_several |= index > 0;
        Some(ast::Expr::value(Value::Placeholder("$1".to_owned())))
    });
    has_several
}

/// `replacement` takes the index of a parameter, and the parameter.
fn replace_parameters(
    statement: &mut Statement,
    mut replacement: impl FnMut(usize, &ast::Expr) -> Option<ast::Expr>,
) {
    let index_of = |name: &str| name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1);
    let _: ControlFlow<()> = visit_expressions_mut(statement, |expr: &mut ast::Expr| {
        if let ast::Expr::Value(literal) = &*expr
            && let Value::Placeholder(name) = &literal.value
            && let Some(replaced) = index_of(name).and_then(|index| replacement(index, expr))
        {
            *expr = replaced;
        }
        ControlFlow::Continue(())
    });
}

/// Binds the values into the plan.
pub(crate) fn bound(plan: LogicalPlan, rows: RecordBatch) -> Result<LogicalPlan> {
    if rows.num_rows() == 1 {
        let values = rows.columns().iter().map(|column| ScalarValue::try_from_array(column, 0));
        return plan.with_param_values(values.collect::<Result<Vec<_>>>()?);
    }
    let wanted = types(&plan)?.len();
    if wanted > rows.num_columns() {
        return plan_err!(
            "{} values are bound, but the statement has {wanted} parameters",
            rows.num_columns()
        );
    }
    let fields = rows.schema_ref().fields().iter().zip(1..);
    let fields: Vec<Field> =
        fields.map(|(field, n)| field.as_ref().clone().with_name(format!("${n}"))).collect();
    let schema = Arc::new(Schema::new(fields));
    let rows = RecordBatch::try_new(Arc::clone(&schema), rows.columns().to_vec())?;
    let table = provider_as_source(Arc::new(MemTable::try_new(schema, vec![vec![rows]])?));
    let rows = LogicalPlanBuilder::scan(ROWS, table, None)?.build()?;
    let mut places = 0;
    let plan = plan.transform_up(|node| {
        let node = match node {
            LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, .. }) => {
                places += 1;
                rows.clone()
            }
            LogicalPlan::Values(Values { schema, values }) => {
                places += 1;
                let of_row = |row: Vec<Expr>| {
                    let named = row.into_iter().zip(schema.fields());
                    let named = named.map(|(value, field)| Ok(of_rows(value)?.alias(field.name())));
                    LogicalPlanBuilder::from(rows.clone()).project(named.collect::<Result<Vec<_>>>()?)
                };
                let mut parts = values.into_iter().map(of_row);
                let Some(first) = parts.next() else { return plan_err!("VALUES has no rows") };
                parts.try_fold(first?, |all, part| all.union(part?.build()?))?.build()?
            }
            other => {
                let other = map_expressions(other, |expr| Ok(Transformed::yes(of_rows(expr)?)))?.data;
                other.recompute_schema()?
            }
        };
        Ok(Transformed::yes(node))
    })?;
    if places != 1 {
        return plan_err!("multiple rows of parameters are allowed only for INSERT … VALUES");
    }
    Ok(plan.data)
}

/// Rewrites an expression to read its parameters from the relation of parameter rows.
fn of_rows(expr: Expr) -> Result<Expr> {
    let replaced = expr.transform_up(|expr| {
        Ok(match expr {
            Expr::Placeholder(Placeholder { id, .. }) => {
                Transformed::yes(Expr::Column(Column::new(Some(ROWS), id)))
            }
            other => Transformed::no(other),
        })
    })?;
    Ok(replaced.data)
}
