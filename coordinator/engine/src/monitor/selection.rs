//! The files that a COPY would select in a stage, and the defaults that the stage gives it.

use stevedore_bind::formats::{copy_options_of, declared_format};
use stevedore_parser::ast::CopyOptions;
use stevedore_state::accounts::Identity;
use stevedore_state::catalog;
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;
use stevedore_types::privilege::Privilege;

use super::Monitor;
use super::directory::StageFile;

#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StageSettings {
    pub file_format: Option<Box<FileFormat>>,
    pub copy_options: CopyOptions,
    pub is_http: bool,
    /// The stage's URL names its files, so no path can follow it.
    pub names_files: bool,
}

#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SelectedFiles {
    /// Without empty files.
    pub files: Vec<StageFile>,
    /// Whether there are more.
    pub truncated: bool,
    /// About skipped files.
    pub notes: Vec<String>,
}

impl Monitor {
    /// Requires READ on the stage.
    pub async fn stage_settings(&self, user: &str, who: &Identity, stage: &str) -> Result<StageSettings> {
        let mut entry = self.list_entry(who, stage, "").only_failure();
        let root =
            self.listings.place_in_stage((user, who), stage, "", None, Privilege::Read, &mut entry).await;
        let root = entry.end(root)?;
        if stage == "~" {
            return Ok(StageSettings::default());
        }
        let view = self.replica.read().await?;
        let stage = catalog::require_stage(&*view, stage)?;
        Ok(StageSettings {
            file_format: declared_format(&*view, None, Some(&stage))?,
            copy_options: copy_options_of(&stage.copy_options)?,
            is_http: root.store.root().kind().is_http(),
            names_files: root.file().is_ok(),
        })
    }

    /// Lists the first `limit` data files under a path prefix.
    pub async fn select_files(
        &self,
        (user, who): (&str, &Identity),
        stage: &str,
        path: &str,
        pattern: Option<String>,
        limit: usize,
    ) -> Result<SelectedFiles> {
        let mut entry = self.list_entry(who, stage, path);
        let selected = async {
            let source = self
                .listings
                .place_in_stage((user, who), stage, path, pattern, Privilege::Read, &mut entry)
                .await?;
            let (mut listing, mut files) = (source.data_files()?, Vec::new());
            while files.len() <= limit
                && let Some(file) = listing.next().await?
            {
                if file.version.size > 0 {
                    files.push(StageFile::new(&source, &file));
                }
            }
            let truncated = files.len() > limit;
            files.truncate(limit);
            Ok(SelectedFiles { files, truncated, notes: source.notes(&listing) })
        };
        let selected = selected.await;
        entry.end(selected)
    }
}
