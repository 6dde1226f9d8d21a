//! Computes the order of the rows of some batches.
//!
//! Keys are encoded as byte strings and sorted as integers, a few bytes at a time. Later bytes are read only to resolve ties.

use arrow::array::{Array, ArrayRef, RecordBatch};
use arrow::compute::{SortColumn, concat, lexsort_to_indices};
use arrow::row::{RowConverter, SortField};
use datafusion::error::Result as DfResult;
use datafusion::physical_expr::{LexOrdering, PhysicalExprRef};

/// The index of a batch, and of a row in it.
pub(super) type Position = (usize, usize);

/// The bytes of a key that share a `u128` with the `u32` index of its row.
const DIGIT_BYTES: usize = 12;

/// The values of a key in each batch.
pub(super) fn evaluate_key(key: &PhysicalExprRef, batches: &[RecordBatch]) -> DfResult<Vec<ArrayRef>> {
    batches.iter().map(|batch| key.evaluate(batch)?.into_array(batch.num_rows())).collect()
}

pub(super) fn borrow_arrays(arrays: &[ArrayRef]) -> Vec<&dyn Array> {
    arrays.iter().map(AsRef::as_ref).collect()
}

/// There must be at least one batch. A small input is compared in place, which orders its ties as DataFusion does.
pub(super) fn sorted_positions(
    batches: &[RecordBatch],
    ordering: &LexOrdering,
    is_small: bool,
) -> DfResult<Vec<Position>> {
    let mut positions = Vec::with_capacity(batches.iter().map(RecordBatch::num_rows).sum());
    for (index, batch) in (0_u32..).zip(batches) {
        positions.extend((0..batch.num_rows() as u32).map(|row| (index, row)));
    }
    let mut keys = Vec::new();
    let mut fields = Vec::new();
    for key in ordering.iter() {
        let values = evaluate_key(&key.expr, batches)?;
        fields.push(SortField::new_with_options(values[0].data_type().clone(), key.options));
        keys.push(values);
    }
    let order = if !is_small && RowConverter::supports_fields(&fields) {
        let converter = RowConverter::new(fields)?;
        let encode = |batch: usize| {
            converter.convert_columns(&Vec::from_iter(keys.iter().map(|key| key[batch].clone())))
        };
        let encoded = (0..batches.len()).map(encode).collect::<Result<Vec<_>, _>>()?;
        sort_byte_strings(positions.len(), |index| {
            let (batch, row) = positions[index as usize];
            encoded[batch as usize].row(row as usize).data()
        })
    } else {
        let mut columns = Vec::new();
        for (values, key) in keys.iter().zip(ordering.iter()) {
            columns.push(SortColumn { values: concat(&borrow_arrays(values))?, options: Some(key.options) });
        }
        lexsort_to_indices(&columns, None)?.values().to_vec()
    };
    let sorted = order.into_iter().map(|index| positions[index as usize]);
    Ok(sorted.map(|(batch, row)| (batch as usize, row as usize)).collect())
}

/// Returns the indexes of the keys in order. No key may be a proper prefix of another, which holds for Arrow's row format.
fn sort_byte_strings<'a>(count: usize, key_at: impl Fn(u32) -> &'a [u8]) -> Vec<u32> {
    let mut entries: Vec<u128> = (0..count).map(|index| index as u128).collect();
    let mut unsorted = vec![(0..count, 0)];
    while let Some((range, offset)) = unsorted.pop() {
        let mut start = range.start;
        let group = &mut entries[range];
        let mut longest = 0;
        for entry in group.iter_mut() {
            let index = *entry as u32;
            let rest = key_at(index).get(offset..).unwrap_or_default();
            longest = longest.max(rest.len());
            *entry = leading_digit(rest) | u128::from(index);
        }
        group.sort_unstable();
        if longest <= DIGIT_BYTES {
            continue;
        }
        for ties in group.chunk_by(|a, b| a >> u32::BITS == b >> u32::BITS) {
            if ties.len() > 1 {
                unsorted.push((start..start + ties.len(), offset + DIGIT_BYTES));
            }
            start += ties.len();
        }
    }
    entries.iter().map(|entry| *entry as u32).collect()
}

#[inline]
fn leading_digit(key: &[u8]) -> u128 {
    let mut bytes = [0; size_of::<u128>()];
    match key.first_chunk::<DIGIT_BYTES>() {
        Some(digit) => bytes[..DIGIT_BYTES].copy_from_slice(digit),
        None => bytes[..key.len()].copy_from_slice(key),
    }
    u128::from_be_bytes(bytes)
}
