//! Finds source files by name, and reports what became of them.
//!
//! Searches the unloaded files of pipes, and then the ledgers of tables, which outlive the records of loads.

mod names;
mod of_pipes;
mod of_tables;
mod page;
mod search;

use std::sync::Arc;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::accounts::Identity;
use stevedore_types::Result;
use stevedore_types::file_fate::FileFate;

use self::page::PageBuilder;
use self::search::Search;
use super::Monitor;
pub use crate::file_events::status::FileStatus;

/// Which files to find.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FileFilter {
    /// A part of the path, in any case, or the start of a URL or of `@stage/path`. If empty, all files match.
    pub name: String,
    /// Only the files of tables in this database.
    pub database: Option<String>,
    /// Only the files of tables with this name.
    pub table: Option<String>,
    /// Only the files that this pipe has not loaded.
    pub pipe: Option<String>,
    pub status: Option<FileStatus>,
    /// The `next_page_token` of the previous page.
    pub page_token: Option<String>,
    /// Files per page: 100 by default, at most 1,000.
    pub limit: Option<usize>,
}

/// One load of a file, an attempt at one, or a file that a pipe has not loaded.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct SourceFile {
    /// The path within its stage. For an upload of `stevedore load`, the name of the local file.
    pub name: String,
    /// A URL without its query string, or `@stage/path`. Null for uploads, for internal stages that are dropped or hidden, and
    /// if the user can see neither the load nor a stage that contains the file.
    pub location: Option<String>,
    pub database: Option<String>,
    /// Null if a pipe's table is dropped or hidden.
    pub table: Option<String>,
    pub status: FileStatus,
    /// False if a later load has examined the same path for this table.
    pub is_latest: bool,
    /// When its load ended, when a running load began, or when a pipe learned of the file.
    pub occurred_on: Option<DateTime<Utc>>,
    /// The id of the load.
    pub load: Option<String>,
    /// Whether the load's record still exists, and the user may see it.
    pub can_open_load: bool,
    pub pipe: Option<String>,
    /// The rows that were loaded, even if they have been removed since.
    pub rows: u64,
    pub rejected_rows: u64,
    /// The size of the file.
    pub bytes: Option<u64>,
    /// The first error, or why the file is not loaded. An error needs SELECT on the table, and expires with the load's record.
    pub reason: Option<String>,
    /// The line of the first error, from 1.
    pub line: Option<u64>,
    /// The name with which `REVERT FILE` selects the loads of this file and of no other. Set for a file that is loaded, or
    /// reverted and not loaded again, if the user may see its URL and has DELETE on the table, which must not be external.
    pub revert_name: Option<String>,
    /// The file's current state, as in `system.load_history`.
    #[schemars(with = "String")]
    pub file_state: FileFate,
}

/// The files of pipes come first, then those of each table by path. The loads of one path are listed newest first.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct FilePage {
    pub files: Vec<SourceFile>,
    /// Continues the search. A page that reached the time limit may be short or empty.
    pub next_page_token: Option<String>,
}

impl Monitor {
    /// Searches the tables that a user may see, and the pipes that they may monitor.
    pub async fn find_files(&self, who: &Identity, filter: &FileFilter) -> Result<FilePage> {
        self.find_files_in_state(who, filter, None).await
    }

    /// Like [`Self::find_files`], but returns only the files that also have the state `fate`, if one is given.
    pub async fn find_files_in_state(
        &self,
        who: &Identity,
        filter: &FileFilter,
        fate: Option<FileFate>,
    ) -> Result<FilePage> {
        let (rights, filter, stores) =
            (self.access.rights(who).await?, filter.clone(), Arc::clone(&self.stores));
        blocking(move || {
            let mut page = PageBuilder::resume(&filter, &stores)?;
            let search = Search::new(&rights, &filter, fate, &stores)?;
            of_pipes::find(&search, &mut page)?;
            let is_only_in_pipes =
                filter.status == Some(FileStatus::Pending) || fate == Some(FileFate::Dismissed);
            if filter.pipe.is_none() && !is_only_in_pipes {
                of_tables::find(&search, &mut page)?;
            }
            page.finish(&stores)
        })
        .await?
    }
}
