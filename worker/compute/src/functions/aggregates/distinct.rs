//! DISTINCT for any aggregate. Several of DataFusion's ignore it, or skip their overflow checks.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, LargeBinaryArray};
use arrow::compute::filter;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::row::{RowConverter, SortField};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{HashMap, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Accumulator;
use datafusion::logical_expr::utils::format_state_name;

/// Passes each combination of arguments to another accumulator once.
#[derive(Debug)]
pub(super) struct Distinct {
    inner: Box<dyn Accumulator>,
    converter: RowConverter,
    seen: Occurrences,
}

/// How often each encoded row occurs.
#[derive(Debug, Default)]
struct Occurrences {
    counts: HashMap<Box<[u8]>, usize>,
    key_bytes: usize,
}

impl Occurrences {
    /// Returns whether this is the first occurrence.
    fn add(&mut self, row: &[u8]) -> bool {
        if let Some(count) = self.counts.get_mut(row) {
            *count += 1;
            return false;
        }
        self.key_bytes += row.len();
        self.counts.insert(row.into(), 1);
        true
    }

    /// Returns whether this was the last occurrence.
    fn remove(&mut self, row: &[u8]) -> bool {
        if let Some(count @ 2..) = self.counts.get_mut(row) {
            *count -= 1;
            return false;
        }
        self.key_bytes -= row.len();
        self.counts.remove(row);
        true
    }
}

impl Distinct {
    pub(super) fn new(inner: Box<dyn Accumulator>, arguments: &[FieldRef]) -> DfResult<Self> {
        let fields = arguments.iter().map(|field| SortField::new(field.data_type().clone()));
        Ok(Self { inner, converter: RowConverter::new(fields.collect())?, seen: Occurrences::default() })
    }

    pub(super) fn state_field(name: &str) -> FieldRef {
        let rows = Field::new_list_field(DataType::LargeBinary, true);
        Arc::new(Field::new_list(format_state_name(name, "distinct"), rows, true))
    }

    /// Counts each row in or out, and returns those that change the set of distinct rows.
    fn changes(
        &mut self,
        values: &[ArrayRef],
        count: fn(&mut Occurrences, &[u8]) -> bool,
    ) -> DfResult<Vec<ArrayRef>> {
        let rows = self.converter.convert_columns(values)?;
        let mask =
            BooleanArray::new(rows.iter().map(|row| count(&mut self.seen, row.data())).collect(), None);
        values.iter().map(|array| Ok(filter(array, &mask)?)).collect()
    }
}

impl Accumulator for Distinct {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let added = self.changes(values, Occurrences::add)?;
        self.inner.update_batch(&added)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let removed = self.changes(values, Occurrences::remove)?;
        self.inner.retract_batch(&removed)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let rows = LargeBinaryArray::from_iter_values(self.seen.counts.keys());
        Ok(vec![SingleRowListArrayBuilder::new(Arc::new(rows)).build_list_scalar()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        let parser = self.converter.parser();
        for rows in states[0].as_list::<i32>().iter().flatten() {
            let added = rows.as_binary::<i64>().iter().flatten().filter(|row| self.seen.add(row));
            self.inner.update_batch(&self.converter.convert_rows(added.map(|row| parser.parse(row)))?)?;
        }
        Ok(())
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.inner.evaluate()
    }

    fn size(&self) -> usize {
        let table = self.seen.counts.capacity() * size_of::<(Box<[u8]>, usize)>();
        size_of_val(self) + self.inner.size() + self.converter.size() + table + self.seen.key_bytes
    }
}
