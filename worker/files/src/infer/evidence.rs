//! What consecutive records of a text file show about its columns. Each batch is examined on its own, so that all threads can
//! share a file, and the results are merged in order.

use std::ops::Range;

use arrow::array::{Array, AsArray, StringArray};
use stevedore_decode::Padded;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::DecodedBatch;
use stevedore_decode::variant::scan::replace_surrogates;
use stevedore_types::file_format::{EncodingErrorMode, FileFormat};

use super::Depth;
use super::changes::{DeclaredTypes, without_plus_sign};
use super::json::Objects;
use super::text::FieldTypes;
use super::wider_types::WiderTypes;

#[derive(Clone)]
pub(super) struct Evidence {
    pub(super) objects: Objects,
    pub(super) declared: DeclaredTypes,
    pub(super) fields: Vec<FieldTypes>,
    /// Why the first bad record cannot be read.
    pub(super) unread: Option<String>,
    /// Only for schema evolution.
    pub(super) wider: Option<WiderTypes>,
    /// False for a CSV file without new fields, which is read only to widen the columns of a table.
    infers_fields: bool,
}

impl Evidence {
    pub(super) fn new(format: &FileFormat, case_sensitive: bool, depth: Depth<'_>) -> Self {
        let objects = Objects::new(format.null_if.clone(), case_sensitive);
        Self {
            objects: objects.bounded().with_times(depth.finds_times).with_format(format),
            declared: DeclaredTypes::default(),
            fields: Vec::new(),
            unread: None,
            wider: depth.table.cloned(),
            infers_fields: depth.finds_times || depth.table.is_none(),
        }
    }

    /// Examines some `rows` of a batch of raw records. `header` is empty for JSON.
    pub(super) fn examine(
        &mut self,
        batch: &DecodedBatch,
        rows: Range<usize>,
        header: &[String],
        format: &FileFormat,
    ) {
        self.unread = batch.errors.first().map(|error| format!("line {}: {}", error.line, error.message));
        let records = batch.batch.column(0).as_list::<i32>();
        let texts = records.values().as_string::<i32>();
        let offsets = &records.value_offsets()[rows.start..=rows.end];
        let records = offsets.windows(2).map(|ends| ends[0] as usize..ends[1] as usize);
        if format.kind.is_json() {
            return records
                .for_each(|record| self.add_json(record.filter_map(|index| text_at(texts, index)), format));
        }
        if let Some(wider) = &mut self.wider {
            let columns =
                header.iter().enumerate().filter_map(|(field, name)| Some((field, wider.index_of(name)?)));
            for (field, column) in Vec::from_iter(columns) {
                for text in records.clone().filter_map(|mut record| text_at(texts, record.nth(field)?)) {
                    wider.add_value(column, text, &self.objects);
                }
            }
        }
        if self.infers_fields {
            self.add_fields(texts, records, format);
        }
    }

    /// Takes the record, and then any declaration of its types.
    fn add_json<'t>(&mut self, mut texts: impl Iterator<Item = &'t str>, format: &FileFormat) {
        let record = texts.next().unwrap_or_default();
        let replaces = format.encoding_error_mode == EncodingErrorMode::Replace;
        let record = &*if replaces { replace_surrogates(record) } else { record.into() };
        if let Some(wider) = &mut self.wider {
            wider.add_record(record, &self.objects);
        }
        if let Some(declaration) = texts.next() {
            self.declared.add(declaration, self.wider.as_mut());
        }
        if let Err(reason) = self.objects.add(record) {
            self.unread.get_or_insert(reason);
        }
    }

    /// Takes one column at a time, whose values are alike, so that the CPU predicts their branches.
    fn add_fields(
        &mut self,
        texts: &StringArray,
        records: impl Iterator<Item = Range<usize>> + Clone,
        format: &FileFormat,
    ) {
        let (notation, nan) = (Notation::of(format), format.nan_display.as_str());
        let may_be_number = |marker: &str| marker.contains(|c: char| c.is_ascii_digit());
        let is_plain = !notation.has_amounts() && !notation.has_patterns() && !may_be_number(nan);
        let width = records.clone().map(|record| record.len()).max().unwrap_or(0);
        self.fields.resize_with(width, FieldTypes::default);
        let offsets = texts.value_offsets();
        for (position, field) in self.fields.iter_mut().enumerate() {
            let indexes = records.clone().filter_map(|mut record| record.nth(position));
            for index in indexes.filter(|index| texts.is_valid(*index)) {
                let padded =
                    Padded::new(texts.value_data(), offsets[index] as usize..offsets[index + 1] as usize);
                if !(is_plain && field.add_if_usual(padded)) {
                    field.add(without_plus_sign(texts.value(index), format), nan, &notation);
                }
            }
        }
    }

    /// Adds the evidence of the following records.
    pub(super) fn merge(&mut self, later: Self) {
        self.objects.merge(later.objects);
        self.declared.merge(later.declared);
        if self.fields.len() < later.fields.len() {
            self.fields.resize_with(later.fields.len(), FieldTypes::default);
        }
        self.fields.iter_mut().zip(later.fields).for_each(|(field, later)| field.merge(later));
        self.unread = self.unread.take().or(later.unread);
        if let Some((wider, later)) = self.wider.as_mut().zip(later.wider) {
            wider.merge(later);
        }
    }
}

fn text_at(texts: &StringArray, index: usize) -> Option<&str> {
    texts.is_valid(index).then(|| texts.value(index))
}
