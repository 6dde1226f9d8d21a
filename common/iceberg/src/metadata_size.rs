//! Estimates the memory of parsed metadata: a fixed amount for each part, plus the length of everything that can be long.

use std::io;

use iceberg::spec::{DataFile, Literal, Manifest, ManifestFile, PrimitiveLiteral, TableMetadata};
use serde::Serialize;

const SNAPSHOT_BYTES: usize = 1024;
const COLUMN_BYTES: usize = 768;
const ENTRY_BYTES: usize = 1024;
/// A property, a line of a summary, a statistic of a column or a partition value.
const VALUE_BYTES: usize = 80;

struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Blocks.
pub fn of_json(value: &impl Serialize) -> usize {
    let mut counter = Counter(0);
    // After an error, the part before it is the best estimate.
    serde_json::to_writer(&mut counter, value).ok();
    counter.0
}

pub(crate) fn of_table(table: &TableMetadata, json_bytes: usize) -> usize {
    let columns: usize = table.schemas_iter().map(|schema| schema.field_id_to_name_map().len()).sum();
    let summaries: usize =
        table.snapshots().map(|snapshot| snapshot.summary().additional_properties.len()).sum();
    let values = summaries + table.properties().len();
    json_bytes + table.snapshots().len() * SNAPSHOT_BYTES + columns * COLUMN_BYTES + values * VALUE_BYTES
}

pub(crate) fn of_list(list: &[ManifestFile]) -> usize {
    let of_entry = |file: &ManifestFile| {
        let bounds =
            file.partitions.iter().flatten().flat_map(|field| [&field.lower_bound, &field.upper_bound]);
        let bounds: usize =
            bounds.map(|bound| VALUE_BYTES + bound.as_ref().map_or(0, |bytes| bytes.len())).sum();
        size_of::<ManifestFile>()
            + VALUE_BYTES
            + file.manifest_path.len()
            + file.key_metadata.as_ref().map_or(0, Vec::len)
            + bounds
    };
    list.iter().map(of_entry).sum()
}

/// Blocks.
pub(crate) fn of_manifest(manifest: &Manifest) -> usize {
    let schema = manifest.metadata().schema();
    let files: usize = manifest.entries().iter().map(|entry| of_file(entry.data_file())).sum();
    schema.field_id_to_name_map().len() * COLUMN_BYTES + of_json(&**schema) + files
}

fn of_file(file: &DataFile) -> usize {
    let counts =
        [file.column_sizes(), file.value_counts(), file.null_value_counts(), file.nan_value_counts()];
    let bounds =
        file.lower_bounds().values().chain(file.upper_bounds().values()).map(|bound| bound.literal());
    let partition = file.partition().iter().filter_map(|value| match value {
        Some(Literal::Primitive(value)) => Some(value),
        _ => None,
    });
    ENTRY_BYTES
        + file.file_path().len()
        + file.referenced_data_file().map_or(0, |path| path.len())
        + file.key_metadata().map_or(0, size_of_val)
        + file.split_offsets().map_or(0, size_of_val)
        + file.equality_ids().map_or(0, |ids| size_of_val(&*ids))
        + counts.iter().map(|counts| counts.len() * VALUE_BYTES / 2).sum::<usize>()
        + bounds.chain(partition).map(of_value).sum::<usize>()
}

fn of_value(value: &PrimitiveLiteral) -> usize {
    match value {
        PrimitiveLiteral::String(text) => VALUE_BYTES + text.len(),
        PrimitiveLiteral::Binary(bytes) => VALUE_BYTES + bytes.len(),
        _ => VALUE_BYTES,
    }
}
