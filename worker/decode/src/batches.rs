//! Assembles columns into [`DecodedBatch`]es, dropping rejected rows and numbering rows.
//!
//! Takes runs of records column by column, and returns batches of at most `batch_rows` rows. Every record of a block becomes a
//! row or an error of exactly one batch, in order. This lets [`crate::text::RowNumbering`] number the rows of a file whose
//! blocks are decoded in parallel.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, AsArray as _, BooleanArray, BooleanBufferBuilder, RecordBatch, RecordBatchOptions,
};
use arrow::buffer::BooleanBuffer;
use arrow::compute::FilterBuilder;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::blocks::TextBlock;
use crate::charset::encoding_name;
use crate::columns::paths::RowPathsColumn;
use crate::columns::{Builder, Capacity, ColumnInfo, Marks, Rejects, TextSize, ValueRules, builder};
use crate::csv::hints::RecordHints;
use crate::fault::{Fault, RowFault};

use crate::source_records::attach_text;
use crate::spec::{DecodeSpec, DecodedBatch, EachBatch};

/// State shared by all batches of a spec.
#[derive(Debug)]
pub(crate) struct BatchPlan {
    pub(crate) spec: Arc<DecodeSpec>,
    /// One entry per column.
    rules: Vec<ValueRules>,
    schema: SchemaRef,
    columns: Vec<ColumnInfo>,
    most_rows: usize,
}

impl BatchPlan {
    /// Builds the plan for a spec.
    ///
    /// # Errors
    /// Invalid input for invalid settings. Unsupported for types that have no builder.
    pub(crate) fn new(spec: Arc<DecodeSpec>) -> Result<Self> {
        let schema = spec.text_schema();
        let rules = ValueRules::new(&spec)?;
        let rules: Vec<ValueRules> = (0..spec.columns.len()).map(|i| rules.of_column(&spec, i)).collect();
        let columns = spec
            .columns
            .iter()
            .zip(schema.fields())
            .enumerate()
            .map(|(i, (column, field))| {
                let ty = match &column.ty {
                    Some(ty) => ty.clone(),
                    None => SqlType::from_arrow_field(field)?,
                };
                builder(&ty, &rules[i], Capacity::default())?;
                Ok(ColumnInfo {
                    number: spec.number(i),
                    name: column.name.clone(),
                    ty,
                    nullable: column.nullable,
                    has_default: column.has_default,
                    takes_blanks: spec.contract.is_of_load(),
                    encoding: encoding_name(&spec.format.encoding),
                    notation: rules[i].text.notation,
                    text: TextSize::default(),
                })
            })
            .collect::<Result<Vec<_>>>()?;
        let width: usize = columns.iter().map(|column| width(&column.ty)).sum();
        let width = width + spec.row_paths.as_ref().map_or(0, |paths| paths.count() * size_of::<i32>());
        let most_rows = spec.batch_rows.clamp(1, (DecodeSpec::BATCH_BYTES / width.max(1)).max(1));
        Ok(Self { spec, rules, schema, columns, most_rows })
    }
}

impl BatchPlan {
    /// The fault of a row that lacks a column's field.
    pub(crate) fn missing_field(&self, field: &str, column: usize) -> Fault {
        match self.columns.get(column) {
            Some(column) => Fault::missing_field(field).in_column(column.number, &column.name, &column.ty),
            None => Fault::missing_field(field),
        }
    }
}

impl BatchPlan {
    /// The fault of a value that is invalid for its column.
    pub(crate) fn invalid_value(&self, value: &[u8], column: usize, reason: &str) -> Fault {
        match self.columns.get(column) {
            Some(column) => column.invalid_value(value, reason),
            None => Fault::malformed(reason),
        }
    }

    pub(crate) fn column_type(&self, column: usize) -> Option<&SqlType> {
        self.columns.get(column).map(|column| &column.ty)
    }
}

/// The bytes that every row uses, even if it is NULL.
fn width(ty: &SqlType) -> usize {
    match ty {
        SqlType::Boolean | SqlType::Int8 | SqlType::UInt8 => 1,
        SqlType::Int16 | SqlType::UInt16 => 2,
        SqlType::Decimal(..) => 16,
        SqlType::Vector(n) => 4 * usize::from(*n),
        SqlType::Tuple(fields) => fields.iter().map(|(_, ty)| width(ty)).sum(),
        _ => 8,
    }
}

/// The total size of an array's variable-width values.
fn text_bytes(array: &ArrayRef) -> Option<usize> {
    let text = array.as_string_opt::<i32>().map(|array| array.value_data().len());
    text.or_else(|| array.as_binary_opt::<i32>().map(|array| array.value_data().len()))
}

/// The values whose bit is set in a mask without NULLs.
pub fn selected<T: Copy>(values: &[T], mask: &BooleanArray) -> Vec<T> {
    let mut selected = Vec::with_capacity(mask.true_count());
    mask.values().set_slices().for_each(|(start, end)| selected.extend_from_slice(&values[start..end]));
    selected
}

/// Builds the batches of one block.
pub(crate) struct BatchAssembler<'a> {
    plan: &'a BatchPlan,
    most_rows: usize,
    builders: Vec<Box<dyn Builder>>,
    defaulted: Vec<Vec<usize>>,
    rejects: Rejects,
    pub(crate) hints: Option<RecordHints<'a>>,
    lines: Vec<u64>,
    /// The number of the block's records that are in finished batches.
    finished_rows: u64,
    block: &'a Bytes,
    /// If records are kept, the start and the end of each of the batch's records in the block.
    bounds: Vec<usize>,
    input_bytes: u64,
    /// The input bytes attributed to finished batches.
    finished_bytes: u64,
}

impl<'a> BatchAssembler<'a> {
    /// Creates an assembler for a block whose records have about `width` fields.
    ///
    /// # Errors
    /// Same as [`BatchPlan::new`].
    pub(crate) fn new(plan: &'a BatchPlan, block: &'a TextBlock, width: usize) -> Result<Self> {
        if block.bytes.len() > i32::MAX as usize {
            return Err(Error::internal("a block of text is larger than 2 GiB"));
        }
        let rows = plan.most_rows.min(block.max_records()).min(block.bytes.len() / width.max(1) + 1);
        let builders = plan
            .columns
            .iter()
            .zip(&plan.rules)
            .zip(&plan.spec.columns)
            .map(|((column, rules), output)| {
                if let Some(paths) = plan.spec.paths_of(output) {
                    return Ok(Box::new(RowPathsColumn::new(paths, rows)) as _);
                }
                let bytes = column.text.expected(rows).min(block.bytes.len());
                builder(&column.ty, rules, Capacity { rows, bytes })
            })
            .collect::<Result<Vec<_>>>()?;
        Ok(Self {
            plan,
            most_rows: plan.most_rows,
            defaulted: vec![Vec::new(); builders.len()],
            builders,
            rejects: Rejects::new(&plan.spec),
            lines: Vec::with_capacity(rows),
            hints: None,
            finished_rows: 0,
            block: &block.bytes,
            bounds: Vec::new(),
            input_bytes: block.input_bytes,
            finished_bytes: 0,
        })
    }

    /// Makes batches smaller if each row may have this many bytes that are not in the block.
    pub(crate) fn reserve_per_row(&mut self, bytes: usize) {
        self.most_rows = (DecodeSpec::BATCH_BYTES / bytes.max(1)).clamp(1, self.most_rows);
    }

    /// The number of rows that still fit in the batch.
    pub(crate) fn remaining_rows(&self) -> usize {
        self.most_rows - self.lines.len()
    }

    /// Rejects a record of the run that is passed to [`BatchAssembler::append`] next.
    pub(crate) fn reject(&mut self, row: usize, fault: impl FnOnce() -> Fault) {
        self.rejects.reject(self.lines.len() + row, fault);
    }

    /// Notes where each record of a run is in the block. `records` is consumed only if the spec keeps records.
    pub(crate) fn locate(&mut self, records: impl Iterator<Item = Range<usize>>) {
        if self.plan.spec.keeps_records {
            self.bounds.extend(records.flat_map(|record| [record.start, record.end]));
        }
    }

    /// Appends a run of records. `column` is called for each column and must append one entry per line.
    pub(crate) fn append(
        &mut self,
        lines: &[u64],
        mut column: impl FnMut(usize, &mut dyn Builder, &mut Marks<'_>),
    ) {
        for (i, builder) in self.builders.iter_mut().enumerate() {
            let mut marks = Marks {
                column: &self.plan.columns[i],
                base: self.lines.len(),
                rejects: &mut self.rejects,
                defaulted: &mut self.defaulted[i],
            };
            column(i, builder.as_mut(), &mut marks);
        }
        self.lines.extend_from_slice(lines);
    }

    /// Finishes the batch. The block has been read up to `position`.
    ///
    /// # Errors
    /// Internal if the columns are inconsistent.
    pub(crate) fn finish(&mut self, position: usize) -> Result<DecodedBatch> {
        let rows = self.lines.len();
        let mut arrays = Vec::with_capacity(self.builders.len());
        for (i, builder) in self.builders.iter_mut().enumerate() {
            let mut marks = Marks {
                column: &self.plan.columns[i],
                base: 0,
                rejects: &mut self.rejects,
                defaulted: &mut self.defaulted[i],
            };
            let array = builder.finish(Some(&mut marks))?;
            if let Some(bytes) = text_bytes(&array) {
                marks.column.text.seen(bytes, rows);
            }
            arrays.push(array);
            if !self.defaulted[i].is_empty() {
                self.plan.spec.report_defaulted(i);
            }
        }
        let mut lines = std::mem::replace(&mut self.lines, Vec::with_capacity(rows));
        let mut row_numbers: Vec<u64> = (self.finished_rows..self.finished_rows + rows as u64).collect();
        let mut defaulted: Vec<Option<BooleanArray>> = self
            .defaulted
            .iter_mut()
            .map(|marked| {
                let marked = std::mem::take(marked);
                (!marked.is_empty()).then(|| {
                    let mut bits = BooleanBufferBuilder::new(rows);
                    bits.append_n(rows, false);
                    marked.iter().for_each(|row| bits.set_bit(*row, true));
                    BooleanArray::new(bits.finish(), None)
                })
            })
            .collect();
        let mut errors = Vec::new();
        let mut kept = rows;
        if !self.rejects.is_empty() {
            let keep =
                BooleanArray::from(BooleanBuffer::collect_bool(rows, |row| !self.rejects.contains(row)));
            errors = self
                .rejects
                .take()
                .into_iter()
                .map(|(row, fault)| RowFault { line: lines[row], row: row_numbers[row], fault })
                .collect();
            if let Some(hints) = &mut self.hints {
                hints.add_to(&mut errors);
            }
            kept = rows - errors.len();
            let filter = FilterBuilder::new(&keep).optimize().build();
            arrays = arrays.iter().map(|array| filter.filter(array)).collect::<Result<Vec<ArrayRef>, _>>()?;
            (lines, row_numbers) = (selected(&lines, &keep), selected(&row_numbers, &keep));
            for marked in defaulted.iter_mut().flatten() {
                *marked = filter.filter(marked)?.as_boolean().clone();
            }
        }
        let options = RecordBatchOptions::new().with_row_count(Some(kept));
        let mut batch = RecordBatch::try_new_with_options(self.plan.schema.clone(), arrays, &options)?;
        if self.plan.spec.keeps_records {
            batch = attach_text(&batch, self.block, &self.bounds)?;
            self.bounds.clear();
        }
        let read = if self.block.is_empty() {
            self.input_bytes
        } else {
            (u128::from(self.input_bytes) * position as u128 / self.block.len() as u128) as u64
        };
        let input_bytes = read.saturating_sub(self.finished_bytes);
        self.finished_bytes = read;
        self.finished_rows += rows as u64;
        Ok(DecodedBatch {
            batch,
            row_numbers,
            lines,
            defaulted,
            errors: Vec::new(),
            kept_faults: Vec::new(),
            member: None,
            input_bytes,
        }
        .with_faults(errors, &self.plan.spec))
    }

    /// Finishes the block and emits the remaining rows, if any.
    ///
    /// # Errors
    /// Same as [`BatchAssembler::finish`], plus errors from `each`.
    pub(crate) fn finish_block(&mut self, each: &mut EachBatch<'_>) -> Result<()> {
        if !self.lines.is_empty() || self.finished_bytes < self.input_bytes {
            // This is the last batch, so it does not matter whether the caller wants more.
            let _ = each(self.finish(self.block.len())?)?;
        }
        Ok(())
    }

    /// The block's input bytes that are not yet attributed to a batch.
    pub(crate) fn input_left(&self) -> u64 {
        self.input_bytes - self.finished_bytes
    }
}

impl std::fmt::Debug for BatchAssembler<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BatchAssembler").field("rows", &self.lines.len()).finish_non_exhaustive()
    }
}
