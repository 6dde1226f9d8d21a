//! Parses the text of a query.

use datafusion::sql::parser::{DFParserBuilder, Statement as DfStatement};
use datafusion::sql::sqlparser::ast::{DescribeAlias, Statement};
use stevedore_compute::error::from_datafusion;
use stevedore_types::{Error, Result};

use super::limits;

/// Parses one SELECT, or EXPLAIN of one.
///
/// # Errors
/// Returns invalid input for a malformed query, not supported for any other statement, and resource exhausted beyond the
/// [`limits`].
pub fn parse(sql: &str) -> Result<Statement> {
    let statement = parse_query(sql)?;
    limits::check(&statement)?;
    Ok(statement)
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
        DfStatement::Explain(explain) if explain.format.is_none() => match *explain.statement {
            DfStatement::Statement(query) if matches!(*query, Statement::Query(_)) => {
                Ok(Statement::Explain {
                    describe_alias: DescribeAlias::Explain,
                    analyze: explain.analyze,
                    verbose: explain.verbose,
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
