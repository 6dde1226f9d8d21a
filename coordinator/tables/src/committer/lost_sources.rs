//! Rewrites that drop the [sources](stevedore_iceberg::row_source) of rows, by which REVERT, REPLACE and VERIFY find them.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use iceberg::spec::{ManifestContentType, TableMetadata};
use stevedore_iceberg::source_bounds;
use stevedore_iceberg::table_file::TableFile;
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result};

use super::Committer;
use super::manifests::with_content;
use super::options::allows_external_rewrites;

const CONSEQUENCE: &str = "REVERT, ON_CHANGE = REPLACE and VERIFY's counts";

/// Whether the manifest entry shows that a data file has loaded rows.
pub(super) fn has_sources(file: &TableFile) -> bool {
    source_bounds::loads(file.entry.data_file()).is_some()
}

/// Another engine's commit that replaces data files that have sources with files that have none.
#[derive(Debug, Clone, Copy)]
pub struct LostSources {
    pub(super) snapshot_id: i64,
    /// The number of replaced files that had sources.
    pub(super) data_files: u64,
}

impl LostSources {
    /// Returns the warning for a table with these options.
    ///
    /// # Errors
    /// Invalid input, if the table does not allow the commit.
    pub fn admit(self, options: &BTreeMap<String, String>) -> Result<String> {
        let Self { snapshot_id, data_files } = self;
        if !allows_external_rewrites(options) {
            return Err(Error::invalid(format!(
                "other engines cannot rewrite its loaded rows, because that would end {CONSEQUENCE} for their files"
            ))
            .hint(
                "run OPTIMIZE TABLE, UPDATE or DELETE in Stevedore, or allow it there with ALTER TABLE … SET \
                 ALLOW_EXTERNAL_REWRITES = TRUE",
            ));
        }
        let files = counted(data_files, "data file");
        Ok(format!(
            "another engine replaced {files} in snapshot {snapshot_id} and dropped the sources of the rows, which ends \
             {CONSEQUENCE} for their files; OPTIMIZE TABLE keeps the sources, and ALLOW_EXTERNAL_REWRITES = FALSE refuses \
             such commits"
        ))
    }
}

impl Committer {
    /// Whether any data file of the current snapshot has loaded rows.
    pub async fn has_row_sources(&self, metadata: &TableMetadata) -> Result<bool> {
        let manifests = self.live_manifests(metadata).await?;
        let mut loaded = self.load_manifests(metadata, with_content(&manifests, ManifestContentType::Data));
        while let Some((list_entry, manifest)) = loaded.try_next().await? {
            if TableFile::live(list_entry, &manifest).any(|file| has_sources(&file)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::ALLOW_EXTERNAL_REWRITES;
    use super::*;

    #[test]
    fn a_rewrite_is_admitted_only_with_the_option() {
        for (allowed, is_admitted) in [(None, false), (Some("true"), true), (Some("false"), false)] {
            let mut options = BTreeMap::new();
            options.extend(allowed.map(|value: &str| (ALLOW_EXTERNAL_REWRITES.to_owned(), value.to_owned())));
            let lost = LostSources { snapshot_id: 7, data_files: 2 };
            assert_eq!(lost.admit(&options).is_ok(), is_admitted, "{options:?}");
        }
    }
}
