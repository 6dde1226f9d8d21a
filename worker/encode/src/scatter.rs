//! Distributes rows to parts, such as the partitions of a table, preserving their order.
//!
//! Each column is read once sequentially, and every value is appended to its part. Gathering each part's rows instead would
//! pull the whole column through the CPU caches once per part.

use std::cell::LazyCell;
use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use arrow::compute::interleave;
use arrow::datatypes::{ArrowNativeType, DataType};
use stevedore_types::{Error, Result};

/// Returns one batch for each of `parts` parts. `part_of` gives the part of each row, batch by batch.
///
/// # Errors
/// Returns a resource-exhausted error if a part would have 2 GiB of string data in one column.
pub fn scatter(batches: &[RecordBatch], part_of: &[Vec<u32>], parts: usize) -> Result<Vec<RecordBatch>> {
    let Some(schema) = batches.first().map(RecordBatch::schema) else { return Ok(Vec::new()) };
    let mut dealer = Partitioner { part_of, rows: vec![0; parts] };
    part_of.iter().flatten().for_each(|part| dealer.rows[*part as usize] += 1);
    let places = LazyCell::new(|| dealer.distribute((0..).map(|batch| (0..).map(move |row| (batch, row)))));
    let mut columns = vec![Vec::with_capacity(schema.fields().len()); parts];
    for (column, field) in schema.fields().iter().enumerate() {
        let arrays: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(column).as_ref()).collect();
        let dealt = match (field.data_type(), field.data_type().primitive_width()) {
            (DataType::Boolean, _) => dealer.booleans(&arrays),
            (DataType::Utf8, _) => dealer.texts(&arrays)?,
            (ty, Some(4)) => dealer.numbers::<u32>(&arrays, ty)?,
            (ty, Some(8)) => dealer.numbers::<u64>(&arrays, ty)?,
            (ty @ DataType::Decimal128(..), _) => dealer.numbers::<i128>(&arrays, ty)?,
            _ => places.iter().map(|places| interleave(&arrays, places)).collect::<Result<_, _>>()?,
        };
        columns.iter_mut().zip(dealt).for_each(|(columns, array)| columns.push(array));
    }
    columns.into_iter().map(|columns| Ok(RecordBatch::try_new(schema.clone(), columns)?)).collect()
}

struct Partitioner<'a> {
    part_of: &'a [Vec<u32>],
    /// The row count of each part.
    rows: Vec<usize>,
}

impl Partitioner<'_> {
    fn distribute<T>(&self, batches: impl Iterator<Item = impl Iterator<Item = T>>) -> Vec<Vec<T>> {
        let mut parts: Vec<Vec<T>> = self.rows.iter().map(|rows| Vec::with_capacity(*rows)).collect();
        for (part_of, values) in self.part_of.iter().zip(batches) {
            part_of.iter().zip(values).for_each(|(part, value)| parts[*part as usize].push(value));
        }
        parts
    }

    fn bits(&self, batches: impl Iterator<Item = impl Iterator<Item = bool>>) -> Vec<BooleanBuffer> {
        self.distribute(batches)
            .iter()
            .map(|bits| BooleanBuffer::collect_bool(bits.len(), |row| bits[row]))
            .collect()
    }

    fn nulls(&self, arrays: &[&dyn Array]) -> Vec<Option<NullBuffer>> {
        if arrays.iter().all(|array| array.null_count() == 0) {
            return vec![None; self.rows.len()];
        }
        let valid = arrays.iter().map(|array| {
            let nulls = array.nulls();
            (0..array.len()).map(move |row| nulls.is_none_or(|nulls| nulls.is_valid(row)))
        });
        self.bits(valid).into_iter().map(|valid| Some(NullBuffer::new(valid))).collect()
    }

    fn booleans(&self, arrays: &[&dyn Array]) -> Vec<ArrayRef> {
        let parts = self.bits(arrays.iter().map(|array| array.as_boolean().values().iter())).into_iter();
        parts
            .zip(self.nulls(arrays))
            .map(|(values, nulls)| Arc::new(BooleanArray::new(values, nulls)) as _)
            .collect()
    }

    fn numbers<T: ArrowNativeType>(&self, arrays: &[&dyn Array], ty: &DataType) -> Result<Vec<ArrayRef>> {
        let data: Vec<ArrayData> = arrays.iter().map(|array| array.to_data()).collect();
        let parts = self.distribute(data.iter().map(|data| data.buffer::<T>(0).iter().copied()));
        let array = |(values, nulls): (Vec<T>, _)| {
            let data = ArrayData::builder(ty.clone()).len(values.len()).add_buffer(Buffer::from_vec(values));
            Ok(make_array(data.nulls(nulls).build()?))
        };
        parts.into_iter().zip(self.nulls(arrays)).map(array).collect()
    }

    fn texts(&self, arrays: &[&dyn Array]) -> Result<Vec<ArrayRef>> {
        let texts = || arrays.iter().map(|array| array.as_string::<i32>());
        let mut sizes = vec![0usize; self.rows.len()];
        for (part_of, texts) in self.part_of.iter().zip(texts()) {
            part_of
                .iter()
                .zip(texts.offsets().lengths())
                .for_each(|(part, length)| sizes[*part as usize] += length);
        }
        let room = |(bytes, rows): (&usize, &usize)| {
            i32::try_from(*bytes).map_err(|_| {
                Error::exhausted("a batch exceeds the limit of 2 GiB of string data in one column")
            })?;
            let mut offsets = Vec::with_capacity(rows + 1);
            offsets.push(0);
            Ok((Vec::with_capacity(*bytes), offsets))
        };
        let mut parts: Vec<(Vec<u8>, Vec<i32>)> =
            sizes.iter().zip(&self.rows).map(room).collect::<Result<_>>()?;
        for (part_of, texts) in self.part_of.iter().zip(texts()) {
            let data = texts.value_data();
            for (part, ends) in part_of.iter().zip(texts.value_offsets().windows(2)) {
                let (bytes, offsets) = &mut parts[*part as usize];
                bytes.extend_from_slice(&data[ends[0] as usize..ends[1] as usize]);
                offsets.push(bytes.len() as i32);
            }
        }
        let array = |((bytes, offsets), nulls): ((Vec<u8>, Vec<i32>), _)| {
            Ok(Arc::new(StringArray::try_new(OffsetBuffer::new(offsets.into()), bytes.into(), nulls)?)
                as ArrayRef)
        };
        parts.into_iter().zip(self.nulls(arrays)).map(array).collect()
    }
}
