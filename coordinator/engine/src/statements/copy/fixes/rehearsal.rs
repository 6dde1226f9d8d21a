//! Tries one file against a table and a COPY as they would be after some changes. Changes nothing.
//!
//! The changes go through the code that plans ALTER TABLE and binds a COPY, so whatever those refuse is refused here.

use std::collections::HashMap;

use arrow::array::{AsArray, RecordBatch};
use futures::{StreamExt, TryStreamExt, stream};
use iceberg::spec::{TableMetadata, TableMetadataRef};
use stevedore_bind::formats::declared_format;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::keyed::guards::check_alter;
use stevedore_jobs::keyed::type_change::check_followers;
use stevedore_jobs::planner::copy_questions::file_profile;
use stevedore_jobs::planner::evolution::{Inspection, inspect_files};
use stevedore_jobs::planner::plan::{ColumnRewritePlan, CopyPlan};
use stevedore_jobs::selector::snapshots::{Repetition, Snapshots};
use stevedore_jobs::selector::{self, Preview, Purpose};
use stevedore_parser::ast::{CopyInto, FileFormatRef, Statement};
use stevedore_parser::definition_text::with_copy_options;
use stevedore_tables::committer::redefine::TableEdits;
use stevedore_tables::committer::{assign_ids, converted_columns};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Change, EMPTY_COLUMN, Profile, accepted_rows, copy_clauses};
use stevedore_types::file_identity::FileEntry;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::schema::evolution::adds_fields;
use stevedore_types::schema::{Column, ColumnChange, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::widen;
use stevedore_types::{Error, Result};
use tokio::sync::Mutex;

use super::super::bind::{BoundCopy, set_field_options};
use super::super::evolution::takes_appended_columns;
use super::super::for_pipe::stage_of_copy;
use super::other_statement;
use crate::core::Engine;

pub(super) struct Rehearsal<'a> {
    pub(super) engine: &'a Engine,
    pub(super) handle: &'a StatementHandle,
    pub(super) copy: &'a CopyInto,
    pub(super) bound: &'a BoundCopy,
    pub(super) metadata: TableMetadataRef,
    pub(super) schema: TableSchema,
    pub(super) file: &'a FileEntry,
    pub(super) source: ResolvedSource,
    /// The columns that schema evolution would add or widen, for each set of changed options. Finding them reads the whole file.
    evolved: Mutex<HashMap<Option<String>, Vec<Column>>>,
}

impl<'a> Rehearsal<'a> {
    pub(super) async fn new(
        engine: &'a Engine,
        handle: &'a StatementHandle,
        copy: &'a CopyInto,
        bound: &'a BoundCopy,
        file: &'a FileEntry,
    ) -> Result<Self> {
        let metadata = engine.target_metadata(bound).await?;
        let schema = TableSchema::from_metadata(&metadata)?;
        let source = engine.stores.resolve(&*engine.replica.local(), &bound.plan.source)?;
        Ok(Self { engine, handle, copy, bound, metadata, schema, file, source, evolved: Mutex::default() })
    }

    pub(super) fn file_name(&self) -> &str {
        self.source.name_of(&self.file.path)
    }

    /// Runs a query with the privileges of the load.
    pub(super) async fn query(&self, sql: String) -> Result<Vec<RecordBatch>> {
        self.engine.execute(&other_statement(self.handle, sql)).await?.batches.try_collect().await
    }

    /// The code of the warning that would hold the file for another reason than its rows, if it arrived alone.
    pub(super) async fn reason_to_hold(&self) -> Result<Option<Code>> {
        let load = self.engine.previewed_load(self.handle, self.bound, Purpose::Explanation).await?;
        Ok(Preview::reason_to_hold(&load, self.file).await?.map(|note| note.diagnostic.code))
    }

    /// The loaded files of this file's snapshot, if they hold it.
    pub(super) async fn repeated_snapshot(&self) -> Result<Option<Repetition>> {
        if !self.bound.plan.rules()?.holds_repeated_snapshots() {
            return Ok(None);
        }
        let load = self.engine.previewed_load(self.handle, self.bound, Purpose::Explanation).await?;
        let Some(sampler) = load.sampler() else { return Ok(None) };
        match Snapshots::of_table(&sampler, self.bound.table.id)? {
            Some(snapshots) => snapshots.repetition_by(self.file).await,
            None => Ok(None),
        }
    }

    /// The names of the loaded files that have vanished from this file's partition, if they hold it.
    pub(super) async fn overwritten_files(&self) -> Result<Vec<String>> {
        let load = self.engine.previewed_load(self.handle, self.bound, Purpose::Explanation).await?;
        selector::overwritten_by(&load, self.file).await
    }

    pub(super) async fn is_held_as_rerun(&self) -> Result<bool> {
        let load = self.engine.previewed_load(self.handle, self.bound, Purpose::Explanation).await?;
        selector::is_held_as_rerun(&load, self.file).await
    }

    /// A format in the COPY replaces that of its stage, so options that are added to such a format must repeat it.
    pub(super) fn complete_format(&self, changes: &mut Vec<Change>) -> Result<()> {
        let is_set = |name: &str| {
            changes.iter().any(|change| matches!(change, Change::SetFormat { option, .. } if option == name))
        };
        let changes_format = changes.iter().any(|change| matches!(change, Change::SetFormat { .. }));
        if !changes_format || matches!(self.copy.file_format, Some(FileFormatRef::Inline(_))) {
            return Ok(());
        }
        let replica = &self.engine.replica;
        let stage = stage_of_copy(replica, self.copy)?;
        let declared = declared_format(&*replica.local(), self.copy.file_format.as_ref(), stage.as_ref())?;
        let mut repeated = vec![Change::SetFormat {
            option: "TYPE".to_owned(),
            value: self.bound.plan.format.kind.to_string(),
        }];
        for format in declared.iter() {
            for option in format.explicit.iter().filter(|option| !is_set(option) && *option != "TYPE") {
                repeated
                    .push(Change::SetFormat { option: option.clone(), value: format.option_text(option) });
            }
        }
        changes.splice(0..0, repeated);
        Ok(())
    }

    /// # Errors
    /// The table or the COPY refuses a change.
    pub(super) async fn check(&self, changes: &[Change]) -> Result<()> {
        self.plan_after(changes).await?;
        self.table_after(changes).await.map(drop)
    }

    /// # Errors
    /// As [`Self::check`]; the file cannot be read.
    pub(super) async fn profile(&self, changes: &[Change], with_fields: bool) -> Result<Profile> {
        let mut plan = self.plan_after(changes).await?;
        let metadata = self.table_after(changes).await?;
        let schema = TableSchema::from_metadata(&metadata)?;
        let mut evolved = self.evolved_columns(&plan, copy_clauses(changes)).await?;
        evolved.retain_mut(|column| {
            let is_settled = changes.iter().any(|change| settles(change, &column.name));
            !is_settled || keeps_new_fields(column, &schema)
        });
        assign_ids(&mut evolved, metadata.last_column_id().max(self.bound.table.last_field_id));
        plan.field_ids = self.target_ids(&plan, &schema);
        set_field_options(&mut plan, &metadata, &schema)?;
        let name = &self.bound.table_name;
        let request = file_profile(&self.source, &metadata, name, &plan, self.file, &evolved, with_fields)?;
        let (_, batches) = self.engine.workers.run(&self.handle.group()?, &request).await?;
        let batches: Vec<RecordBatch> = batches.try_collect().await?;
        let json = batches
            .iter()
            .find_map(|batch| batch.columns().first()?.as_string_opt::<i32>()?.iter().next()?);
        serde_json::from_str(json.unwrap_or_default())
            .map_err(|error| Error::internal(format!("a worker returned an invalid profile: {error}")))
    }

    /// The table after these changes, and the plan with which the COPY would then be bound.
    pub(super) async fn outcome_of(&self, changes: &[Change]) -> Result<(TableMetadata, CopyPlan)> {
        let mut plan = self.plan_after(changes).await?;
        let metadata = self.table_after(changes).await?;
        let schema = TableSchema::from_metadata(&metadata)?;
        plan.field_ids = self.target_ids(&plan, &schema);
        set_field_options(&mut plan, &metadata, &schema)?;
        Ok((metadata, plan))
    }

    async fn plan_after(&self, changes: &[Change]) -> Result<CopyPlan> {
        // A COPY cannot be bound with a column that its table does not have yet.
        let mut of_copy = changes.to_vec();
        let empty_files =
            of_copy.extract_if(.., |change| matches!(change, Change::AllowEmptyFiles { .. })).last();
        let mut plan = self.plan_with_options(&of_copy).await?;
        let mut accepted = self.bound.plan.rules()?.accepted;
        if let Some(acceptance) = accepted_rows(changes) {
            accepted.entry(self.file.path.clone()).or_default().merge(&acceptance);
        }
        PlanOptions::update(&mut plan.settings, |options| {
            options.load_rules.accepted = accepted;
            if let Some(Change::AllowEmptyFiles { column, .. }) = empty_files {
                options.load_rules.empty_file_column = Some(column);
            }
        })?;
        Ok(plan)
    }

    async fn plan_with_options(&self, changes: &[Change]) -> Result<CopyPlan> {
        let Some(clauses) = copy_clauses(changes) else { return Ok(self.bound.plan.clone()) };
        let handle = other_statement(self.handle, with_copy_options(&self.handle.sql, &clauses)?);
        let (Statement::CopyIntoTable(mut copy), handle) =
            self.engine.parsed(&handle, &mut Entry::default()).await?
        else {
            return Err(Error::internal("options have made another statement of a COPY"));
        };
        copy.options.is_of_pipe = self.copy.options.is_of_pipe;
        Ok(self.engine.bind_copy_plan(&handle, &copy).await?.plan)
    }

    async fn table_after(&self, changes: &[Change]) -> Result<TableMetadata> {
        let table = &self.bound.table;
        let (mut edits, retyped) = table_edits(changes);
        edits
            .added
            .retain(|column| column.name != EMPTY_COLUMN || self.schema.column(EMPTY_COLUMN).is_none());
        let mut metadata = TableMetadata::clone(&self.metadata);
        if converted_columns(&metadata, &retyped)?.is_empty() {
            for ColumnChange { name, ty, .. } in retyped {
                change_of(&mut edits.modified, &name).ty = ty;
            }
        } else if table.external.is_some() {
            return Err(Error::not_supported("a type change that rewrites a table of an external catalog"));
        } else {
            let settings = self.handle.settings.clone();
            let base_snapshot = metadata.current_snapshot_id();
            let plan = ColumnRewritePlan {
                table: table.id,
                changes: retyped,
                added: Vec::new(),
                base_snapshot,
                parts: 1,
                settings,
            };
            metadata = plan.preview(&metadata)?;
            check_followers(&self.engine.context(), table.id, &self.metadata, &metadata).await?;
        }
        if edits.modified.is_empty() && edits.added.is_empty() {
            return Ok(metadata);
        }
        let pending =
            self.engine.committer.plan_edits(&metadata, &table.name, edits, table.last_field_id).await?;
        check_alter(&*self.engine.replica.local(), table.id, &metadata, &pending)?;
        Ok(pending.apply(&metadata, None)?.metadata)
    }

    async fn evolved_columns(&self, plan: &CopyPlan, clauses: Option<String>) -> Result<Vec<Column>> {
        let Some(evolution) = &plan.evolution else { return Ok(Vec::new()) };
        let mut known = self.evolved.lock().await;
        if let Some(columns) = known.get(&clauses) {
            return Ok(columns.clone());
        }
        let schema = self.metadata.current_schema();
        let inspection = Inspection::against(&self.metadata, schema)?;
        let files = stream::iter([self.file.clone()]).map(Ok);
        let group = self.handle.group()?;
        let found =
            inspect_files(&self.engine.workers, &group, &self.source, plan, evolution, files, &inspection)
                .await?;
        Ok(known.entry(clauses).or_insert(found.changes(&self.metadata, schema)?).clone())
    }

    /// A rewritten column has another id.
    fn target_ids(&self, plan: &CopyPlan, schema: &TableSchema) -> Vec<i32> {
        let old_columns =
            plan.field_ids.iter().filter_map(|id| self.schema.columns.iter().find(|old| old.id == *id));
        let mut targets: Vec<&Column> = old_columns.filter_map(|old| schema.column(&old.name)).collect();
        if takes_appended_columns(self.copy) {
            targets.extend(schema.columns.iter().skip(self.schema.columns.len()));
        }
        targets.iter().map(|column| column.id).collect()
    }
}

/// Whether a change leaves nothing for schema evolution to do about a field or column.
fn settles(change: &Change, name: &str) -> bool {
    match change {
        Change::AddColumn { column, .. } | Change::SetType { column, .. } => {
            column.eq_ignore_ascii_case(name)
        }
        Change::SetAliases { names, .. } => names.iter().any(|alias| alias.eq_ignore_ascii_case(name)),
        _ => false,
    }
}

/// Schema evolution still adds the new fields of a nested column whose type has changed in the `schema`. Returns whether there are any.
fn keeps_new_fields(evolved: &mut Column, schema: &TableSchema) -> bool {
    let Some(changed) = schema.column(&evolved.name) else { return false };
    let found = std::mem::replace(&mut evolved.ty, changed.ty.clone());
    widen(&changed.ty, &mut evolved.ty, &found);
    adds_fields(&changed.ty, &evolved.ty)
}

/// Returns the changes of types separately, since they may need a rewrite.
pub(super) fn table_edits(changes: &[Change]) -> (TableEdits, Vec<ColumnChange>) {
    let mut edits = TableEdits::default();
    let mut retyped = Vec::new();
    for change in changes {
        match change {
            Change::AddColumn { column, ty, null_markers, is_provisional } => {
                edits.field_options.declare(column, null_markers.clone(), *is_provisional);
                edits.added.push(Column {
                    id: 0,
                    name: column.clone(),
                    ty: ty.clone(),
                    nullable: true,
                    default: Some("NULL".to_owned()),
                    comment: None,
                });
            }
            Change::SetAliases { column, names } => {
                change_of(&mut edits.modified, column);
                edits.field_options.aliases.set(column, names.clone());
            }
            Change::SetNullIf { column, markers } => {
                change_of(&mut edits.modified, column);
                edits.field_options.null_markers.set(column, markers.clone());
            }
            Change::MakeOptional { column } => {
                let change = change_of(&mut edits.modified, column);
                change.nullable = Some(true);
                change.default = Some("NULL".to_owned());
            }
            Change::AllowNull { column } => change_of(&mut edits.modified, column).nullable = Some(true),
            Change::SetType { column, ty } => change_of(&mut retyped, column).ty = Some(ty.clone()),
            Change::AllowEmptyFiles { column, .. } => edits.added.push(Column::new(column, SqlType::Boolean)),
            Change::SetFormat { .. }
            | Change::Accept(_)
            | Change::Retry
            | Change::SetOnWarning(_)
            | Change::SetOnChange(_)
            | Change::RevertFiles(_)
            | Change::AllowSnapshotParts
            | Change::Dismiss => {}
        }
    }
    (edits, retyped)
}

fn change_of<'a>(changes: &'a mut Vec<ColumnChange>, column: &str) -> &'a mut ColumnChange {
    let index = changes.iter().position(|change| change.name == column).unwrap_or_else(|| {
        changes.push(ColumnChange {
            name: column.to_owned(),
            ty: None,
            nullable: None,
            default: None,
            comment: None,
        });
        changes.len() - 1
    });
    &mut changes[index]
}
