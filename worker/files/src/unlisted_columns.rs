//! Stores the lineage and source columns of a data file where no other engine sees them.
//!
//! Some engines reject a column whose field id is not in the table, and others one without an id. So these columns' chunks end
//! each row group, but the footer does not list them: to other readers they are padding. A key-value entry has a second footer
//! with only these columns, which [`restore`] merges into the first.
//!
//! Data files have no page indexes, so there are none to adjust.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use parquet::basic::ColumnOrder;
use parquet::errors::{ParquetError, Result};
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::{
    ColumnChunkMetaData, FileMetaData, KeyValue, ParquetMetaData, ParquetMetaDataReader,
    ParquetMetaDataWriter, RowGroupMetaData,
};
use parquet::schema::types::{SchemaDescPtr, SchemaDescriptor, Type, TypePtr};
use stevedore_iceberg::row_lineage::is_reserved;
use stevedore_types::Error;

/// Its value is Parquet's `FileMetaData` structure, in Base64.
const FOOTER_KEY: &str = "stevedore.unlisted-columns";
/// Starts the `created_by` of data files.
pub(crate) const WRITER: &str = "stevedore version ";

/// Moves the last columns of a footer, as far as they have reserved field ids, into the key-value entry.
pub(crate) fn unlist(footer: ParquetMetaData) -> Result<ParquetMetaData> {
    let file = footer.file_metadata().clone();
    let fields = file.schema().get_fields();
    let count = fields.iter().rev().take_while(|field| is_reserved_column(field)).count();
    if count == 0 {
        return Ok(footer);
    }
    let (listed, unlisted) = fields.split_at(fields.len() - count);
    let (listed, unlisted) = (schema_of(&file, listed.to_vec()), schema_of(&file, unlisted.to_vec()));
    let (mut listed_groups, mut unlisted_groups) = (Vec::new(), Vec::new());
    for group in footer.row_groups() {
        let (first, last) = group.columns().split_at(listed.num_columns());
        let last = last.iter().map(|chunk| chunk.clone().into_builder().clear_statistics().build());
        listed_groups.push(with_chunks(group, &listed, first.to_vec())?);
        unlisted_groups.push(with_chunks(group, &unlisted, last.collect::<Result<_>>()?)?);
    }
    let second = FileMetaData::new(file.version(), file.num_rows(), None, None, unlisted, None);
    let value = encode(&ParquetMetaData::new(second, unlisted_groups))?;
    Ok(ParquetMetaData::new(with_schema(&file, listed, Some(value)), listed_groups))
}

/// Returns the footer with its unlisted columns, if it has any.
///
/// # Errors
/// If their description is corrupt.
pub fn restore(footer: ParquetMetaData) -> Result<ParquetMetaData> {
    let file = footer.file_metadata();
    let entry = file.key_value_metadata().into_iter().flatten().find(|entry| entry.key == FOOTER_KEY);
    // Another tool may copy the entry when it rewrites a file, but it cannot copy the chunks.
    let is_ours = file.created_by().is_some_and(|writer| writer.starts_with(WRITER));
    let Some(entry) = entry.filter(|_| is_ours) else { return Ok(footer) };
    let second = entry.value.as_deref().and_then(decode).filter(|second| continues(&footer, second));
    let second = second.ok_or_else(|| {
        let error = Error::bad_data(format!("the Parquet footer entry {FOOTER_KEY} is corrupt"));
        ParquetError::External(Box::new(error))
    })?;
    let fields = [file.schema().get_fields(), second.file_metadata().schema().get_fields()].concat();
    let schema = schema_of(file, fields);
    let groups = footer.row_groups().iter().zip(second.row_groups());
    let groups =
        groups.map(|(first, last)| with_chunks(first, &schema, [first.columns(), last.columns()].concat()));
    let groups = groups.collect::<Result<_>>()?;
    Ok(ParquetMetaData::new(with_schema(file, schema, None), groups))
}

fn encode(footer: &ParquetMetaData) -> Result<String> {
    let mut bytes = Vec::new();
    ParquetMetaDataWriter::new(&mut bytes, footer).finish()?;
    Ok(STANDARD_NO_PAD.encode(&bytes[..bytes.len() - FOOTER_SIZE]))
}

fn decode(value: &str) -> Option<ParquetMetaData> {
    ParquetMetaDataReader::decode_metadata(&STANDARD_NO_PAD.decode(value).ok()?).ok()
}

/// Whether `second` has only reserved columns, for the same row groups.
fn continues(first: &ParquetMetaData, second: &ParquetMetaData) -> bool {
    let rows = RowGroupMetaData::num_rows;
    second.file_metadata().schema().get_fields().iter().all(is_reserved_column)
        && first.row_groups().iter().map(rows).eq(second.row_groups().iter().map(rows))
}

fn is_reserved_column(field: &TypePtr) -> bool {
    let info = field.get_basic_info();
    field.is_primitive() && info.has_id() && is_reserved(info.id())
}

fn schema_of(file: &FileMetaData, fields: Vec<TypePtr>) -> SchemaDescPtr {
    let basic_info = file.schema().get_basic_info().clone();
    Arc::new(SchemaDescriptor::new(Arc::new(Type::GroupType { basic_info, fields })))
}

/// `unlisted` replaces the value of the key-value entry.
fn with_schema(file: &FileMetaData, schema: SchemaDescPtr, unlisted: Option<String>) -> FileMetaData {
    let others = file.key_value_metadata().into_iter().flatten().filter(|entry| entry.key != FOOTER_KEY);
    let entries = others.cloned().chain(unlisted.map(|value| KeyValue::new(FOOTER_KEY.to_owned(), value)));
    let mut orders = file.column_orders().cloned();
    orders.iter_mut().for_each(|orders| orders.resize(schema.num_columns(), ColumnOrder::UNDEFINED));
    let writer = file.created_by().map(str::to_owned);
    FileMetaData::new(file.version(), file.num_rows(), writer, Some(entries.collect()), schema, orders)
}

/// The row group keeps its offset, and its sizes count only these chunks. Readers assign it to a split by both.
fn with_chunks(
    group: &RowGroupMetaData,
    schema: &SchemaDescPtr,
    chunks: Vec<ColumnChunkMetaData>,
) -> Result<RowGroupMetaData> {
    let mut builder = RowGroupMetaData::builder(Arc::clone(schema))
        .set_num_rows(group.num_rows())
        .set_total_byte_size(
            chunks.iter().map(ColumnChunkMetaData::uncompressed_size).fold(0, i64::saturating_add),
        )
        .set_column_metadata(chunks);
    if let Some((ordinal, offset)) = group.ordinal().zip(group.file_offset()) {
        builder = builder.set_ordinal(ordinal).set_file_offset(offset);
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use parquet::schema::parser::parse_message_type;

    use super::*;

    fn footer(writer: &str) -> ParquetMetaData {
        let schema = "message m {
            optional group t = 1 { optional int32 a = 2; optional int32 b = 3; }
            optional int64 source = 2147483451;
        }";
        let schema = Arc::new(SchemaDescriptor::new(Arc::new(parse_message_type(schema).unwrap())));
        let group = |start: i64| {
            let chunks = schema.columns().iter().zip(start..).map(|(column, offset)| {
                let chunk = ColumnChunkMetaData::builder(column.clone()).set_data_page_offset(offset);
                chunk.set_total_compressed_size(1).build().unwrap()
            });
            let group = RowGroupMetaData::builder(schema.clone()).set_num_rows(5);
            group.set_column_metadata(chunks.collect()).build().unwrap()
        };
        let file = FileMetaData::new(1, 10, Some(writer.to_owned()), None, schema.clone(), None);
        unlist(ParquetMetaData::new(file, vec![group(4), group(7)])).unwrap()
    }

    fn offsets(footer: &ParquetMetaData) -> Vec<u64> {
        let chunks = footer.row_groups().iter().flat_map(RowGroupMetaData::columns);
        chunks.map(|chunk| chunk.byte_range().0).collect()
    }

    #[test]
    fn only_a_restored_footer_has_the_reserved_columns() {
        assert_eq!(offsets(&footer(WRITER)), [4, 5, 7, 8]);
        assert_eq!(offsets(&restore(footer(WRITER)).unwrap()), [4, 5, 6, 7, 8, 9]);
    }

    #[test]
    fn an_entry_that_another_tool_copied_is_ignored() {
        assert_eq!(offsets(&restore(footer("parquet-cpp-arrow")).unwrap()), [4, 5, 7, 8]);
    }

    #[test]
    fn a_corrupt_or_mismatched_entry_is_an_error() {
        let whole = footer(WRITER);
        let (file, groups) = (whole.file_metadata(), whole.row_groups());
        assert!(restore(ParquetMetaData::new(file.clone(), groups[..1].to_vec())).is_err());
        for value in ["?".to_owned(), "AAAA".to_owned(), encode(&whole).unwrap()] {
            let file = with_schema(file, file.schema_descr_ptr(), Some(value));
            assert!(restore(ParquetMetaData::new(file, groups.to_vec())).is_err());
        }
    }
}
