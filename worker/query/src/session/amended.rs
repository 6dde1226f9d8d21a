//! Functions of DataFusion whose results differ in our dialect.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::kernels::{cmp::eq, nullif::nullif, zip::zip};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};

#[derive(Debug, PartialEq, Eq, Hash)]
enum Amendment {
    /// The fields of `arrays_zip` are `c0`, `c1` and so on, which need no quotes.
    FieldNames,
    /// An empty string has one part, as in `split`.
    EmptyPart,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Amended(Arc<ScalarUDF>, Amendment);

pub(super) fn amended(function: &Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    let amendment = match function.name() {
        "arrays_zip" => Amendment::FieldNames,
        "string_to_array" => Amendment::EmptyPart,
        _ => return Arc::clone(function),
    };
    Arc::new(Amended(Arc::clone(function), amendment).into())
}

impl ScalarUDFImpl for Amended {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        let theirs = self.0.return_type(arguments)?;
        let DataType::List(element) = &theirs else { return Ok(theirs) };
        let DataType::Struct(fields) = element.data_type() else { return Ok(theirs) };
        let named = |(place, field): (usize, &Arc<Field>)| Field::clone(field).with_name(format!("c{place}"));
        Ok(DataType::new_list(DataType::Struct(fields.iter().enumerate().map(named).collect()), true))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let DataType::List(element) = call.return_type().clone() else {
            return internal_err!("{} returns no array", self.name());
        };
        let arguments = call.args.clone();
        let theirs = self.0.inner().invoke_with_args(call)?;
        let is_constant = matches!(theirs, ColumnarValue::Scalar(_));
        let lists = theirs.to_array(1)?;
        let lists = lists.as_list::<i32>();
        let ours: ArrayRef = match (&self.1, element.data_type()) {
            (Amendment::FieldNames, DataType::Struct(fields)) => {
                let (_, columns, nulls) = lists.values().as_struct().clone().into_parts();
                let values = Arc::new(StructArray::try_new(fields.clone(), columns, nulls)?);
                Arc::new(ListArray::try_new(
                    element,
                    lists.offsets().clone(),
                    values,
                    lists.nulls().cloned(),
                )?)
            }
            _ => with_empty_parts(lists, element, &arguments)?,
        };
        Ok(if is_constant { ScalarValue::try_from_array(&ours, 0)?.into() } else { ours.into() })
    }
}

/// Only an empty string has no parts. Without a delimiter, the parts are its characters, so it keeps none.
fn with_empty_parts(lists: &ListArray, element: Arc<Field>, arguments: &[ColumnarValue]) -> Result<ArrayRef> {
    let rows = lists.len();
    let (mut texts, delimiters) = (arguments[0].to_array(rows)?, arguments[1].to_array(rows)?);
    if let Some(null_text) = arguments.get(2) {
        let null_texts = null_text.cast_to(texts.data_type(), None)?.to_array(rows)?;
        texts = nullif(&texts, &eq(&texts, &null_texts)?)?;
    }
    let has_none = |row| lists.is_valid(row) && lists.value_length(row) == 0 && delimiters.is_valid(row);
    let whole = ListArray::try_new(element, OffsetBuffer::from_repeated_length(1, rows), texts, None)?;
    Ok(zip(&(0..rows).map(has_none).collect::<BooleanArray>(), &whole, lists)?)
}
