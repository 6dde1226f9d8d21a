//! Recognizes queries that return unmodified columns of one table in no particular order, with an optional WHERE.

use std::sync::Arc;

use chrono::Utc;
use datafusion::catalog::TableProvider;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, ident};
use datafusion::physical_expr::utils::collect_columns;
use stevedore_compute::error::from_datafusion;
use stevedore_decode::parquet::RowFilter;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::Result;
use stevedore_types::schema::Column;

use super::row_filter::exact_row_filter;
use super::table_scan::IcebergTable;
use crate::session::simplified;

pub struct PlainScan {
    pub table: IcebergTable,
    /// The table column index of each result column.
    column_indexes: Vec<usize>,
    /// Conditions on the table's columns.
    conditions: Vec<Expr>,
}

/// The WHERE of a scan, in the form that a decoder takes.
pub struct ScanFilter {
    /// The columns to decode: the result columns, then the others that the filter references.
    pub columns: Vec<Column>,
    pub rows: Arc<dyn RowFilter>,
    /// The data files in which a row may pass.
    pub files: Vec<TableFile>,
}

impl PlainScan {
    /// The plan must not have been optimized yet.
    pub(crate) fn of(plan: &LogicalPlan) -> Option<Self> {
        match plan {
            LogicalPlan::TableScan(scan)
                if scan.filters.is_empty() && scan.fetch.is_none() && scan.projection.is_none() =>
            {
                let provider = source_as_provider(&scan.source).ok()?;
                let table = provider.downcast_ref::<IcebergTable>().filter(|table| table.is_whole())?;
                let column_indexes = (0..table.columns().len()).collect();
                Some(Self { table: table.clone(), column_indexes, conditions: Vec::new() })
            }
            LogicalPlan::SubqueryAlias(alias) => Self::of(&alias.input),
            LogicalPlan::Projection(projection) => {
                let index = |expr: &Expr| {
                    projection.input.schema().index_of_column(expr.clone().unalias().try_as_col()?).ok()
                };
                Self::of(&projection.input)?
                    .project(&projection.expr.iter().map(index).collect::<Option<Vec<_>>>()?)
            }
            LogicalPlan::Filter(filter) => {
                let mut scan = Self::of(&filter.input)?;
                let table = scan.table.schema();
                let condition = filter.predicate.clone().transform(|expr| {
                    let Expr::Column(column) = &expr else { return Ok(Transformed::no(expr)) };
                    let index = scan.column_indexes[filter.input.schema().index_of_column(column)?];
                    Ok(Transformed::yes(ident(table.field(index).name())))
                });
                scan.conditions.push(condition.data().ok()?);
                Some(scan)
            }
            _ => None,
        }
    }

    /// Projects the scan to these columns of its result.
    pub fn project(self, columns: &[usize]) -> Option<Self> {
        let column_indexes =
            columns.iter().map(|column| self.column_indexes.get(*column).copied()).collect::<Option<_>>()?;
        Some(Self { column_indexes, ..self })
    }

    /// The table column for each result column.
    pub fn columns(&self) -> Vec<Column> {
        self.columns_at(&self.column_indexes)
    }

    fn columns_at(&self, column_indexes: &[usize]) -> Vec<Column> {
        column_indexes.iter().map(|index| self.table.columns()[*index].clone()).collect()
    }

    pub fn has_where(&self) -> bool {
        !self.conditions.is_empty()
    }

    /// Returns the WHERE as a filter on some files, or `None` unless a decoder can evaluate all of it.
    pub(crate) fn filter(&self, state: &SessionState, files: Vec<TableFile>) -> Option<ScanFilter> {
        let (table, now) = (self.table.schema(), state.execution_props().query_execution_start_time);
        let schema = DFSchema::try_from(Arc::clone(&table)).ok()?;
        let condition = conjunction(self.conditions.iter().cloned())?;
        let condition = simplified(state, condition, &schema, now.unwrap_or_else(Utc::now)).ok()?;
        let physical = state.create_physical_expr(condition.clone(), &schema).ok()?;
        let mut column_indexes = self.column_indexes.clone();
        let looked_at = collect_columns(&physical);
        column_indexes.extend(
            looked_at
                .iter()
                .map(|column| column.index())
                .filter(|index| !self.column_indexes.contains(index)),
        );
        let decoded: Vec<_> = (0..table.fields().len())
            .map(|index| column_indexes.iter().position(|other| *other == index))
            .collect();
        Some(ScanFilter {
            columns: self.columns_at(&column_indexes),
            rows: exact_row_filter(&physical, &table, &decoded)?,
            files: self.table.prune(state, &[condition], files),
        })
    }
}

/// Redirects such a plan to other files of its table.
pub(crate) fn reading(plan: LogicalPlan, table: IcebergTable) -> Result<LogicalPlan> {
    let source = provider_as_source(Arc::new(table));
    let changed = plan.transform_up(|mut node| {
        if let LogicalPlan::TableScan(scan) = &mut node {
            scan.source = Arc::clone(&source);
        }
        Ok(Transformed::yes(node))
    });
    changed.map(|changed| changed.data).map_err(|e| from_datafusion(&e))
}
