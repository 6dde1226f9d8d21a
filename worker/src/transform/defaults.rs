//! DEFAULT expressions of columns.
//!
//! Takes the SQL text of a default and its column, and produces values of the column's type for any number of rows. Volatile
//! expressions such as `uuid()` are evaluated per row. `now()` is the start time of the statement.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use chrono::{DateTime, Utc};
use datafusion::execution::session_state::SessionState;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::functions::kernel;
use stevedore_decode::cast::CastContext;
use stevedore_decode::spec::CastOptions;
use stevedore_query::planning::coercion;
use stevedore_types::Result;
use stevedore_types::error::ResultExt;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;

use super::input::InputColumns;

/// A compiled DEFAULT.
#[derive(Debug, Clone)]
pub struct DefaultValue {
    expr: Arc<dyn PhysicalExpr>,
    field: Field,
    ty: SqlType,
    context: CastContext,
    cast: CastOptions,
}

impl DefaultValue {
    /// Compiles the default of a column. Returns `None` if it has none.
    ///
    /// # Errors
    /// Invalid input that names the column.
    pub(crate) fn compile(
        state: &SessionState,
        column: &Column,
        number: usize,
        cast: &CastOptions,
        now: DateTime<Utc>,
    ) -> Result<Option<Self>> {
        let Some(text) = &column.default else { return Ok(None) };
        let compile = || -> Result<(Arc<dyn PhysicalExpr>, Field)> {
            let expr = coercion::plan_constant(state, text).map_err(|e| from_datafusion(&e))?;
            InputColumns::new(Vec::new()).compile(state, expr, now)
        };
        let (expr, field) =
            compile().context(|| format!("the default {text} of column '{}'", column.name))?;
        let context = CastContext { column_number: number, column_name: column.name.clone() };
        Ok(Some(Self { expr, field, ty: column.ty.clone(), context, cast: cast.clone() }))
    }

    /// The FIELD_DEFAULT of a NOT NULL column without a DEFAULT: 0, the empty string, false, 1970-01-01, or nested values made
    /// of these.
    pub(crate) fn zero(
        state: &SessionState,
        column: &Column,
        number: usize,
        cast: &CastOptions,
        now: DateTime<Utc>,
    ) -> Result<Option<Self>> {
        let text = format!("'{}'", zero_text(&column.ty));
        Self::compile(state, &Column { default: Some(text), ..column.clone() }, number, cast, now)
    }

    /// Evaluates the default for `rows` rows.
    ///
    /// # Errors
    /// Invalid input if the value does not fit the column.
    pub fn values(&self, rows: usize) -> Result<ArrayRef> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?;
        let values = self.expr.evaluate(&batch).and_then(|value| value.into_array(rows)).map_err(|e| {
            from_datafusion(&e).context(format!("the default of '{}'", self.context.column_name))
        })?;
        let cast = kernel::cast_column(&values, &self.field, &self.ty, &self.cast, &self.context)?;
        match cast.rejects.into_iter().next() {
            None => Ok(cast.values),
            Some((_, fault)) => {
                Err(fault.to_cast_error().context(format!("the default of '{}'", self.context.column_name)))
            }
        }
    }
}

/// A string that casts to the zero value of a type.
pub(crate) fn zero_text(ty: &SqlType) -> String {
    match ty {
        SqlType::String | SqlType::Binary => String::new(),
        SqlType::Boolean => "false".to_owned(),
        SqlType::Date => "1970-01-01".to_owned(),
        SqlType::Timestamp | SqlType::TimestampTz => "1970-01-01 00:00:00Z".to_owned(),
        SqlType::Variant => "null".to_owned(),
        SqlType::Array(_) => "[]".to_owned(),
        SqlType::Map(..) => "{}".to_owned(),
        SqlType::Vector(n) => format!("[{}]", vec!["0"; usize::from(*n)].join(",")),
        SqlType::Tuple(fields) => {
            let zero = |ty: &SqlType| match ty {
                SqlType::Variant
                | SqlType::Array(_)
                | SqlType::Map(..)
                | SqlType::Vector(_)
                | SqlType::Tuple(_) => zero_text(ty),
                scalar => format!("\"{}\"", zero_text(scalar)),
            };
            format!("[{}]", fields.iter().map(|(_, ty)| zero(ty)).collect::<Vec<_>>().join(","))
        }
        _ => "0".to_owned(),
    }
}
