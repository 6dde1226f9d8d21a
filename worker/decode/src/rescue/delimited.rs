//! Rescues the fields of CSV, TSV, fixed-width and Excel records, as strings.

use std::collections::HashSet;
use std::fmt::Write;

use stevedore_types::sql_type::SqlType;

use super::nested::has_tuple;
use super::{RescueWriter, key_of};
use crate::cells::{Cell, Cells};
use crate::columns::{Builder, Marks};
use crate::csv::cells::CsvCells;
use crate::spec::DecodeSpec;
use crate::variant::push_escaped;

/// What becomes of each field of a file.
#[derive(Debug)]
pub(crate) struct RescuedFields {
    /// By position, the key and the type of the column that takes the field.
    fields: Vec<(String, Option<SqlType>)>,
    keys: HashSet<String>,
    /// The bytes that the keys of `fields` can add to each row. 0 if all of them are loaded whole.
    pub(crate) key_bytes: usize,
}

impl RescuedFields {
    /// `positions` has the field of each column.
    pub(crate) fn new(names: &[String], positions: &[Option<usize>], spec: &DecodeSpec) -> Self {
        let mut fields: Vec<_> = names.iter().map(|name| (key_of(name), None)).collect();
        for (position, column) in positions.iter().zip(&spec.columns) {
            if let Some((_, ty)) = position.and_then(|position| fields.get_mut(position)) {
                *ty = Some(column.ty.clone().unwrap_or(SqlType::String));
            }
        }
        let rescued = fields.iter().filter(|(_, ty)| ty.as_ref().is_none_or(has_tuple));
        Self {
            key_bytes: rescued.map(|(key, _)| key.len()).sum(),
            keys: names.iter().cloned().collect(),
            fields,
        }
    }

    /// Treats a field as loaded.
    pub(crate) fn exclude(&mut self, position: usize) {
        if let Some((_, ty)) = self.fields.get_mut(position) {
            *ty = Some(SqlType::String);
        }
    }

    /// Appends the objects of a run of records.
    pub(crate) fn append(
        &self,
        spec: &DecodeSpec,
        cells: &CsvCells<'_>,
        builder: &mut dyn Builder,
        marks: &mut Marks<'_>,
    ) {
        if self.key_bytes == 0 && !cells.tokens.has_unread_fields {
            return (0..cells.rows()).for_each(|_| builder.push_null());
        }
        let mut writer = RescueWriter::new(spec);
        let (mut scratch, mut key, mut string) = (Vec::new(), String::new(), String::new());
        for row in 0..cells.rows() {
            writer.append(row, builder, marks, |out| {
                cells.for_each_field(row, |position, field| {
                    let ty = self.fields.get(position).and_then(|(_, ty)| ty.as_ref());
                    if !field.is_empty()
                        && ty.is_none_or(has_tuple)
                        && let Cell::Text(text) = cells.resolve(field, &mut scratch)
                    {
                        out.member(self.key(position, &mut key).as_bytes(), |out| match ty {
                            Some(ty) => out.remainder_of_text(text, false, ty),
                            None => out.json.extend_from_slice(json_string(text, &mut string)),
                        });
                    }
                });
            });
        }
    }

    /// Fields beyond the header are named like those of a file without one.
    fn key<'k>(&'k self, position: usize, buffer: &'k mut String) -> &'k str {
        if let Some((key, _)) = self.fields.get(position) {
            return key;
        }
        buffer.clear();
        let _ = write!(buffer, "c{}", position + 1);
        while self.keys.contains(buffer) {
            buffer.push_str("_2");
        }
        buffer
    }
}

/// Invalid UTF-8 stays invalid, so that the column rejects the row.
fn json_string<'s>(text: &[u8], buffer: &'s mut String) -> &'s [u8] {
    let Ok(text) = std::str::from_utf8(text) else { return b"\"\xff\"" };
    buffer.clear();
    push_escaped(text, buffer);
    buffer.as_bytes()
}
