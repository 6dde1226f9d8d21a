//! Computes the fields that CHANGE_FORMAT adds to the CSV records of AWS DMS. For binding, they follow those of the header.

use stevedore_types::file_format::FileFormat;
use stevedore_types::{Error, Result};

use super::check_field_name;
use super::dms::Envelope;
use crate::batches::BatchAssembler;
use crate::cells::{Cell, Cells};
use crate::columns::{Builder, Marks};
use crate::csv::cells::CsvCells;
use crate::fault::Fault;
use crate::spec::{ColumnSource, DecodeSpec};

/// The positions of the header's fields that are not part of the source row.
///
/// # Errors
/// Bad data if it is not the header of a change file.
pub fn envelope_positions(header: &[String], format: &FileFormat) -> Result<Vec<usize>> {
    Ok(ChangeLayout::new(header, format)?.envelope_positions().collect())
}

#[derive(Debug)]
pub(crate) struct ChangeLayout {
    envelope: Envelope,
    header_width: usize,
    /// For each requested column, its index in [`super::FIELDS`].
    fields: Vec<Option<usize>>,
}

/// For each record of a run, the values of [`super::FIELDS`] as JSON. The buffers are reused.
#[derive(Default)]
pub(crate) struct ChangeValues(Vec<[String; 3]>);

impl ChangeLayout {
    pub(crate) fn new(header: &[String], format: &FileFormat) -> Result<Self> {
        header.iter().try_for_each(|name| check_field_name(name)).map_err(Error::bad_data)?;
        let names: Vec<&str> = header.iter().map(String::as_str).collect();
        Ok(Self {
            envelope: Envelope::locate(&names, format)?,
            header_width: header.len(),
            fields: Vec::new(),
        })
    }

    pub(crate) fn envelope_positions(&self) -> impl Iterator<Item = usize> {
        self.envelope.positions().into_iter().flatten()
    }

    /// The positions of `_sequence` and `_deleted`, if no column takes them. `_resync` is optional.
    pub(crate) fn unread_fields(&self, positions: &[Option<usize>]) -> Vec<usize> {
        (self.header_width..self.header_width + 2)
            .filter(|position| !positions.contains(&Some(*position)))
            .collect()
    }

    /// Takes over the columns that are bound to the added fields, which records do not have.
    pub(crate) fn take_columns(&mut self, positions: &mut [Option<usize>], spec: &DecodeSpec) {
        for (position, column) in positions.iter_mut().zip(&spec.columns) {
            let is_named = matches!(column.source, ColumnSource::Name(_));
            let added = position.take_if(|position| is_named && *position >= self.header_width);
            self.fields.push(added.map(|position| position - self.header_width));
        }
    }

    /// The index in [`super::FIELDS`] of what the n-th column takes.
    pub(crate) fn field_of_column(&self, column: usize) -> Option<usize> {
        *self.fields.get(column)?
    }

    /// Computes the values for a run of records, and rejects those that cannot be ordered.
    pub(crate) fn read(
        &self,
        records: &CsvCells<'_>,
        values: &mut ChangeValues,
        batches: &mut BatchAssembler<'_>,
    ) {
        let columns =
            self.envelope.positions().map(|position| Some(CsvCells { position: position?, ..*records }));
        let mut buffers: [Vec<u8>; 3] = Default::default();
        values.0.resize_with(records.rows(), Default::default);
        for (row, added) in values.0.iter_mut().enumerate() {
            let mut texts = [""; 3];
            for ((text, cells), buffer) in texts.iter_mut().zip(&columns).zip(&mut buffers) {
                if let Some(cells) = cells
                    && let Cell::Text(bytes) | Cell::Bad(bytes, _) = cells.text(row, buffer)
                {
                    *text = std::str::from_utf8(bytes).unwrap_or("\u{fffd}");
                }
            }
            if let Err(reason) = self.write_values(texts, added) {
                added.iter_mut().for_each(String::clear);
                batches.reject(row, || Fault::malformed(reason));
            }
        }
    }

    /// An empty value is NULL.
    fn write_values(&self, texts: [&str; 3], added: &mut [String; 3]) -> Result<(), String> {
        added.iter_mut().for_each(String::clear);
        let [sequence, deleted, resync] = added;
        sequence.push('"');
        let is_delete = self.envelope.read(texts, sequence)?;
        sequence.push('"');
        deleted.push_str(if is_delete { "true" } else { "false" });
        if let Some(start) = self.envelope.resync(texts) {
            resync.extend(["\"", start, "\""]);
        }
        Ok(())
    }
}

impl ChangeValues {
    /// Appends the n-th of [`super::FIELDS`].
    pub(crate) fn append(&self, field: usize, builder: &mut dyn Builder, marks: &mut Marks<'_>) {
        for (row, added) in self.0.iter().enumerate() {
            let value = &added[field];
            if value.is_empty() {
                builder.push_null();
                marks.null(row);
            } else if let Err(reason) = builder.push_json(value.as_bytes()) {
                marks.bad(row, value.trim_matches('"').as_bytes(), reason);
            }
        }
    }
}
