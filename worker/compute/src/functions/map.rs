//! Map literals, `{key: value, …}`. Keys and values may be computed from the row.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, MapArray, StructArray, UInt64Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, take};
use arrow::datatypes::DataType;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::call::Call;
use super::definition::{Definition, Inputs, Kind};
use super::numbers::decimals::common_type;

/// The name of the function that `{…}` is planned as.
pub const MAP: &str = "__map";

pub(super) fn definitions() -> Vec<Definition> {
    vec![Definition::new(MAP, &[Kind::Any], map_type, map).optional(1).repeats().receives_nulls()]
}

fn map_type(inputs: &Inputs<'_>) -> Result<SqlType> {
    let of = |first: usize| {
        let indexes = (first..inputs.count()).step_by(2).filter(|index| !inputs.is_null(*index));
        indexes.map(|index| inputs.ty(index).clone()).reduce(common).unwrap_or(SqlType::String)
    };
    Ok(SqlType::Map(Box::new(of(0)), Box::new(of(1))))
}

/// A type that can hold the values of both types.
fn common(a: SqlType, b: SqlType) -> SqlType {
    match (&a, &b) {
        _ if a == b => a,
        _ if a.is_integer() && b.is_integer() => SqlType::Int64,
        _ if a.is_numeric() && b.is_numeric() => common_type(&a, &b),
        _ => SqlType::Variant,
    }
}

fn map(call: &Call<'_>) -> Result<ArrayRef> {
    let (SqlType::Map(key, value), DataType::Map(entries, sorted)) = (call.returns, call.returns.to_arrow())
    else {
        return Err(Error::internal("a map has an unexpected type"));
    };
    let DataType::Struct(fields) = entries.data_type() else {
        return Err(Error::internal("the entries of a map have an unexpected type"));
    };
    let (pairs, rows) = (call.count() / 2, call.rows());
    // Concatenate the arguments (the first key of all rows, then the second, …), then reorder them by row.
    let column = |first: usize, ty: &SqlType| -> Result<ArrayRef> {
        let columns = (0..pairs)
            .map(|pair| {
                let index = 2 * pair + first;
                call.read_as(index, |_| ty.clone())?.full(index)
            })
            .collect::<Result<Vec<_>>>()?;
        if columns.is_empty() {
            return Ok(arrow::array::new_empty_array(&ty.to_arrow()));
        }
        let columns: Vec<&dyn Array> = columns.iter().map(AsRef::as_ref).collect();
        let indexes = (0..rows).flat_map(|row| (0..pairs).map(move |pair| (pair * rows + row) as u64));
        Ok(take(&concat(&columns)?, &indexes.collect::<UInt64Array>(), None)?)
    };
    let (keys, values) = (column(0, key)?, column(1, value)?);
    if keys.null_count() > 0 {
        return Err(Error::invalid("a map key cannot be NULL"));
    }
    let entry = StructArray::try_new(fields.clone(), vec![keys, values], None)?;
    let offsets = OffsetBuffer::from_lengths(std::iter::repeat_n(pairs, rows));
    Ok(Arc::new(MapArray::try_new(entries, offsets, entry, None, sorted)?))
}
