//! ALTER TABLE MODIFY COLUMN: a change of metadata if Iceberg can promote the types, otherwise a job that rewrites the table.

use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::keyed::guards;
use stevedore_jobs::planner::plan::{ColumnRewritePlan, JobPlan};
use stevedore_parser::ast::ObjectRef;
use stevedore_state::catalog;
use stevedore_state::jobs::{self, JobKind, JobSpec};
use stevedore_tables::committer::{assign_ids, check_no_branches, converted_columns};
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::ColumnChange;
use stevedore_types::{Error, Result};

use super::alter_table::TableEdit;
use crate::access::Needs;
use crate::core::Engine;
use crate::execution::Execution;
use crate::jobs::query_job;
use crate::names::qualified;
use crate::session::handle::StatementHandle;

const REWRITE: &str = "a type change that rewrites the table";

impl Engine {
    pub(crate) async fn modify_columns(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
        if_exists: bool,
        changes: Vec<ColumnChange>,
    ) -> Result<Execution> {
        if !self.job_exists(handle).await? {
            self.wait_for_column_rewrite(handle, table).await?;
            let Some(spec) = self.bind_column_rewrite(handle, table, if_exists, &changes).await? else {
                return self.alter_columns(handle, table, if_exists, TableEdit::ModifyColumns(changes)).await;
            };
            self.create_job(JobId(handle.id), spec).await?;
        }
        self.job_result(JobId(handle.id)).await.map(|_| Execution::nothing())
    }

    /// Returns `None` if no rewrite is needed.
    async fn bind_column_rewrite(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        if_exists: bool,
        changes: &[ColumnChange],
    ) -> Result<Option<JobSpec>> {
        let Some(table) = self.table_to_alter(handle, name, if_exists).await? else { return Ok(None) };
        let metadata = self.tables.metadata_of(&table).await?;
        let mut columns = converted_columns(&metadata, changes)?;
        if columns.is_empty() {
            return Ok(None);
        }
        guards::check_conversion(&*self.replica.local(), table.id, &columns)?;
        if table.external.is_some() {
            return Err(Error::not_supported(format!("{REWRITE}, in an external catalog"))
                .hint("add a column and fill it"));
        }
        self.replica.require_level(2, REWRITE)?;
        let mut needs = Needs::default();
        // An error shows the value that does not fit.
        needs.relation(Privilege::Select, name);
        needs.warehouse(handle.group()?.as_str());
        self.access
            .require(handle, &needs, &mut Entry::default())
            .await
            .map_err(|error| error.context(REWRITE))?;

        let plan = ColumnRewritePlan {
            table: table.id,
            changes: changes.to_vec(),
            base_snapshot: metadata.current_snapshot_id(),
            parts: self.parts_of(&metadata, None),
            settings: handle.settings.clone(),
        };
        // Report errors in the statement before a job is created.
        check_no_branches(&metadata)?;
        assign_ids(&mut columns, metadata.last_column_id());
        plan.conversion(metadata.current_schema_id(), columns).apply(&metadata)?;
        let plan = self.store_plan(JobId(handle.id), JobPlan::ColumnRewrite(Box::new(plan))).await?;
        Ok(Some(JobSpec {
            table: Some(table.id),
            table_name: format!("{}.{}", qualified(handle, name).0, table.name),
            epoch: table.epoch,
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            transaction: None,
            ..query_job(JobKind::AlterTable, handle, plan)?
        }))
    }

    /// Lets a statement that writes to a table start with the column types that a running rewrite is about to commit.
    pub(crate) async fn wait_for_column_rewrite(
        &self,
        handle: &StatementHandle,
        table: &ObjectRef,
    ) -> Result<()> {
        let (database, name) = qualified(handle, table);
        let Some(table) = catalog::table(&*self.replica.local(), &database, &name)? else { return Ok(()) };
        let live = jobs::live_jobs_of_table(&*self.replica.local(), table.id)?;
        for id in live {
            // A transaction would see the old types anyway.
            if handle.transaction.is_none()
                && jobs::job(&*self.replica.local(), id)?.is_some_and(|job| job.kind == JobKind::AlterTable)
            {
                self.replica.wait_for_job(id).await?;
            }
        }
        Ok(())
    }
}
