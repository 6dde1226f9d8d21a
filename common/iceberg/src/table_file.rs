//! The live files of a table, and which delete files apply to which data files, as Iceberg specifies it.

use std::sync::Arc;

use iceberg::metadata_columns::RESERVED_FIELD_ID_DELETE_FILE_PATH;
use iceberg::spec::{
    DataContentType, DataFile, Datum, Literal, Manifest, ManifestEntryRef, ManifestFile, PrimitiveLiteral,
    Struct, TableMetadata,
};

/// A data or delete file.
#[derive(Debug, Clone)]
pub struct TableFile {
    pub entry: ManifestEntryRef,
    /// The partition spec that it was written with.
    pub spec_id: i32,
    /// Its data sequence number.
    pub sequence: i64,
}

/// Whether a manifest lists any files other than deleted ones.
pub fn has_live_files(manifest: &ManifestFile) -> bool {
    manifest.has_added_files() || manifest.has_existing_files()
}

impl TableFile {
    /// The live files of a manifest.
    pub fn live<'a>(file: &'a ManifestFile, manifest: &'a Manifest) -> impl Iterator<Item = Self> + 'a {
        manifest.entries().iter().filter(|entry| entry.is_alive()).map(|entry| Self {
            entry: Arc::clone(entry),
            spec_id: file.partition_spec_id,
            sequence: entry.sequence_number().unwrap_or(file.sequence_number),
        })
    }

    /// Whether this delete file may delete rows of a data file.
    pub fn applies_to(&self, data: &Self, metadata: &TableMetadata) -> bool {
        let file = self.entry.data_file();
        let same_partition = || {
            self.spec_id == data.spec_id
                && is_same_partition(file.partition(), data.entry.data_file().partition())
        };
        match file.content_type() {
            DataContentType::PositionDeletes => {
                self.sequence >= data.sequence && same_partition() && may_name(file, data.entry.file_path())
            }
            DataContentType::EqualityDeletes => {
                let everywhere = || {
                    metadata.partition_spec_by_id(self.spec_id).is_some_and(|spec| spec.is_unpartitioned())
                };
                self.sequence > data.sequence && (same_partition() || everywhere())
            }
            DataContentType::Data => false,
        }
    }
}

/// Whether a position delete file may refer to a data file. Spark identifies the data file by equal lower and upper path bounds.
fn may_name(deletes: &DataFile, path: &str) -> bool {
    let [lower, upper] = [deletes.lower_bounds(), deletes.upper_bounds()]
        .map(|bounds| bounds.get(&RESERVED_FIELD_ID_DELETE_FILE_PATH).map(Datum::literal));
    match lower {
        Some(PrimitiveLiteral::String(only)) if lower == upper => only == path,
        _ => deletes.referenced_data_file().is_none_or(|only| only == path),
    }
}

/// Manifests keep the column type from the time they were written, and the type may have been widened since.
fn is_same_partition(a: &Struct, b: &Struct) -> bool {
    use PrimitiveLiteral::{Double, Float, Int, Long};
    let is_same = |a: &Option<Literal>, b: &Option<Literal>| match (a, b) {
        (Some(Literal::Primitive(a)), Some(Literal::Primitive(b))) => match (a, b) {
            (Int(narrow), Long(wide)) | (Long(wide), Int(narrow)) => i64::from(*narrow) == *wide,
            (Float(narrow), Double(wide)) | (Double(wide), Float(narrow)) => f64::from(narrow.0) == wide.0,
            _ => a == b,
        },
        _ => a == b,
    };
    a.fields().len() == b.fields().len() && a.fields().iter().zip(b.fields()).all(|(a, b)| is_same(a, b))
}
