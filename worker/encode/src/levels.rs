//! Splits a nested array into its leaves, and computes their repetition and definition levels.

use std::iter::repeat_n;
use std::ops::Range;

use arrow::array::{Array, AsArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Field};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescriptor;

use crate::column::is_text_in_dictionary;

/// An array on the path from a column to a leaf.
#[derive(Clone, Copy)]
struct Node<'a> {
    is_optional: bool,
    nulls: Option<&'a NullBuffer>,
    /// Only for lists and maps.
    offsets: Option<&'a [i32]>,
}

pub(crate) struct Leaf<'a> {
    /// Ends with the leaf itself.
    path: Vec<Node<'a>>,
    pub(crate) values: &'a dyn Array,
}

impl<'a> Leaf<'a> {
    /// The leaves in file order. Fails if the array does not have the field's type.
    pub(crate) fn all(field: &Field, array: &'a dyn Array) -> Result<Vec<Self>> {
        let (mut leaves, offsets) = match (field.data_type(), array.data_type()) {
            (DataType::List(item), DataType::List(_)) => {
                let list = array.as_list::<i32>();
                (Self::all(item, list.values().as_ref())?, Some(list.value_offsets()))
            }
            (DataType::Map(entries, _), DataType::Map(..)) => {
                (Self::all(entries, array.as_map().entries())?, Some(array.as_map().value_offsets()))
            }
            (DataType::Struct(fields), DataType::Struct(found)) if fields.len() == found.len() => {
                let mut leaves = Vec::new();
                for (field, child) in fields.iter().zip(array.as_struct().columns()) {
                    leaves.extend(Self::all(field, child.as_ref())?);
                }
                (leaves, None)
            }
            (wanted, found) if wanted == found || is_text_in_dictionary(found, wanted) => {
                (vec![Self { path: Vec::new(), values: array }], None)
            }
            (_, found) => return Err(ParquetError::General(format!("unexpected array type {found}"))),
        };
        let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0);
        for leaf in &mut leaves {
            leaf.path.insert(0, Node { is_optional: field.is_nullable(), nulls, offsets });
        }
        Ok(leaves)
    }

    pub(crate) fn is_flat(&self) -> bool {
        self.path.len() == 1
    }

    /// Whether its levels are those that the file declares, and fit in a byte.
    pub(crate) fn has_levels_of(&self, column: &ColumnDescriptor) -> bool {
        let lists = self.path.iter().filter(|node| node.offsets.is_some()).count();
        let defined = lists + self.path.iter().filter(|node| node.is_optional).count();
        (lists, defined) == (column.max_rep_level() as usize, column.max_def_level() as usize)
            && defined <= u8::MAX.into()
    }
}

/// The levels of one leaf.
#[derive(Default)]
pub(crate) struct Levels {
    pub(crate) repetitions: Vec<u8>,
    pub(crate) definitions: Vec<u8>,
    /// The number of levels without a value, which includes empty lists.
    pub(crate) nulls: usize,
    slots: Vec<Range<usize>>,
}

impl Levels {
    /// Adds rows of a column. Returns the ranges of the leaf whose non-NULL values belong to them.
    pub(crate) fn add(
        &mut self,
        leaf: &Leaf<'_>,
        rows: Range<usize>,
    ) -> Result<impl Iterator<Item = Range<usize>>> {
        match self.add_node(&leaf.path, leaf.values, rows, 0, 0) {
            Some(()) => Ok(self.slots.drain(..)),
            None => Err(ParquetError::General("a required field contains NULL".into())),
        }
    }

    /// Each of the rows adds at least one level, and the first of them has `repetition`.
    fn add_node(
        &mut self,
        path: &[Node<'_>],
        values: &dyn Array,
        rows: Range<usize>,
        repetition: u8,
        definition: u8,
    ) -> Option<()> {
        let Some((node, below)) = path.split_first() else {
            self.push(rows.len(), repetition, definition);
            self.add_slots(values, rows);
            return Some(());
        };
        let present = definition + u8::from(node.is_optional);
        let mut start = rows.start;
        while start < rows.end {
            let null = node.nulls.and_then(|nulls| (start..rows.end).find(|row| nulls.is_null(*row)));
            let end = null.unwrap_or(rows.end);
            match node.offsets {
                _ if start == end => {}
                Some(offsets) => self.add_lists(below, values, &offsets[start..=end], repetition, present)?,
                None => self.add_node(below, values, start..end, repetition, present)?,
            }
            if null.is_some() {
                node.is_optional.then(|| self.push_null(repetition, definition))?;
            }
            start = end + 1;
        }
        Some(())
    }

    fn add_lists(
        &mut self,
        path: &[Node<'_>],
        values: &dyn Array,
        offsets: &[i32],
        repetition: u8,
        definition: u8,
    ) -> Option<()> {
        for bounds in offsets.windows(2) {
            let (elements, first) = (bounds[0] as usize..bounds[1] as usize, self.repetitions.len());
            if elements.is_empty() {
                self.push_null(repetition, definition);
            } else {
                self.add_node(path, values, elements, repetition + 1, definition + 1)?;
                self.repetitions[first] = repetition;
            }
        }
        Some(())
    }

    /// A range continues across NULLs, which the encoders skip at less cost than that of another call.
    fn add_slots(&mut self, values: &dyn Array, slots: Range<usize>) {
        match self.slots.last_mut() {
            Some(last) if (last.end..slots.start).all(|slot| values.is_null(slot)) => last.end = slots.end,
            _ => self.slots.push(slots),
        }
    }

    fn push_null(&mut self, repetition: u8, definition: u8) {
        self.nulls += 1;
        self.push(1, repetition, definition);
    }

    #[inline]
    fn push(&mut self, count: usize, repetition: u8, definition: u8) {
        self.repetitions.extend(repeat_n(repetition, count));
        self.definitions.extend(repeat_n(definition, count));
    }
}
