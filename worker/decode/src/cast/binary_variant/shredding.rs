//! The columns of a VARIANT: groups that have each value either encoded, in `value`, or shredded, in `typed_value`.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BinaryViewArray, LargeListArray, StructArray};
use arrow::buffer::NullBuffer;
use arrow::compute;
use arrow::datatypes::{DataType, Field};
use parquet_variant_compute::VariantArray;
use stevedore_types::error::Result;

use super::invalid;

pub(super) struct Group {
    /// The rows in which the group itself is present.
    present: Option<NullBuffer>,
    encoded: Option<BinaryViewArray>,
    /// With the rows in which it is present.
    shredded: Option<(Shredded, Option<NullBuffer>)>,
}

pub(super) enum Shredded {
    /// Has only a `typed_value`.
    Scalars(VariantArray),
    Objects(Vec<(String, Group)>),
    /// With the group of their elements.
    Arrays(LargeListArray, Box<Group>),
}

fn is_valid(nulls: Option<&NullBuffer>, row: usize) -> bool {
    nulls.is_none_or(|nulls| nulls.is_valid(row))
}

fn as_group(array: &ArrayRef) -> Result<&StructArray> {
    array.as_struct_opt().ok_or_else(|| invalid("a shredded part is not a group"))
}

pub(super) fn binary_column(group: &StructArray, name: &str) -> Result<Option<BinaryViewArray>> {
    let Some(column) = group.column_by_name(name) else { return Ok(None) };
    Ok(Some(compute::cast(column, &DataType::BinaryView).map_err(invalid)?.as_binary_view().clone()))
}

impl Group {
    pub(super) fn new(group: &StructArray) -> Result<Self> {
        let shredded = match group.column_by_name("typed_value") {
            Some(typed) => Some((Shredded::new(typed)?, typed.logical_nulls())),
            None => None,
        };
        Ok(Self { present: group.nulls().cloned(), encoded: binary_column(group, "value")?, shredded })
    }

    pub(super) fn encoded(&self, row: usize) -> Option<&[u8]> {
        let values = self.encoded.as_ref()?;
        (is_valid(self.present.as_ref(), row) && values.is_valid(row)).then(|| values.value(row))
    }

    pub(super) fn shredded(&self, row: usize) -> Option<&Shredded> {
        let (shredded, nulls) = self.shredded.as_ref()?;
        (is_valid(self.present.as_ref(), row) && is_valid(nulls.as_ref(), row)).then_some(shredded)
    }

    pub(super) fn has_value(&self, row: usize) -> bool {
        self.shredded(row).is_some() || self.encoded(row).is_some()
    }
}

impl Shredded {
    fn new(typed: &ArrayRef) -> Result<Self> {
        match typed.data_type() {
            DataType::Struct(fields) => {
                let mut groups = Vec::new();
                for (field, column) in fields.iter().zip(typed.as_struct().columns()) {
                    groups.push((field.name().clone(), Group::new(as_group(column)?)?));
                }
                Ok(Self::Objects(groups))
            }
            DataType::List(item)
            | DataType::LargeList(item)
            | DataType::ListView(item)
            | DataType::LargeListView(item) => {
                let lists = compute::cast(typed, &DataType::LargeList(Arc::clone(item))).map_err(invalid)?;
                let lists = lists.as_list::<i64>().clone();
                let elements = Group::new(as_group(lists.values())?)?;
                Ok(Self::Arrays(lists, Box::new(elements)))
            }
            scalar => {
                let fields = vec![
                    Field::new("metadata", DataType::Binary, true),
                    Field::new("typed_value", scalar.clone(), true),
                ];
                let columns = vec![
                    Arc::new(BinaryArray::new_repeated(b"", typed.len())) as ArrayRef,
                    Arc::clone(typed),
                ];
                let group = StructArray::try_new(fields.into(), columns, None).map_err(invalid)?;
                Ok(Self::Scalars(VariantArray::try_new(&group).map_err(invalid)?))
            }
        }
    }
}
