//! Evaluates an expression on a batch as if each row were evaluated alone: a bad row gets an error, and the others their values.
//!
//! A function [`report`]s each bad row and continues with NULL. If a function fails as a whole instead, as DataFusion's own do,
//! the batch is bisected, which gives the same result more slowly.

mod branches;
mod collector;

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder, RecordBatch, new_null_array};
use arrow::compute::{concat, nullif};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use stevedore_decode::fault::{Fault, once_per_template};
use stevedore_types::{Error, ErrorKind, Result};

pub use self::collector::report;
pub(crate) use self::collector::report_casts;
pub use self::collector::without_reports;
use crate::error::from_datafusion;

/// The memory limit for one expression's values in a batch.
const COLUMN_BYTES: usize = 512 << 20;

/// Why an expression has no value for a row.
#[derive(Debug)]
pub enum Cause {
    /// Its message is rendered only if somebody reads it.
    Cast(Fault),
    Other(Error),
}

impl Cause {
    pub fn into_error(self) -> Error {
        match self {
            Self::Cast(fault) => fault.to_cast_error(),
            Self::Other(error) => error,
        }
    }
}

pub fn into_faults(errors: Vec<(usize, Cause)>) -> impl Iterator<Item = (usize, Fault)> {
    let mut of_cast = once_per_template(Fault::into_expression_fault);
    errors.into_iter().map(move |(row, cause)| match cause {
        Cause::Cast(fault) => (row, of_cast(fault)),
        Cause::Other(error) => (row, Fault::of_expression(&error)),
    })
}

#[derive(Debug)]
pub struct Evaluated {
    /// NULL in bad rows.
    pub values: ArrayRef,
    /// The first error of each bad row, ordered by row.
    pub errors: Vec<(usize, Cause)>,
}

/// Whether an error is not the fault of a row.
pub fn is_fatal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Internal | ErrorKind::ResourceExhausted | ErrorKind::Cancelled)
}

/// # Errors
/// Fails with an error for which `is_fatal` holds, or if the values are too large.
pub fn evaluate(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    is_fatal: fn(&Error) -> bool,
) -> Result<Evaluated> {
    let reported = if branches::needs_rewrite(expr) {
        // DataFusion's own operators are faster as long as no row fails.
        match without_reports(|| values(expr, batch)) {
            Ok(values) => return Ok(Evaluated { values, errors: Vec::new() }),
            Err(error) if is_fatal(&error) => return Err(error),
            Err(_) => branches::rewrite(expr, batch)
                .map_err(|e| from_datafusion(&e))
                .and_then(|(expr, batch)| with_reports(&expr, &batch)),
        }
    } else {
        with_reports(expr, batch)
    };
    // Even a fatal error needs confirming, because the NULL of a bad row may have caused it.
    reported.or_else(|_| without_reports(|| bisect(expr, batch, is_fatal)))
}

fn with_reports(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<Evaluated> {
    let (values, errors) = collector::collect(batch.num_rows(), || values(expr, batch));
    let mut values = values?;
    if errors.iter().any(|(row, _)| values.is_valid(*row)) {
        values = nullif(&values, &mask(values.len(), errors.iter().map(|(row, _)| *row)))?;
    }
    Ok(Evaluated { values, errors })
}

/// A mask in which only these rows are set.
pub fn mask(len: usize, rows: impl Iterator<Item = usize>) -> BooleanArray {
    let mut bits = BooleanBufferBuilder::new(len);
    bits.append_n(len, false);
    rows.for_each(|row| bits.set_bit(row, true));
    bits.finish().into()
}

fn bisect(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    is_fatal: fn(&Error) -> bool,
) -> Result<Evaluated> {
    let rows = batch.num_rows();
    match values(expr, batch) {
        Ok(values) => Ok(Evaluated { values, errors: Vec::new() }),
        Err(error) if is_fatal(&error) => Err(error),
        Err(error) if rows <= 1 => {
            let ty = expr.data_type(batch.schema_ref()).map_err(|e| from_datafusion(&e))?;
            // A constant expression fails even without rows.
            let errors = (0..rows).zip([Cause::Other(error)]).collect();
            Ok(Evaluated { values: new_null_array(&ty, rows), errors })
        }
        Err(_) => {
            let half = rows / 2;
            let Evaluated { values, mut errors } = bisect(expr, &batch.slice(0, half), is_fatal)?;
            let rest = bisect(expr, &batch.slice(half, rows - half), is_fatal)?;
            check_size(
                values.to_data().get_slice_memory_size()? + rest.values.to_data().get_slice_memory_size()?,
            )?;
            errors.extend(rest.errors.into_iter().map(|(row, cause)| (half + row, cause)));
            Ok(Evaluated { values: concat(&[&values, &rest.values])?, errors })
        }
    }
}

fn values(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<ArrayRef> {
    let rows = batch.num_rows();
    match expr.evaluate(batch).map_err(|e| from_datafusion(&e))? {
        ColumnarValue::Array(values) => Ok(values),
        ColumnarValue::Scalar(value) => {
            if rows > 1 {
                check_size(value.size().saturating_mul(rows))?;
            }
            value.to_array_of_size(rows).map_err(|e| from_datafusion(&e))
        }
    }
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes <= COLUMN_BYTES {
        return Ok(());
    }
    let error =
        format!("the values of an expression take more than {} MiB for a batch of rows", COLUMN_BYTES >> 20);
    Err(Error::exhausted(error).hint("load fewer or shorter values"))
}
