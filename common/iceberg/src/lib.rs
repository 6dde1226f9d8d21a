//! Reading Iceberg metadata, for coordinators and workers: table metadata, manifests, name mappings, row lineage and row sources.
//!
//! Never commits a table: the coordinator does that.

pub mod ancestry;
mod avro;
mod compression;
pub mod converted_fields;
pub mod data_file_json;
pub mod encryption;
pub mod manifest;
pub mod manifest_list;
pub mod metadata_cache;
mod metadata_forms;
pub mod metadata_size;
pub mod metrics_modes;
pub mod name_mapping;
pub mod order_name;
pub mod partitioning;
pub mod position_deletes;
pub mod relocation;
pub mod row_lineage;
pub mod row_source;
pub mod source_bounds;
pub mod table_file;
pub mod table_metadata;
pub mod table_updates;

fn invalid(message: impl Into<String>) -> iceberg::Error {
    iceberg::Error::new(iceberg::ErrorKind::DataInvalid, message)
}
