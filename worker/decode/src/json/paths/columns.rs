//! Builds the columns of a [`PathSet`], one document at a time.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, NullBufferBuilder, StringArray};
use arrow::buffer::OffsetBuffer;
use stevedore_types::Result;

use super::{Form, Location, PathScanner, PathSet};
use crate::Padded;
use crate::json::sorted::write_sorted;
use crate::variant::{MAX_NESTING, path_of};

pub struct PathColumns {
    set: Arc<PathSet>,
    scanner: PathScanner,
    locations: Vec<Location>,
    columns: Vec<Column>,
}

impl PathColumns {
    pub fn new(set: &Arc<PathSet>, rows: usize) -> Self {
        Self {
            set: Arc::clone(set),
            scanner: PathScanner::new(set, MAX_NESTING),
            locations: vec![Location::default(); set.nodes.len()],
            columns: set.paths.iter().map(|_| Column::new(rows)).collect(),
        }
    }

    pub fn append_null(&mut self) {
        self.columns.iter_mut().for_each(Column::push_null);
    }

    /// Appends the row of any text, which it reads once for each path.
    pub fn append_text(&mut self, document: &str) {
        for (column, (path, _)) in self.columns.iter_mut().zip(&self.set.paths) {
            match path_of(document, &path.steps) {
                Some(value) => column.push(value.as_bytes().into(), path.form),
                None => column.push_null(),
            }
        }
    }

    /// Appends the row of the array or object at the start of `within`, which must be UTF-8, and returns its end. Returns `None`
    /// if the value needs [`Self::append_text`].
    pub fn try_append(&mut self, buffer: &[u8], within: Range<usize>) -> Option<usize> {
        let end = self.scan(buffer, within)?;
        push_row(&mut self.columns, &self.set, buffer, &self.locations, |_| false);
        Some(end)
    }

    /// `buffer` starts with the document.
    pub(super) fn append_padded(&mut self, document: &str, buffer: &[u8]) {
        if self.scan(buffer, 0..document.len()) == Some(document.len()) {
            push_row(&mut self.columns, &self.set, buffer, &self.locations, |_| false);
        } else {
            self.append_text(document);
        }
    }

    /// Appends the row of a scanned record. Its fields for which `is_null` holds become JSON `null`.
    #[inline]
    pub(crate) fn append_located(
        &mut self,
        buffer: &[u8],
        locations: &[Location],
        is_null: impl FnMut(&[u8]) -> bool,
    ) {
        push_row(&mut self.columns, &self.set, buffer, locations, is_null);
    }

    #[inline(always)]
    fn scan(&mut self, buffer: &[u8], within: Range<usize>) -> Option<usize> {
        buffer.get(within.start).filter(|first| matches!(first, b'{' | b'['))?;
        self.locations.fill(Location::default());
        self.scanner.scan(buffer, within, &mut self.locations)
    }

    /// Makes room for `factor` times the text so far, so that growing does not copy it repeatedly.
    pub(crate) fn reserve_multiple(&mut self, factor: usize) {
        for Column { values, .. } in &mut self.columns {
            values.reserve_exact(values.len() * factor.saturating_sub(1));
        }
    }

    pub(crate) fn rows(&self) -> usize {
        self.columns.first().map_or(0, |column| column.nulls.len())
    }

    /// Returns the columns and leaves them empty.
    ///
    /// # Errors
    /// A document was not UTF-8.
    pub fn finish(&mut self) -> Result<Vec<ArrayRef>> {
        self.columns.iter_mut().map(|column| std::mem::replace(column, Column::new(0)).finish()).collect()
    }
}

#[inline(always)]
fn push_row(
    columns: &mut [Column],
    set: &PathSet,
    buffer: &[u8],
    locations: &[Location],
    mut is_null: impl FnMut(&[u8]) -> bool,
) {
    for (column, (path, node)) in columns.iter_mut().zip(&set.paths) {
        match locations[*node].range().map(|value| Padded::new(buffer, value)) {
            Some(value) if path.steps.len() == 1 && is_null(value.bytes()) => {
                column.push(b"null"[..].into(), path.form)
            }
            Some(value) => column.push(value, path.form),
            None => column.push_null(),
        }
    }
}

/// Offsets cannot overflow, because a value is never longer than its document.
struct Column {
    offsets: Vec<i32>,
    values: Vec<u8>,
    nulls: NullBufferBuilder,
}

impl Column {
    fn new(rows: usize) -> Self {
        let mut offsets = Vec::with_capacity(rows + 1);
        offsets.push(0);
        Self { offsets, values: Vec::new(), nulls: NullBufferBuilder::new(rows) }
    }

    #[inline(always)]
    fn push(&mut self, value: Padded<'_>, form: Form) {
        match (value.bytes().first(), form, value.within::<32>()) {
            (Some(b'{'), Form::SortedUnlessArray, _) | (Some(b'{' | b'['), Form::Sorted, _) => {
                self.write_sorted(value.bytes())
            }
            (.., Some((padded, len))) => {
                let end = self.values.len() + len;
                self.values.extend_from_slice(padded);
                self.values.truncate(end);
            }
            _ => value.append_to(&mut self.values),
        }
        self.offsets.push(self.values.len() as i32);
        self.nulls.append_non_null();
    }

    /// A value that has no sorted form stays as written.
    fn write_sorted(&mut self, value: &[u8]) {
        let start = self.values.len();
        if write_sorted(value, &mut self.values).is_err() {
            self.values.truncate(start);
            self.values.extend_from_slice(value);
        }
    }

    fn push_null(&mut self) {
        self.offsets.push(self.values.len() as i32);
        self.nulls.append_null();
    }

    fn finish(mut self) -> Result<ArrayRef> {
        let offsets = OffsetBuffer::new(self.offsets.into());
        Ok(Arc::new(StringArray::try_new(offsets, self.values.into(), self.nulls.finish())?))
    }
}
