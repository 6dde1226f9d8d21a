//! Writes manifests for every valid partition spec.
//!
//! The Iceberg library cannot encode `uuid` partition values, panics on a `void` field of a nested column, and defines an Avro
//! type twice if two partition fields have it. So it encodes the entries for a substitute table, and the header is replaced.

use std::collections::HashSet;

use futures::FutureExt;
use iceberg::io::{FileIO, OutputFile};
use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, ManifestContentType, ManifestFile, ManifestMetadata,
    ManifestWriterBuilder, NestedField, PartitionField, PartitionSpec, PrimitiveType, Schema, StructType,
    Transform, Type,
};
use iceberg::{Error, ErrorKind, Result};
use serde_json::{Value, json};

use super::{SCHEMA, SPEC, escaped_spec, partition_record};
use crate::avro::{AvroFile, SCHEMA_KEY};
use crate::table_metadata::off_the_runtime;
use crate::{data_file_json, invalid, partitioning};

const BUFFER: &str = "memory:///manifest";

pub struct ManifestWriter {
    output: OutputFile,
    header: ManifestMetadata,
    encoded_type: StructType,
    encoder: iceberg::spec::ManifestWriter,
    memory: FileIO,
}

impl ManifestWriter {
    /// The header's schema must contain the sources of its partition spec. Without a snapshot id, the entries inherit one.
    pub fn new(output: OutputFile, snapshot_id: Option<i64>, mut header: ManifestMetadata) -> Result<Self> {
        header.partition_spec = escaped_spec(&header.partition_spec)?;
        let (schema, spec) = substitute_table(&header)?;
        let (encoded_type, memory) = (schema.as_struct().clone(), FileIO::new_with_memory());
        let builder =
            ManifestWriterBuilder::new(memory.new_output(BUFFER)?, snapshot_id, schema.into(), spec);
        let encoder = match (header.format_version, header.content) {
            (FormatVersion::V3, ManifestContentType::Data) => builder.build_v3_data(),
            (FormatVersion::V3, ManifestContentType::Deletes) => builder.build_v3_deletes(),
            (_, ManifestContentType::Data) => builder.build_v2_data(),
            (_, ManifestContentType::Deletes) => builder.build_v2_deletes(),
        };
        Ok(Self { output, header, encoded_type, encoder, memory })
    }

    /// Adds a file that inherits the sequence number of its snapshot.
    pub fn add_new(&mut self, file: DataFile) -> Result<()> {
        self.encoder.add_file(self.encodable(file)?, -1)
    }

    /// Carries over an entry of another manifest, as an existing or a deleted file.
    ///
    /// A deleted data file loses its bounds. They are values of its rows, which would otherwise stay in the current snapshot
    /// after the rows were erased.
    pub fn carry_over(&mut self, entry: &iceberg::spec::ManifestEntry, is_deleted: bool) -> Result<()> {
        let (Some(added_by), Some(sequence)) = (entry.snapshot_id(), entry.sequence_number()) else {
            return Err(invalid(format!("{} has no sequence number", entry.file_path())));
        };
        let mut file = self.encodable(entry.data_file.clone())?;
        if is_deleted && file.content_type() == DataContentType::Data {
            let spec_id = self.header.partition_spec.spec_id();
            file = data_file_json::without_bounds(&file, spec_id).map_err(|e| invalid(e.to_string()))?;
        }
        let file_sequence = entry.file_sequence_number.or(Some(sequence));
        match is_deleted {
            true => self.encoder.add_delete_file(file, sequence, file_sequence),
            false => self.encoder.add_existing_file(file, added_by, sequence, file_sequence),
        }
    }

    fn encodable(&self, file: DataFile) -> Result<DataFile> {
        let spec = &self.header.partition_spec;
        let values = file.partition().fields().len();
        // Writers treat a table whose fields are all `void` as unpartitioned.
        if values != spec.fields().len() && !(values == 0 && spec.is_unpartitioned()) {
            return Err(invalid(format!(
                "{} does not fit partition spec {}",
                file.file_path(),
                spec.spec_id()
            )));
        }
        data_file_json::convert_partition(file, spec.spec_id(), &self.encoded_type)
            .map_err(|e| invalid(e.to_string()))
    }

    pub async fn write(self) -> Result<ManifestFile> {
        let (file, output, bytes) = self.encode().await?;
        output.write(bytes.into()).await?;
        Ok(file)
    }

    /// Like [`Self::write`], but leaves it to the caller to write the bytes.
    pub async fn encode(self) -> Result<(ManifestFile, OutputFile, Vec<u8>)> {
        let Self { output, header, encoder, memory, .. } = self;
        let encode = async move {
            let file = encoder.write_manifest_file().await?;
            Ok((file, with_header(&memory.new_input(BUFFER)?.read().await?, &header)?))
        };
        let waited = || Error::new(ErrorKind::Unexpected, "writing to memory did not finish");
        let (file, bytes) = off_the_runtime(move || encode.now_or_never().ok_or_else(waited)?).await?;
        let (manifest_path, manifest_length) = (output.location().to_owned(), bytes.len().try_into()?);
        Ok((ManifestFile { manifest_path, manifest_length, ..file }, output, bytes))
    }
}

/// A table whose columns are the partition fields, in types that the library can encode.
fn substitute_table(header: &ManifestMetadata) -> Result<(Schema, PartitionSpec)> {
    let spec = &header.partition_spec;
    let partition_type = spec.partition_type(&header.schema)?;
    let columns = partition_type.fields().iter().map(|field| {
        let ty = match field.field_type.as_primitive_type() {
            Some(PrimitiveType::Uuid) => PrimitiveType::Fixed(16),
            other => other.cloned().unwrap_or(PrimitiveType::Int),
        };
        NestedField::optional(field.id, &field.name, ty.into()).into()
    });
    let schema = Schema::builder().with_schema_id(header.schema_id).with_fields(columns).build()?;
    let identity = |field: &PartitionField| PartitionField {
        source_id: field.field_id,
        transform: Transform::Identity,
        ..field.clone()
    };
    Ok((schema, partitioning::spec(spec.spec_id(), spec.fields().iter().map(identity))?))
}

fn with_header(encoded: &[u8], header: &ManifestMetadata) -> Result<Vec<u8>> {
    let mut avro = AvroFile::parse(encoded)?;
    avro.set_json(SCHEMA, &*header.schema)?;
    avro.set_json(SPEC, &header.partition_spec.fields())?;
    let partition_type = header.partition_spec.partition_type(&header.schema)?;
    if let Some(schema) = corrected_avro_schema(&avro, &partition_type) {
        avro.set_json(SCHEMA_KEY, &schema)?;
    }
    Ok(avro.to_bytes())
}

/// Marks UUIDs as such, and gives the fixed types distinct names. `None` if there is no fixed type.
fn corrected_avro_schema(avro: &AvroFile<'_>, partition_type: &StructType) -> Option<Value> {
    let mut schema: Value = avro.json(SCHEMA_KEY)?;
    let mut names = HashSet::new();
    for (column, field) in partition_record(&mut schema)?.iter_mut().zip(partition_type.fields()) {
        let ty = column.pointer_mut("/type/1")?;
        if *field.field_type == Type::Primitive(PrimitiveType::Uuid) {
            *ty = json!({"type": "fixed", "name": "uuid_fixed", "size": 16, "logicalType": "uuid"});
        }
        if let Some(Value::String(name)) = ty.get_mut("name")
            && !names.insert(name.clone())
        {
            *name = format!("{name}_{}", field.id);
        }
    }
    (!names.is_empty()).then_some(schema)
}
