//! The last column of data files whose rows have a source (`stevedore_iceberg::row_source`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use stevedore_decode::parquet::{EncodedColumn, RowGroupColumn};
use stevedore_encode::FileLayout;
use stevedore_iceberg::row_source::unpack;
use stevedore_types::{Error, Result};

/// Values are checked for a change of segment in blocks of this size.
const BLOCK_ROWS: usize = 128;
/// Runs are expanded into arrays of this size.
const ARRAY_ROWS: usize = 8192;

/// The segments that the rows of one data file use, as a bitmap.
#[derive(Default)]
pub(super) struct UsedSegments(Vec<u64>);

impl UsedSegments {
    pub(super) fn insert(&mut self, segment: u32) {
        let word = (segment / u64::BITS) as usize;
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (segment % u64::BITS);
    }

    pub(super) fn add_source(&mut self, source: i64) {
        self.insert(unpack(source).0);
    }

    pub(super) fn add_rows(&mut self, rows: &RecordBatch) -> Result<()> {
        let sources = rows.columns().last().and_then(|column| column.as_primitive_opt::<Int64Type>());
        let sources = sources.ok_or_else(|| Error::internal("a batch has no source column"))?;
        if sources.null_count() > 0 {
            sources.iter().flatten().for_each(|source| self.add_source(source));
            return Ok(());
        }
        for block in sources.values().chunks(BLOCK_ROWS) {
            let differing_bits = block.iter().fold(0, |bits, source| bits | (source ^ block[0]));
            let distinct = if unpack(differing_bits).0 == 0 { &block[..1] } else { block };
            distinct.iter().for_each(|source| self.add_source(*source));
        }
        Ok(())
    }

    pub(super) fn numbers(&self) -> BTreeSet<u32> {
        let of_word = |(word, bits): (u32, u64)| {
            (0..u64::BITS).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| word * u64::BITS + bit)
        };
        (0..).zip(self.0.iter().copied()).filter(|(_, bits)| *bits != 0).flat_map(of_word).collect()
    }
}

/// Encodes the source column of a row group from runs of consecutive values. Without runs, it is NULL. CPU-bound.
pub(super) fn encode_runs(runs: Vec<Range<i64>>, rows: u64, layout: &FileLayout) -> Result<RowGroupColumn> {
    let chunks = if let [run] = runs.as_slice() {
        vec![layout.counter_chunk(run.clone())?]
    } else {
        let mut writer = layout.begin(layout.schema().fields().len() - 1, &[])?;
        if runs.is_empty() {
            writer.write(&(Arc::new(Int64Array::new_null(rows as usize)) as ArrayRef))?;
        }
        let mut sources = runs.into_iter().flatten().peekable();
        while sources.peek().is_some() {
            let mut values = Vec::with_capacity(ARRAY_ROWS);
            values.extend(sources.by_ref().take(ARRAY_ROWS));
            writer.write(&(Arc::new(Int64Array::from(values)) as ArrayRef))?;
        }
        writer.finish()?
    };
    Ok(RowGroupColumn::Encoded(EncodedColumn { chunks, nans: Default::default() }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_iceberg::row_source::pack;

    use super::*;

    #[test]
    fn a_single_row_makes_its_segment_used_and_null_does_not() {
        let mostly_one = (1..1000).map(|row| Some(pack(if row == 500 { 64 } else { 3 }, row)));
        let mut used = UsedSegments::default();
        for sources in [mostly_one.collect(), Int64Array::from(vec![None, Some(pack(700, 1))])] {
            used.add_rows(&RecordBatch::try_from_iter([("s", Arc::new(sources) as ArrayRef)]).unwrap())
                .unwrap();
        }
        assert_eq!(used.numbers(), [3, 64, 700].into());
    }
}
