//! The change that a job makes to its table once its slices are accepted.

use std::collections::{BTreeMap, BTreeSet};

use iceberg::spec::TableMetadataRef;
use stevedore_iceberg::ancestry::INSERTED_ROWS;
use stevedore_state::command::{Command, JobEnding};
use stevedore_state::jobs::{self, DataFiles, Job, JobColumns, JobKind, JobRemoval, JobSpec};
use stevedore_state::view::ReadView;
use stevedore_tables::committer::{
    Append, Committer, Conversion, Evolution, Loads, PendingCommit, RewrittenRows, TRANSACTION_ID, sweep,
};
use stevedore_tables::context::Context;
use stevedore_tables::loaded_files::loads_of;
use stevedore_types::ids::{JobId, TableId};
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::replaced_rows::{self, ReadSet};
use super::{column_rewrite, columns, removal};
use crate::planner::plan::JobPlan;
use crate::planner::spec::{columns_changed, data_location, written_table};

pub(super) struct JobChange {
    pub(super) append: Append,
    pub(super) mode: WriteMode,
    /// The changes to rejects tables that belong to the same commit.
    pub(super) rejects: Vec<(TableId, JobChange)>,
}

pub(super) enum WriteMode {
    Append,
    /// INSERT OVERWRITE.
    Overwrite(ReadSet),
    /// Replaces these data files, which the job read in that snapshot.
    Rewrite(Vec<String>, Option<i64>, RewrittenRows),
    /// Like `Rewrite`, for all data files and with new column types.
    Convert(Vec<String>, Option<i64>, Conversion),
}

impl JobChange {
    pub(super) async fn of(
        context: &Context,
        job: &Job,
        spec: &JobSpec,
        new_columns: Option<JobColumns>,
    ) -> Result<Self> {
        let DataFiles { written, removed } = jobs::data_files(&*context.replica.local(), job)?;
        let new_columns = new_columns.filter(|_| spec.kind != JobKind::AlterTable);
        let append = Append {
            data_files: written.into_iter().map(Into::into).collect(),
            schema_id: new_columns.as_ref().map_or(spec.schema_id, |new_columns| new_columns.schema_id),
            spec_id: spec.spec_id,
            job_id: job.id.to_string(),
            commit_id: Uuid::new_v4().to_string(),
            now_ms: context.replica.now_ms(),
            summary: summary_of(job, spec),
            evolution: new_columns.map(|new_columns| Evolution {
                columns: if job.rows > 0 { new_columns.reserved() } else { Vec::new() },
            }),
            loads: loads_of(context, job, spec).await?,
        };
        let mode = match spec.kind {
            JobKind::Copy | JobKind::CreateTableAs | JobKind::Revert => WriteMode::Append,
            _ => match JobPlan::of(context, spec).await? {
                JobPlan::Query(plan) if plan.overwrite => WriteMode::Overwrite(ReadSet::of(&plan)),
                JobPlan::ColumnRewrite(plan) => WriteMode::Convert(
                    removed,
                    plan.base_snapshot,
                    plan.reserved(&*context.replica.local(), job.id)?,
                ),
                JobPlan::Mutation(plan) | JobPlan::Keyed(plan, _) => {
                    let rows = if spec.kind == JobKind::Compact {
                        RewrittenRows::Same
                    } else {
                        RewrittenRows::Changed
                    };
                    WriteMode::Rewrite(removed, plan.base_snapshot, rows)
                }
                _ => WriteMode::Append,
            },
        };
        let mut change = Self { append, mode, rejects: Vec::new() };
        let removal = jobs::job_removal(&*context.replica.local(), job.id)?;
        let rejects_tables = rejects_tables(&*context.replica.local(), job)?;
        for table in rejects_tables {
            let mut rejects = change.split_off(context, job, table).await?;
            if let Some(removal) = &removal {
                rejects.remove_loads(context, job, removal, table).await?;
            }
            if !rejects.append.data_files.is_empty() || matches!(rejects.mode, WriteMode::Rewrite(..)) {
                change.rejects.push((table, rejects));
            }
        }
        if let Some((removal, table)) = removal.zip(job.table) {
            change.remove_loads(context, job, &removal, table).await?;
            change.append.summary.insert(INSERTED_ROWS.to_owned(), job.rows.to_string());
        }
        Ok(change)
    }

    /// Moves the data files that are in a rejects table's directory to a change of that table.
    async fn split_off(&mut self, context: &Context, job: &Job, table: TableId) -> Result<Self> {
        let record = written_table(&*context.replica.local(), table)?;
        let folder =
            format!("{}/", data_location(&*context.committer.load(&record.metadata_location).await?));
        let all = std::mem::take(&mut self.append.data_files);
        let planned = jobs::load_options(&*context.replica.local(), job.id)?
            .rejects
            .filter(|rejects| rejects.table == table);
        let (schema_id, spec_id) = planned
            .map_or((record.schema_id, record.spec_id), |rejects| (rejects.schema_id, rejects.spec_id));
        let mut append =
            Append { schema_id, spec_id, evolution: None, loads: Loads::None, ..self.append.clone() };
        for file in all {
            let owner =
                if sweep::path_of(&file)?.starts_with(&folder) { &mut append } else { &mut self.append };
            owner.data_files.push(file);
        }
        Ok(Self { append, mode: WriteMode::Append, rejects: Vec::new() })
    }

    /// Makes this change of `table` replace the data files that the removal's slices have rewritten there.
    async fn remove_loads(
        &mut self,
        context: &Context,
        job: &Job,
        removal: &JobRemoval,
        table: TableId,
    ) -> Result<()> {
        let Some(rewritten) = removal.tables.iter().find(|rewritten| rewritten.table == table) else {
            return Ok(());
        };
        let base = context.committer.load(&rewritten.metadata_location).await?;
        let view = &*context.replica.local();
        let layout = (base.current_schema_id(), base.default_partition_spec_id());
        // The loaded and the rewritten files of a COPY share their manifests.
        if job.kind == JobKind::Copy && layout != (self.append.schema_id, self.append.spec_id) {
            let name = written_table(view, table)?.name;
            if layout.0 != self.append.schema_id {
                return Err(columns_changed(&name));
            }
            let message =
                format!("the partitioning of table '{name}' changed while the statement was running");
            return Err(Error::conflict(message).hint("run the statement again"));
        }
        (self.append.schema_id, self.append.spec_id) = layout;
        let mut removed = Vec::new();
        for (slice, ..) in removal.slices().filter(|(_, rewritten, _)| rewritten.table == table) {
            removed.extend(jobs::removed_by_slice(view, job, slice)?);
        }
        self.mode = WriteMode::Rewrite(removed, base.current_snapshot_id(), RewrittenRows::Changed);
        Ok(())
    }

    /// # Errors
    /// Conflict if the rows no longer fit the table; storage.
    pub(super) async fn plan(&self, committer: &Committer, base: &TableMetadataRef) -> Result<PendingCommit> {
        match &self.mode {
            WriteMode::Append => committer.plan_append(base, &self.append).await,
            WriteMode::Overwrite(_) => committer.plan_overwrite(base, &self.append).await,
            WriteMode::Convert(removed, snapshot, conversion) => {
                committer.plan_conversion(base, conversion, &self.append, removed, *snapshot).await
            }
            WriteMode::Rewrite(removed, snapshot, rows) => {
                committer.plan_rewrite(base, &self.append, removed, *snapshot, *rows).await
            }
        }
    }

    /// Like [`Self::plan`], but if the rows no longer fit, the job runs again or is aborted, and the result is `None`.
    pub(super) async fn plan_or_withdraw(
        &self,
        context: &Context,
        job: JobId,
        base: &TableMetadataRef,
    ) -> Result<Option<PendingCommit>> {
        if let WriteMode::Overwrite(read) = &self.mode
            && replaced_rows::is_stale(&read.snapshots_of(context, base.uuid()).await?, base)
        {
            return replaced_rows::abort(context, job).await.map(|()| None);
        }
        let pending = self.plan(&context.committer, base).await;
        if let Err(error) = &pending
            && error.kind() == ErrorKind::Conflict
            && removal::restart(context, job, error).await?
        {
            return Ok(None);
        }
        if let (WriteMode::Convert(..), Err(error)) = (&self.mode, &pending)
            && error.is_lost_race()
        {
            column_rewrite::restart(context, job, error).await?;
            return Ok(None);
        }
        match pending {
            // The table's columns differ from those that the slices wrote, so the slices run again.
            Err(error) if self.append.evolution.is_some() && error.kind() == ErrorKind::Conflict => {
                columns::reserve_again(context, job, error).await?;
                Ok(None)
            }
            // Another attempt would fail in the same way: the statement must read the rows again.
            Err(error)
                if matches!(self.mode, WriteMode::Rewrite(..)) && error.kind() == ErrorKind::Conflict =>
            {
                let end = JobEnding::Aborted(error.retryable(true));
                context.replica.propose(Command::EndJob { job, end }).await?;
                Ok(None)
            }
            pending => pending.map(Some),
        }
    }
}

/// The tables other than its own that a job writes data files to.
pub(super) fn rejects_tables(view: &dyn ReadView, job: &Job) -> Result<BTreeSet<TableId>> {
    let rewritten = jobs::job_removal(view, job.id)?.into_iter().flat_map(|removal| removal.tables);
    let receiving = jobs::load_options(view, job.id)?.rejects.map(|rejects| rejects.table);
    Ok(rewritten
        .map(|rewritten| rewritten.table)
        .chain(receiving)
        .filter(|table| Some(*table) != job.table)
        .collect())
}

/// The snapshot summary properties that describe a job, other than its counts.
fn summary_of(job: &Job, spec: &JobSpec) -> BTreeMap<String, String> {
    let mut summary = BTreeMap::new();
    if spec.kind.changes_rows() || matches!(spec.kind, JobKind::Compact | JobKind::AlterTable) {
        summary.insert(INSERTED_ROWS.to_owned(), job.rows.to_string());
    }
    if let Some(transaction) = spec.transaction {
        summary.insert(TRANSACTION_ID.to_owned(), transaction.to_string());
    }
    summary
}
