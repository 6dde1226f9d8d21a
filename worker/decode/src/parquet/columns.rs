//! Resolves the columns of a file: their Arrow types, their SQL types, and Parquet annotations that Arrow does not keep.

use std::ops::Range;
use std::sync::Arc;

use ::parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use ::parquet::basic::{ConvertedType, LogicalType, Type as PhysicalType};
use ::parquet::errors::ParquetError;
use ::parquet::file::metadata::{FileMetaData, ParquetMetaData};
use ::parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema, TimeUnit};
use serde_json::Value;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::{EXTENSION_NAME, JSON_EXTENSION, SqlType};

use super::{spark_schema, writer};
use crate::cast;
use crate::cast::binary_variant::VARIANT_EXTENSION;
use crate::changes::columnar::flatten_columns;
use crate::columnar::{FileColumn, columns_in_sql, guarded, map_fields};

/// Returns the columns of a file with their types and nullability.
///
/// # Errors
/// Names a column that has no SQL type. A damaged schema is a bad-data error.
pub fn file_schema(
    metadata: &Arc<ParquetMetaData>,
    format: &FileFormat,
) -> Result<Vec<(String, SqlType, bool)>> {
    columns_in_sql(&declared_columns(metadata, format)?)
}

pub fn declared_columns(metadata: &Arc<ParquetMetaData>, format: &FileFormat) -> Result<Vec<FileColumn>> {
    let (_, columns) = resolve(metadata, format)?;
    let mut columns: Vec<FileColumn> = columns.into_iter().map(|(column, _)| column).collect();
    flatten_columns(&mut columns, &avro_schema(metadata, format), format)?;
    Ok(columns)
}

/// The schema from which change events were converted, if their writer has recorded it. Otherwise null.
pub(super) fn avro_schema(metadata: &ParquetMetaData, format: &FileFormat) -> Value {
    let entries = metadata.file_metadata().key_value_metadata().filter(|_| format.change_format.is_some());
    let entry = entries.into_iter().flatten().find(|entry| entry.key == "parquet.avro.schema");
    entry.and_then(|entry| serde_json::from_str(entry.value.as_deref()?).ok()).unwrap_or_default()
}

/// A column and the range of its leaves.
type ColumnLeaves = (FileColumn, Range<usize>);

/// Returns the library's reader metadata for a whole file, and the file's columns with their leaves.
pub(super) fn resolve(
    metadata: &Arc<ParquetMetaData>,
    format: &FileFormat,
) -> Result<(ArrowReaderMetadata, Vec<ColumnLeaves>)> {
    guarded(
        || "the schema of the Parquet file".into(),
        || {
            let plain = without_intervals(metadata)?;
            let damaged =
                |error| Error::bad_data(format!("the schema of the Parquet file cannot be read: {error}"));
            let options = || ArrowReaderOptions::new().with_skip_arrow_metadata(!format.use_logic_type);
            let mut reader = match ArrowReaderMetadata::try_new(plain.clone(), options()) {
                Ok(reader) => reader,
                // An embedded Arrow schema is only a hint. The Parquet schema is authoritative.
                Err(_) => {
                    let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
                    ArrowReaderMetadata::try_new(plain.clone(), options).map_err(damaged)?
                }
            };
            let parquet = metadata.file_metadata().schema_descr();
            let calendars = writer::calendars(metadata.file_metadata());
            let mut leaf = 0;
            let fields: Fields =
                reader.schema().fields().iter().map(|f| map_leaves(f, &mut leaf, parquet, &retype)).collect();
            if fields != *reader.schema().fields() {
                let schema = Schema::new_with_metadata(fields, reader.schema().metadata().clone());
                let options = options().with_schema(Arc::new(schema));
                reader = ArrowReaderMetadata::try_new(plain.clone(), options).map_err(damaged)?;
            }
            let mut variants = Vec::new();
            if format.use_logic_type {
                find_variants(parquet.root_schema(), &mut 0, &mut variants);
                spark_schema::find_variants(
                    metadata.file_metadata(),
                    reader.schema().fields(),
                    &mut variants,
                );
            }
            let mut leaf = 0;
            let columns = reader
                .schema()
                .fields()
                .iter()
                .map(|field| {
                    let first = leaf;
                    let marked = map_leaves(field, &mut leaf, parquet, &mark);
                    let mut next_leaf = first;
                    let mut field = mark_variants(&marked, &mut next_leaf, &variants);
                    let mut physical = None;
                    if !format.use_logic_type {
                        let ty = physical_type(field.data_type());
                        if ty != *field.data_type() {
                            field.set_data_type(ty.clone());
                            physical = Some(ty);
                        }
                    }
                    let mut place = first..leaf;
                    let column = FileColumn::unchecked(field, physical).with_hybrid(|_| {
                        let physical = place.next().map(|leaf| parquet.column(leaf).physical_type());
                        match physical {
                            Some(PhysicalType::INT96) => calendars.is_hybrid_int96,
                            _ => calendars.is_hybrid,
                        }
                    });
                    (column, first..leaf)
                })
                .collect();
            Ok((reader, columns))
        },
    )
}

/// Rebuilds a field by mapping each leaf. Leaves are visited in Parquet schema order.
fn map_leaves(
    field: &FieldRef,
    leaf: &mut usize,
    parquet: &SchemaDescriptor,
    change: &dyn Fn(Field, &SchemaDescriptor, usize) -> Field,
) -> FieldRef {
    if let Some(nested) = map_fields(field.data_type(), |field| map_leaves(field, leaf, parquet, change)) {
        return Arc::new(field.as_ref().clone().with_data_type(nested));
    }
    let index = *leaf;
    *leaf += 1;
    if index >= parquet.num_columns() {
        return field.clone();
    }
    Arc::new(change(field.as_ref().clone(), parquet, index))
}

/// Overrides the type that the reader returns for a leaf, where its default does not suit us.
fn retype(field: Field, parquet: &SchemaDescriptor, leaf: usize) -> Field {
    let column = parquet.column(leaf);
    let is_enum = matches!(
        (column.logical_type_ref(), column.converted_type()),
        (Some(LogicalType::Enum), _) | (None, ConvertedType::ENUM)
    );
    match field.data_type() {
        // INT96 values are instants, and a nanosecond timestamp would overflow in the year 2262.
        DataType::Timestamp(TimeUnit::Nanosecond, None) if column.physical_type() == PhysicalType::INT96 => {
            field.with_data_type(DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())))
        }
        DataType::Binary if is_enum => field.with_data_type(DataType::Utf8),
        _ => field,
    }
}

/// Returns the metadata with intervals retyped as raw bytes, because the reader would drop their months.
fn without_intervals(metadata: &Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
    let of_file = metadata.file_metadata();
    let schema = of_file.schema_descr();
    if !schema.columns().iter().any(|column| column.converted_type() == ConvertedType::INTERVAL) {
        return Ok(metadata.clone());
    }
    let damaged = |error: ParquetError| {
        Error::bad_data(format!("the schema of the Parquet file cannot be read: {error}"))
    };
    let root = plain_field(&schema.root_schema_ptr()).map_err(damaged)?;
    let of_file = FileMetaData::new(
        of_file.version(),
        of_file.num_rows(),
        of_file.created_by().map(str::to_owned),
        of_file.key_value_metadata().cloned(),
        Arc::new(SchemaDescriptor::new(root)),
        of_file.column_orders().cloned(),
    );
    Ok(Arc::new(ParquetMetaData::new(of_file, metadata.row_groups().to_vec())))
}

fn plain_field(field: &TypePtr) -> Result<TypePtr, ParquetError> {
    let info = field.get_basic_info();
    let id = info.has_id().then(|| info.id());
    let plain = match field.as_ref() {
        Type::PrimitiveType { .. } if info.converted_type() == ConvertedType::INTERVAL => {
            Type::primitive_type_builder(field.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY)
                .with_length(12)
                .with_repetition(info.repetition())
                .with_id(id)
                .build()?
        }
        Type::PrimitiveType { .. } => return Ok(field.clone()),
        Type::GroupType { fields, .. } => {
            let fields = fields.iter().map(plain_field).collect::<Result<_, _>>()?;
            let mut group = Type::group_type_builder(field.name())
                .with_converted_type(info.converted_type())
                .with_logical_type(info.logical_type_ref().cloned())
                .with_id(id)
                .with_fields(fields);
            if info.has_repetition() {
                group = group.with_repetition(info.repetition());
            }
            group.build()?
        }
    };
    Ok(Arc::new(plain))
}

/// Marks JSON, UUID and interval leaves with an Arrow extension type.
fn mark(field: Field, parquet: &SchemaDescriptor, leaf: usize) -> Field {
    let column = parquet.column(leaf);
    let text = matches!(
        field.data_type(),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Dictionary(..)
    );
    let extension = match column.logical_type_ref() {
        Some(LogicalType::Json) if text => JSON_EXTENSION,
        Some(LogicalType::Uuid) if *field.data_type() == DataType::FixedSizeBinary(16) => {
            cast::UUID_EXTENSION
        }
        None if text && column.converted_type() == ConvertedType::JSON => JSON_EXTENSION,
        None if column.converted_type() == ConvertedType::INTERVAL => cast::INTERVAL_EXTENSION,
        _ => return field,
    };
    let mut metadata = field.metadata().clone();
    metadata.insert(EXTENSION_NAME, extension);
    field.with_metadata(metadata)
}

/// Collects the leaves of each group that has the logical type VARIANT.
fn find_variants(group: &Type, leaf: &mut usize, found: &mut Vec<Range<usize>>) {
    let first = *leaf;
    for field in group.get_fields() {
        if field.is_primitive() { *leaf += 1 } else { find_variants(field, leaf, found) }
    }
    if matches!(group.get_basic_info().logical_type_ref(), Some(LogicalType::Variant { .. })) {
        found.push(first..*leaf);
    }
}

/// Marks the structs that have those leaves with an Arrow extension type.
fn mark_variants(field: &Field, leaf: &mut usize, variants: &[Range<usize>]) -> Field {
    let first = *leaf;
    let Some(nested) = map_fields(field.data_type(), |field| Arc::new(mark_variants(field, leaf, variants)))
    else {
        *leaf += 1;
        return field.clone();
    };
    // A struct with a VARIANT as its only field has the same leaves.
    let is_group = matches!(&nested, DataType::Struct(fields) if fields.len() > 1);
    let mut metadata = field.metadata().clone();
    if is_group && variants.contains(&(first..*leaf)) {
        metadata.insert(EXTENSION_NAME, VARIANT_EXTENSION);
    }
    field.clone().with_data_type(nested).with_metadata(metadata)
}

/// Maps dates, times and timestamps to their underlying integer types.
fn physical_type(data_type: &DataType) -> DataType {
    let walk =
        |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(physical_type(field.data_type())));
    match data_type {
        DataType::Date32 | DataType::Time32(_) => DataType::Int32,
        DataType::Date64 | DataType::Time64(_) | DataType::Timestamp(..) => DataType::Int64,
        DataType::List(item) => DataType::List(walk(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(walk).collect()),
        DataType::Map(entries, sorted) => DataType::Map(walk(entries), *sorted),
        other => other.clone(),
    }
}
