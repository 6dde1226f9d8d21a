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

/// A table to create. Its first metadata file is written already.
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
    /// Table options.
    pub options: BTreeMap<String, String>,
    /// An existing one is no error (and the metadata file is the caller's to delete).
    pub if_not_exists: bool,
    /// An existing one is dropped, its live loads aborted.
    pub or_replace: bool,
    /// What the first snapshot holds, for CREATE TABLE AS.
    #[serde(default)]
    pub contents: TableContents,
}

/// What a table holds at a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableContents {
    /// The current snapshot.
    pub snapshot_id: Option<i64>,
    /// Rows in all.
    pub num_rows: u64,
    /// Bytes of data files in all.
    pub data_size: u64,
}

/// New metadata for a table outside of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChange {
    pub table: TableId,
    pub uuid: Uuid,
    /// The epoch it rests on.
    pub epoch: u64,
    /// The metadata it rests on.
    pub expected_location: String,
    /// The metadata file written for it, under a name of its own.
    pub new_location: String,
    /// What it does.
    pub kind: TableChangeKind,
    /// The metadata's current schema afterwards.
    pub schema_id: i32,
    /// The metadata's default partition spec afterwards.
    pub spec_id: i32,
    /// What the table holds afterwards.
    pub contents: TableContents,
    /// The field ids that the new columns got, where there are some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_field_ids: Option<FieldIds>,
}

/// Field ids that a change hands out outside of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldIds {
    /// All reserved ones that the change knew of are at most this one.
    pub after: i32,
    /// The last one that it hands out.
    pub last: i32,
}

/// A column that the files of a load have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedColumn {
    pub name: String,
    /// The type that holds its values in all files.
    pub ty: SqlType,
    /// The table has a column of that name: nothing is reserved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exists: bool,
}

/// Kinds of [`TableChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableChangeKind {
    /// ALTER TABLE: the schema, the comment.
    Alter {
        /// The comment, where it changes.
        comment: Option<String>,
    },
    /// TRUNCATE: bumps the epoch, aborts live loads, clears the ledger.
    Truncate,
    /// ALTER TABLE SET OPTIONS: merged into the options.
    Options(BTreeMap<String, String>),
    /// Maintenance that leaves the rows as they are.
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

/// A file as the planner found it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    /// The path within the store: what the ledger keys on.
    pub path: String,
    /// Relative to the stage or location: what users see.
    pub name: String,
    /// The version listed.
    pub version: FileVersion,
}

/// A slice to add.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSlice {
    /// Its file tasks; none for a query.
    #[serde(with = "crate::jobs::file_runs")]
    pub files: Vec<SliceFile>,
    /// Input bytes.
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobCommit {
    pub job: JobId,
    /// The tables that flip. Holds the job's table, unless it creates one.
    pub tables: Vec<TableCommit>,
    /// The table that CREATE TABLE AS creates.
    pub new_table: Option<NewTable>,
}

/// Jobs whose rows are in one new version of their table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCommit {
    /// The jobs, in the order in which their rows came.
    pub jobs: Vec<JobId>,
    /// The version.
    pub table: TableCommit,
}

/// New metadata for one table of a [`JobCommit`] or a [`GroupCommit`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableCommit {
    pub table: TableId,
    pub uuid: Uuid,
    /// The epoch that the job rests on.
    pub epoch: u64,
    /// The metadata that `new_location` was built on.
    pub expected_location: String,
    /// The metadata file written for it, under a name of its own.
    pub new_location: String,
    /// The table's schema that the data files were written with, or compared with at the rebase.
    pub schema_id: i32,
    /// The partition spec that they were written with.
    pub spec_id: i32,
    /// The schema afterwards, where the commit evolves it.
    pub new_schema_id: Option<i32>,
    /// INSERT OVERWRITE: bumps the epoch and aborts the table's other live loads.
    pub overwrite: bool,
    /// What the table holds afterwards.
    pub contents: TableContents,
}

/// How [`Command::EndJob`] ends a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobEnding {
    /// It failed.
    Aborted(Error),
    /// A client asked for it.
    Cancelled,
}
