//! Plans several changes of a table's definition as one version.

use std::collections::HashMap;

use iceberg::TableUpdate;
use iceberg::spec::TableMetadata;
use stevedore_types::Result;
use stevedore_types::schema::checks::Check;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, ColumnChange, TableSchema};

use super::alter::{plan_new_columns, rebuilt, with_changes};
use super::pending::{apply_updates, schema_updates};
use super::{Committer, PendingCommit, constraints};

#[derive(Debug, Clone, Default)]
pub struct TableEdits {
    /// They are removed first, so other edits can set them again.
    pub removed_properties: Vec<String>,
    pub properties: HashMap<String, String>,
    pub modified: Vec<ColumnChange>,
    pub added: Vec<Column>,
    pub checks: Vec<Check>,
    /// Only those that change.
    pub field_options: FieldOptions,
}

impl Committer {
    /// Does not look at the table's rows.
    pub async fn plan_edits(
        &self,
        base: &TableMetadata,
        table: &str,
        edits: TableEdits,
        last_reserved_id: i32,
    ) -> Result<PendingCommit> {
        let TableEdits {
            removed_properties: mut removed,
            mut properties,
            modified,
            added,
            checks,
            field_options,
        } = edits;
        let removal = TableUpdate::RemoveProperties { removals: removed.clone() };
        let mut edited = apply_updates(base, None, &[removal])?.metadata;
        if !modified.is_empty() {
            let (schema, set) = with_changes(&edited, &modified, last_reserved_id)?;
            edited = apply_updates(&edited, None, &schema_updates(schema, set.clone()))?.metadata;
            properties.extend(set);
        }
        if !added.is_empty() {
            let (schema, set) = plan_new_columns(&edited, &added, last_reserved_id)?;
            edited = apply_updates(&edited, None, &schema_updates(schema, set.clone()))?.metadata;
            properties.extend(set);
        }
        properties.extend(constraints::bind(&edited, table, checks)?);
        properties
            .extend(field_options.to_properties(edited.properties(), &TableSchema::from_metadata(&edited)?)?);
        removed.retain(|key| !properties.contains_key(key));
        if modified.is_empty() && added.is_empty() {
            return self.plan_set_properties(base, properties, &removed).await;
        }
        let schema = rebuilt(base.current_schema(), edited.current_schema().as_struct().fields().to_vec())?;
        self.change_schema(base, schema, properties, &removed).await
    }
}
