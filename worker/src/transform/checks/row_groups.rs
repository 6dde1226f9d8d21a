//! Checks a Parquet row group that is loaded column by column.
//!
//! The bounds of its columns often prove a constraint. They were computed from the values, not taken from the source file.
//! Otherwise the constraint's columns are decoded.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, UInt64Array, new_null_array};
use arrow::compute::cast;
use stevedore_decode::parquet::{ColumnBounds, ColumnValues, EncodedRowGroup, PartBounds, ValuesOf};

use super::{Checks, Constraint};

impl Checks {
    /// Whether all rows are known to be valid. If not, they are loaded row by row, which reports the violations.
    pub(in crate::transform) fn hold_in_group(&self, group: &EncodedRowGroup, values: &ValuesOf<'_>) -> bool {
        self.0.iter().all(|constraint| {
            let bounds = Bounds { constraint, group };
            constraint.filter.as_ref().is_some_and(|filter| filter.may_pass(&bounds) == [false])
                || constraint.verify(group.rows, values).is_some()
        })
    }
}

impl Constraint {
    fn verify(&self, mut rows: u64, values: &ValuesOf<'_>) -> Option<()> {
        let cursor = |(position, _): &(usize, _)| Some(Cursor { batches: values(*position)?, rest: None });
        let mut cursors: Vec<Cursor<'_>> = self.columns.iter().map(cursor).collect::<Option<_>>()?;
        let mut valid_dictionary = None;
        while rows > 0 {
            let count = cursors.iter_mut().map(Cursor::available).min()??;
            rows = rows.checked_sub(count as u64)?;
            let inputs: Vec<ArrayRef> =
                cursors.iter_mut().map(|cursor| cursor.take(count)).collect::<Option<_>>()?;
            if !self.holds_by_dictionary(&inputs, &mut valid_dictionary) {
                let plain = inputs
                    .iter()
                    .zip(self.input.fields())
                    .map(|(array, to)| cast(array, to.data_type()).ok());
                self.holds(plain.collect::<Option<_>>()?).then_some(())?;
            }
        }
        Some(())
    }

    /// Evaluates each distinct value of a single column once. `valid` remembers the dictionary between batches.
    fn holds_by_dictionary(&self, inputs: &[ArrayRef], valid: &mut Option<ArrayRef>) -> bool {
        let [only] = inputs else { return false };
        let Some(values) = only.as_any_dictionary_opt().map(|array| array.values()) else { return false };
        if !valid.as_ref().is_some_and(|valid| Arc::ptr_eq(valid, values)) {
            *valid = (values.len() <= only.len() && self.holds(vec![Arc::clone(values)]))
                .then(|| Arc::clone(values));
        }
        valid.is_some() && (only.null_count() == 0 || self.holds(vec![new_null_array(values.data_type(), 1)]))
    }
}

/// Reads columns side by side, although their batches end at different rows.
struct Cursor<'a> {
    batches: ColumnValues<'a>,
    rest: Option<ArrayRef>,
}

impl Cursor<'_> {
    fn available(&mut self) -> Option<usize> {
        while self.rest.as_ref().is_none_or(|rest| rest.is_empty()) {
            self.rest = Some(self.batches.next()??);
        }
        self.rest.as_ref().map(|rest| rest.len())
    }

    fn take(&mut self, count: usize) -> Option<ArrayRef> {
        let all = self.rest.take()?;
        self.rest = Some(all.slice(count, all.len() - count));
        Some(all.slice(0, count))
    }
}

struct Bounds<'a> {
    constraint: &'a Constraint,
    group: &'a EncodedRowGroup,
}

impl PartBounds for Bounds<'_> {
    fn len(&self) -> usize {
        1
    }

    fn of(&self, input: usize) -> Option<ColumnBounds> {
        let (position, column) = self.constraint.columns.get(input)?;
        self.group.columns.get(*position)?.bounds(&column.ty)
    }

    fn rows(&self) -> UInt64Array {
        vec![self.group.rows].into()
    }
}
