//! Recognizes a table whose files had spaces beside their delimiters, which its strings have kept.

use iceberg::spec::{DataFile, ManifestContentType, PrimitiveLiteral, TableMetadata};
use stevedore_types::Result;

use super::Committer;
use super::manifests::with_content;

impl Committer {
    /// Whether the table has strings, and neither its oldest nor its newest data files show padding.
    pub async fn has_unpadded_strings(&self, metadata: &TableMetadata) -> Result<bool> {
        let manifests = self.live_manifests(metadata).await?;
        let mut manifests = with_content(&manifests, ManifestContentType::Data);
        manifests.sort_by_key(|manifest| manifest.min_sequence_number);
        let mut has_strings = false;
        for file in manifests.first().into_iter().chain(manifests.last()) {
            let manifest = self.load_manifest(metadata, file).await?;
            for entry in manifest.entries().iter().filter(|entry| entry.is_alive()) {
                for greatest in greatest_strings(entry.data_file()) {
                    // A space sorts before all other printable characters, so every value of that column starts with one.
                    if greatest.starts_with(' ') {
                        return Ok(false);
                    }
                    has_strings = true;
                }
            }
        }
        Ok(has_strings)
    }
}

/// A column that is always blank is skipped, because files without padding have those too.
fn greatest_strings(file: &DataFile) -> impl Iterator<Item = &String> {
    file.upper_bounds().values().filter_map(|bound| match bound.literal() {
        PrimitiveLiteral::String(text) if !text.trim().is_empty() => Some(text),
        _ => None,
    })
}
