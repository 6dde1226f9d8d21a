//! A job's plan, as stored in its record: everything that a new leader needs to resume the job.
//!
//! Secrets in it are encrypted. A small plan is stored inline. Replicated commands must be small, so a larger plan (many
//! FILES, long VALUES) is stored as a durable object in the warehouse, which the record refers to.

use std::collections::BTreeMap;

use iceberg::spec::TableMetadata;
use iceberg::spec::TableMetadataRef;
use serde::{Deserialize, Serialize};
use stevedore_parser::ast::{Deliveries, RevertOptions};
use stevedore_state::external_catalogs::ExternalName;
use stevedore_state::jobs::{JobSpec, OnError, job_columns};
use stevedore_state::view::ReadView;
use stevedore_storage::Store;
use stevedore_tables::committer::{
    Conversion, adds_not_null, assign_ids, check_no_branches, converted_columns,
};
use stevedore_tables::context::Context;
use stevedore_tables::new_table::NewTablePlan;
use stevedore_tables::stores::SourcePlan;
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::StoreIdentity;
use stevedore_types::ids::{JobId, StreamId, TableId};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::location::directory_of;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::keyed::KeyedPlan;

/// The maximum size of an inline plan, in bytes.
const MAX_INLINE: usize = 24 * 1024;
/// The maximum size of a plan that is read back, in bytes.
const MAX_STORED: u64 = 256 << 20;

/// The plan of a COPY INTO table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPlan {
    /// What is read.
    pub source: SourcePlan,
    pub format: FileFormat,
    /// The transform and the relation name that it reads from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transform: Option<TransformPlan>,
    /// The target's columns that are written, in order, by field id.
    pub field_ids: Vec<i32>,
    /// COLUMN_MATCH_MODE.
    pub case_sensitive: bool,
    /// DISABLE_VARIANT_CHECK.
    pub disable_variant_check: bool,
    #[serde(default)]
    pub lossless: bool,
    /// ON_ERROR.
    pub on_error: OnError,
    /// RETURN_FAILED_ONLY.
    pub return_failed_only: bool,
    /// The session's settings.
    pub settings: BTreeMap<String, String>,
    /// The client's trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// If set, columns that the files have and the table lacks are added to the table. All columns are then written,
    /// regardless of `field_ids`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evolution: Option<EvolutionPlan>,
}

impl CopyPlan {
    pub fn rules(&self) -> Result<LoadRules> {
        Ok(PlanOptions::from_settings(&self.settings)?.load_rules)
    }
}

/// How far files are inspected for their columns. Schema evolution always uses [`EvolutionPlan::ALL_RECORDS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvolutionPlan {
    /// Only members of 0.7.0 read it.
    pub sample_files: u32,
    /// The maximum number of records per file.
    pub sample_records_per_file: u64,
    /// Only members of 0.7.0 read it.
    pub sample_total_records: u64,
}

impl EvolutionPlan {
    /// The limit for one file is far below the total, so that a worker of 0.7.0 reads several files at a time.
    pub const ALL_RECORDS: Self =
        Self { sample_files: u32::MAX, sample_records_per_file: 1 << 40, sample_total_records: 1 << 52 };
}

/// A transform as it is sent to workers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransformPlan {
    /// Rendered `SELECT … FROM "<relation>" [WHERE …]`.
    pub sql: String,
    pub relation: String,
}

/// The plan of a statement whose rows come from a query: INSERT and CREATE TABLE AS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryPlan {
    /// Rendered SQL.
    pub sql: String,
    /// What the relation names in `sql` refer to.
    pub relations: Vec<RelationPlan>,
    /// The values of `?`, base64 of an Arrow IPC stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameters: Option<String>,
    /// The field ids of the target's columns, in the order of the query's columns.
    pub field_ids: Vec<i32>,
    /// The session's settings.
    pub settings: BTreeMap<String, String>,
    /// The client's trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// CREATE TABLE AS: the table that the commit creates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_table: Option<NewTablePlan>,
    /// INSERT OVERWRITE: the rows replace those that the table has at commit time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// The value of `now()`, shared by all slices. If 0, the time of execution is used.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub started_on_ms: i64,
}

/// Where the rows of a [`QueryPlan`] come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueryInput {
    /// A VALUES list in the statement, which takes little time.
    Values,
    Query,
}

impl QueryPlan {
    /// Derived from the rendered SQL, since plans that earlier versions stored have no field for it.
    pub(crate) fn input(&self) -> QueryInput {
        if self.relations.is_empty() && self.sql.starts_with("VALUES") {
            QueryInput::Values
        } else {
            QueryInput::Query
        }
    }

    fn sources(&self) -> impl Iterator<Item = &SourcePlan> {
        self.relations.iter().filter_map(|relation| match &relation.target {
            RelationTarget::Stage { source, .. } | RelationTarget::Schema { source, .. } => Some(source),
            RelationTarget::Table { .. }
            | RelationTarget::ExternalTable { .. }
            | RelationTarget::Stream { .. }
            | RelationTarget::Rows(_) => None,
        })
    }
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

/// A relation of a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelationPlan {
    /// The generated name.
    pub name: String,
    pub target: RelationTarget,
}

/// What a relation refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelationTarget {
    /// A table, pinned to the metadata that was current when the statement was planned.
    Table {
        table: TableId,
        metadata_location: String,
        /// Whether it has no snapshot yet.
        empty: bool,
        /// The snapshot that is read; `None`: the current one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        snapshot_id: Option<i64>,
    },
    /// A table of an external catalog, as it was when the statement was planned. Feature level 2.
    ExternalTable {
        name: ExternalName,
        uuid: Uuid,
        /// Its metadata as JSON, without the history.
        metadata: String,
        /// The snapshot that is read; `None`: the current one.
        snapshot_id: Option<i64>,
    },
    /// What changed in a table between two snapshots.
    Stream {
        stream: StreamId,
        table: TableId,
        /// The table's metadata.
        metadata_location: String,
        /// The exclusive start snapshot. `None` starts from the empty table.
        from: Option<i64>,
        /// The inclusive end snapshot. `None` if there is no snapshot.
        to: Option<i64>,
        /// Insertions only.
        append_only: bool,
        /// WITH CONSUME.
        consume: bool,
    },
    /// Files.
    Stage {
        /// What is read.
        source: SourcePlan,
        /// `None`: the format is detected from the files.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        format: Option<Box<FileFormat>>,
    },
    /// Information about files: `infer_schema` and `inspect_parquet`.
    Schema {
        source: SourcePlan,
        /// `None`: the format is detected from the files.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        format: Option<Box<FileFormat>>,
        question: SchemaQuestion,
    },
    /// Rows that the coordinator produced (a table function), as base64 of an Arrow IPC stream.
    Rows(String),
}

/// The information to return about files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaQuestion {
    /// Their columns.
    InferSchema {
        /// The maximum number of files to inspect; `None`: as many as the format needs.
        max_files: Option<u64>,
        /// The maximum number of records to inspect in a text file.
        max_records: Option<u64>,
    },
    /// The footer metadata of one Parquet file.
    InspectParquet,
    /// The formats detected from their first bytes.
    InferFormat {
        /// The maximum number of files to inspect.
        max_files: Option<u64>,
    },
}

/// The plan of a COPY INTO location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnloadPlan {
    /// Produces the rows.
    pub query: QueryPlan,
    /// The output directory, or the path of the single output file.
    pub target: SourcePlan,
    pub format: FileFormat,
    pub single: bool,
    /// MAX_FILE_SIZE.
    pub max_file_bytes: u64,
    /// The last column is the path of the row's partition.
    pub partitioned: bool,
    /// INCLUDE_QUERY_ID.
    pub include_query_id: bool,
    /// USE_RAW_PATH: the target is the path of the file.
    pub raw_path: bool,
    /// OVERWRITE: the files of earlier unloads are deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
    /// The number of slices, each of which unloads its share of the table's data files. Always 1 unless a whole table is
    /// unloaded.
    pub parts: u32,
}

impl UnloadPlan {
    /// The output directory, given the target's prefix in its store.
    pub fn folder<'a>(&self, prefix: &'a str) -> &'a str {
        directory_of(prefix)
    }
}

/// The plan of a DELETE, UPDATE or MERGE INTO.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationPlan {
    /// Produces one row per change.
    pub query: QueryPlan,
    /// The relation that changes.
    pub target: String,
    /// The snapshot that the changes apply to; `None` if the table had no rows.
    pub base_snapshot: Option<i64>,
    /// The number of slices, each of which scans its share of the target's data files.
    pub parts: u32,
    /// The insert-only changes, if an extra slice produces them. That slice scans the whole target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub insertions: Option<String>,
    /// For a compaction, which changes no rows: the files that each slice merges.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rewritten: Vec<Vec<String>>,
}

impl MutationPlan {
    /// The total number of slices.
    pub fn slices(&self) -> u32 {
        self.parts + u32::from(self.insertions.is_some())
    }
}

/// The plan of an ALTER TABLE that rewrites the table. Each slice reads the version that is current when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnRewritePlan {
    pub table: TableId,
    pub changes: Vec<ColumnChange>,
    /// New columns, whose defaults the existing rows get. Feature level 7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added: Vec<Column>,
    /// The snapshot when the statement began.
    pub base_snapshot: Option<i64>,
    /// The number of slices, each of which rewrites its share of the data files.
    pub parts: u32,
    /// The session's settings.
    pub settings: BTreeMap<String, String>,
}

impl ColumnRewritePlan {
    /// The columns that need new field ids: the converted ones, and then the added ones.
    pub(crate) fn new_fields(&self, metadata: &TableMetadata) -> Result<Vec<Column>> {
        Ok([converted_columns(metadata, &self.changes)?, self.added.clone()].concat())
    }

    /// `columns` are the [`Self::new_fields`] of that schema, with their ids.
    pub(crate) fn conversion(&self, schema_id: i32, mut columns: Vec<Column>) -> Result<Conversion> {
        let reserved = columns.split_off(columns.len().saturating_sub(self.added.len()));
        let added = self
            .added
            .iter()
            .zip(reserved)
            .map(|(column, Column { id, .. })| Column { id, ..column.clone() });
        let timezone = self.settings.get("timezone").map_or("UTC", String::as_str).to_owned();
        let PlanOptions { text_format, lossy_columns, converts_only_nulls, .. } =
            PlanOptions::from_settings(&self.settings)?;
        Ok(Conversion {
            changes: self.changes.clone(),
            schema_id,
            columns,
            added: added.collect(),
            timezone,
            text_format,
            lossy_columns,
            has_only_nulls: converts_only_nulls,
        })
    }

    /// Keeps the data files if the columns have no values.
    pub async fn skip_empty_columns(&mut self, context: &Context, metadata: &TableMetadataRef) -> Result<()> {
        if self.added.is_empty()
            && !adds_not_null(metadata, &self.changes)?
            && context.committer.has_only_nulls(metadata, &self.changes).await?
        {
            self.parts = 1;
            PlanOptions::update(&mut self.settings, |options| options.converts_only_nulls = true)?;
        }
        Ok(())
    }

    /// Checks the changes before a job is created, and returns the table's metadata with the new columns.
    pub fn preview(&self, metadata: &TableMetadata) -> Result<TableMetadata> {
        check_no_branches(metadata)?;
        let mut columns = self.new_fields(metadata)?;
        assign_ids(&mut columns, metadata.last_column_id());
        self.conversion(metadata.current_schema_id(), columns)?.preview(metadata)
    }

    /// The conversion with the field ids that the job has reserved.
    pub(crate) fn reserved(&self, view: &dyn ReadView, job: JobId) -> Result<Conversion> {
        let reserved = job_columns(view, job)?
            .ok_or_else(|| Error::internal(format!("job {job} has reserved no field ids")))?;
        self.conversion(reserved.schema_id, reserved.columns)
    }
}

/// The plan of a REVERT. Its loads are looked up once no other job is changing the table's rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevertPlan {
    pub loads: LoadsToRevert,
    pub options: RevertOptions,
    /// The session's settings.
    pub settings: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadsToRevert {
    Files(Vec<FileToRevert>),
    Job(JobId),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileToRevert {
    pub name: String,
    /// Its store and path, if the statement gives a location.
    pub location: Option<(StoreIdentity, String)>,
}

/// The plan of a bulk ingestion: a client's rows into a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IngestPlan {
    /// The field ids of the target's columns, in the order of the incoming columns.
    pub field_ids: Vec<i32>,
    /// The session's settings.
    pub settings: BTreeMap<String, String>,
    /// The client's trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// The table that the commit creates, if it does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_table: Option<NewTablePlan>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobPlan {
    /// COPY INTO table.
    Copy(Box<CopyPlan>),
    /// INSERT, CREATE TABLE AS.
    Query(Box<QueryPlan>),
    /// COPY INTO a location.
    Unload(Box<UnloadPlan>),
    /// DELETE, UPDATE, MERGE INTO.
    Mutation(Box<MutationPlan>),
    /// Bulk ingestion.
    Ingest(Box<IngestPlan>),
    /// Feature level 2.
    Revert(Box<RevertPlan>),
    RevertDeliveries(Box<RevertPlan>, Deliveries),
    /// Feature level 2.
    ColumnRewrite(Box<ColumnRewritePlan>),
    Keyed(Box<MutationPlan>, Box<KeyedPlan>),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stored {
    Inline(JobPlan),
    Object(String),
}

fn encode<T: Serialize>(value: &T) -> Result<String> {
    serde_json::to_string(value).map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))
}

impl JobPlan {
    /// The external tables that the job reads.
    pub(crate) fn external_tables(&self) -> Vec<(ExternalName, Uuid)> {
        let query = match self {
            Self::Query(plan) => plan,
            Self::Unload(plan) => &plan.query,
            Self::Mutation(plan) | Self::Keyed(plan, _) => &plan.query,
            Self::Copy(_)
            | Self::Ingest(_)
            | Self::Revert(_)
            | Self::RevertDeliveries(..)
            | Self::ColumnRewrite(_) => return Vec::new(),
        };
        let of_relation = |relation: &RelationPlan| match &relation.target {
            RelationTarget::ExternalTable { name, uuid, .. } => Some((name.clone(), *uuid)),
            _ => None,
        };
        query.relations.iter().filter_map(of_relation).collect()
    }

    /// Returns the string for the job's record. A large plan is written to the warehouse first.
    pub async fn store(&self, job: JobId, warehouse: &Store) -> Result<String> {
        let inline = encode(self)?;
        if inline.len() <= MAX_INLINE {
            return encode(&Stored::Inline(self.clone()));
        }
        let path = format!("jobs/{job}/plan.json");
        warehouse
            .put(&path, inline.into())
            .await
            .map_err(|e| e.context(format!("writing the plan of job {job}")))?;
        encode(&Stored::Object(path))
    }

    /// Loads the plan from a job's record.
    ///
    /// # Errors
    /// Storage; internal if it cannot be parsed.
    pub async fn load(text: &str, warehouse: &Store) -> Result<Self> {
        let damaged = |e| Error::internal(format!("a job's plan cannot be read: {e}"));
        match serde_json::from_str(text).map_err(damaged)? {
            Stored::Inline(plan) => Ok(plan),
            Stored::Object(path) => {
                let file =
                    warehouse.open_current(&path).await.map_err(|e| e.context("reading a job's plan"))?;
                let bytes = file.read_all(MAX_STORED).await?;
                serde_json::from_slice(&bytes).map_err(damaged)
            }
        }
    }

    pub(crate) async fn of(context: &Context, spec: &JobSpec) -> Result<Self> {
        Self::load(&spec.plan, context.stores.warehouse().store()).await
    }

    /// The plan, if it is small enough to be stored inline in the job's record.
    pub fn inline(text: &str) -> Option<Self> {
        match serde_json::from_str(text) {
            Ok(Stored::Inline(plan)) => Some(plan),
            _ => None,
        }
    }

    /// The locations from which the job reads, or to which it writes, users' files.
    pub fn sources(&self) -> Vec<&SourcePlan> {
        match self {
            Self::Copy(plan) => vec![&plan.source],
            Self::Query(plan) => plan.sources().collect(),
            Self::Unload(plan) => plan.query.sources().chain([&plan.target]).collect(),
            Self::Mutation(plan) | Self::Keyed(plan, _) => plan.query.sources().collect(),
            Self::Ingest(_) | Self::Revert(_) | Self::RevertDeliveries(..) | Self::ColumnRewrite(_) => {
                Vec::new()
            }
        }
    }

    /// The session's settings.
    pub fn settings(&self) -> &BTreeMap<String, String> {
        match self {
            Self::Copy(plan) => &plan.settings,
            Self::Query(plan) => &plan.settings,
            Self::Unload(plan) => &plan.query.settings,
            Self::Mutation(plan) | Self::Keyed(plan, _) => &plan.query.settings,
            Self::Ingest(plan) => &plan.settings,
            Self::Revert(plan) | Self::RevertDeliveries(plan, _) => &plan.settings,
            Self::ColumnRewrite(plan) => &plan.settings,
        }
    }

    /// The table that the commit creates.
    pub fn new_table(&self) -> Option<&NewTablePlan> {
        match self {
            Self::Query(plan) => plan.new_table.as_ref(),
            Self::Ingest(plan) => plan.new_table.as_ref(),
            Self::Keyed(plan, _) => plan.query.new_table.as_ref(),
            Self::Copy(_)
            | Self::Unload(_)
            | Self::Mutation(_)
            | Self::Revert(_)
            | Self::RevertDeliveries(..)
            | Self::ColumnRewrite(_) => None,
        }
    }
}
