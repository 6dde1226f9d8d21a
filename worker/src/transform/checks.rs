//! Evaluates a table's CHECK constraints, for every kind of write.
//!
//! Each condition yields a mask for a whole batch. A row violates it if the result is FALSE or cannot be computed.
//! Conditions are compiled without the writer's settings, so their time zone is UTC.

mod compile;
mod row_groups;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt64Array};
use arrow::compute::take;
use arrow::datatypes::SchemaRef;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_compute::error::from_datafusion;
use stevedore_compute::row_errors::{self, Evaluated, is_fatal};
use stevedore_decode::cast::try_cast;
use stevedore_decode::errors::cut;
use stevedore_decode::fault::{Fault, FaultKind};
use stevedore_decode::parquet::RowFilter;
use stevedore_decode::spec::CastOptions;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::evaluate::{Reject, Rejects};

/// The number of values that a message shows.
const MAX_SHOWN: usize = 8;
/// The number of violating rows whose values are formatted together. Their texts are not truncated yet.
const FORMATTED_ROWS: usize = 64;

#[derive(Debug, Default, Clone)]
pub(crate) struct Checks(Arc<[Constraint]>);

#[derive(Debug)]
struct Constraint {
    /// The name and the condition, for messages.
    title: String,
    /// The columns that it reads, with their positions in the table.
    columns: Vec<(usize, Column)>,
    input: SchemaRef,
    condition: Arc<dyn PhysicalExpr>,
    /// The negated condition for the bounds of columns, if it cannot fail.
    filter: Option<Arc<dyn RowFilter>>,
}

impl Checks {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether all rows of a table's columns are valid. CPU-bound, like the other methods.
    pub(super) fn hold(&self, table: &[ArrayRef]) -> bool {
        self.0.iter().all(|constraint| constraint.holds(constraint.inputs(table)))
    }

    /// The first violation of each row that has one.
    pub(super) fn violations(&self, table: &[ArrayRef]) -> Result<Rejects<'_>> {
        let mut violations = Rejects::new();
        for constraint in &*self.0 {
            constraint.add_violations(&constraint.batch(constraint.inputs(table))?, &mut violations)?;
        }
        Ok(violations)
    }

    /// The first violating row, and the error of a statement that writes it.
    pub(crate) fn first_error(&self, table: &[ArrayRef]) -> Result<Option<(usize, Error)>> {
        Ok(self.violations(table)?.pop_first().map(|(row, Reject { column, fault })| {
            let diagnostic =
                column.into_iter().fold(fault.diagnostic(), |known, name| known.with_column(name));
            (row, Error::bad_data(fault.to_string()).diagnosed(diagnostic))
        }))
    }
}

impl Constraint {
    fn inputs(&self, table: &[ArrayRef]) -> Vec<ArrayRef> {
        self.columns.iter().filter_map(|(position, _)| table.get(*position).cloned()).collect()
    }

    fn batch(&self, inputs: Vec<ArrayRef>) -> Result<RecordBatch> {
        Ok(RecordBatch::try_new(Arc::clone(&self.input), inputs)?)
    }

    fn holds(&self, inputs: Vec<ArrayRef>) -> bool {
        self.batch(inputs).and_then(|batch| self.mask(&batch)).is_ok_and(|mask| mask.false_count() == 0)
    }

    fn mask(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        let mask = self.condition.evaluate(batch).and_then(|value| value.into_array(batch.num_rows()));
        booleans(&mask.map_err(|e| from_datafusion(&e))?)
    }

    fn add_violations<'a>(&'a self, batch: &RecordBatch, violations: &mut Rejects<'a>) -> Result<()> {
        let Evaluated { values, errors } = row_errors::evaluate(&self.condition, batch, is_fatal)?;
        let mask = booleans(&values)?;
        let not_true = !mask.values();
        let found: Vec<(usize, Option<Error>)> = (not_true.set_indices().filter(|row| mask.is_valid(*row)))
            .map(|row| (row, None))
            .chain(errors.into_iter().map(|(row, cause)| (row, Some(cause.into_error()))))
            .filter(|(row, _)| !violations.contains_key(row))
            .collect();
        for found in found.chunks(FORMATTED_ROWS) {
            let rows = UInt64Array::from_iter_values(found.iter().map(|(row, _)| *row as u64));
            let mut shown = Vec::new();
            for ((_, column), values) in self.columns.iter().zip(batch.columns()).take(MAX_SHOWN) {
                shown.push((column, texts_of(&take(values, &rows, None)?, &column.ty).into_iter()));
            }
            for (row, error) in found {
                let values: Vec<_> =
                    shown.iter_mut().map(|(column, texts)| (*column, texts.next().flatten())).collect();
                violations.insert(*row, self.violation(&values, error.as_ref()));
            }
        }
        Ok(())
    }

    fn violation<'a>(&self, values: &[(&'a Column, Option<String>)], error: Option<&Error>) -> Reject<'a> {
        let show = |(Column { name, ty, .. }, value): &(&Column, Option<String>)| match value {
            None => format!("{name} = NULL"),
            Some(value) if ty.is_numeric() || *ty == SqlType::Boolean => format!("{name} = {value}"),
            Some(value) => format!("{name} = '{value}'"),
        };
        let (title, shown) = (&self.title, values.iter().map(show).collect::<Vec<_>>().join(", "));
        let reason = match error {
            None => format!("{title} is violated by {shown}"),
            Some(error) => format!("{title} cannot be evaluated for {shown}: {}", error.message()),
        };
        let mut fault = Fault::new(FaultKind::CheckViolation, reason);
        let [(column, value)] = values else { return Reject { column: None, fault } };
        fault.value.clone_from(value);
        Reject { column: Some(&column.name), fault }
    }
}

fn booleans(mask: &ArrayRef) -> Result<BooleanArray> {
    mask.as_boolean_opt().cloned().ok_or_else(|| Error::internal("a constraint did not return booleans"))
}

/// The values as a message shows them.
fn texts_of(values: &ArrayRef, ty: &SqlType) -> Vec<Option<String>> {
    let texts = try_cast(values, &ty.to_field("", true), &SqlType::String, &CastOptions::default()).ok();
    let texts = texts.as_ref().and_then(|texts| texts.as_string_opt::<i32>());
    let text = |row| texts.filter(|texts| texts.is_valid(row)).map_or("…", |texts| texts.value(row));
    (0..values.len()).map(|row| values.is_valid(row).then(|| cut(text(row)).into_owned())).collect()
}
