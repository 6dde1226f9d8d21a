//! Infers the columns of a text file from its first records. Each member of an archive is sampled like a file.

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use futures::TryStreamExt;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::{DecodeSpec, DecodedBatch, Member};
use stevedore_decode::variant::scan::replace_surrogates;
use stevedore_proto::v1::FileTask;
use stevedore_storage::Store;
use stevedore_types::file_format::{EncodingErrorMode, FileFormat, FormatKind};
use stevedore_types::{Error, ErrorKind, Result};

use super::changes::{DeclaredTypes, without_plus_sign};
use super::text::{self, FieldTypes, Matching};
use super::wider_types::WiderTypes;
use super::{BATCH_RECORDS, Depth, FileSample, field_strings, json};
use crate::read::{WorkerResources, is_fault_of_file, read_file};

/// The maximum number of members sampled per archive.
const MAX_MEMBERS: usize = 1000;

/// Whether one line is skipped. It then provides the column names, unless it is empty.
fn skips_one_line(format: &FileFormat) -> bool {
    format.is_positional() && format.skip_header == 1
}

/// The records seen so far in one file or member.
struct Sampler<'a> {
    format: &'a FileFormat,
    case_sensitive: bool,
    member: Option<Member>,
    objects: json::Objects,
    declared: DeclaredTypes,
    names: Vec<String>,
    fields: Vec<FieldTypes>,
    records: usize,
    is_at_header: bool,
    /// Why the first bad record cannot be read.
    unread: Option<String>,
    /// Only for schema evolution.
    wider: Option<WiderTypes>,
    /// Schema evolution adds CSV columns as VARCHAR, unless the table is strict.
    infers_fields: bool,
}

impl<'a> Sampler<'a> {
    fn new(format: &'a FileFormat, case_sensitive: bool, depth: Depth<'_>, member: Option<Member>) -> Self {
        let objects = json::Objects::new(format.null_if.clone(), case_sensitive);
        Self {
            format,
            case_sensitive,
            member,
            objects: objects.bounded().with_times(depth.finds_times).with_format(format),
            declared: DeclaredTypes::default(),
            names: Vec::new(),
            fields: Vec::new(),
            records: 0,
            is_at_header: !format.kind.is_json() && (format.parse_header || skips_one_line(format)),
            unread: None,
            wider: depth.table.cloned(),
            infers_fields: depth.finds_times,
        }
    }

    fn add(&mut self, batch: &DecodedBatch, max_records: usize) {
        let (format, notation) = (self.format, Notation::of(self.format));
        if self.unread.is_none() {
            self.unread = batch.errors.first().map(|error| format!("line {}: {}", error.line, error.message));
        }
        let mut indexes: Vec<Option<usize>> = Vec::new();
        for record in batch.batch.column(0).as_list::<i32>().iter().flatten() {
            if std::mem::take(&mut self.is_at_header)
                && (!skips_one_line(format) || batch.lines.first() == Some(&1))
            {
                self.names = field_strings(record);
                continue;
            }
            if self.records == max_records {
                return;
            }
            self.records += 1;
            let texts = record.as_string::<i32>();
            if format.kind.is_json() {
                let record = texts.iter().flatten().next().unwrap_or_default();
                let replaces = format.encoding_error_mode == EncodingErrorMode::Replace;
                let record = &*if replaces { replace_surrogates(record) } else { record.into() };
                if let Some(wider) = &mut self.wider {
                    wider.add_record(record, &self.objects);
                }
                if let Some(declaration) = texts.iter().flatten().nth(1) {
                    self.declared.add(declaration, self.wider.as_mut());
                }
                if let Err(reason) = self.objects.add(record) {
                    self.unread.get_or_insert(reason);
                }
                continue;
            }
            if let Some(wider) = &mut self.wider {
                if indexes.is_empty() {
                    indexes = self.names.iter().map(|name| wider.index_of(name)).collect();
                }
                for (index, text) in indexes.iter().zip(texts).filter_map(|(index, text)| index.zip(text)) {
                    wider.add_value(index, text, &self.objects);
                }
                if !self.infers_fields {
                    continue;
                }
            }
            if self.fields.len() < texts.len() {
                self.fields.resize_with(texts.len(), FieldTypes::default);
            }
            for (field, text) in self.fields.iter_mut().zip(texts) {
                if let Some(text) = text {
                    field.add(without_plus_sign(text, format), &format.nan_display, notation);
                }
            }
        }
    }

    fn finish(mut self) -> Result<FileSample> {
        // A record with more fields than the header is malformed, and adds no column.
        if self.format.parse_header && !self.names.is_empty() {
            self.fields.truncate(self.names.len());
        }
        let matching = match self.format.is_positional() {
            true => Matching::ByPosition,
            false => Matching::ByName { case_sensitive: self.case_sensitive },
        };
        let mut columns = match self.format.kind.is_json() {
            true => self.objects.finish()?,
            false => text::columns(&self.names, &self.fields, matching),
        };
        if self.format.change_format.is_some() {
            self.declared.apply(self.format, &self.names, &mut columns)?;
        }
        let member = self.member.map(|member| member.label.to_string());
        match self.unread {
            Some(reason) if columns.is_empty() => {
                let error = Error::bad_data(format!("no record can be read; {reason}"));
                Err(member.into_iter().fold(error, Error::context))
            }
            _ => Ok(FileSample {
                columns,
                records: self.records,
                member,
                wider: self.wider.map_or_else(Vec::new, WiderTypes::finish),
            }),
        }
    }
}

/// The member of an archive, or one of several sheets, that a batch comes from.
pub(super) fn member_of(batch: &DecodedBatch, format: &FileFormat) -> Option<Member> {
    batch.member().filter(|_| format.kind != FormatKind::Xlsx || !format.sheet_pattern.is_empty())
}

/// Returns one sample for a file, or one for each of the first members of an archive.
pub(super) async fn text_columns(
    task: &FileTask,
    store: &Store,
    format: &FileFormat,
    case_sensitive: bool,
    depth: Depth<'_>,
    resources: &WorkerResources,
) -> Result<Vec<FileSample>> {
    let mut spec = DecodeSpec::new(format.clone(), Vec::new());
    if skips_one_line(format) {
        (spec.format.skip_header, spec.format.parse_header) = (0, true);
    }
    (spec.raw_records, spec.records_per_member) = (true, Some(depth.records));
    spec.detects_utf8 = depth.table.is_some_and(|table| table.is_strict);
    spec.batch_rows = depth.records.saturating_add(1).min(BATCH_RECORDS);
    let mut batches = read_file(task.clone(), store.clone(), Arc::new(spec), resources.clone());
    let (mut samples, mut sampler) = (Vec::new(), Sampler::new(format, case_sensitive, depth, None));
    // Dropping the stream stops the read.
    while samples.len() < MAX_MEMBERS && (sampler.records < depth.records || sampler.member.is_some()) {
        let batch = match batches.try_next().await {
            Ok(Some(batch)) => batch,
            // The load needs the columns of the records before the damage, and reports it.
            Err(error)
                if depth.table.is_some()
                    && is_fault_of_file(&error)
                    && error.kind() != ErrorKind::Unsupported =>
            {
                break;
            }
            // Damage beyond a full sample is left to the load.
            Err(error) if sampler.records < depth.records || !is_fault_of_file(&error) => return Err(error),
            _ => break,
        };
        let member = member_of(&batch, format);
        if member.is_some() && member != sampler.member {
            let previous =
                std::mem::replace(&mut sampler, Sampler::new(format, case_sensitive, depth, member));
            if previous.member.is_some() {
                samples.push(previous.finish()?);
            }
        }
        sampler.add(&batch, depth.records);
    }
    samples.push(sampler.finish()?);
    Ok(samples)
}
