//! Compiles constraints, and rejects those whose result depends on more than the row.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::new_null_array;
use arrow::datatypes::{DataType, SchemaRef};
use chrono::DateTime;
use datafusion::catalog::{MemorySchemaProvider, SchemaProvider};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::empty::EmptyTable;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::sql::parser::Statement;
use stevedore_compute::error::{from_datafusion, to_datafusion};
use stevedore_decode::errors::cut;
use stevedore_query::QueryEngine;
use stevedore_query::planning::grouping::reject_ignored_clauses;
use stevedore_query::planning::{coercion, parse, with_tables};
use stevedore_query::scans::row_filter::exact_row_filter;
use stevedore_types::error::ResultExt;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::checks::Check;
use stevedore_types::{Error, Result, quote};

use super::{Checks, Constraint};
use crate::transform::input::InputColumns;
use crate::transform::select::Select;

const RELATION: &str = "__rel_0";

impl Checks {
    /// Must run within [`QueryEngine::planning`].
    pub(crate) async fn compile(engine: &QueryEngine, checks: &[Check], table: &TableSchema) -> Result<Self> {
        if checks.is_empty() {
            return Ok(Self::default());
        }
        let (state, mut compiled) = (engine.session(&HashMap::new())?, Vec::new());
        for check in checks {
            compiled.push(constraint(&state, check, table).await.context(|| title(check, table))?);
        }
        Ok(Self(compiled.into()))
    }
}

fn title(check: &Check, table: &TableSchema) -> String {
    format!("CHECK constraint '{}' ({})", check.name, cut(&check.condition(table, quote::identifier)))
}

async fn constraint(state: &SessionState, check: &Check, table: &TableSchema) -> Result<Constraint> {
    let (mut columns, mut fields) = (Vec::new(), Vec::new());
    for own in &check.columns {
        let (position, column) = own.find(table).ok_or_else(|| Error::internal("a column is missing"))?;
        fields.push(column.ty.to_field(&own.name, true));
        columns.push((position, column.clone()));
    }
    let input = InputColumns::new(fields);
    let condition = plan(state, &check.sql, &input.schema).await?;
    let (is_violated, _) =
        input.compile(state, Expr::Not(Box::new(condition.clone())), DateTime::UNIX_EPOCH)?;
    let (condition, _) = input.compile(state, condition, DateTime::UNIX_EPOCH)?;
    let filter = exact_row_filter(&is_violated, &input.schema, &Vec::from_iter((0..columns.len()).map(Some)));
    let constraint =
        Constraint { title: title(check, table), columns, input: input.schema, condition, filter };
    check_constants(&constraint).map(|()| constraint)
}

/// An invalid constant fails for NULLs and even without rows. It would reject every row.
fn check_constants(constraint: &Constraint) -> Result<()> {
    let evaluate = |rows: usize| -> Result<()> {
        let nulls = constraint.input.fields().iter().map(|field| new_null_array(field.data_type(), rows));
        constraint.mask(&constraint.batch(nulls.collect())?).map(drop)
    };
    evaluate(1).or_else(|_| evaluate(0))
}

async fn plan(state: &SessionState, sql: &str, input: &SchemaRef) -> Result<Expr> {
    let error = |e| from_datafusion(&e);
    let mut statement = parse(&format!("SELECT ({sql}) AS \"__col_0\" FROM \"{RELATION}\""))?;
    reject_ignored_clauses(&statement, state)?;
    coercion::prepare(&mut statement);
    let tables = MemorySchemaProvider::new();
    tables
        .register_table(RELATION.to_owned(), Arc::new(EmptyTable::new(Arc::clone(input))))
        .map_err(error)?;
    let state = with_tables(state.clone(), tables)?;
    let plan = state.statement_to_plan(Statement::Statement(Box::new(statement))).await.map_err(error)?;
    check_deterministic(&plan)?;
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {}).map_err(error)?;
    let is_condition =
        matches!(&plan.schema().fields()[..], [only] if *only.data_type() == DataType::Boolean);
    let condition = Select::of(&plan).map_err(error)?.projection.pop().filter(|_| is_condition);
    condition.ok_or_else(|| Error::invalid("the condition is not of type BOOLEAN"))
}

fn check_deterministic(plan: &LogicalPlan) -> Result<()> {
    if !matches!((plan, &plan.inputs()[..]), (LogicalPlan::Projection(_), [LogicalPlan::TableScan(_)])) {
        return Err(Error::invalid("the condition must give one value for each row"));
    }
    let check = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => {
            let error = Error::invalid(format!("{}() is not deterministic", call.name()));
            Err(to_datafusion(error.hint("store its value in a column with a DEFAULT, and use that column")))
        }
        _ => Ok(TreeNodeRecursion::Continue),
    };
    plan.apply_expressions(|expr| expr.apply(check)).map(drop).map_err(|e| from_datafusion(&e))
}
