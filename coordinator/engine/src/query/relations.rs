//! Resolves the relations named in a query to what a worker needs to read them.

use std::collections::BTreeMap;

use arrow::array::RecordBatch;
use arrow::ipc::writer::StreamWriter;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stevedore_bind::columns::system::{columns_of, is_virtual_database};
use stevedore_bind::formats::{copy_options_of, declared_format};
use stevedore_bind::names::{existing_table, full_name, qualified, require_stream, stream_of_name};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::{RelationPlan, RelationTarget};
use stevedore_jobs::planner::relations;
use stevedore_parser::ast::{
    AnalyzedQuery, ObjectRef, RelationRef, RelationTarget as SqlTarget, StreamOptions, TimeTravel,
};
use stevedore_proto::v1;
use stevedore_state::catalog::Stage;
use stevedore_state::view::ReadView;
use stevedore_tables::external::ExternalTable;
use stevedore_tables::stores::SourcePlan;
use stevedore_types::{Error, Result, scratch_names};

use super::paged_scan::{Reader, no_rows};
use super::streams::pin_stream;
use crate::core::Engine;
use crate::history::snapshots::{self, named, pin_of, pinned_metadata};

impl Engine {
    /// Plans the query's relations. Tables use the handle's pins, or else their current version.
    pub(crate) async fn plan_relations(
        &self,
        handle: &StatementHandle,
        query: &AnalyzedQuery,
    ) -> Result<Vec<RelationPlan>> {
        self.plan_relations_for(handle, &query.relations, Reader::Query(&query.sql)).await
    }

    pub(crate) async fn plan_relations_of(
        &self,
        handle: &StatementHandle,
        relations: &[RelationRef],
    ) -> Result<Vec<RelationPlan>> {
        self.plan_relations_for(handle, relations, Reader::Unknown).await
    }

    pub(super) async fn plan_relations_for(
        &self,
        handle: &StatementHandle,
        relations: &[RelationRef],
        reader: Reader<'_>,
    ) -> Result<Vec<RelationPlan>> {
        let view = handle.state(&self.replica).await?;
        let mut plans = Vec::with_capacity(relations.len());
        for relation in relations {
            let target = match &relation.target {
                SqlTarget::Table(name) if is_virtual_database(&qualified(handle, name).0) => {
                    let (database, name) = qualified(handle, name);
                    let columns = columns_of(&database, &name)?;
                    let filter = reader.filter(handle, &relation.name, columns);
                    if filter.limit == Some(0) {
                        no_rows(columns)?
                    } else {
                        let scan =
                            self.listings.system_scan(handle, &database, &name, &filter.values).await?;
                        self.plan_scan(handle, &filter, scan).await?
                    }
                }
                SqlTarget::Stream { stream, options } => {
                    let stream = require_stream(&*view, handle, stream)?;
                    self.plan_stream(&*view, handle, stream, *options).await?
                }
                SqlTarget::Table(name) => match stream_of_name(&*view, handle, name)? {
                    Some(stream) => {
                        self.plan_stream(&*view, handle, stream, StreamOptions::default()).await?
                    }
                    None => match self.tables.external_table(&*view, handle, name).await? {
                        Some(table) => external_target(table, None).await?,
                        None => plan_table(&*view, handle, name)?,
                    },
                },
                SqlTarget::Target(name) => plan_table(&*view, handle, name)?,
                SqlTarget::TableAt { table, at } => {
                    self.plan_table_at(&*view, handle, &relation.name, table, at).await?
                }
                SqlTarget::Stage(stage) => {
                    let (mut source, record) = self.stores.plan(
                        &*view,
                        &handle.user,
                        &stage.location,
                        stage.files.clone(),
                        stage.pattern.clone(),
                    )?;
                    choose_folder_columns(&mut source, stage.hive_partitioning, record.as_ref())?;
                    let format = declared_format(&*view, stage.file_format.as_ref(), record.as_ref())?;
                    RelationTarget::Stage { source, format }
                }
                SqlTarget::Function(function) => {
                    self.plan_function(&*view, handle, &relation.name, reader, function).await?
                }
            };
            plans.push(RelationPlan { name: relation.name.clone(), target });
        }
        Ok(plans)
    }

    /// Plans a table at the version that `AT (…)` specifies, for the query's relation of this name.
    async fn plan_table_at(
        &self,
        view: &dyn ReadView,
        handle: &StatementHandle,
        relation: &str,
        table: &ObjectRef,
        at: &TimeTravel,
    ) -> Result<RelationTarget> {
        let (database, name) = qualified(handle, table);
        if is_virtual_database(&database) {
            columns_of(&database, &name)?;
            return Err(Error::not_supported(format!(
                "AT (…) on '{database}.{name}': it is generated when it is read, and has no snapshots"
            ))
            .about(name));
        }
        let full_name = full_name(handle, table);
        if let Some(table) = self.tables.external_table(view, handle, table).await? {
            let snapshot_id = self.history.snapshot_at(handle, table.metadata(), &full_name, at).await?;
            return external_target(table, Some(snapshot_id)).await;
        }
        let table = existing_table(view, handle, table)?;
        let pinned = pinned_metadata(handle, &table)?;
        let metadata_location = pinned.unwrap_or(table.metadata_location);
        let metadata = self.committer.load(&metadata_location).await?;
        let snapshot_id = match handle.pin(&pin_of(table.id, relation)) {
            Some(id) => named(&metadata, &full_name, id)?,
            None => self.history.snapshot_at(handle, &metadata, &full_name, at).await?,
        };
        Ok(RelationTarget::Table {
            table: table.id,
            metadata_location,
            empty: false,
            snapshot_id: Some(snapshot_id),
        })
    }

    /// The query as it is sent to a worker.
    pub(crate) async fn query_spec(
        &self,
        handle: &StatementHandle,
        sql: String,
        relations: &[RelationPlan],
    ) -> Result<v1::QuerySpec> {
        let view = self.replica.local();
        let mut specs = Vec::with_capacity(relations.len());
        for relation in relations {
            specs.push(relations::relation(&*view, &self.stores, relation).await?);
        }
        Ok(v1::QuerySpec {
            sql,
            relations: specs,
            settings: handle.settings.clone().into_iter().collect(),
            traceparent: stevedore_server::telemetry::current_traceparent().unwrap_or_default(),
            parameters: handle.parameter_bytes()?.into_iter().collect(),
            check: None,
            started_on_ms: 0,
            tell_progress: true,
            keyed: None,
            unchanged_value: String::new(),
        })
    }
}

/// Plans a table at its pinned version, or else its current one.
fn plan_table(view: &dyn ReadView, handle: &StatementHandle, name: &ObjectRef) -> Result<RelationTarget> {
    let table = existing_table(view, handle, name)?;
    let pinned = pinned_metadata(handle, &table)?;
    Ok(RelationTarget::Table {
        table: table.id,
        empty: pinned.is_none() && table.snapshot_id.is_none(),
        metadata_location: pinned.unwrap_or(table.metadata_location),
        snapshot_id: None,
    })
}

/// The pins of planned relations, for the client's ticket.
pub(crate) fn pins_of(relations: &[RelationPlan]) -> BTreeMap<String, String> {
    let mut pins = BTreeMap::new();
    for relation in relations {
        pin_stream(&mut pins, &relation.target);
        if let RelationTarget::Table { table, metadata_location, empty: false, snapshot_id } =
            &relation.target
        {
            pins.insert(table.to_string(), metadata_location.clone());
            if let Some(id) = snapshot_id {
                pins.insert(snapshots::pin_of(*table, &relation.name), id.to_string());
            }
        }
    }
    pins
}

async fn external_target(table: ExternalTable, snapshot_id: Option<i64>) -> Result<RelationTarget> {
    let metadata = table.metadata_for_scan(snapshot_id).await?;
    Ok(RelationTarget::ExternalTable {
        uuid: table.metadata().uuid(),
        name: table.name,
        metadata,
        snapshot_id,
    })
}

/// Whether this is the temporary stage of `stevedore load`. The `key=value` directories of its URL count, as in a COPY from that URL.
pub(crate) fn stands_for_url(stage: &Stage) -> bool {
    scratch_names::creation_time(&stage.name).is_some()
}

/// Disables Hive partition columns if HIVE_PARTITIONING is off in the statement, or else in the stage.
pub(crate) fn choose_folder_columns(
    source: &mut SourcePlan,
    explicit: Option<bool>,
    stage: Option<&Stage>,
) -> Result<()> {
    let of_stage = stage.map(|stage| copy_options_of(&stage.copy_options)).transpose()?.unwrap_or_default();
    let on = explicit.unwrap_or_else(|| of_stage.hive_partitioning());
    source.folder_columns = source.folder_columns.filter(|_| on);
    Ok(())
}

/// Wraps rows that the coordinator produced as a relation.
pub(super) fn rows_target(batches: &[RecordBatch]) -> Result<RelationTarget> {
    Ok(RelationTarget::Rows(BASE64.encode(ipc_stream(batches)?)))
}

pub(crate) fn ipc_stream(batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(first) = batches.first() {
        let mut writer = StreamWriter::try_new(&mut bytes, &first.schema())?;
        for batch in batches {
            writer.write(batch)?;
        }
        writer.finish()?;
    }
    Ok(bytes)
}
