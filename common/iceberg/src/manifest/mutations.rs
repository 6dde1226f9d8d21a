//! Damaged manifests and manifest lists are read or rejected, and never cause a panic.

#![allow(clippy::unwrap_used)]

use iceberg::spec::{
    DataContentType, DataFileBuilder, DataFileFormat, Datum, Literal, ManifestListWriter,
    ManifestWriterBuilder, NestedField, Schema, Transform,
};

use super::*;

/// The records are within this many bytes of the end. The header, which is mostly JSON, gets fewer mutations.
const RECORD_BYTES: usize = 256;

/// One file, with a partition value and a bound of each of several types.
async fn write_manifest(io: &FileIO) -> ManifestFile {
    let values =
        [Datum::string("é"), Datum::long(-7), Datum::double(0.5), Datum::decimal_from_str("1.25").unwrap()];
    let column = |(id, value): (i32, &Datum)| {
        NestedField::optional(id, format!("c{id}"), value.data_type().clone().into()).into()
    };
    let schema = Schema::builder().with_fields((1..).zip(&values).map(column)).build().unwrap();
    let spec =
        schema.as_struct().fields().iter().fold(PartitionSpec::builder(schema.clone()), |spec, field| {
            spec.add_partition_field(&field.name, &field.name, Transform::Identity).unwrap()
        });
    let mut file = DataFileBuilder::default();
    file.content(DataContentType::Data)
        .file_path("memory:///1.parquet".to_owned())
        .file_format(DataFileFormat::Parquet)
        .partition(values.iter().map(|value| Some(Literal::from(value.clone()))).collect())
        .lower_bounds((1..).zip(values).collect())
        .record_count(1)
        .file_size_in_bytes(1);
    let output = io.new_output("memory:///manifest").unwrap();
    let mut writer =
        ManifestWriterBuilder::new(output, Some(7), schema.into(), spec.build().unwrap()).build_v2_data();
    writer.add_file(file.build().unwrap(), -1).unwrap();
    writer.write_manifest_file().await.unwrap()
}

async fn mutate(io: &FileIO, path: &str, count_records: impl Fn(&[u8]) -> iceberg::Result<usize>) {
    let original = io.new_input(path).unwrap().read().await.unwrap();
    assert_eq!(count_records(&original).unwrap(), 1);
    let records = original.len() - RECORD_BYTES;
    for at in (0..records).step_by(23).chain(records..original.len()) {
        assert_eq!(count_records(&original[..at]).unwrap_or(0), 0, "truncated at {at}");
        for byte in [0, 1, 0x7E, 0xFF, original[at] ^ 2] {
            let mut bytes = original.to_vec();
            bytes[at] = byte;
            assert_eq!(count_records(&bytes).unwrap_or(1), 1, "{byte} at {at}");
        }
    }
}

#[tokio::test]
async fn manifest() {
    let io = FileIO::new_with_memory();
    let file = write_manifest(&io).await;
    mutate(&io, &file.manifest_path, |bytes| Ok(parse(bytes, &file, Layout::default())?.entries().len()))
        .await;
}

#[tokio::test]
async fn manifest_list() {
    let (io, path) = (FileIO::new_with_memory(), "memory:///list");
    let mut writer = ManifestListWriter::v2(io.new_output(path).unwrap().writer().await.unwrap(), 7, None, 1);
    writer.add_manifests([write_manifest(&io).await].into_iter()).unwrap();
    writer.close().await.unwrap();
    mutate(&io, path, |bytes| Ok(crate::manifest_list::parse(bytes)?.len())).await;
}
