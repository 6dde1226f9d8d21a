//! Matches the requested columns to a file, and decodes groups of blocks into batches.

use std::io::Read;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::{DataType, Field, FieldRef, Metadata, Schema, SchemaRef};
use arrow_avro::reader::{Reader, ReaderBuilder};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::{EXTENSION_NAME, SqlType};

use super::blocks::BlockGroup;
use super::codec::BlockCodec;
use super::conversion::Conversion;
use super::header::{AvroHeader, write_long};
use super::schema::{MAX_RECURSION, PlainSchema, UUID_MARK, plain};
use crate::cast::{UUID_EXTENSION, WIDE_DECIMAL_SCALE};
use crate::changes::columnar::flatten_columns;
use crate::columnar::{ColumnPlan, FileColumn, HeldRows, columns_in_sql, guarded};
use crate::spec::{DecodeSpec, DecodedBatch};

/// The maximum record count that an empty block may declare.
const MAX_EMPTY_RECORDS: usize = 1 << 24;
/// The maximum memory that NULLs of fixed types may use in one group.
const MAX_FIXED: u64 = 8 << 30;
/// The same limit for unreasonably large fixed types, where a few records are enough to exhaust memory.
const MAX_LARGE_FIXED: u64 = 256 << 20;
const LARGE_FIXED: u64 = 4096;
/// The sync marker for the header and block that we generate. Its value is arbitrary.
const SYNC: [u8; 16] = [0x5e; 16];

/// A file that is ready for decoding. It is immutable, so it is cheap to share.
pub struct AvroFile {
    columns: ColumnPlan,
    codec: BlockCodec,
    max_block_bytes: usize,
    largest_fixed: u64,
    is_recursive: bool,
    /// A generated header that presents the records to the library as an uncompressed file.
    header: Vec<u8>,
    /// The columns for the library to decode, or `None` for all.
    projection: Option<Vec<usize>>,
}

/// Returns the name, type and nullability of each column of a file.
///
/// # Errors
/// A column has no SQL type; the error names it. Bad data if the schema is invalid.
pub fn file_schema(header: &AvroHeader, format: &FileFormat) -> Result<Vec<(String, SqlType, bool)>> {
    columns_in_sql(&declared_columns(header, format)?)
}

pub fn declared_columns(header: &AvroHeader, format: &FileFormat) -> Result<Vec<FileColumn>> {
    let schema = plain(&header.schema, format)?;
    let mut columns = columns(&library_header(&schema), header)?;
    flatten_columns(&mut columns, &header.schema, format)?;
    Ok(columns)
}

impl AvroFile {
    /// Matches the columns of a spec to a file.
    ///
    /// # Errors
    /// The schema is invalid, or a requested column is missing (MISSING_FIELD_AS = ERROR), is ambiguous, has no SQL type, or
    /// cannot be cast to the requested type.
    pub fn open(header: &AvroHeader, spec: &DecodeSpec) -> Result<Self> {
        let schema = plain(&header.schema, &spec.format)?;
        let own = library_header(&schema);
        let columns = ColumnPlan::with_avro_schema(columns(&own, header)?, &header.schema, spec)?;
        let all = columns.has_changes() || columns.read.len() == columns.columns.len();
        let projection = (!all && !columns.read.is_empty()).then(|| columns.read.clone());
        Ok(Self {
            columns,
            codec: header.codec,
            max_block_bytes: spec.max_block_bytes,
            largest_fixed: schema.largest_fixed,
            is_recursive: schema.is_recursive,
            header: own,
            projection,
        })
    }

    /// The schema of the output batches.
    pub fn schema(&self) -> &SchemaRef {
        &self.columns.schema
    }

    pub fn columns(&self) -> &[FileColumn] {
        &self.columns.columns
    }

    /// The expected ratio of a group's decoded size to its stored size.
    pub fn growth(&self) -> u64 {
        match self.codec {
            BlockCodec::Null => 3,
            _ => 10,
        }
    }

    /// Decodes a group of blocks.
    pub fn decode(self: &Arc<Self>, group: BlockGroup) -> GroupDecoder {
        let rows = HeldRows::new(group.first_row, group.rows, group.input_bytes);
        GroupDecoder { file: self.clone(), group, rows }
    }

    /// Reads the needed columns of all records in a group.
    fn records(&self, group: &BlockGroup) -> Result<RecordBatch> {
        let rows = usize::try_from(group.rows).map_err(|_| Error::bad_data("too many records in a block"))?;
        let mut data = Vec::new();
        for (number, records, stored) in &group.blocks {
            let start = data.len();
            if self.columns.read.is_empty() {
                continue;
            }
            let decompress = || Ok(self.codec.decompress(stored, self.max_block_bytes, &mut data));
            guarded(|| block(*number), decompress)?
                .map_err(|error| error.context(format!("{} cannot be decompressed", block(*number))))?;
            if data.len() == start && *records > MAX_EMPTY_RECORDS {
                return Err(Error::bad_data(format!(
                    "{} is damaged (it claims {records} records but is empty)",
                    block(*number)
                )));
            }
        }
        let most = if self.largest_fixed > LARGE_FIXED { MAX_LARGE_FIXED } else { MAX_FIXED };
        if self.largest_fixed.saturating_mul(data.len() as u64) > most {
            return Err(Error::exhausted(format!(
                "the Avro file has values of {} bytes, too large for blocks of {} bytes",
                self.largest_fixed,
                data.len()
            )));
        }
        if data.is_empty() && self.columns.has_changes() {
            return Err(Error::bad_data(format!("{} is damaged (its events are empty)", blocks(group))));
        }
        let read = self.columns.read.iter().map(|column| &self.columns.columns[*column]);
        if data.is_empty() {
            // The records contain only NULLs, or no column is needed.
            let (fields, nulls): (Vec<Field>, Vec<ArrayRef>) = read
                .map(|column| {
                    let ty = column.raw.as_ref().unwrap_or(&column.field).data_type().clone();
                    (Field::new(&column.name, ty.clone(), true), new_null_array(&ty, rows))
                })
                .unzip();
            let options = RecordBatchOptions::new().with_row_count(Some(rows));
            return RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), nulls, &options)
                .map_err(|error| Error::internal(error.to_string()));
        }
        let parts = || blocks(group);
        guarded(parts, || {
            let damaged = |error: &dyn std::fmt::Display| {
                Error::bad_data(match self.is_recursive {
                    true => format!(
                        "{} has a recursive record of more than {MAX_RECURSION} levels, or is damaged",
                        parts()
                    ),
                    false => format!("{} is damaged: {error}", parts()),
                })
            };
            let mut before = Vec::with_capacity(20);
            // Declare more records than there are. The library never terminates if it has bytes left but no records.
            write_long(i64::MAX, &mut before);
            write_long(data.len() as i64, &mut before);
            let input = self.header.as_slice().chain(&before[..]).chain(&data[..]).chain(&SYNC[..]);
            // In a column that it skips, the library would not notice a value that is nested too deeply.
            let projection = self.projection.clone().filter(|_| !self.is_recursive);
            let mut reader = reader(input, rows, projection)?;
            let batch = reader.next().transpose().map_err(|error| damaged(&error))?;
            let batch = batch.filter(|batch| batch.num_rows() == rows);
            let batch = batch.ok_or_else(|| damaged(&"it has fewer records than it claims"))?;
            match reader.next() {
                None if self.is_recursive => {
                    batch.project(&self.columns.read).map_err(|error| damaged(&error))
                }
                None => Ok(batch),
                Some(_) => Err(damaged(&"unexpected bytes after its records")),
            }
        })
    }
}

/// Builds the header of an uncompressed file with this schema.
fn library_header(schema: &PlainSchema) -> Vec<u8> {
    let mut header = b"Obj\x01".to_vec();
    let text = schema.json.to_string();
    write_long(1, &mut header);
    for bytes in [b"avro.schema".as_slice(), text.as_bytes()] {
        write_long(bytes.len() as i64, &mut header);
        header.extend_from_slice(bytes);
    }
    write_long(0, &mut header);
    header.extend_from_slice(&SYNC);
    header
}

fn reader<R: std::io::BufRead>(input: R, rows: usize, projection: Option<Vec<usize>>) -> Result<Reader<R>> {
    let mut builder = ReaderBuilder::new().with_batch_size(rows);
    if let Some(projection) = projection {
        builder = builder.with_projection(projection);
    }
    builder
        .build(input)
        .map_err(|error| Error::bad_data(format!("the schema of the Avro file cannot be used: {error}")))
}

fn columns(own: &[u8], header: &AvroHeader) -> Result<Vec<FileColumn>> {
    let schema = guarded(|| "the schema of the Avro file".into(), || Ok(reader(own, 1, None)?.schema()))?;
    let is_hybrid = header.calendars.is_hybrid;
    let column = |field| FileColumn::settled(with_markers(field)).with_hybrid(|_| is_hybrid);
    Ok(schema.fields().iter().map(|field| column(field.as_ref())).collect())
}

/// Marks UUIDs with their Arrow extension, wide decimals with their scale and other types with their conversion, at any depth.
fn with_markers(field: &Field) -> Field {
    let walk = |field: &FieldRef| Arc::new(with_markers(field));
    let data_type = match field.data_type() {
        DataType::List(item) => DataType::List(walk(item)),
        DataType::Map(entries, sorted) => DataType::Map(walk(entries), *sorted),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(walk).collect()),
        DataType::Union(fields, mode) => {
            DataType::Union(fields.iter().map(|(id, field)| (id, walk(field))).collect(), *mode)
        }
        other => other.clone(),
    };
    let marked = field.metadata().contains_key(UUID_MARK);
    let extension = marked.then(|| (EXTENSION_NAME.to_owned(), UUID_EXTENSION.to_owned()));
    let scale =
        field.metadata().get(WIDE_DECIMAL_SCALE).map(|scale| (WIDE_DECIMAL_SCALE.to_owned(), scale.clone()));
    let conversion = Conversion::from_field(field).map(|found| (found.attribute().to_owned(), String::new()));
    // Drop the library's own metadata, which nothing uses.
    Field::new(field.name(), data_type, field.is_nullable())
        .with_metadata(extension.into_iter().chain(scale).chain(conversion).collect::<Metadata>())
}

/// Yields the batches of a group of blocks, in order. Stops after an error.
pub struct GroupDecoder {
    file: Arc<AvroFile>,
    group: BlockGroup,
    rows: HeldRows,
}

impl Iterator for GroupDecoder {
    type Item = Result<DecodedBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        let Self { file, group, rows } = self;
        let parts = blocks(group);
        let read = || {
            let records = file.records(group)?;
            group.blocks.clear();
            Ok(records)
        };
        rows.next(&file.columns, || parts.clone(), read, |_, _, rows| rows)
    }
}

fn block(number: u64) -> String {
    format!("block {number} of the Avro file")
}

fn blocks(group: &BlockGroup) -> String {
    match (group.blocks.first(), group.blocks.last()) {
        (Some((first, ..)), Some((last, ..))) if first != last => {
            format!("one of the blocks {first} to {last} of the Avro file")
        }
        (Some((first, ..)), _) => block(*first),
        _ => "a block of the Avro file".to_owned(),
    }
}
