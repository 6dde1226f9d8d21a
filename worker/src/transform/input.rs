//! Compiles expressions over the columns of a batch.
//!
//! DataFusion copies and searches the whole schema for each expression, so it is given only the columns that the expression reads.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use chrono::{DateTime, Utc};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use stevedore_compute::error::{from_datafusion, to_datafusion};
use stevedore_compute::expand::deferred;
use stevedore_compute::functions::text::like::with_substring_searches;
use stevedore_query::session::simplified;
use stevedore_types::{Error, Result};

pub(super) struct InputColumns {
    pub(super) schema: SchemaRef,
    indexes: HashMap<String, usize>,
}

impl InputColumns {
    pub(super) fn new(fields: Vec<Field>) -> Self {
        let indexes = fields.iter().map(|field| field.name().clone()).zip(0..).collect();
        Self { schema: Arc::new(Schema::new(fields)), indexes }
    }

    pub(super) fn index_of(&self, name: &str) -> Result<usize> {
        self.indexes
            .get(name)
            .copied()
            .ok_or_else(|| Error::internal(format!("a transform has no input '{name}'")))
    }

    /// Creates a physical expression and the field that describes its result.
    pub(super) fn compile(
        &self,
        state: &SessionState,
        expr: Expr,
        now: DateTime<Utc>,
    ) -> Result<(Arc<dyn PhysicalExpr>, Field)> {
        let error = |e| from_datafusion(&e);
        let read = expr
            .column_refs()
            .into_iter()
            .map(|column| self.index_of(&column.name))
            .collect::<Result<BTreeSet<_>>>()?;
        let schema = DFSchema::try_from(self.schema.project(&Vec::from_iter(read))?).map_err(error)?;
        let expr = simplified(state, expr, &schema, now)?;
        let expr = deferred::compiled(expr, &schema, state.execution_props()).map_err(error)?;
        let expr = state.create_physical_expr(expr, &schema).map_err(error)?;
        let expr = with_substring_searches(expr, schema.as_arrow()).map_err(error)?;
        let field = expr.return_field(schema.as_arrow()).map_err(error)?;
        Ok((self.bind(expr)?, field.as_ref().clone()))
    }

    /// Makes an expression read these columns, by name.
    pub(super) fn bind(&self, expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        let bound = expr.transform_down(|expr| {
            let Some(column) = expr.downcast_ref::<Column>() else {
                return Ok(Transformed::no(expr));
            };
            let index = self.index_of(column.name()).map_err(to_datafusion)?;
            Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as _))
        });
        bound.data().map_err(|e| from_datafusion(&e))
    }
}
