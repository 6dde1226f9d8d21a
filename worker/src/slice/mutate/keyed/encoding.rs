//! Rows as byte strings that compare like their values, and storage for them without an allocation per row.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, make_array};
use arrow::datatypes::{DataType, FieldRef};
use arrow::row::{RowConverter, Rows, SortField};
use stevedore_types::Result;

/// The bytes depend only on the types and values. NULL is the least value.
pub(super) fn encode(columns: &[ArrayRef]) -> Result<Rows> {
    let comparable = |column: &ArrayRef| match column.data_type().is_nested() {
        true => maps_as_lists(column.to_data()).map(make_array),
        false => Ok(Arc::clone(column)),
    };
    let columns = columns.iter().map(comparable).collect::<Result<Vec<_>>>()?;
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(&columns)?)
}

/// Arrow's row format has no maps. They have the same layout as lists of their entries.
fn maps_as_lists(data: ArrayData) -> Result<ArrayData> {
    let children = data.child_data().iter().cloned().map(maps_as_lists).collect::<Result<Vec<_>>>()?;
    let retyped = |(field, child): (&FieldRef, &ArrayData)| {
        Arc::new(field.as_ref().clone().with_data_type(child.data_type().clone()))
    };
    let data_type = match (data.data_type(), children.as_slice()) {
        (DataType::Map(item, _) | DataType::List(item), [child]) => DataType::List(retyped((item, child))),
        (DataType::Struct(fields), _) => {
            DataType::Struct(fields.iter().zip(&children).map(retyped).collect())
        }
        _ => return Ok(data),
    };
    Ok(data.into_builder().data_type(data_type).child_data(children).build()?)
}

/// A byte string in an [`Arena`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Span {
    start: usize,
    length: u32,
    capacity: u32,
}

#[derive(Default)]
pub(super) struct Arena(Vec<u8>);

impl Arena {
    pub(super) fn bytes(&self) -> usize {
        self.0.len()
    }

    #[inline]
    pub(super) fn get(&self, span: Span) -> &[u8] {
        &self.0[span.start..span.start + span.length as usize]
    }

    /// A span that has to move doubles its capacity, so less than half of the arena is ever abandoned.
    #[inline]
    pub(super) fn set(&mut self, span: &mut Span, value: &[u8]) {
        span.length = value.len() as u32;
        if span.length <= span.capacity {
            self.0[span.start..span.start + value.len()].copy_from_slice(value);
            return;
        }
        (span.start, span.capacity) = (self.0.len(), span.length.max(span.capacity.saturating_mul(2)));
        self.0.extend_from_slice(value);
        self.0.resize(span.start + span.capacity as usize, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_a_value_often_takes_bounded_space() {
        let (mut arena, mut growing, mut other) = (Arena::default(), Span::default(), Span::default());
        for length in 0..1_000 {
            arena.set(&mut growing, &vec![7; length]);
            arena.set(&mut other, &b"abc"[length % 3..]);
        }
        assert_eq!((arena.get(growing), arena.get(other)), (&[7; 999][..], &b"abc"[..]));
        assert!(arena.bytes() < 4_000);
    }
}
