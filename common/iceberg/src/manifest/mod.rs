//! Reads and writes manifests.
//!
//! In a manifest, partition fields are fields of an Avro record, whose names allow only ASCII letters, digits and `_`. Other
//! names are escaped, as other engines do. Field ids identify the fields, so readers do not depend on the names.

mod entries;
mod layout;
#[cfg(test)]
mod mutations;
mod writer;

use std::sync::Arc;

use iceberg::encryption::{EncryptedInputFile, StandardKeyMetadata};
use iceberg::io::FileIO;
use iceberg::spec::{Manifest, ManifestFile, PartitionField, PartitionSpec, TableMetadata};
use serde_json::Value;

use self::entries::EntryReader;
use self::layout::Layout;
pub use self::writer::ManifestWriter;
use crate::avro::AvroFile;
use crate::partitioning;
use crate::table_metadata::off_the_runtime;

/// Header keys.
const SCHEMA: &str = "schema";
const SPEC: &str = "partition-spec";

/// How many of these manifests to read at a time.
pub fn read_concurrency<'a>(files: impl IntoIterator<Item = &'a ManifestFile>) -> usize {
    /// As stored. Parsed manifests take many times as much.
    const BYTES_IN_FLIGHT: i64 = 2 << 20;
    let largest = files.into_iter().map(|file| file.manifest_length).fold(1, i64::max);
    (BYTES_IN_FLIGHT / largest).clamp(8, 128) as usize
}

/// Reads a manifest with the schema and partition spec in its header, and fills in the values that its entries inherit from the
/// manifest list.
///
/// # Errors
/// Storage errors, or a corrupt manifest.
pub async fn load(io: &FileIO, file: &ManifestFile) -> iceberg::Result<Manifest> {
    read(io, file, Layout::default()).await
}

/// Like [`load`], with the schema and partition spec in the table's metadata.
pub(crate) async fn load_of(
    io: &FileIO,
    table: &TableMetadata,
    file: &ManifestFile,
) -> iceberg::Result<Manifest> {
    read(io, file, Layout::of(table, file)).await
}

/// Like [`load_of`], for a caller that has the file's content.
pub(crate) async fn parse_of(
    bytes: Arc<Vec<u8>>,
    table: &TableMetadata,
    file: &ManifestFile,
) -> iceberg::Result<Manifest> {
    let (layout, file) = (Layout::of(table, file), file.clone());
    off_the_runtime(move || parse(&bytes, &file, layout)).await
}

async fn read(io: &FileIO, file: &ManifestFile, layout: Layout) -> iceberg::Result<Manifest> {
    let input = io.new_input(&file.manifest_path)?;
    let bytes = match &file.key_metadata {
        Some(key) => EncryptedInputFile::new(input, StandardKeyMetadata::decode(key)?).read().await?,
        None => input.read().await?,
    };
    let file = file.clone();
    off_the_runtime(move || parse(&bytes, &file, layout)).await
}

fn parse(bytes: &[u8], file: &ManifestFile, mut layout: Layout) -> iceberg::Result<Manifest> {
    let avro = AvroFile::parse(bytes)?;
    let header = layout.resolve(&avro, file)?;
    let partition_type = header.partition_spec.partition_type(&header.schema)?;
    let entries =
        EntryReader::new(file, &header.partition_spec, partition_type, &layout.schemas).read(&avro)?;
    Ok(Manifest::new(header, entries))
}

/// The fields of the partition record in the Avro schema of a manifest.
fn partition_record(schema: &mut Value) -> Option<&mut Vec<Value>> {
    let record = ["data_file", "partition"].iter().try_fold(schema, |record, name| {
        let fields = record.get_mut("fields")?.as_array_mut()?;
        fields.iter_mut().find(|field| field["name"] == *name)?.get_mut("type")
    })?;
    record.get_mut("fields")?.as_array_mut()
}

fn escaped_spec(spec: &PartitionSpec) -> iceberg::Result<PartitionSpec> {
    let escaped = |field: &PartitionField| PartitionField { name: avro_name(&field.name), ..field.clone() };
    partitioning::spec(spec.spec_id(), spec.fields().iter().map(escaped))
}

fn avro_name(name: &str) -> String {
    let mut spelled = String::with_capacity(name.len());
    for c in name.chars() {
        match c {
            '0'..='9' if spelled.is_empty() => spelled.extend(['_', c]),
            'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => spelled.push(c),
            _ => spelled.push_str(&format!("_x{:X}", u32::from(c))),
        }
    }
    spelled
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use iceberg::spec::{
        DataContentType, DataFileBuilder, DataFileFormat, Literal, ManifestWriterBuilder, NestedField,
        PrimitiveType, Schema, Struct, Transform, Type,
    };

    use super::*;

    #[tokio::test]
    async fn partitions_by_columns_of_any_name_are_read_however_they_were_written() {
        let names = ["城市", "my col", "1x", "plain"];
        let columns = (1..)
            .zip(names)
            .map(|(id, name)| NestedField::optional(id, name, Type::Primitive(PrimitiveType::String)).into());
        let schema = Schema::builder().with_fields(columns).build().unwrap();
        let spec = names.iter().fold(PartitionSpec::builder(schema.clone()), |spec, name| {
            spec.add_partition_field(name, *name, Transform::Identity).unwrap()
        });
        let spec = spec.build().unwrap();
        let partition = Struct::from_iter(["a", "b", "c", "d"].map(|text| Some(Literal::string(text))));
        let io = FileIO::new_with_memory();
        for (path, spec) in
            [("memory:///raw", spec.clone()), ("memory:///ours", escaped_spec(&spec).unwrap())]
        {
            let file = DataFileBuilder::default()
                .content(DataContentType::Data)
                .file_path("memory:///1.parquet".to_owned())
                .file_format(DataFileFormat::Parquet)
                .partition(partition.clone())
                .record_count(1)
                .file_size_in_bytes(1)
                .build()
                .unwrap();
            let output = io.new_output(path).unwrap();
            let builder = ManifestWriterBuilder::new(output, Some(7), schema.clone().into(), spec);
            let mut writer = builder.build_v2_data();
            writer.add_file(file, -1).unwrap();
            let mut manifest = writer.write_manifest_file().await.unwrap();
            manifest.sequence_number = 3;
            let read = load(&io, &manifest).await.unwrap();
            let entry = &read.entries()[0];
            assert_eq!(*entry.data_file.partition(), partition, "{path}");
            assert_eq!((entry.snapshot_id(), entry.sequence_number()), (Some(7), Some(3)));
            let fields = read.metadata().partition_spec().fields().iter();
            let names: Vec<&str> = fields.map(|field| field.name.as_str()).collect();
            assert_eq!(names, ["_x57CE_x5E02", "my_x20col", "_1x", "plain"]);
        }
    }
}
