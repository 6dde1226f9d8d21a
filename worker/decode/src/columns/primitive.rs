//! Builders for fixed-width columns: numbers, decimals, dates, timestamps and booleans.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, PrimitiveArray};
use arrow::datatypes::{ArrowPrimitiveType, DataType};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::bitmap::Bitmap;
use super::{Builder, Marks, text_of};
use crate::cells::{Cells, PeekedField};
use crate::csv::cells::CsvCells;
use crate::json::extended::{write_day, write_scalar};
use crate::json::unescape::unescape;
use crate::ndjson::cells::JsonCells;
use crate::parse::epoch::DayNumbers;
use crate::parse::values::{Native, ValueText};
use crate::parse::{Reason, parse_boolean, short};

/// Returns the text of a JSON value for a scalar parser: the content of a string or of MongoDB's wrapper, or any other
/// value as written.
pub(super) fn scalar_text<'a>(raw: &'a [u8], scratch: &'a mut Vec<u8>) -> Result<&'a [u8], Reason> {
    match raw {
        [b'"', content @ .., b'"'] => {
            if memchr::memchr(b'\\', content).is_none() {
                return Ok(content);
            }
            scratch.clear();
            unescape(content, scratch)?;
            Ok(scratch)
        }
        [b'{', ..] if write_scalar(raw, scratch).is_some() => Ok(scratch),
        _ => Ok(raw),
    }
}

/// A column of fixed-width values.
pub(crate) struct PrimitiveColumn<P: ValueText> {
    parser: P,
    data_type: DataType,
    day_numbers: DayNumbers,
    values: Vec<<P::Arrow as ArrowPrimitiveType>::Native>,
    valid: Bitmap,
    scratch: Vec<u8>,
}

impl<P: ValueText> PrimitiveColumn<P> {
    pub(crate) fn new(parser: P, ty: &SqlType, day_numbers: DayNumbers, rows: usize) -> Self {
        Self {
            parser,
            day_numbers,
            data_type: ty.to_arrow(),
            values: Vec::with_capacity(rows),
            valid: Bitmap::with_capacity(rows),
            scratch: Vec::new(),
        }
    }

    #[inline]
    fn append<C: Cells>(&mut self, cells: &C, marks: &mut Marks<'_>) {
        let (peek, before) = (cells.peek(), self.values.len());
        self.values.resize(before + cells.rows(), Default::default());
        for (word, values) in self.values[before..].chunks_mut(64).enumerate() {
            let first = 64 * word;
            let (mut unparsed, nulls) = parse_short_fields(&self.parser, &peek, first, values);
            let mut valid = !(unparsed | nulls) & (u64::MAX >> (64 - values.len()));
            if !marks.column.nullable {
                unparsed |= nulls;
            }
            while unparsed != 0 {
                let bit = unparsed.trailing_zeros() as usize;
                unparsed &= unparsed - 1;
                let row = first + bit;
                let Some(text) = text_of(cells, peek(row), row, &mut self.scratch, marks) else { continue };
                match self.parser.parse_padded(text) {
                    Ok(parsed) => (values[bit], valid) = (parsed, valid | 1 << bit),
                    Err(reason) => reject_field(&self.parser, row, text.bytes(), reason, marks),
                }
            }
            self.valid.push_word(valid, values.len());
        }
    }
}

/// Parses the fields that are in their type's usual form, for up to 64 rows from `first` on. Returns one bit for each other
/// field, and one for each NULL. The loop has no error handling, so its state stays in registers.
#[inline(never)]
fn parse_short_fields<'s, P: ValueText>(
    parser: &P,
    peek: &impl Fn(usize) -> PeekedField<'s>,
    first: usize,
    values: &mut [Native<P>],
) -> (u64, u64) {
    let (mut unparsed, mut nulls) = (0, 0);
    for (bit, value) in values.iter_mut().enumerate() {
        match peek(first + bit) {
            PeekedField::Text(text) => match parser.parse_short(text) {
                Some(parsed) => *value = parsed,
                None => unparsed |= 1 << bit,
            },
            PeekedField::Null => nulls |= 1 << bit,
            PeekedField::Other => unparsed |= 1 << bit,
        }
    }
    (unparsed, nulls)
}

#[cold]
fn reject_field<P: ValueText>(parser: &P, row: usize, text: &[u8], reason: Reason, marks: &mut Marks<'_>) {
    marks.unparsed(row, text, &parser.in_words(text, reason));
}

impl<P: ValueText> Builder for PrimitiveColumn<P> {
    fn append_csv(&mut self, cells: &CsvCells<'_>, marks: &mut Marks<'_>) {
        self.append(cells, marks);
    }

    fn append_json(&mut self, cells: &JsonCells<'_>, marks: &mut Marks<'_>) {
        self.append(cells, marks);
    }

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw == b"null" {
            self.push_null();
            return Ok(());
        }
        let is_day = match self.data_type {
            DataType::Date32 => write_day(raw, self.day_numbers, &mut self.scratch),
            _ => Ok(false),
        };
        let text = match is_day {
            Ok(true) => Ok(self.scratch.as_slice()),
            Ok(false) => scalar_text(raw, &mut self.scratch),
            Err(reason) => Err(reason),
        };
        match text.and_then(|text| self.parser.parse(text)) {
            Ok(value) => {
                self.values.push(value);
                self.valid.push(true);
                Ok(())
            }
            Err(reason) => {
                self.push_null();
                Err(reason)
            }
        }
    }

    fn push_null(&mut self) {
        self.values.push(Default::default());
        self.valid.push(false);
    }

    fn len(&self) -> usize {
        self.values.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        let values = std::mem::take(&mut self.values);
        let array = PrimitiveArray::<P::Arrow>::try_new(values.into(), self.valid.finish_nulls())?;
        Ok(Arc::new(array.with_data_type(self.data_type.clone())))
    }
}

pub(crate) struct BooleanColumn {
    values: Bitmap,
    valid: Bitmap,
    scratch: Vec<u8>,
}

impl BooleanColumn {
    pub(crate) fn new(rows: usize) -> Self {
        Self { values: Bitmap::with_capacity(rows), valid: Bitmap::with_capacity(rows), scratch: Vec::new() }
    }

    #[inline]
    fn append<C: Cells>(&mut self, cells: &C, marks: &mut Marks<'_>) {
        let peek = cells.peek();
        for first in (0..cells.rows()).step_by(64) {
            let (mut values, mut valid, bits) = (0, 0, 64.min(cells.rows() - first));
            for bit in 0..bits {
                let row = first + bit;
                let Some(text) = text_of(cells, peek(row), row, &mut self.scratch, marks) else { continue };
                match short::boolean(text).map_or_else(|| parse_boolean(text.bytes()), Ok) {
                    Ok(value) => (values, valid) = (values | u64::from(value) << bit, valid | 1 << bit),
                    Err(reason) => marks.unparsed(row, text.bytes(), reason),
                }
            }
            self.values.push_word(values, bits);
            self.valid.push_word(valid, bits);
        }
    }
}

impl Builder for BooleanColumn {
    fn append_csv(&mut self, cells: &CsvCells<'_>, marks: &mut Marks<'_>) {
        self.append(cells, marks);
    }

    fn append_json(&mut self, cells: &JsonCells<'_>, marks: &mut Marks<'_>) {
        self.append(cells, marks);
    }

    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason> {
        if raw == b"null" {
            self.push_null();
            return Ok(());
        }
        match scalar_text(raw, &mut self.scratch).and_then(parse_boolean) {
            Ok(value) => {
                self.values.push(value);
                self.valid.push(true);
                Ok(())
            }
            Err(reason) => {
                self.push_null();
                Err(reason)
            }
        }
    }

    fn push_null(&mut self) {
        self.values.push(false);
        self.valid.push(false);
    }

    fn len(&self) -> usize {
        self.values.len()
    }

    fn finish(&mut self, _: Option<&mut Marks<'_>>) -> Result<ArrayRef> {
        Ok(Arc::new(BooleanArray::new(self.values.finish(), self.valid.finish_nulls())))
    }
}
