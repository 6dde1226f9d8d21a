//! Browses a stage, one directory level at a time.

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_bind::audited::user_of;
use stevedore_cluster::security::audit::Entry;
use stevedore_state::accounts::Identity;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{ErrorKind, Result};

use super::paging::page_limit;
use super::{Monitor, time};

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DirectoryFilter {
    /// A directory (empty, or ending in `/`), optionally followed by the start of a name.
    pub path: String,
    /// The `next_page_token` of the previous page.
    pub page_token: Option<String>,
    /// The number of entries in a page, from 1 to 1,000. Default: 100.
    pub limit: Option<usize>,
}

/// A page of a directory. It can be short without being the last.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Directory {
    pub directories: Vec<Subdirectory>,
    pub files: Vec<StageFile>,
    /// Whether the user has WRITE on the stage, and its kind of store accepts uploads.
    pub writable: bool,
    pub next_page_token: Option<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Subdirectory {
    pub name: String,
    /// Relative to the stage, with a trailing slash.
    pub path: String,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct StageFile {
    pub name: String,
    /// Relative to the stage.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// Null if the store does not report it.
    pub modified_on: Option<DateTime<Utc>>,
}

impl StageFile {
    pub(super) fn new(source: &ResolvedSource, file: &FileEntry) -> Self {
        let path = source.name_of(&file.path);
        Self {
            name: base_name(path),
            path: path.to_owned(),
            size: file.version.size,
            modified_on: Some(file.version.last_modified_ms).filter(|ms| *ms != 0).map(time),
        }
    }
}

/// The last segment. An object store allows an empty one, which is shown as `/`.
fn base_name(path: &str) -> String {
    let name = path.strip_suffix('/').unwrap_or(path).rsplit('/').next();
    name.filter(|name| !name.is_empty()).unwrap_or("/").to_owned()
}

impl Monitor {
    /// Lists a page of a directory. The stage `~` is that of `user`.
    pub async fn list_directory(
        &self,
        user: &str,
        who: &Identity,
        stage: &str,
        filter: &DirectoryFilter,
    ) -> Result<Directory> {
        let (path, limit) = (filter.path.as_str(), page_limit(filter.limit)?);
        let mut entry = self.list_entry(who, stage, path);
        let listed = async {
            let source = self
                .listings
                .place_in_stage((user, who), stage, path, None, Privilege::Read, &mut entry)
                .await?;
            let token = filter.page_token.clone();
            let page = source.store.list_directory(&source.prefix, token, limit).await?;
            let root = source.store.root();
            let is_read_only = root.kind() == StoreKind::Sftp || root.kind().traits().is_read_only;
            let writable = !is_read_only && self.may_write_stage(user, who, stage).await?;
            let directories = page.directories.iter().map(|path| source.name_of(path));
            Ok(Directory {
                directories: directories
                    .map(|path| Subdirectory { name: base_name(path), path: path.to_owned() })
                    .collect(),
                files: page.files.iter().map(|file| StageFile::new(&source, file)).collect(),
                writable,
                next_page_token: page.next_page_token,
            })
        };
        let listed = listed.await;
        entry.end(listed)
    }

    /// Begins the audit record of a listing.
    pub(super) fn list_entry(&self, who: &Identity, stage: &str, path: &str) -> Entry {
        let mut entry = self.audit.begin(user_of(who));
        entry.action("LIST");
        entry.touch("file", &format!("@{stage}/{path}"));
        entry
    }

    async fn may_write_stage(&self, user: &str, who: &Identity, stage: &str) -> Result<bool> {
        match self
            .listings
            .place_in_stage((user, who), stage, "", None, Privilege::Write, &mut Entry::default())
            .await
        {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(false),
            resolved => resolved.map(|_| true),
        }
    }
}
