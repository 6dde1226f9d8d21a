//! The Parquet library's writers for the leaves of one column.

use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use parquet::arrow::arrow_writer::{ArrowColumnWriter, ArrowRowGroupWriterFactory};
use parquet::basic::{Compression, Encoding, Type as PhysicalType};
use parquet::errors::Result;
use parquet::file::properties::{DEFAULT_STATISTICS_TRUNCATE_LENGTH, EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnDescPtr, Type, TypePtr};

use crate::sample::LeafEncoding;

/// `stored` is the column's type in the file. Leaves without a chosen encoding use a dictionary while it stays small.
pub(crate) fn leaf_writers<'a>(
    field: &FieldRef,
    stored: &TypePtr,
    leaves: impl Iterator<Item = (&'a ColumnDescPtr, LeafEncoding)>,
    compression: Compression,
    bound_bytes: Option<usize>,
) -> Result<Vec<ArrowColumnWriter>> {
    let mut properties = WriterProperties::builder()
        .set_compression(compression)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_statistics_truncate_length(bound_bytes.or(DEFAULT_STATISTICS_TRUNCATE_LENGTH))
        // Our own chunks have no offset index, and either all chunks of a file have one or none does.
        .set_offset_index_disabled(true);
    for (leaf, encoding) in leaves {
        let encoding = match (encoding, leaf.physical_type()) {
            (LeafEncoding::Dictionary, _) => continue,
            // Wide decimals do not support delta encoding.
            (LeafEncoding::Delta, PhysicalType::INT32 | PhysicalType::INT64) => Encoding::DELTA_BINARY_PACKED,
            (LeafEncoding::Plain | LeafEncoding::Delta, _) => Encoding::PLAIN,
        };
        let path = leaf.path();
        properties = properties
            .set_column_dictionary_enabled(path.clone(), false)
            .set_column_encoding(path.clone(), encoding);
    }
    // The leaf writers come from a dummy file with only this column. Nothing is written to that file.
    let root = Type::group_type_builder("alone").with_fields(vec![stored.clone()]).build()?;
    let file = SerializedFileWriter::new(std::io::sink(), Arc::new(root), Arc::new(properties.build()))?;
    ArrowRowGroupWriterFactory::try_new(&file, Arc::new(Schema::new(vec![field.clone()])))?
        .create_column_writers(0)
}
