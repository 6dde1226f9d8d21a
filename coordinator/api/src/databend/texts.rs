//! Encodes a page as JSON, with each value as the string that Databend's drivers expect.
//!
//! They silently misread other strings: `true` as false, and `1` in a `Decimal(10, 2)` as 0.01.

use std::ops::Range;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Fields, TimestampMicrosecondType};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use chrono::DateTime;
use serde_json::Value;
use stevedore_types::zones::Tz;
use stevedore_types::{Error, Result};

use super::types::{VARIANT, sent_columns};

/// Arrow's default formats for numbers, dates and binary values are what drivers expect.
const PLAIN: FormatOptions<'static> = FormatOptions::new();

/// Appends the value of a row.
type Writer<'a> = Box<dyn Fn(usize, &mut String) -> Result<()> + 'a>;

#[derive(Clone, Copy)]
pub(super) struct TextStyle {
    pub(super) timezone: Tz,
    /// Write `"NULL"` instead of JSON null.
    pub(super) null_as_text: bool,
}

impl TextStyle {
    /// Encodes the response `head` with the rows as its `data`.
    pub(super) fn encode(self, mut head: Value, fields: &Fields, batches: &[RecordBatch]) -> Result<Vec<u8>> {
        if let Some(head) = head.as_object_mut() {
            head.remove("data");
        }
        // Rows are written directly into the output, because a tree of JSON values would take many times their size.
        let mut body = head.to_string().into_bytes();
        body.pop();
        body.extend(b",\"data\":[");
        for batch in batches {
            self.write_rows(fields, batch, &mut body)?;
        }
        body.pop_if(|last| *last == b',');
        body.extend(b"]}");
        body.shrink_to_fit();
        Ok(body)
    }

    /// Writes each row followed by a comma.
    fn write_rows(self, fields: &Fields, batch: &RecordBatch, body: &mut Vec<u8>) -> Result<()> {
        let columns = sent_columns(fields, batch)?;
        let writers = columns.iter().map(|column| self.writer(column)).collect::<Result<Vec<_>>>()?;
        let mut text = String::new();
        for row in 0..batch.num_rows() {
            body.push(b'[');
            for ((field, column), write) in fields.iter().zip(&columns).zip(&writers) {
                let value = if column.is_null(row) {
                    self.null_as_text.then_some("NULL")
                } else {
                    text.clear();
                    write(row, &mut text).map_err(|e| e.context(format!("column '{}'", field.name())))?;
                    Some(text.as_str())
                };
                serde_json::to_writer(&mut *body, &value)
                    .map_err(|e| Error::internal(format!("encoding a page: {e}")))?;
                body.push(b',');
            }
            body.pop_if(|last| *last == b',');
            body.extend(b"],");
        }
        Ok(())
    }

    /// Returns the writer for non-NULL values.
    fn writer(self, array: &dyn Array) -> Result<Writer<'_>> {
        Ok(match array.data_type() {
            DataType::Boolean => {
                from_strings(|row| Ok(if array.as_boolean().value(row) { "1" } else { "0" }))
            }
            variant if *variant == VARIANT => {
                from_strings(|row| Ok(String::from_utf8_lossy(array.as_binary::<i64>().value(row))))
            }
            DataType::Timestamp(..) => from_strings(move |row| {
                self.time(array.as_primitive::<TimestampMicrosecondType>().value(row))
            }),
            DataType::FixedSizeList(_, size) => {
                let (item, size) = (self.inner_writer(array.as_fixed_size_list().values())?, *size as usize);
                Box::new(move |row, out| enclosed(['[', ']'], row * size..(row + 1) * size, out, &item))
            }
            DataType::List(_) => {
                let list = array.as_list::<i32>();
                let item = self.inner_writer(list.values())?;
                Box::new(move |row, out| enclosed(['[', ']'], span(list.value_offsets(), row), out, &item))
            }
            DataType::Map(..) => {
                let map = array.as_map();
                let (key, value) = (self.inner_writer(map.keys())?, self.inner_writer(map.values())?);
                Box::new(move |row, out| {
                    enclosed(['{', '}'], span(map.value_offsets(), row), out, |entry, out| {
                        key(entry, out)?;
                        out.push(':');
                        value(entry, out)
                    })
                })
            }
            DataType::Struct(_) => {
                let members = array.as_struct().columns().iter().map(|member| self.inner_writer(member));
                let members = members.collect::<Result<Vec<_>>>()?;
                Box::new(move |row, out| enclosed(['(', ')'], &members, out, |write, out| write(row, out)))
            }
            _ => {
                let formatter = ArrayFormatter::try_new(array, &PLAIN)?;
                Box::new(move |row, out| Ok(formatter.value(row).write(out)?))
            }
        })
    }

    /// Returns the writer for values inside an array, a map or a tuple.
    fn inner_writer(self, array: &dyn Array) -> Result<Writer<'_>> {
        let write = self.writer(array)?;
        let is_quoted = *array.data_type() == DataType::Utf8 || array.data_type().is_temporal();
        Ok(Box::new(move |row, out| {
            if array.is_null(row) {
                out.push_str("NULL");
            } else if is_quoted {
                let mut text = String::new();
                write(row, &mut text)?;
                // Drivers would keep the backslash of `\"`.
                out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\"\""), "\""]);
            } else {
                write(row, out)?;
            }
            Ok(())
        }))
    }

    fn time(self, micros: i64) -> Result<String> {
        let instant = DateTime::from_timestamp_micros(micros).ok_or_else(|| {
            Error::bad_data(format!("the timestamp of {micros} microseconds is out of range"))
        })?;
        let local = instant.with_timezone(&self.timezone).fixed_offset();
        Ok(local.format("%Y-%m-%d %H:%M:%S%.6f").to_string())
    }
}

fn from_strings<'a, T: AsRef<str>>(text: impl Fn(usize) -> Result<T> + 'a) -> Writer<'a> {
    Box::new(move |row, out| text(row).map(|text| out.push_str(text.as_ref())))
}

fn span(offsets: &[i32], row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}

fn enclosed<T>(
    [open, close]: [char; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut String,
    write: impl Fn(T, &mut String) -> Result<()>,
) -> Result<()> {
    out.push(open);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write(item, out)?;
    }
    out.push(close);
    Ok(())
}
