//! Creates the first version of a table.

use std::collections::HashMap;

use iceberg::spec::{TableMetadata, Transform};
use iceberg::{MetadataLocation, TableCreation, TableUpdate};
use stevedore_iceberg::table_updates;
use stevedore_types::schema::{TableSchema, default_property, type_property};
use stevedore_types::{Error, Result};

use super::layout::{partition_spec, with_cluster_key};
use super::metadata_log::log_properties;
use super::pending::build;
use super::{Committer, failed};

/// One field of PARTITION BY.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionField {
    /// The column's name, matched case-insensitively.
    pub column: String,
    /// `Transform::from_str` reads `identity`, `year`, `bucket[16]`, `truncate[4]`, …
    pub transform: Transform,
}

/// A table to create.
#[derive(Debug, Clone)]
pub struct NewTable {
    /// The absolute location of the table's directory, which it shares with nothing else.
    pub location: String,
    /// The columns; their ids are assigned here.
    pub schema: TableSchema,
    pub partition_by: Vec<PartitionField>,
    /// Table properties other than those of the columns.
    pub properties: HashMap<String, String>,
}

/// A table whose files are written, but that is not in the catalog yet.
#[derive(Debug, Clone)]
pub struct Created {
    pub metadata: TableMetadata,
    pub metadata_location: String,
    /// Its columns with their final field ids.
    pub schema: TableSchema,
}

impl Committer {
    /// Writes the first metadata of a table.
    ///
    /// # Errors
    /// Invalid input if the columns or the partitioning are not valid; storage.
    pub async fn create_table(&self, new: &NewTable, cluster_key: &[String]) -> Result<Created> {
        let metadata = with_cluster_key(new_metadata(new)?, cluster_key)?;
        let schema = TableSchema::from_metadata(&metadata)?;
        let location = MetadataLocation::try_new_with_metadata(&metadata)
            .map_err(|e| failed("naming table metadata", e))?;
        let (metadata, metadata_location) = self.write_metadata(metadata, &location).await?;
        self.cache.keep_table(metadata_location.clone(), metadata.clone()).await;
        Ok(Created { metadata, metadata_location, schema })
    }
}

pub(crate) fn new_metadata(new: &NewTable) -> Result<TableMetadata> {
    let invalid = |e: iceberg::Error| Error::invalid(format!("the table cannot be created: {}", e.message()));
    let (schema, _) = new.schema.to_new_iceberg()?;
    let spec = partition_spec(&new.schema, &schema, &new.partition_by, &[])?;
    let table =
        TableCreation::builder().name(String::new()).location(new.location.clone()).schema(schema).build();
    // Field ids are reassigned, so the properties that are keyed by field id are set afterwards.
    let ids =
        table_updates::create(TableCreation { partition_spec: Some(spec), ..table }).map_err(invalid)?;
    let mut properties = log_properties();
    properties.extend(new.properties.clone());
    for column in &new.schema.columns {
        let id = ids
            .current_schema()
            .field_by_name(&column.name)
            .map(|field| field.id)
            .ok_or_else(|| Error::internal(format!("column '{}' has no field id", column.name)))?;
        properties.insert(type_property(id), column.ty.to_string());
        if let Some(default) = &column.default {
            properties.insert(default_property(id), default.clone());
        }
    }
    Ok(build(&ids, None, &[TableUpdate::SetProperties { updates: properties }]).map_err(invalid)?.metadata)
}
