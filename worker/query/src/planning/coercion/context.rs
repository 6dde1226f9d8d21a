//! What the families of the typing pass can look up and build.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue, internal_datafusion_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, ScalarUDF, lit};
use stevedore_compute::functions::{CAST, TRY_CAST, is_variant, kernel, type_of};
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;

pub(crate) struct Context<'a> {
    /// The columns that the expression can read.
    pub(super) schema: &'a DFSchema,
    pub(super) options: &'a CastOptions,
    /// Whether the session's time zone is UTC.
    pub(super) is_utc: bool,
    pub(super) functions: &'a HashMap<String, Arc<ScalarUDF>>,
}

impl Context<'_> {
    pub(super) fn with_schema<'a>(&'a self, schema: &'a DFSchema) -> Context<'a> {
        Context { schema, ..*self }
    }

    /// Returns `None` for an invalid expression, which DataFusion reports later. A parameter without a value has type Null.
    pub(super) fn type_of(&self, expr: &Expr) -> Option<DataType> {
        type_of(expr, self.schema).ok()
    }

    pub(super) fn is_variant(&self, expr: &Expr) -> bool {
        is_variant(expr, self.schema)
    }

    /// Whether the expression is a string and not a VARIANT.
    pub(super) fn is_text(&self, expr: &Expr) -> bool {
        self.type_of(expr).is_some_and(|ty| ty.is_string()) && !self.is_variant(expr)
    }

    pub(super) fn can_cast(&self, value: &ScalarValue, ty: &SqlType) -> bool {
        let Ok(values) = value.to_array() else { return false };
        let field = Field::new("value", value.data_type(), true);
        kernel::cast(&values, &field, ty, self.options).is_ok_and(|cast| cast.rejects.is_empty())
    }

    /// Finds a scalar function by its name, not by an alias.
    pub(super) fn function(&self, name: &str) -> DfResult<Arc<ScalarUDF>> {
        let function = self.functions.get(name).cloned();
        function.ok_or_else(|| internal_datafusion_err!("function {name} is not registered"))
    }

    pub(super) fn call(&self, name: &str, args: Vec<Expr>) -> DfResult<Expr> {
        Ok(Expr::ScalarFunction(ScalarFunction::new_udf(self.function(name)?, args)))
    }

    /// Replaces `expr` with `name(expr)`.
    pub(super) fn wrap(&self, name: &str, expr: &mut Expr) -> DfResult<()> {
        *expr = self.call(name, vec![std::mem::take(expr)])?;
        Ok(())
    }

    pub(super) fn cast(&self, expr: &mut Expr, ty: &SqlType) -> DfResult<()> {
        *expr = self.call(CAST, vec![std::mem::take(expr), lit(ty.to_string())])?;
        Ok(())
    }

    pub(super) fn try_cast(&self, expr: &mut Expr, ty: &SqlType) -> DfResult<()> {
        *expr = self.call(TRY_CAST, vec![std::mem::take(expr), lit(ty.to_string())])?;
        Ok(())
    }
}
