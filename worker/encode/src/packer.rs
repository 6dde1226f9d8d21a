//! Rows packed into one buffer. For a few rows this takes much less memory than a batch, which has an array for each column.
//!
//! Each row is its length, then its values in Arrow's row format. That format has no maps, so they are packed as lists of entries.

use std::sync::Arc;

use arrow::array::{ArrayData, ArrayRef, RecordBatch, make_array};
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use arrow::row::{RowConverter, Rows, SortField};
use stevedore_types::{Error, Result};

const LENGTH_BYTES: usize = size_of::<u32>();

/// Packs rows of the types that a table stores. All methods are CPU-bound.
#[derive(Debug)]
pub struct Packer {
    schema: SchemaRef,
    /// The column types, with maps replaced by lists.
    types: Vec<DataType>,
    converter: RowConverter,
}

impl Packer {
    /// # Errors
    /// Fails for types that tables do not store.
    pub fn new(schema: SchemaRef) -> Result<Self> {
        let types: Vec<DataType> =
            schema.fields().iter().map(|field| without_maps(field.data_type())).collect();
        let converter = RowConverter::new(types.iter().cloned().map(SortField::new).collect())?;
        Ok(Self { schema, types, converter })
    }

    /// Returns the packed rows of each of `parts` parts. `part_of` gives the part of each row, batch by batch.
    ///
    /// # Errors
    /// Returns a resource-exhausted error for a row of 4 GiB or more.
    pub fn deal(&self, batches: &[RecordBatch], part_of: &[Vec<u32>], parts: usize) -> Result<Vec<Vec<u8>>> {
        let batches = batches.iter().map(|batch| self.rows(batch)).collect::<Result<Vec<_>>>()?;
        let rows = || batches.iter().flat_map(Rows::iter).zip(part_of.iter().flatten());
        let mut sizes = vec![0; parts];
        rows().for_each(|(row, part)| sizes[*part as usize] += LENGTH_BYTES + row.data().len());
        let mut packed: Vec<Vec<u8>> = sizes.into_iter().map(Vec::with_capacity).collect();
        rows().try_for_each(|(row, part)| append(row.data(), &mut packed[*part as usize]))?;
        Ok(packed)
    }

    /// Unpacks the rows of one or more concatenated parts.
    ///
    /// # Errors
    /// Returns an internal error if the bytes end in the middle of a row.
    pub fn unpack(&self, mut packed: &[u8]) -> Result<RecordBatch> {
        let (parser, mut rows) = (self.converter.parser(), Vec::new());
        while let Some((length, rest)) = packed.split_first_chunk::<LENGTH_BYTES>() {
            let cut_off = || Error::internal("a packed row is truncated");
            let (row, rest) =
                rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(cut_off)?;
            rows.push(parser.parse(row));
            packed = rest;
        }
        let types = self.schema.fields().iter().map(|field| field.data_type());
        Ok(RecordBatch::try_new(self.schema.clone(), as_types(&self.converter.convert_rows(rows)?, types)?)?)
    }

    fn rows(&self, batch: &RecordBatch) -> Result<Rows> {
        Ok(self.converter.convert_columns(&as_types(batch.columns(), self.types.iter())?)?)
    }
}

fn append(row: &[u8], packed: &mut Vec<u8>) -> Result<()> {
    let length =
        u32::try_from(row.len()).map_err(|_| Error::exhausted("a row exceeds the limit of 4 GiB"))?;
    packed.extend_from_slice(&length.to_le_bytes());
    packed.extend_from_slice(row);
    Ok(())
}

fn without_maps(ty: &DataType) -> DataType {
    let below =
        |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(without_maps(field.data_type())));
    match ty {
        DataType::List(item) | DataType::Map(item, _) => DataType::List(below(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(below).collect()),
        flat => flat.clone(),
    }
}

/// Reinterprets the columns as types with the same memory layout.
fn as_types<'a>(columns: &[ArrayRef], types: impl Iterator<Item = &'a DataType>) -> Result<Vec<ArrayRef>> {
    let column = |(column, ty): (&ArrayRef, _)| match column.data_type() == ty {
        true => Ok(column.clone()),
        false => as_type(column.to_data(), ty).map(make_array),
    };
    columns.iter().zip(types).map(column).collect()
}

fn as_type(data: ArrayData, ty: &DataType) -> Result<ArrayData> {
    let fields = match ty {
        DataType::List(item) | DataType::Map(item, _) => std::slice::from_ref(item),
        DataType::Struct(fields) => fields,
        _ => return Ok(data),
    };
    let children =
        data.child_data().iter().zip(fields).map(|(child, field)| as_type(child.clone(), field.data_type()));
    let children = children.collect::<Result<_>>()?;
    Ok(data.into_builder().data_type(ty.clone()).child_data(children).build()?)
}
