//! The type changes and new columns of CREATE OR ALTER TABLE that rewrite the table. They are a job that commits before the other changes.

use futures::FutureExt;
use iceberg::spec::TableMetadata;
use stevedore_bind::external::ResolvedTable;
use stevedore_jobs::constraints::AlterConstraints;
use stevedore_parser::ast::CreateTable;
use stevedore_tables::committer::converted_columns;
use stevedore_tables::committer::new_defaults::{before_rewrite, needs_rewrite};
use stevedore_tables::committer::options::LOAD_FORMAT;
use stevedore_tables::committer::redefine::TableEdits;
use stevedore_types::Result;
use stevedore_types::schema::ColumnChange;

use super::{Action, CreateOrAlter};
use crate::statements::modify_columns::{
    RewriteRequest, authorize_null_check, finish_rewrite, plan_rewrite, start_rewrite,
};

impl CreateOrAlter<'_> {
    /// Checks the modified and added columns and, unless this is a dry run, converts those that need it. `rest` checks the other
    /// changes. Returns whether it has converted any.
    pub(super) async fn convert_columns(
        &self,
        table: &ResolvedTable,
        create: &CreateTable,
        TableEdits { modified, added, .. }: &TableEdits,
        rest: &AlterConstraints<'_>,
        action: &Action,
    ) -> Result<bool> {
        if modified.is_empty() && added.is_empty() {
            return Ok(false);
        }
        let (engine, handle) = (self.engine, self.handle);
        let metadata = engine.tables.metadata_of(table).await?;
        authorize_null_check(engine, handle, &metadata, modified).await?;
        let changes = conversions(&metadata, create, modified)?;
        let load_format = create.options.iter().find(|(name, _)| name == LOAD_FORMAT);
        let new_load_format = load_format.map(|(_, text)| text.as_str());
        let request = RewriteRequest {
            name: &create.table,
            changes: &changes,
            added,
            lossy_columns: &[],
            new_load_format,
        };
        let plan = plan_rewrite(engine, handle, &request, table, &metadata).await?;
        let Some(plan) = plan.filter(|_| !self.is_dry_run) else { return Ok(false) };
        // The table must not be rewritten if another change is going to fail.
        rest.dry_run(None).boxed().await?;
        self.begin(action).await?;
        if !engine.job_exists(handle).await? {
            start_rewrite(engine, handle, &create.table, table, plan).await?;
        }
        finish_rewrite(engine, handle, &request).await.map(|()| true)
    }
}

/// The changes that rewrite a column. An old default may not fit the new type, so each replaces it.
fn conversions(
    metadata: &TableMetadata,
    create: &CreateTable,
    modified: &[ColumnChange],
) -> Result<Vec<ColumnChange>> {
    let mut changes = Vec::new();
    for column in converted_columns(metadata, modified)? {
        let declared = create.columns.iter().find(|new| new.name.eq_ignore_ascii_case(&column.name));
        let no_default = column.default.is_some().then(|| "NULL".to_owned());
        let default = declared.and_then(|new| new.default.clone()).or(no_default);
        let change = modified.iter().find(|change| change.name == column.name);
        changes.extend(change.map(|change| ColumnChange { default, ..change.clone() }));
    }
    Ok(changes)
}

/// Removes the conversions that have not run yet, and the new constraints that need their types.
pub(super) fn without_conversions(metadata: &TableMetadata, mut edits: TableEdits) -> Result<TableEdits> {
    for column in converted_columns(metadata, &edits.modified)? {
        let folded = column.name.to_lowercase();
        edits.modified.retain(|change| change.name != column.name);
        edits.checks.retain(|check| check.columns.iter().all(|used| used.name != folded));
    }
    if needs_rewrite(metadata, &edits.added) {
        edits.added = edits.added.iter().map(before_rewrite).collect();
    }
    Ok(edits)
}
