//! Expands one batch into batches of bounded size.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, Int64Array, Int64Builder, ListArray, RecordBatch, RecordBatchOptions,
    StringArray, UInt32Array,
};
use arrow::compute::{cast, interleave, take};
use arrow::datatypes::{DataType, SchemaRef};
use stevedore_decode::json::paths::PathColumns;
use stevedore_decode::spec::DecodeSpec;
use stevedore_types::{Error, Result};

use super::json::JsonWalk;
use super::lists::{element, output_column};
use super::{ElementColumn, Expansion};
use crate::normalize::natural_array;

pub struct Expander {
    expansion: Expansion,
    elements: Elements,
    repeated: Vec<ArrayRef>,
    /// The size of each row of `repeated`.
    row_bytes: Vec<usize>,
    numbers: Vec<u64>,
    schema: SchemaRef,
    row: usize,
    /// The elements of `row` that have been returned.
    position: u32,
    /// Whether some row has produced nothing.
    pub has_dropped_rows: bool,
}

enum Elements {
    /// The lists have the paths of the elements that the decoder has extracted. The text of those rows is NULL.
    Json(StringArray, Box<JsonWalk>, Option<Box<ListArray>>),
    Lists(Vec<ListArray>),
}

pub struct Expanded {
    /// The repeated columns, then the outputs of the expansion.
    pub batch: RecordBatch,
    /// The input row of each row.
    pub parents: UInt32Array,
    /// The position of each row among those of its parent, from 1; 0 if the parent has no elements.
    pub positions: Vec<u32>,
    /// The bad rows, in order.
    pub errors: Vec<(usize, Error)>,
}

impl Expander {
    /// `numbers` has a number for each input row, from 0.
    pub fn new(
        expansion: &Expansion,
        repeated: Vec<ArrayRef>,
        arguments: &[ArrayRef],
        numbers: Vec<u64>,
        schema: SchemaRef,
    ) -> Result<Self> {
        let elements = match (&expansion.json, arguments) {
            (Some(options), [values]) if values.as_list_opt::<i32>().is_none() => {
                let (texts, extracted) = match values.as_struct_opt().map(|parts| parts.columns()) {
                    Some([texts, lists]) => (texts, Some(Box::new(as_list(lists)?))),
                    _ => (values, None),
                };
                Elements::Json(
                    natural_array(texts, &DataType::Utf8)?.as_string().clone(),
                    Box::new(JsonWalk::new(options, &expansion.outputs)?),
                    extracted,
                )
            }
            _ => Elements::Lists(arguments.iter().map(as_list).collect::<Result<_>>()?),
        };
        let (mut row_bytes, bounds) = (vec![0; numbers.len()], Vec::from_iter(0..=numbers.len()));
        repeated.iter().for_each(|column| add_sizes(column, &bounds, &mut row_bytes));
        let expansion = expansion.clone();
        Ok(Self {
            expansion,
            elements,
            repeated,
            row_bytes,
            numbers,
            schema,
            row: 0,
            position: 0,
            has_dropped_rows: false,
        })
    }

    /// The number of the input row that is expanded next, or `None` at the end.
    pub fn next_number(&self) -> Option<u64> {
        self.numbers.get(self.row).copied()
    }

    /// Returns at most `max_rows` rows, and stops after the row that reaches [`DecodeSpec::BATCH_BYTES`].
    pub fn next_batch(&mut self, max_rows: usize) -> Result<Expanded> {
        let (mut parents, mut positions, mut bytes) = (Vec::new(), Vec::new(), 0);
        while self.row < self.numbers.len() && parents.len() < max_rows && bytes < DecodeSpec::BATCH_BYTES {
            let row = self.row;
            if let Some(size) = self.elements.advance(row, self.position) {
                self.position += 1;
                bytes += size;
            } else {
                self.row += 1;
                let is_empty = std::mem::take(&mut self.position) == 0;
                if !(is_empty && self.expansion.outer) {
                    self.has_dropped_rows |= is_empty;
                    continue;
                }
                if let Elements::Json(_, walk, _) = &mut self.elements {
                    walk.append_nulls();
                }
            }
            bytes += self.row_bytes[row];
            parents.push(row as u32);
            positions.push(self.position);
        }
        let parents = UInt32Array::from(parents);
        let mut columns =
            self.repeated.iter().map(|column| take(column, &parents, None)).collect::<Result<Vec<_>, _>>()?;
        self.add_outputs(&mut columns, parents.values(), &positions)?;
        let typed = columns
            .iter()
            .zip(self.schema.fields())
            .map(|(column, field)| natural_array(column, field.data_type()));
        let options = RecordBatchOptions::new().with_row_count(Some(parents.len()));
        let batch = RecordBatch::try_new_with_options(
            Arc::clone(&self.schema),
            typed.collect::<Result<_>>()?,
            &options,
        )?;
        let errors = match &mut self.elements {
            Elements::Json(_, walk, _) => std::mem::take(&mut walk.errors),
            Elements::Lists(_) => Vec::new(),
        };
        Ok(Expanded { batch, parents, positions, errors })
    }

    fn add_outputs(&mut self, columns: &mut Vec<ArrayRef>, parents: &[u32], positions: &[u32]) -> Result<()> {
        let outputs = self.expansion.outputs.iter();
        match &mut self.elements {
            Elements::Json(_, walk, extracted) => {
                let indexes = walk.indexes.as_mut().map(Int64Builder::finish);
                let mut paths = walk.paths.as_mut().map_or(Ok(Vec::new()), PathColumns::finish)?;
                if let Some(lists) = extracted {
                    paths = merge_paths(lists, &paths, parents, positions)?;
                }
                let seq = |row: &u32| self.numbers[*row as usize].cast_signed() + 1;
                columns.extend(outputs.map(|output| -> ArrayRef {
                    if let ElementColumn::ValuePath(path) = output {
                        return Arc::clone(&paths[*path]);
                    }
                    if let (ElementColumn::Index, Some(indexes)) = (output, &indexes) {
                        return Arc::new(indexes.clone());
                    }
                    match walk.texts.iter_mut().find(|(column, _)| column == output) {
                        Some((_, texts)) => Arc::new(texts.finish()),
                        None => Arc::new(Int64Array::from_iter_values(parents.iter().map(seq))),
                    }
                }));
            }
            Elements::Lists(lists) => {
                for output in outputs {
                    columns.push(output_column(*output, lists, parents, positions, &self.numbers)?);
                }
            }
        }
        Ok(())
    }
}

impl Elements {
    /// Moves to an element of a row, if there is one. Returns the bytes that it adds beyond those of the input.
    fn advance(&mut self, row: usize, index: u32) -> Option<usize> {
        match self {
            Self::Json(_, walk, Some(lists)) if lists.value_length(row) > 0 => {
                element(lists, row, index)?;
                walk.append_extracted(index);
                Some(0)
            }
            Self::Json(values, walk, _) => {
                if index == 0 && values.is_valid(row) {
                    walk.begin(values.value(row));
                }
                walk.append_next(
                    values.value(row),
                    &values.value_data()[values.value_offsets()[row] as usize..],
                )
            }
            Self::Lists(lists) => lists.iter().any(|list| element(list, row, index).is_some()).then_some(0),
        }
    }
}

/// Combines the extracted paths of a batch's elements with those of its other rows.
fn merge_paths(
    lists: &ListArray,
    walked: &[ArrayRef],
    parents: &[u32],
    positions: &[u32],
) -> Result<Vec<ArrayRef>> {
    let extracted = lists.values().as_struct().columns();
    let index = |(row, position): (&u32, &u32)| {
        Some(element(lists, *row as usize, position.checked_sub(1)?)? as usize)
    };
    let mut indexes = parents.iter().zip(positions).map(index);
    if walked.iter().all(|column| column.is_empty()) {
        let first = indexes.next().flatten().unwrap_or(0);
        return Ok(extracted.iter().map(|column| column.slice(first, parents.len())).collect());
    }
    let mut others = 0;
    let place = |index: Option<usize>| match index {
        Some(index) => (0, index),
        None => {
            others += 1;
            (1, others - 1)
        }
    };
    let places: Vec<(usize, usize)> = indexes.map(place).collect();
    extracted.iter().zip(walked).map(|(a, b)| Ok(interleave(&[a.as_ref(), b.as_ref()], &places)?)).collect()
}

fn as_list(values: &ArrayRef) -> Result<ListArray> {
    match values.data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            Ok(cast(values, &DataType::List(Arc::clone(item)))?.as_list().clone())
        }
        other => Err(Error::internal(format!("the argument of unnest has the type {other}"))),
    }
}

/// Adds to each size the bytes of the values between two consecutive bounds.
fn add_sizes(values: &dyn Array, bounds: &[usize], sizes: &mut [usize]) {
    let inner = |offsets: &[i32]| Vec::from_iter(bounds.iter().map(|bound| offsets[*bound] as usize));
    let mut add = |bounds: &[usize], width: usize| {
        sizes.iter_mut().zip(bounds.windows(2)).for_each(|(size, pair)| *size += (pair[1] - pair[0]) * width);
    };
    let average = || values.to_data().get_slice_memory_size().unwrap_or(0) / values.len().max(1);
    match values.data_type() {
        DataType::Utf8 => add(&inner(values.as_string::<i32>().value_offsets()), 1),
        DataType::Binary => add(&inner(values.as_binary::<i32>().value_offsets()), 1),
        DataType::Struct(_) => {
            values.as_struct().columns().iter().for_each(|field| add_sizes(field, bounds, sizes))
        }
        // Arrow reserves the average size for each list that it copies, so that counts too.
        other => {
            add(bounds, other.primitive_width().unwrap_or_else(average).max(1));
            if let Some(lists) = values.as_list_opt::<i32>() {
                add_sizes(lists.values(), &inner(lists.value_offsets()), sizes);
            } else if let Some(maps) = values.as_map_opt() {
                add_sizes(maps.entries(), &inner(maps.value_offsets()), sizes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use arrow::datatypes::{Field, Int64Type, Schema};
    use proptest::prelude::*;

    use super::super::JsonOptions;
    use super::*;

    fn batches(
        json: &[&str],
        repeated: Vec<ArrayRef>,
        output: ElementColumn,
        max_rows: usize,
    ) -> Vec<RecordBatch> {
        let options = JsonOptions {
            path: String::new(),
            recursive: true,
            objects: true,
            arrays: true,
            value_paths: None,
        };
        let expansion = Expansion { json: Some(options), outer: true, outputs: vec![output] };
        let types = repeated.iter().map(|column| column.data_type().clone()).chain([DataType::Utf8]);
        let schema = Arc::new(Schema::new(Vec::from_iter(types.map(|ty| Field::new("", ty, true)))));
        let values: ArrayRef = Arc::new(StringArray::from(json.to_vec()));
        let mut expander =
            Expander::new(&expansion, repeated, &[values], vec![0; json.len()], schema).unwrap();
        std::iter::from_fn(|| expander.next_number().map(|_| expander.next_batch(max_rows).unwrap().batch))
            .collect()
    }

    #[test]
    fn large_repeated_values_shorten_the_batches() {
        let json = format!("[{}\"{}\"]", "0,".repeat(39), "x".repeat(1 << 20));
        let lists = ListArray::from_iter_primitive::<Int64Type, _, _>([Some(vec![Some(0); 1 << 17])]);
        for (repeated, output) in
            [(vec![], ElementColumn::This), (vec![Arc::new(lists) as ArrayRef], ElementColumn::Key)]
        {
            let rows =
                Vec::from_iter(batches(&[&json], repeated, output, 100).iter().map(RecordBatch::num_rows));
            assert!(rows.iter().sum::<usize>() == 40 && rows.iter().all(|rows| *rows <= 8), "{rows:?}");
        }
    }

    proptest! {
        /// Other engines may store any text in a VARIANT column.
        #[test]
        fn a_walk_over_any_text_ends_and_can_be_resumed(json in r#"[\[{]([\[\]{},:" \\é1]|"a":|\[1,2\],){0,20}"#) {
            let [single, whole] = [1, 1000].map(|rows| batches(&[&json, &json], vec![], ElementColumn::Path, rows));
            prop_assert_eq!(vec![arrow::compute::concat_batches(&whole[0].schema(), &single).unwrap()], whole);
        }
    }
}
