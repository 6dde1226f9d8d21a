//! Parses the text of a query.

use std::ops::ControlFlow;

use datafusion::sql::parser::{DFParserBuilder, Statement as DfStatement};
use datafusion::sql::sqlparser::ast::{
    DataType, DescribeAlias, Statement, TableAliasColumnDef, TableFactor, VisitorMut,
};
use stevedore_compute::error::from_datafusion;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};
use stevedore_walk::walk_mut;

use super::limits;
use super::names::last_part;
use super::values::cast_to_columns;

/// The alias of VALUES whose column list states the types that they are stored in: `(name "TYPE", …)`.
const TYPED_VALUES: &str = "__col_values";

/// Parses one SELECT, or EXPLAIN of one.
///
/// # Errors
/// Returns invalid input for a malformed query, not supported for any other statement, and resource exhausted beyond the
/// `limits`.
pub fn parse(sql: &str) -> Result<Statement> {
    let mut statement = parse_query(sql)?;
    limits::check(&statement)?;
    if sql.contains(TYPED_VALUES) {
        let _ = walk_mut(&mut statement, &mut TypedValues);
    }
    Ok(statement)
}

struct TypedValues;

impl VisitorMut for TypedValues {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        let take_type = |column: &mut TableAliasColumnDef| match column.data_type.take()? {
            DataType::Custom(name, _) => SqlType::parse(&last_part(&name)?).ok(),
            _ => None,
        };
        if let TableFactor::Derived { subquery, alias: Some(alias), .. } = factor
            && alias.name.value == TYPED_VALUES
        {
            cast_to_columns(subquery, &Vec::from_iter(alias.columns.iter_mut().map_while(take_type)));
        }
        ControlFlow::Continue(())
    }
}

fn parse_query(sql: &str) -> Result<Statement> {
    let error = |e| from_datafusion(&e);
    let mut statements =
        DFParserBuilder::new(sql).build().map_err(error)?.parse_statements().map_err(error)?;
    let (Some(statement), true) = (statements.pop_front(), statements.is_empty()) else {
        return Err(Error::invalid("a query must be one statement"));
    };
    match statement {
        DfStatement::Statement(statement)
            if matches!(*statement, Statement::Query(_) | Statement::Explain { .. }) =>
        {
            Ok(*statement)
        }
        // DataFusion's parser has its own statement type for EXPLAIN.
        DfStatement::Explain(explain) if explain.options.format.is_none() => match *explain.statement {
            DfStatement::Statement(query) if matches!(*query, Statement::Query(_)) => {
                Ok(Statement::Explain {
                    describe_alias: DescribeAlias::Explain,
                    analyze: explain.options.analyze,
                    verbose: explain.options.verbose,
                    query_plan: false,
                    estimate: false,
                    statement: query,
                    format: None,
                    options: None,
                })
            }
            _ => Err(Error::not_supported("EXPLAIN of anything but a query")),
        },
        DfStatement::Explain(_) => Err(Error::not_supported_yet("EXPLAIN with a format")),
        other => {
            let text = other.to_string();
            let first = text.split_whitespace().next().unwrap_or("").to_ascii_uppercase();
            Err(Error::not_supported(format!("{first} as a query: workers only run SELECT")))
        }
    }
}
