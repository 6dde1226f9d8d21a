//! Builds the columns that describe the elements of typed lists.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, Int64Array, ListArray, StructArray, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Fields};
use stevedore_types::{Error, Result};

use super::ElementColumn;

pub(crate) const ELEMENT: &str = "element";

/// The VALUE of a flattened list is a struct around the element. That distinguishes a NULL element, which reads as JSON's
/// `null`, from the row that OUTER adds.
pub fn typed_value_fields(element: &DataType) -> Fields {
    vec![Field::new(ELEMENT, element.clone(), true)].into()
}

/// The position of a row's element among the values of all lists.
#[inline]
pub(super) fn element(lists: &ListArray, row: usize, index: u32) -> Option<u32> {
    let exists = lists.is_valid(row) && index < lists.value_length(row).cast_unsigned();
    exists.then(|| lists.value_offsets()[row].cast_unsigned() + index)
}

/// `parents` and `positions` are those of [`super::Expanded`], and `numbers` those of the input rows.
pub(super) fn output_column(
    output: ElementColumn,
    lists: &[ListArray],
    parents: &[u32],
    positions: &[u32],
    numbers: &[u64],
) -> Result<ArrayRef> {
    let present = || {
        let bits = BooleanBuffer::collect_bool(positions.len(), |row| positions[row] > 0);
        Some(NullBuffer::new(bits)).filter(|present| present.null_count() > 0)
    };
    let counted_from = |first: i64| {
        let counts = positions.iter().map(|position| i64::from(*position) - 1 + first);
        Int64Array::new(counts.collect(), present())
    };
    Ok(match output {
        ElementColumn::Element(list) => take_elements(&lists[list], parents, positions)?,
        ElementColumn::Value => {
            let elements = take_elements(&lists[0], parents, positions)?;
            Arc::new(StructArray::try_new(
                typed_value_fields(elements.data_type()),
                vec![elements],
                present(),
            )?)
        }
        ElementColumn::Index => Arc::new(counted_from(0)),
        ElementColumn::Ordinality => Arc::new(counted_from(1)),
        ElementColumn::Key => new_null_array(&DataType::Utf8, parents.len()),
        ElementColumn::Seq => Arc::new(Int64Array::from_iter_values(
            parents.iter().map(|row| numbers[*row as usize].cast_signed() + 1),
        )),
        other => return Err(Error::internal(format!("the elements of a list have no {other:?}"))),
    })
}

fn take_elements(lists: &ListArray, parents: &[u32], positions: &[u32]) -> Result<ArrayRef> {
    let index = |(row, position): (&u32, &u32)| element(lists, *row as usize, position.checked_sub(1)?);
    let indexes = parents.iter().zip(positions).map(index);
    if is_sliced_exactly(lists.values().data_type())
        && let Some(Some(first)) = indexes.clone().next()
        && indexes.clone().zip(first..).all(|(index, next)| index == Some(next))
    {
        return Ok(lists.values().slice(first as usize, parents.len()));
    }
    Ok(take(lists.values(), &indexes.collect::<UInt32Array>(), None)?)
}

/// A slice of lists keeps the elements of all rows, which casts would process again for each slice.
fn is_sliced_exactly(data_type: &DataType) -> bool {
    match data_type {
        DataType::Struct(fields) => fields.iter().all(|field| is_sliced_exactly(field.data_type())),
        other => !other.is_nested(),
    }
}
