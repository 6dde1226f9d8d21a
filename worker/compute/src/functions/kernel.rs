//! The single entry point from expressions to the cast kernels.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, new_null_array};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use stevedore_decode::cast::{self, CastContext};
use stevedore_decode::fault::Fault;
use stevedore_decode::spec::CastOptions;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use crate::storage_types::convert;

/// The result of a cast.
#[derive(Debug)]
pub struct Cast {
    /// The values, with NULL in rejected rows.
    pub values: ArrayRef,
    /// The rejected rows in order, each with its fault.
    pub rejects: Vec<(usize, Fault)>,
}

/// Casts the value of an expression. There is no column name, so messages read `invalid value 'b' for INT: invalid digit`.
///
/// # Errors
/// Fails if no value of the source type can be cast to the target type.
pub fn cast(array: &ArrayRef, field: &Field, to: &SqlType, options: &CastOptions) -> Result<Cast> {
    cast_for(array, field, to, options, None)
}

/// Casts the values of a column, and names the column in messages.
///
/// # Errors
/// Fails like [`cast`].
pub fn cast_column(
    array: &ArrayRef,
    field: &Field,
    to: &SqlType,
    options: &CastOptions,
    context: &CastContext,
) -> Result<Cast> {
    cast_for(array, field, to, options, Some(context))
}

fn cast_for(
    array: &ArrayRef,
    field: &Field,
    to: &SqlType,
    options: &CastOptions,
    context: Option<&CastContext>,
) -> Result<Cast> {
    if *array.data_type() == DataType::Null {
        return Ok(Cast { values: new_null_array(&to.to_arrow(), array.len()), rejects: Vec::new() });
    }
    let (values, rejects) = cast::cast_with_faults(array, field, to, options, context)?;
    // Nested values carry the VARIANT extension inside their type.
    let values = convert(&values, &to.to_arrow())?;
    Ok(Cast { values, rejects })
}

/// Converts a one-value array to a scalar of exactly the array's type. DataFusion's conversion drops the VARIANT extension
/// inside a nested value.
pub(crate) fn scalar_of(array: &ArrayRef) -> datafusion::error::Result<ScalarValue> {
    Ok(match array.data_type() {
        DataType::List(_) => ScalarValue::List(Arc::new(array.as_list::<i32>().slice(0, 1))),
        DataType::FixedSizeList(..) => {
            ScalarValue::FixedSizeList(Arc::new(array.as_fixed_size_list().slice(0, 1)))
        }
        DataType::Struct(_) => ScalarValue::Struct(Arc::new(array.as_struct().slice(0, 1))),
        DataType::Map(..) => ScalarValue::Map(Arc::new(array.as_map().slice(0, 1))),
        _ => ScalarValue::try_from_array(array, 0)?,
    })
}

/// Returns the declared field, unless the array has a different type than declared (a string view).
pub(super) fn typed_field(field: &FieldRef, array: &ArrayRef) -> FieldRef {
    if field.data_type() == array.data_type() {
        return Arc::clone(field);
    }
    Arc::new(
        Field::new(field.name(), array.data_type().clone(), true).with_metadata(field.metadata().clone()),
    )
}
