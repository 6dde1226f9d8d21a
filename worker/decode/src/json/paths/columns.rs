//! Builds the columns of a [`PathSet`], one document at a time.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, ListArray, NullBufferBuilder, StringArray, StructArray};
use arrow::buffer::OffsetBuffer;
use stevedore_types::Result;

use super::{Flattened, Form, Location, PathScanner, PathSet};
use crate::Padded;
use crate::json::scan::skip_space;
use crate::json::sorted::{write_canonical, write_sorted};
use crate::variant::{MAX_NESTING, canonical_into, path_of};

pub struct PathColumns {
    set: Arc<PathSet>,
    scanner: PathScanner,
    locations: Vec<Location>,
    columns: Vec<Column>,
    elements: ElementLists,
    canonical: String,
}

impl PathColumns {
    pub fn new(set: &Arc<PathSet>, rows: usize) -> Self {
        Self {
            set: Arc::clone(set),
            scanner: if set.parses_text() {
                PathScanner::new(set, MAX_NESTING)
            } else {
                PathScanner::for_variants(set)
            },
            locations: vec![Location::default(); set.nodes.len()],
            columns: set.paths.iter().map(|_| Column::new(rows)).collect(),
            elements: ElementLists::new(set),
            canonical: String::new(),
        }
    }

    pub fn append_null(&mut self) {
        self.columns.iter_mut().for_each(Column::push_null);
    }

    /// Appends the row of any text, which it reads once for each path.
    pub fn append_text(&mut self, document: &str) {
        self.canonical.clear();
        let is_invalid =
            self.set.parses_text() && canonical_into(document, MAX_NESTING, &mut self.canonical).is_err();
        for (column, (path, _)) in self.columns.iter_mut().zip(&self.set.paths) {
            let (value, form) = match path.form {
                Form::InvalidText => (is_invalid.then_some(document), Form::AsWritten),
                Form::Parsed => {
                    (path_of(&self.canonical, &path.steps).filter(|_| !is_invalid), Form::AsWritten)
                }
                form => (path_of(document, &path.steps), form),
            };
            match value {
                Some(value) => column.push(value.as_bytes().into(), form),
                None => column.push_null(),
            }
        }
    }

    /// Appends the row of the array or object at the start of `within`, which must be UTF-8, and returns its end. Returns `None`
    /// if the value needs [`Self::append_text`].
    pub fn try_append(&mut self, buffer: &[u8], within: Range<usize>) -> Option<usize> {
        let end = self.scan(buffer, within)?;
        self.push_scanned(buffer);
        Some(end)
    }

    /// `buffer` starts with the document.
    pub(super) fn append_padded(&mut self, document: &str, buffer: &[u8]) {
        let text = document.as_bytes();
        let end = self.scan(buffer, skip_space(text, 0)..text.len());
        if end.is_some_and(|end| skip_space(text, end) == text.len()) {
            self.push_scanned(buffer);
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
        elements: &[Location],
        is_null: impl FnMut(&[u8]) -> bool,
    ) {
        push_row(&mut self.columns, &mut self.elements, &self.set, buffer, locations, elements, is_null);
    }

    #[inline(always)]
    fn push_scanned(&mut self, buffer: &[u8]) {
        let Self { set, scanner, locations, columns, elements, .. } = self;
        push_row(columns, elements, set, buffer, locations, &scanner.elements, |_| false);
    }

    #[inline(always)]
    fn scan(&mut self, buffer: &[u8], within: Range<usize>) -> Option<usize> {
        buffer.get(within.start).filter(|first| matches!(first, b'{' | b'['))?;
        self.locations.fill(Location::default());
        self.scanner.elements.clear();
        self.scanner.scan(buffer, within, &mut self.locations)
    }

    /// Makes room for `factor` times the text so far, so that growing does not copy it repeatedly.
    pub(crate) fn reserve_multiple(&mut self, factor: usize) {
        for Column { values, .. } in self.columns.iter_mut().chain(&mut self.elements.columns) {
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
        let mut arrays = finish_all(&mut self.columns)?;
        if let Some(array) = &self.set.flattened {
            arrays[array.path] = self.elements.finish(array, Arc::clone(&arrays[array.path]))?;
        }
        Ok(arrays)
    }
}

fn finish_all(columns: &mut [Column]) -> Result<Vec<ArrayRef>> {
    columns.iter_mut().map(|column| std::mem::replace(column, Column::new(0)).finish()).collect()
}

/// The elements of a [`Flattened`] array.
struct ElementLists {
    columns: Vec<Column>,
    /// For each row up to the last that has any.
    lengths: Vec<usize>,
}

impl ElementLists {
    fn new(set: &PathSet) -> Self {
        let paths = set.flattened.iter().flat_map(|array| &array.elements.paths);
        Self { columns: paths.map(|_| Column::new(0)).collect(), lengths: Vec::new() }
    }

    fn push(&mut self, row: usize, set: &PathSet, buffer: &[u8], locations: &[Location]) {
        let elements = locations.chunks_exact(set.nodes.len());
        self.lengths.resize(row, 0);
        self.lengths.push(elements.len());
        for element in elements {
            for (column, (path, node)) in self.columns.iter_mut().zip(&set.paths) {
                match element[*node].range() {
                    Some(value) => column.push(Padded::new(buffer, value), path.form),
                    None => column.push_null(),
                }
            }
        }
    }

    fn finish(&mut self, array: &Flattened, texts: ArrayRef) -> Result<ArrayRef> {
        self.lengths.resize(texts.len(), 0);
        let offsets = OffsetBuffer::from_lengths(self.lengths.drain(..));
        let items = StructArray::try_new(array.elements.fields(), finish_all(&mut self.columns)?, None)?;
        let lists: ArrayRef = Arc::new(ListArray::try_new(array.item(), offsets, Arc::new(items), None)?);
        Ok(Arc::new(StructArray::try_new(array.fields(), vec![texts, lists], None)?))
    }
}

#[inline(always)]
fn push_row(
    columns: &mut [Column],
    lists: &mut ElementLists,
    set: &PathSet,
    buffer: &[u8],
    locations: &[Location],
    elements: &[Location],
    mut is_null: impl FnMut(&[u8]) -> bool,
) {
    for (index, (column, (path, node))) in columns.iter_mut().zip(&set.paths).enumerate() {
        match locations[*node].range().map(|value| Padded::new(buffer, value)) {
            Some(value) if path.steps.len() == 1 && is_null(value.bytes()) => {
                column.push(b"null"[..].into(), path.form)
            }
            Some(_)
                if let Some(array) = set.flattened.as_ref().filter(|array| array.path == index)
                    && let Some(located) = locations[array.first_node].range() =>
            {
                lists.push(column.nulls.len(), &array.elements, buffer, &elements[located]);
                column.push_null();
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
            (_, Form::InvalidText, _) => return self.push_null(),
            (Some(first @ (b'{' | b'[' | b'"')), Form::Parsed, _)
                if *first != b'"' || memchr::memchr(b'\\', value.bytes()).is_some() =>
            {
                // The scanner has validated it.
                let _ = write_canonical(value.bytes(), MAX_NESTING, &mut self.values);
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
