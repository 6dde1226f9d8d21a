//! Plans the reading of an ORC file: matches columns, selects stripes, and computes the ranges to fetch.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use bytes::Bytes;
use orc_rust::projection::ProjectionMask;
use orc_rust::reader::ChunkReader;
use orc_rust::schema::{ArrowSchemaOptions, RootDataType, TimestampPrecision};
use orc_rust::stripe::{Stripe, StripeMetadata};
use stevedore_types::error::{Error, Result};
use stevedore_types::sql_type::SqlType;

use super::ranges::{Fetched, Noted, WithFooter};
use super::stripe::StripeDecoder;
use super::tail::OrcMetadata;
use super::timezone::{WriterZone, split_zone};
use crate::arrow_border::schema_from_older;
use crate::binding::columns_for_old_hive;
use crate::columnar::{ColumnPlan, FileColumn, NANOSECONDS_AS, columns_in_sql, guarded, map_fields};
use crate::spec::DecodeSpec;

/// Stripes up to this size are fetched whole, because a second request would cost more.
const SMALL_STRIPE: u64 = 512 * 1024;
/// Ranges with gaps up to this size are merged into one request.
const JOIN_GAP: u64 = 64 * 1024;

/// A file that is ready for decoding. It is immutable, so it is cheap to share.
pub struct OrcFile {
    pub(super) metadata: OrcMetadata,
    pub(super) columns: ColumnPlan,
    /// The columns that are read.
    pub(super) root: RootDataType,
    /// The types that the library should decode them to.
    pub(super) raw: SchemaRef,
}

/// One stripe to decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StripeTask {
    /// The 0-based index within the file.
    pub stripe: usize,
    pub rows: u64,
    /// The 0-based number of its first row within the file.
    pub first_row: u64,
    /// The range to fetch first, or `None` if no column is read.
    pub first_range: Option<Range<u64>>,
    /// The size of the stripe in the file.
    pub input_bytes: u64,
}

/// Returns the name, type and nullability of each column of a file.
///
/// # Errors
/// A column has no SQL type; the error names it. Bad data if the schema is damaged.
pub fn file_schema(metadata: &OrcMetadata) -> Result<Vec<(String, SqlType, bool)>> {
    columns_in_sql(&columns(metadata)?)
}

impl OrcFile {
    /// Matches the columns of a spec to a file.
    ///
    /// # Errors
    /// The schema is damaged, or a requested column is missing (MISSING_FIELD_AS = ERROR), is ambiguous, has no SQL type, or
    /// cannot be cast to the requested type.
    pub fn open(metadata: OrcMetadata, spec: &DecodeSpec) -> Result<Self> {
        let whole = metadata.file.root_data_type();
        let mut columns = columns(&metadata)?;
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        let renamed = columns_for_old_hive(&names, spec);
        for (column, name) in columns.iter_mut().zip(renamed) {
            name.clone_into(&mut column.name);
        }
        let columns = ColumnPlan::new(columns, spec)?;
        let children = whole.children();
        let indexes = columns.read.iter().filter_map(|i| children.get(*i));
        let indexes: Vec<usize> = indexes.map(|child| child.data_type().column_index()).collect();
        let root = whole.project(&ProjectionMask::roots(whole, indexes));
        let read = columns.read.iter().map(|i| &columns.columns[*i]);
        let raw = read.map(|column| decoded_field(column.raw.as_ref().unwrap_or(&column.field)));
        let raw = Arc::new(Schema::new(raw.collect::<Vec<Field>>()));
        Ok(Self { metadata, columns, root, raw })
    }

    /// The schema of the output batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.columns.schema
    }

    pub fn columns(&self) -> &[FileColumn] {
        &self.columns.columns
    }

    /// The expected ratio of a stripe's decoded size to its stored size.
    pub fn growth(&self) -> u64 {
        if self.metadata.file.compression().is_some() { 8 } else { 4 }
    }

    /// Returns the stripes to decode: all of them, or those whose first byte is in `range`. Ranges that cover a file therefore
    /// cover each stripe exactly once.
    pub fn plan(&self, range: Option<Range<u64>>) -> Vec<StripeTask> {
        let mut tasks = Vec::new();
        let mut first_row = 0;
        let all = self.columns.read.len() == self.columns.columns.len();
        for (stripe, info) in self.metadata.file.stripe_metadatas().iter().enumerate() {
            let rows = info.number_of_rows();
            if range.as_ref().is_none_or(|range| range.contains(&info.offset())) {
                let whole = data_range(info);
                let small = all || whole.end - whole.start <= SMALL_STRIPE;
                let first = if small { whole } else { footer_range(info) };
                let first_range = (!self.columns.read.is_empty()).then_some(first);
                let input_bytes = info.index_length() + info.data_length() + info.footer_length();
                tasks.push(StripeTask { stripe, rows, first_row, first_range, input_bytes });
            }
            first_row += rows;
        }
        tasks
    }

    /// Returns the remaining ranges to fetch for a stripe, in file order and with neighbours merged. Often there are none.
    /// `first` holds the bytes of [`StripeTask::first_range`].
    ///
    /// # Errors
    /// The stripe's footer is damaged.
    pub fn streams(&self, task: &StripeTask, first: &Bytes) -> Result<Vec<Range<u64>>> {
        let info = self.info(task)?;
        let footer = footer_range(info);
        if task.first_range.as_ref() != Some(&footer) {
            return Ok(Vec::new());
        }
        let reader = Noted::new(self.metadata.file_size, footer, first.clone());
        self.stripe(task, &reader)?;
        let data = info.offset() + info.index_length()..info.footer_offset();
        let mut ranges = reader.streams();
        ranges.retain(|range| !range.is_empty() && range.start >= data.start);
        if ranges.iter().any(|range| range.end > data.end) {
            return Err(Error::bad_data(format!(
                "{} is damaged (a stream extends beyond its end)",
                part(task)
            )));
        }
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let close = next.start <= last.end.saturating_add(JOIN_GAP);
            if close {
                last.end = last.end.max(next.end);
            }
            close
        });
        Ok(ranges)
    }

    /// Decodes a stripe from the fetched ranges of [`StripeTask::first_range`] and [`OrcFile::streams`].
    ///
    /// # Errors
    /// A range is missing or short, or the stripe is damaged.
    pub fn decode_stripe(
        self: &Arc<Self>,
        task: &StripeTask,
        fetched: Vec<(Range<u64>, Bytes)>,
    ) -> Result<StripeDecoder> {
        let mut chunks = Vec::with_capacity(fetched.len());
        for (range, bytes) in fetched {
            if bytes.len() as u64 != range.end - range.start {
                return Err(Error::bad_data(format!(
                    "the file is truncated: requested bytes {} to {}, but got only {} bytes",
                    range.start,
                    range.end,
                    bytes.len()
                )));
            }
            chunks.push((range.start, bytes));
        }
        let info = self.info(task)?;
        let index = info.offset()..info.offset() + info.index_length();
        let reader = Fetched::new(self.metadata.file_size, chunks, index);
        StripeDecoder::new(self.clone(), task.clone(), reader)
    }

    /// Loads the streams of a stripe into the library's representation. The library does not apply the writer's zone.
    pub(super) fn stripe<R: ChunkReader>(
        &self,
        task: &StripeTask,
        reader: &R,
    ) -> Result<(Stripe, Option<WriterZone>)> {
        let info = self.info(task)?;
        let file = &self.metadata.file;
        guarded(
            || part(task),
            || {
                let start = info.footer_offset();
                let footer = reader.get_bytes(start, info.footer_length());
                let footer = footer.map_err(|error| damaged(task, &error))?;
                let (footer, zone) =
                    split_zone(&footer, file.compression()).map_err(|what| damaged(task, &what))?;
                let mut reader = WithFooter { reader, start, footer };
                let stripe = Stripe::new(&mut reader, file, &self.root, info)
                    .map_err(|error| damaged(task, &error))?;
                Ok((stripe, WriterZone::of(zone, self.metadata.is_of_java)))
            },
        )
    }

    fn info(&self, task: &StripeTask) -> Result<&StripeMetadata> {
        let info = self.metadata.file.stripe_metadatas().get(task.stripe);
        info.ok_or_else(|| Error::internal(format!("the ORC file has no stripe {}", task.stripe + 1)))
    }
}

pub(super) fn part(task: &StripeTask) -> String {
    format!("stripe {} of the ORC file", task.stripe + 1)
}

pub(super) fn damaged(task: &StripeTask, error: &dyn std::fmt::Display) -> Error {
    Error::bad_data(format!("{} is damaged: {error}", part(task)))
}

/// The byte range of a stripe, excluding its index.
fn data_range(info: &StripeMetadata) -> Range<u64> {
    info.offset() + info.index_length()..info.footer_offset() + info.footer_length()
}

fn footer_range(info: &StripeMetadata) -> Range<u64> {
    info.footer_offset()..info.footer_offset() + info.footer_length()
}

pub fn columns(metadata: &OrcMetadata) -> Result<Vec<FileColumn>> {
    let root = metadata.types_with_decimals.as_ref().unwrap_or(metadata.file.root_data_type());
    guarded(
        || "the schema of the ORC file".into(),
        || {
            let options = ArrowSchemaOptions::new().with_timestamp_precision(TimestampPrecision::Microsecond);
            let schema = schema_from_older(&root.create_arrow_schema_with_options(&HashMap::new(), options))?;
            let columns = schema
                .fields()
                .iter()
                .map(|field| FileColumn::settled(field.as_ref().clone()).with_hybrid(|_| metadata.is_hybrid));
            Ok(columns.collect())
        },
    )
}

/// Returns the field that the library should decode to. Timestamps become decimal nanoseconds, because the library fails on
/// values that are not whole microseconds or that overflow 64-bit nanoseconds.
fn decoded_field(field: &Field) -> Field {
    let walk = |field: &FieldRef| Arc::new(decoded_field(field));
    let data_type = match field.data_type() {
        DataType::Timestamp(..) => NANOSECONDS_AS,
        DataType::Union(fields, mode) => {
            DataType::Union(fields.iter().map(|(id, field)| (id, walk(field))).collect(), *mode)
        }
        other => map_fields(other, walk).unwrap_or_else(|| other.clone()),
    };
    field.clone().with_data_type(data_type)
}
