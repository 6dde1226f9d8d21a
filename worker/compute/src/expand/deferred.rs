//! Separates computing a value from raising its error, so that an expression can run for rows that may never need it.
//!
//! `outcome(attempt(x))` equals `x`. An attempt stores the value or the error of each row, and its outcome fails only for the rows
//! that reach it. An attempt is planned like any other call, and must be [compiled] before it runs.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringArray, StructArray};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Metadata, SchemaRef};
use datafusion::common::{DFSchema, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use stevedore_types::diagnostic::{Diagnostic, FailedCast};
use stevedore_types::{Error, ErrorKind, Result};

use crate::error::{from_datafusion, to_datafusion};
use crate::normalize::natural_array;
use crate::row_errors::{self, Evaluated};

const ATTEMPT: &str = "__attempt";
pub const OUTCOME: &str = "__outcome";
/// Prefixes the metadata keys of the value in the field of its attempt, which must not pass for a VARIANT itself.
const OF_VALUE: &str = "value.";

pub fn attempt(value: Expr) -> Expr {
    call(Step::Attempt, vec![value])
}

pub fn outcome(attempt: Expr) -> Expr {
    call(Step::Outcome, vec![attempt])
}

/// The argument of an attempt that is not compiled yet.
pub fn attempted(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == ATTEMPT => call.args.first(),
        _ => None,
    }
}

/// Makes an attempt evaluate its simplified argument itself, because a function never sees the errors of its arguments. Returns
/// other expressions unchanged.
pub fn compiled(expr: Expr, schema: &DFSchema, properties: &ExecutionProps) -> DfResult<Expr> {
    let Some(value) = attempted(&expr) else { return Ok(expr) };
    let mut places = value
        .column_refs()
        .into_iter()
        .map(|column| schema.index_of_column(column))
        .collect::<DfResult<Vec<_>>>()?;
    places.sort_unstable();
    places.dedup();
    let fields = places.into_iter().map(|place| {
        let (table, field) = schema.qualified_field(place);
        (table.cloned(), Arc::new(Field::clone(field).with_nullable(true)))
    });
    let input = DFSchema::new_with_metadata(fields.collect(), schema.metadata().clone())?;
    let compiled = Compiled {
        expr: create_physical_expr(value, &input, properties, &Default::default())?,
        input: Arc::clone(input.inner()),
        result: expr.to_field(schema)?.1,
    };
    Ok(call(Step::Compiled(compiled), input.columns().into_iter().map(Expr::Column).collect()))
}

fn call(step: Step, arguments: Vec<Expr>) -> Expr {
    let signature = match arguments.len() {
        0 => Signature::nullary(Volatility::Immutable),
        count => Signature::any(count, Volatility::Immutable),
    };
    ScalarUDF::new_from_impl(Deferred { step, signature }).call(arguments)
}

fn parts(value: &DataType) -> Fields {
    vec![Field::new("value", value.clone(), true), Field::new("error", DataType::Utf8, true)].into()
}

fn value_type(attempt: &DataType) -> DfResult<&DataType> {
    match attempt {
        DataType::Struct(parts) => Ok(parts[0].data_type()),
        other => internal_err!("an attempt has the type {other}"),
    }
}

/// The JSON of an error omits its failed cast, which a load needs to describe the rejected row.
fn encode(error: &Error) -> serde_json::Result<String> {
    let cast = error.diagnostic().and_then(|diagnostic| diagnostic.cast.as_ref());
    serde_json::to_string(&(error, cast.map(|cast| (&cast.to, &cast.reason))))
}

fn decode(text: &str) -> serde_json::Result<Error> {
    let (error, cast): (Error, Option<(String, String)>) = serde_json::from_str(text)?;
    let cast = cast.map(|(to, reason)| Box::new(FailedCast { to, reason }));
    Ok(match error.diagnostic().cloned() {
        Some(diagnostic) => error.diagnosed(Diagnostic { cast, ..diagnostic }),
        None => error,
    })
}

fn pack(values: ArrayRef, errors: StringArray) -> Result<ArrayRef> {
    Ok(Arc::new(StructArray::try_new(parts(values.data_type()), vec![values, Arc::new(errors)], None)?))
}

fn unpack(attempts: &StructArray) -> Result<ArrayRef> {
    let errors = attempts.column(1).as_string::<i32>();
    if errors.null_count() < errors.len() {
        for (row, text) in errors.iter().enumerate().filter_map(|(row, text)| Some((row, text?))) {
            row_errors::report(row, errors.len(), || decode(text).unwrap_or_else(|_| Error::internal(text)))?;
        }
    }
    Ok(Arc::clone(attempts.column(0)))
}

#[derive(Debug, Eq)]
struct Compiled {
    expr: Arc<dyn PhysicalExpr>,
    input: SchemaRef,
    result: FieldRef,
}

impl PartialEq for Compiled {
    fn eq(&self, other: &Self) -> bool {
        (&self.expr, &self.input, &self.result) == (&other.expr, &other.input, &other.result)
    }
}

impl Hash for Compiled {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.expr.hash(state);
    }
}

impl Compiled {
    fn run(&self, columns: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let columns = columns
            .iter()
            .zip(self.input.fields())
            .map(|(values, field)| natural_array(values, field.data_type()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        self.evaluate(&RecordBatch::try_new_with_options(
            Arc::clone(&self.input),
            columns.collect::<Result<_>>()?,
            &options,
        )?)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let ty = value_type(self.result.data_type()).map_err(|e| from_datafusion(&e))?;
        let Evaluated { values, errors } =
            row_errors::evaluate(&self.expr, batch, |error| error.kind() == ErrorKind::Cancelled)?;
        let values = natural_array(&values, ty)?;
        if errors.is_empty() {
            return pack(values, StringArray::new_null(rows));
        }
        let mut texts = vec![None; rows];
        for (row, cause) in errors {
            let error = cause.into_error();
            texts[row] = Some(encode(&error).map_err(|_| error)?);
        }
        pack(values, texts.into())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Step {
    Attempt,
    Compiled(Compiled),
    Outcome,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Deferred {
    step: Step,
    signature: Signature,
}

impl ScalarUDFImpl for Deferred {
    fn name(&self) -> &str {
        match self.step {
            Step::Attempt => ATTEMPT,
            Step::Compiled(_) => "__compiled_attempt",
            Step::Outcome => OUTCOME,
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        internal_err!("the type of {} depends on the field of its argument", self.name())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> DfResult<FieldRef> {
        let (ty, metadata): (_, Metadata) = match (&self.step, args.arg_fields) {
            (Step::Compiled(compiled), _) => return Ok(Arc::clone(&compiled.result)),
            (Step::Attempt, [value]) => {
                let metadata =
                    value.metadata().iter().map(|(key, text)| (format!("{OF_VALUE}{key}"), text.clone()));
                (DataType::Struct(parts(value.data_type())), metadata.collect())
            }
            (Step::Outcome, [attempt]) => {
                let metadata = attempt
                    .metadata()
                    .iter()
                    .filter_map(|(key, text)| Some((key.strip_prefix(OF_VALUE)?.to_owned(), text.clone())));
                (value_type(attempt.data_type())?.clone(), metadata.collect())
            }
            _ => return internal_err!("{} takes one argument", self.name()),
        };
        Ok(Arc::new(Field::new(self.name(), ty, true).with_metadata(metadata)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let rows = call.number_rows;
        let columns =
            call.args.into_iter().map(|values| values.into_array(rows)).collect::<DfResult<Vec<_>>>()?;
        let values = match &self.step {
            // The simplifier folds the attempt of a constant.
            Step::Attempt => pack(Arc::clone(&columns[0]), StringArray::new_null(rows)),
            Step::Compiled(compiled) => compiled.run(&columns, rows),
            Step::Outcome => unpack(columns[0].as_struct()),
        };
        values.map(ColumnarValue::Array).map_err(to_datafusion)
    }
}
