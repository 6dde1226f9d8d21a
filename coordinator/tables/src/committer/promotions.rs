//! Finds the data files from before a load promoted a column to a type with another physical type in Parquet.
//!
//! Such files are valid, but Trino misreads their statistics and fails on filters: FLOAT to DOUBLE up to version 484
//! (trino#30544), and a DECIMAL that grows beyond 18 digits in version 434. So maintenance rewrites them.

use std::collections::HashMap;

use futures::TryStreamExt;
use iceberg::spec::{ManifestContentType, TableMetadata};
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::Result;
use stevedore_types::schema::evolution::differences;
use stevedore_types::sql_type::SqlType;

use super::Committer;
use super::manifests::with_content;

/// The last sequence number before the latest such promotion. Another cluster's catalog accepts this prefix with a schema.
const PROPERTY: &str = "stevedore.field.promoted-after";
/// The largest precision of a DECIMAL that Parquet stores as an integer.
const MAX_INTEGER_DIGITS: u8 = 18;

/// The property to set when a column of `base` is widened, if its files then need a rewrite.
pub(super) fn property(base: &TableMetadata, from: &SqlType, to: &SqlType) -> Option<(String, String)> {
    leaves_misread_files(base, from, to)
        .then(|| (PROPERTY.to_owned(), base.last_sequence_number().to_string()))
}

/// Whether the files of `base` need a rewrite once a column is widened.
pub fn leaves_misread_files(base: &TableMetadata, from: &SqlType, to: &SqlType) -> bool {
    base.last_sequence_number() > 0 && needs_rewrite(from, to)
}

fn needs_rewrite(from: &SqlType, to: &SqlType) -> bool {
    differences("", Some(from), to).iter().any(|change| match (&change.from, &change.to) {
        (Some(SqlType::Float32), SqlType::Float64) => true,
        (Some(SqlType::Decimal(old, _)), SqlType::Decimal(new, _)) => {
            *old <= MAX_INTEGER_DIGITS && *new > MAX_INTEGER_DIGITS
        }
        _ => false,
    })
}

/// The data files up to this sequence number need a rewrite.
pub fn promoted_after(metadata: &TableMetadata) -> Option<i64> {
    let sequence: i64 = metadata.properties().get(PROPERTY)?.parse().ok()?;
    // Otherwise the rewritten files would need one too.
    (1..=metadata.last_sequence_number()).contains(&sequence).then_some(sequence)
}

impl Committer {
    /// The size of each data file that needs a rewrite, by location.
    pub async fn files_before_promotion(&self, metadata: &TableMetadata) -> Result<HashMap<String, u64>> {
        let mut files = HashMap::new();
        let Some(sequence) = promoted_after(metadata) else { return Ok(files) };
        let mut manifests = self.live_manifests(metadata).await?;
        manifests.retain(|manifest| manifest.min_sequence_number <= sequence);
        let mut loaded = self.load_manifests(metadata, with_content(&manifests, ManifestContentType::Data));
        while let Some((file, manifest)) = loaded.try_next().await? {
            for data in TableFile::live(file, &manifest).filter(|data| data.sequence <= sequence) {
                files.insert(data.entry.file_path().to_owned(), data.entry.data_file().file_size_in_bytes());
            }
        }
        Ok(files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_promotions_that_trino_misreads_need_a_rewrite() -> Result<()> {
        for (from, to, expected) in [
            ("FLOAT", "DOUBLE", true),
            ("TUPLE(a FLOAT)", "TUPLE(a DOUBLE, b INT)", true),
            ("DECIMAL(18, 2)", "DECIMAL(19, 2)", true),
            ("DECIMAL(5, 2)", "DECIMAL(18, 2)", false),
            ("INT", "BIGINT", false),
        ] {
            assert_eq!(
                needs_rewrite(&SqlType::parse(from)?, &SqlType::parse(to)?),
                expected,
                "{from} to {to}"
            );
        }
        Ok(())
    }
}
