//! Parses manifest lists of every format version.

use iceberg::Result;
use iceberg::spec::{ByteBuf, FieldSummary, ManifestFile};

use crate::avro::{AvroFile, Record};

const RECORD_BYTES: usize = 2 * size_of::<ManifestFile>();

/// Blocks.
///
/// # Errors
/// The list is corrupt or too large.
pub fn parse(bytes: &[u8]) -> Result<Vec<ManifestFile>> {
    AvroFile::parse(bytes)?.records(RECORD_BYTES, manifest_file)
}

/// Reads a list that is corrupt only because it has its parent's entries in the parent's Avro schema. Blocks.
pub fn recover(bytes: &[u8], parent: &[u8]) -> Option<Vec<ManifestFile>> {
    let (own, source) = (AvroFile::parse(bytes).ok()?, AvroFile::parse(parent).ok()?);
    let files = own.records_ending_with(&source, RECORD_BYTES, manifest_file).ok()?;
    (parse(bytes).is_err() && files.ends_with(&parse(parent).ok()?)).then_some(files)
}

fn manifest_file(record: &Record<'_>) -> Result<ManifestFile> {
    let partitions: Option<Vec<&Record<'_>>> = record.optional(507, "partitions")?;
    let files = |id, name, old_name| -> Result<_> {
        Ok(record.optional(id, name)?.or(record.optional(id, old_name)?))
    };
    Ok(ManifestFile {
        manifest_path: record.required::<&str>(500, "manifest_path")?.to_owned(),
        manifest_length: record.required(501, "manifest_length")?,
        partition_spec_id: record.required(502, "partition_spec_id")?,
        content: record.optional::<i32>(517, "content")?.unwrap_or(0).try_into()?,
        sequence_number: record.optional(515, "sequence_number")?.unwrap_or(0),
        min_sequence_number: record.optional(516, "min_sequence_number")?.unwrap_or(0),
        added_snapshot_id: record.required(503, "added_snapshot_id")?,
        added_files_count: files(504, "added_files_count", "added_data_files_count")?,
        existing_files_count: files(505, "existing_files_count", "existing_data_files_count")?,
        deleted_files_count: files(506, "deleted_files_count", "deleted_data_files_count")?,
        added_rows_count: record.optional(512, "added_rows_count")?,
        existing_rows_count: record.optional(513, "existing_rows_count")?,
        deleted_rows_count: record.optional(514, "deleted_rows_count")?,
        partitions: partitions.map(|fields| fields.into_iter().map(summary).collect()).transpose()?,
        key_metadata: record.optional(519, "key_metadata")?.map(<[u8]>::to_vec),
        first_row_id: record.optional(520, "first_row_id")?,
    })
}

fn summary(record: &Record<'_>) -> Result<FieldSummary> {
    Ok(FieldSummary {
        contains_null: record.required(509, "contains_null")?,
        contains_nan: record.optional(518, "contains_nan")?,
        lower_bound: record.optional::<&[u8]>(510, "lower_bound")?.map(ByteBuf::from),
        upper_bound: record.optional::<&[u8]>(511, "upper_bound")?.map(ByteBuf::from),
    })
}
