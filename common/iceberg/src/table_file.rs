//! The live files of a table, and which delete files apply to which data files, as Iceberg specifies it.

use std::borrow::Cow;
use std::sync::Arc;

use iceberg::metadata_columns::RESERVED_FIELD_ID_DELETE_FILE_PATH;
use iceberg::spec::{
    DataContentType, Datum, Literal, Manifest, ManifestEntryRef, ManifestFile, PrimitiveLiteral,
    TableMetadata,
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
        let same_partition = || self.spec_id == data.spec_id && self.has_partition_of(data, metadata);
        match file.content_type() {
            DataContentType::PositionDeletes => {
                self.sequence >= data.sequence
                    && same_partition()
                    && self.only_data_file().is_none_or(|only| only == data.entry.file_path())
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

    /// The data file of a position delete file that has only one. Spark identifies it by equal lower and upper path bounds.
    pub fn only_data_file(&self) -> Option<Cow<'_, str>> {
        let deletes = self.entry.data_file();
        let [lower, upper] = [deletes.lower_bounds(), deletes.upper_bounds()]
            .map(|bounds| bounds.get(&RESERVED_FIELD_ID_DELETE_FILE_PATH).map(Datum::literal));
        match lower {
            _ if deletes.content_type() != DataContentType::PositionDeletes => None,
            Some(PrimitiveLiteral::String(only)) if lower == upper => Some(only.into()),
            _ => deletes.referenced_data_file().map(Cow::Owned),
        }
    }

    /// Once a source column is dropped, Iceberg's Java library can write NULL for its partition values. That matches any value
    /// for position deletes, which name their data files anyway.
    pub fn has_partition_of(&self, data: &Self, metadata: &TableMetadata) -> bool {
        let [own, other] = [self, data].map(|file| file.entry.data_file().partition().fields());
        let may_be_lost = |index: usize| {
            let field = metadata.partition_spec_by_id(self.spec_id).and_then(|spec| spec.fields().get(index));
            self.entry.content_type() == DataContentType::PositionDeletes
                && field.is_some_and(|field| metadata.current_schema().field_by_id(field.source_id).is_none())
        };
        own.len() == other.len()
            && own.iter().zip(other).enumerate().all(|(index, values)| match values {
                (Some(a), Some(b)) => is_same_value(a, b),
                (None, None) => true,
                _ => may_be_lost(index),
            })
    }
}

/// Manifests keep the column type from the time they were written, and the type may have been widened since.
fn is_same_value(a: &Literal, b: &Literal) -> bool {
    use PrimitiveLiteral::{Double, Float, Int, Long};
    let (Literal::Primitive(a), Literal::Primitive(b)) = (a, b) else { return a == b };
    match (a, b) {
        (Int(narrow), Long(wide)) | (Long(wide), Int(narrow)) => i64::from(*narrow) == *wide,
        (Float(narrow), Double(wide)) | (Double(wide), Float(narrow)) => {
            *wide == f64::from(narrow.0) || (narrow.is_nan() && wide.is_nan())
        }
        _ => a == b,
    }
}
