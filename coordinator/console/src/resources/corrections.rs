//! REVERT and VERIFY. Their results have a row for each file, so they are summarized as they are read.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stevedore_engine::monitor::Statement;
use stevedore_parser::quote::{literal, stage_path};
use stevedore_types::{Error, Result};

use super::tables::TableName;
use crate::rows::records;
use crate::user::User;

/// The most files that a summary lists.
const MAX_LISTED: usize = 200;

/// What to do with rows that UPDATE or MERGE INTO has changed since their load.
#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnUpdated {
    Delete,
    Keep,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revert {
    /// A name that REVERT FILE accepts.
    pub(crate) file: Option<String>,
    /// The id of a load, instead of `file`.
    pub(crate) load: Option<String>,
    /// Lets the same version of a file load again.
    #[serde(default)]
    pub(crate) forget: bool,
    /// Without it, updated rows fail the statement.
    pub(crate) on_updated: Option<OnUpdated>,
    /// Accepts that rows with unknown sources stay.
    #[serde(default)]
    pub(crate) keep_unknown: bool,
}

#[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
pub(crate) struct RevertCounts {
    pub(crate) rows_deleted: u64,
    pub(crate) rows_updated: u64,
    pub(crate) rows_unknown: u64,
    pub(crate) rejects_deleted: u64,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct RevertedFile {
    pub(crate) file: String,
    #[serde(flatten)]
    pub(crate) counts: RevertCounts,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct DryRun {
    pub(crate) file_count: u64,
    pub(crate) total: RevertCounts,
    /// The first 200 files.
    pub(crate) files: Vec<RevertedFile>,
}

impl Revert {
    pub(crate) fn sql(&self, table: &TableName) -> Result<String> {
        let target = match (&self.file, &self.load) {
            (Some(file), None) => format!("FILE {}", literal(file)),
            (None, Some(load)) => format!("JOB {}", literal(load)),
            _ => return Err(Error::invalid("a revert needs either 'file' or 'load'")),
        };
        let forget = if self.forget { " FORGET" } else { "" };
        let on_updated = match self.on_updated {
            Some(OnUpdated::Delete) => " ON_UPDATED = DELETE",
            Some(OnUpdated::Keep) => " ON_UPDATED = KEEP",
            None => "",
        };
        let on_unknown = if self.keep_unknown { " ON_UNKNOWN = KEEP" } else { "" };
        Ok(format!("REVERT {target} IN {}{forget}{on_updated}{on_unknown}", table.sql()))
    }

    pub(crate) async fn dry_run(&self, user: &User, table: &TableName) -> Result<DryRun> {
        summarize(
            user,
            format!("{} DRY RUN", self.sql(table)?),
            |summary: &mut DryRun, file: RevertedFile| {
                summary.file_count += 1;
                summary.total.rows_deleted += file.counts.rows_deleted;
                summary.total.rows_updated += file.counts.rows_updated;
                summary.total.rows_unknown += file.counts.rows_unknown;
                summary.total.rejects_deleted += file.counts.rejects_deleted;
                if summary.files.len() < MAX_LISTED {
                    summary.files.push(file);
                }
            },
        )
        .await
    }
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Verify {
    /// `~` is the user's own stage.
    pub(crate) stage: String,
    #[serde(default)]
    pub(crate) path: String,
    /// A regular expression for the rest of the path.
    pub(crate) pattern: Option<String>,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
pub(crate) struct VerifiedFile {
    pub(crate) file: String,
    pub(crate) status: String,
    pub(crate) rows_loaded: Option<u64>,
    pub(crate) rows_rejected: Option<u64>,
    pub(crate) rows_in_table: Option<u64>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Verification {
    /// The number of files by status.
    pub(crate) counts: BTreeMap<String, u64>,
    /// The first 200 files whose status is not `ok`.
    pub(crate) differences: Vec<VerifiedFile>,
}

pub(crate) fn is_difference(status: &str) -> bool {
    !matches!(status, "ok" | "sealed")
}

impl Verify {
    pub(crate) async fn run(&self, user: &User, table: &TableName) -> Result<Verification> {
        let mut sql =
            format!("VERIFY {} FROM {}", table.sql(), literal(&stage_path(&self.stage, &self.path)));
        if let Some(pattern) = &self.pattern {
            sql += &format!(" PATTERN = {}", literal(pattern));
        }
        summarize(user, sql, |summary: &mut Verification, file: VerifiedFile| {
            *summary.counts.entry(file.status.clone()).or_default() += 1;
            if is_difference(&file.status) && summary.differences.len() < MAX_LISTED {
                summary.differences.push(file);
            }
        })
        .await
    }
}

async fn summarize<S: Default, T: DeserializeOwned>(
    user: &User,
    sql: String,
    add: fn(&mut S, T),
) -> Result<S> {
    let mut batches = user.execute(&Statement::new(sql)).await?.batches;
    let mut summary = S::default();
    while let Some(batch) = batches.try_next().await? {
        records(&[batch])?.into_iter().for_each(|row| add(&mut summary, row));
        tokio::task::yield_now().await;
    }
    Ok(summary)
}
