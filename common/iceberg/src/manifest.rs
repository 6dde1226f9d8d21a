//! Reads manifests, and adapts their headers where the Iceberg library would fail or lose information.
//!
//! The library drops the bounds of fields that are not in a manifest's schema, so the fields of [`source_bounds`] are added to it
//! while it is parsed.
//!
//! In a manifest, partition fields are fields of an Avro record, whose names allow only ASCII letters, digits and `_`. Other
//! names are escaped, as other engines do. Some engines write them unescaped, or escape them in only one part of the file,
//! which the library cannot read. ClickHouse names them after their source columns, and the library would read NULL.
//! Field ids identify the fields, so it is safe to change names while reading a manifest.

use std::sync::Arc;

use iceberg::encryption::{EncryptedInputFile, StandardKeyMetadata};
use iceberg::io::FileIO;
use iceberg::spec::{
    Manifest, ManifestEntry, ManifestEntryRef, ManifestFile, ManifestMetadata, ManifestStatus, PartitionSpec,
    Schema,
};
use serde_json::Value;
use stevedore_types::error::{Error, Result};

use crate::source_bounds;
use crate::table_metadata::off_the_runtime;

const MAGIC: &[u8] = b"Obj\x01";

/// Reads a manifest and fills in the values that its entries inherit from the manifest list.
///
/// # Errors
/// Storage errors, or a corrupt manifest.
pub async fn load(io: &FileIO, file: &ManifestFile) -> iceberg::Result<Manifest> {
    let input = io.new_input(&file.manifest_path)?;
    let bytes = match &file.key_metadata {
        Some(key) => EncryptedInputFile::new(input, StandardKeyMetadata::decode(key)?).read().await?,
        None => input.read().await?,
    };
    let (entries, metadata) = off_the_runtime(move || parse(&bytes)).await?;
    let inherited = |entry| {
        let mut entry: ManifestEntry = Arc::unwrap_or_clone(entry);
        entry.snapshot_id.get_or_insert(file.added_snapshot_id);
        // In tables upgraded from format version 1, all older manifests have sequence number 0.
        if entry.status == ManifestStatus::Added || file.sequence_number == 0 {
            entry.sequence_number.get_or_insert(file.sequence_number);
            entry.file_sequence_number.get_or_insert(file.sequence_number);
        }
        entry
    };
    Ok(Manifest::new(metadata, entries.into_iter().map(inherited).collect()))
}

fn parse(bytes: &[u8]) -> iceberg::Result<(Vec<ManifestEntryRef>, ManifestMetadata)> {
    // The library reports why the data is not a manifest.
    let Some(mut file) = AvroFile::parse(bytes) else { return Ok(Manifest::parse_avro(bytes)?.into_parts()) };
    file.escape_partition_names();
    let schema = file.add_bound_fields();
    let (entries, mut metadata) = Manifest::parse_avro(&file.to_bytes())?.into_parts();
    if let Some(schema) = schema {
        metadata.schema = Arc::new(schema);
    }
    Ok((entries, metadata))
}

/// Returns the partition spec with its field names escaped for use in manifests.
pub fn spec_with_avro_names(spec: &PartitionSpec) -> Result<PartitionSpec> {
    if spec.fields().iter().all(|field| is_avro_name(&field.name)) {
        return Ok(spec.clone());
    }
    let failed = |e| Error::internal(format!("a partition spec cannot be encoded: {e}"));
    let mut json = serde_json::to_value(spec).map_err(failed)?;
    for field in json["fields"].as_array_mut().into_iter().flatten() {
        field["name"] = avro_name(field["name"].as_str().unwrap_or_default()).into();
    }
    serde_json::from_value(json).map_err(failed)
}

fn is_avro_name(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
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

/// An Avro file whose header can be changed.
struct AvroFile<'a> {
    header: Vec<(&'a [u8], Vec<u8>)>,
    blocks: &'a [u8],
}

impl<'a> AvroFile<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(MAGIC)?;
        let mut header = Vec::new();
        loop {
            let count = take_long(&mut rest)?;
            if count == 0 {
                return Some(Self { header, blocks: rest });
            }
            if count < 0 {
                // Skip the byte length of this block.
                take_long(&mut rest)?;
            }
            for _ in 0..count.unsigned_abs() {
                header.push((take_bytes(&mut rest)?, take_bytes(&mut rest)?.to_vec()));
            }
        }
    }

    fn value(&mut self, key: &str) -> Option<&mut Vec<u8>> {
        self.header.iter_mut().find(|(known, _)| *known == key.as_bytes()).map(|(_, value)| value)
    }

    /// Gives the partition fields the escaped names of the partition spec. `None` if there are none, or the header is invalid.
    fn escape_partition_names(&mut self) -> Option<()> {
        let mut spec: Value = serde_json::from_slice(self.value("partition-spec")?).ok()?;
        let fields = spec.as_array_mut().filter(|fields| !fields.is_empty())?;
        let mut schema: Value = serde_json::from_slice(self.value("avro.schema")?).ok()?;
        let record = ["data_file", "partition"].iter().try_fold(&mut schema, |record, name| {
            let fields = record["fields"].as_array_mut()?;
            Some(&mut fields.iter_mut().find(|field| field["name"] == *name)?["type"])
        })?;
        for column in record["fields"].as_array_mut()? {
            let field = fields.iter_mut().find(|field| field["field-id"] == column["field-id"])?;
            let name = Value::from(avro_name(field["name"].as_str()?));
            field["name"] = name.clone();
            column["name"] = name;
        }
        *self.value("partition-spec")? = spec.to_string().into_bytes();
        *self.value("avro.schema")? = schema.to_string().into_bytes();
        Some(())
    }

    /// Extends the table schema by the fields of the source bounds, and returns the original.
    fn add_bound_fields(&mut self) -> Option<Schema> {
        let json = self.value("schema")?;
        let schema = serde_json::from_slice(json).ok()?;
        *json = serde_json::to_vec(&source_bounds::with_bound_fields(&schema).ok()?).ok()?;
        Some(schema)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut file = MAGIC.to_vec();
        put_long(self.header.len(), &mut file);
        for bytes in self.header.iter().flat_map(|(key, value)| [*key, value.as_slice()]) {
            put_long(bytes.len(), &mut file);
            file.extend_from_slice(bytes);
        }
        put_long(0, &mut file);
        file.extend_from_slice(self.blocks);
        file
    }
}

/// Reads an Avro long: seven bits per byte, least significant first, with the sign in the lowest bit.
fn take_long(bytes: &mut &[u8]) -> Option<i64> {
    let mut number = 0u64;
    for shift in (0..64).step_by(7) {
        let (first, rest) = bytes.split_first()?;
        *bytes = rest;
        number |= u64::from(first & 0x7F) << shift;
        if first & 0x80 == 0 {
            return Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    None
}

fn put_long(number: usize, bytes: &mut Vec<u8>) {
    let mut number = (number as u64) << 1;
    while number > 0x7F {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_long(bytes)?).ok()?;
    let (taken, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some(taken)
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
            [("memory:///raw", spec.clone()), ("memory:///ours", spec_with_avro_names(&spec).unwrap())]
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
