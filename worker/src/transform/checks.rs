//! Evaluates a table's CHECK constraints, for every kind of write.
//!
//! Each condition yields a mask for a whole batch. A row violates it if the result is FALSE or cannot be computed; only the latter
//! needs a search for the row. Conditions are compiled without the writer's settings, so their time zone is UTC.

mod compile;
mod row_groups;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::datatypes::SchemaRef;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_compute::error::from_datafusion;
use stevedore_decode::cast::try_cast;
use stevedore_decode::errors::cut;
use stevedore_decode::fault::{Fault, FaultKind};
use stevedore_decode::parquet::RowFilter;
use stevedore_decode::spec::CastOptions;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind, Result};

use super::evaluate::{Reject, Rejects};

/// The number of values that a message shows.
const MAX_SHOWN: usize = 8;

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

/// The violating rows, each with its error if the condition has failed.
type Found = Vec<(usize, Option<Error>)>;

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
            let (batch, mut found) = (constraint.batch(constraint.inputs(table))?, Found::new());
            constraint.search(&batch, 0, &mut found)?;
            for (row, error) in found {
                violations.entry(row).or_insert_with(|| constraint.violation(&batch, row, error));
            }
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
        let mask = mask.map_err(|e| from_datafusion(&e))?;
        mask.as_boolean_opt().cloned().ok_or_else(|| Error::internal("a constraint did not return booleans"))
    }

    /// `first` is the number of the batch's first row.
    fn search(&self, batch: &RecordBatch, first: usize, found: &mut Found) -> Result<()> {
        use ErrorKind::{Cancelled, Internal, ResourceExhausted};
        match (self.mask(batch), batch.num_rows()) {
            (Ok(mask), _) => {
                let not_true = !mask.values();
                let rows = not_true.set_indices().filter(|row| mask.is_valid(*row));
                found.extend(rows.map(|row| (first + row, None)));
            }
            (Err(error), _) if matches!(error.kind(), Internal | ResourceExhausted | Cancelled) => {
                return Err(error);
            }
            (Err(_), 0) => {}
            (Err(error), 1) => found.push((first, Some(error))),
            (Err(_), rows) => {
                let half = rows / 2;
                self.search(&batch.slice(0, half), first, found)?;
                self.search(&batch.slice(half, rows - half), first + half, found)?;
            }
        }
        Ok(())
    }

    fn violation(&self, batch: &RecordBatch, row: usize, error: Option<Error>) -> Reject<'_> {
        let columns = self.columns.iter().map(|(_, column)| column).zip(batch.columns()).take(MAX_SHOWN);
        let values: Vec<_> =
            columns.map(|(column, values)| (column, text_of(&values.slice(row, 1), &column.ty))).collect();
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
        let [(column, value)] = &values[..] else { return Reject { column: None, fault } };
        fault.value.clone_from(value);
        Reject { column: Some(&column.name), fault }
    }
}

/// Formats the only value of an array.
fn text_of(value: &ArrayRef, ty: &SqlType) -> Option<String> {
    let text = try_cast(value, &ty.to_field("", true), &SqlType::String, &CastOptions::default()).ok();
    let text = text.as_ref().and_then(|text| text.as_string_opt::<i32>()?.iter().next()?);
    value.is_valid(0).then(|| cut(text.unwrap_or("…")).into_owned())
}
