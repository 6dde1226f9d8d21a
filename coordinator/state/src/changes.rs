//! The arguments of commands on tables, stages and jobs. They are stored in the log: see `command.rs` for how to add a field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::file_format::OptionValue;
use stevedore_types::file_identity::FileVersion;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::sql_type::SqlType;
use uuid::Uuid;

use crate::catalog::{StageFormat, StageSource};
use crate::jobs::SliceFile;

/// A table to create. Its first metadata file has already been written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTable {
    pub database: String,
    pub name: String,
    /// The UUID in the metadata.
    pub uuid: Uuid,
    /// The metadata file.
    pub metadata_location: String,
    /// The metadata's current schema.
    pub schema_id: i32,
    /// The metadata's default partition spec.
    pub spec_id: i32,
    pub comment: String,
    /// CREATE TRANSIENT TABLE.
    pub transient: bool,
    pub options: BTreeMap<String, String>,
    /// If the table exists, the caller must delete the unused metadata file.
    pub if_not_exists: bool,
    /// Drops an existing table of the same name and aborts its live loads.
    pub or_replace: bool,
    /// The contents of the first snapshot, for CREATE TABLE AS.
    #[serde(default)]
    pub contents: TableContents,
}

/// A summary of a table at a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableContents {
    /// The current snapshot.
    pub snapshot_id: Option<i64>,
    /// Total rows.
    pub num_rows: u64,
    /// Total bytes of data files.
    pub data_size: u64,
}

/// A change to a table's metadata outside of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChange {
    pub table: TableId,
    pub uuid: Uuid,
    /// The epoch that the change is based on.
    pub epoch: u64,
    /// The metadata file that the change is based on.
    pub expected_location: String,
    /// The new metadata file, which has a unique name.
    pub new_location: String,
    pub kind: TableChangeKind,
    /// The current schema after the change.
    pub schema_id: i32,
    /// The default partition spec after the change.
    pub spec_id: i32,
    /// The table's contents after the change.
    pub contents: TableContents,
    /// The field ids assigned to new columns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_field_ids: Option<FieldIds>,
}

/// Field ids assigned by a change outside of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldIds {
    /// The highest reserved id that the change knew of.
    pub after: i32,
    /// The last id that the change assigns.
    pub last: i32,
}

/// A column found in the files of a load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedColumn {
    pub name: String,
    /// A type that fits its values in all files.
    pub ty: SqlType,
    /// The table already has a column of this name, so no id is reserved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exists: bool,
}

/// Kinds of [`TableChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableChangeKind {
    /// ALTER TABLE: the schema, the comment.
    Alter {
        /// The new comment, if it changes.
        comment: Option<String>,
    },
    /// TRUNCATE: bumps the epoch, aborts live loads, clears the ledger.
    Truncate,
    /// ALTER TABLE SET OPTIONS: merged into the options.
    Options(BTreeMap<String, String>),
    /// Maintenance that changes no rows.
    Maintenance,
}

/// One change of ALTER STAGE.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StageChange {
    SetUrl(String),
    /// SET CONNECTION.
    SetSource(StageSource),
    /// SET FILE_FORMAT.
    SetFileFormat(StageFormat),
    /// UNSET FILE_FORMAT.
    UnsetFileFormat,
    /// SET COPY_OPTIONS.
    SetCopyOptions(Vec<(String, OptionValue)>),
    SetComment(String),
    UnsetComment,
}

/// A file as listed by the planner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    /// The path within the store, used as the ledger key.
    pub path: String,
    /// The name shown to users, relative to the stage or location.
    pub name: String,
    /// The version listed.
    pub version: FileVersion,
}

/// A slice to add.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSlice {
    /// The file tasks. Empty for a query.
    #[serde(with = "crate::jobs::file_runs")]
    pub files: Vec<SliceFile>,
    /// Input bytes.
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCommit {
    pub job: JobId,
    /// The tables to update. Includes the job's table, unless the job creates it.
    pub tables: Vec<TableCommit>,
    /// The table that CREATE TABLE AS creates.
    pub new_table: Option<NewTable>,
}

/// Several jobs whose rows are committed in one new table version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCommit {
    /// The jobs, in the order in which their rows were added.
    pub jobs: Vec<JobId>,
    /// The new table version.
    pub table: TableCommit,
}

/// New metadata for one table of a [`JobCommit`] or a [`GroupCommit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableCommit {
    pub table: TableId,
    pub uuid: Uuid,
    /// The epoch that the job is based on.
    pub epoch: u64,
    /// The metadata that `new_location` was built on.
    pub expected_location: String,
    /// The new metadata file, which has a unique name.
    pub new_location: String,
    /// The table schema that the data files were written with, or were checked against during a rebase.
    pub schema_id: i32,
    /// The partition spec that the data files were written with.
    pub spec_id: i32,
    /// The new schema, if the commit evolves it.
    pub new_schema_id: Option<i32>,
    /// INSERT OVERWRITE: bumps the epoch and aborts the table's other live loads.
    pub overwrite: bool,
    /// The table's contents after the commit.
    pub contents: TableContents,
}

/// How `Command::EndJob` ends a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobEnding {
    /// The job failed.
    Aborted(Error),
    /// A client cancelled the job.
    Cancelled,
}
