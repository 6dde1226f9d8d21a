//! ADD COLUMN with a DEFAULT. Iceberg's version 2 has no value for the rows that a table already has, so a job writes it into them.

use iceberg::spec::TableMetadata;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::table_size::TableSize;
use stevedore_parser::ast::ObjectRef;
use stevedore_tables::committer::new_defaults::has_default;
use stevedore_types::ids::JobId;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::modify_columns::{RewriteRequest, plan_rewrite, start_rewrite};
use crate::core::Engine;

pub(super) const FILLING: &str = "adding a column with a DEFAULT to a table with rows";
const LEVEL: u32 = 7;
/// Loads wait while the table is rewritten.
const MAX_GIGABYTES: u64 = 10;

pub(super) fn check_rewrite(engine: &Engine, table: &ResolvedTable, metadata: &TableMetadata) -> Result<()> {
    let obstacle = if table.external.is_some() {
        "in an external catalog".to_owned()
    } else if TableSize::at(metadata, None).bytes > MAX_GIGABYTES * 1_000_000_000 {
        format!("of more than {MAX_GIGABYTES} GB")
    } else {
        return engine.replica.require_level(LEVEL, FILLING);
    };
    Err(Error::not_supported(format!("{FILLING}, {obstacle}")).hint(
        "add it without one, which leaves NULL in the existing rows, and then set the DEFAULT with MODIFY COLUMN",
    ))
}

impl Engine {
    /// Adds the column if the existing rows need its default. Returns false if it has changed nothing.
    pub(crate) async fn add_filled_column(
        &self,
        handle: &StatementHandle,
        name: &ObjectRef,
        if_exists: bool,
        column: &Column,
    ) -> Result<bool> {
        if !has_default(column) {
            return Ok(false);
        }
        if !self.job_exists(handle).await? {
            self.wait_for_column_rewrite(handle, name).await?;
            let Some(table) = self.table_to_alter(handle, name, if_exists).await? else { return Ok(false) };
            let metadata = self.tables.metadata_of(&table).await?;
            if TableSchema::from_metadata(&metadata)?.column(&column.name).is_some() {
                return Ok(false);
            }
            self.check_new_names(handle, &table, &[&column.name]).await?;
            let added = std::slice::from_ref(column);
            let request =
                RewriteRequest { name, changes: &[], added, lossy_columns: &[], new_load_format: None };
            let Some(plan) = plan_rewrite(self, handle, &request, &table, &metadata).await? else {
                return Ok(false);
            };
            start_rewrite(self, handle, name, &table, plan).await?;
        }
        self.job_result(JobId(handle.id)).await.map(|_| true)
    }
}
