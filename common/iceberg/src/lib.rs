//! Reading Iceberg metadata, for coordinators and workers: table metadata, manifests, name mappings, row lineage and row sources.
//!
//! Never commits a table: the coordinator does that.

pub mod ancestry;
mod avro;
mod compression;
pub mod converted_fields;
pub mod data_file_json;
#[doc(hidden)]
pub mod encryption;
pub mod manifest;
#[doc(hidden)]
pub mod manifest_list;
pub mod metadata_cache;
mod metadata_forms;
#[doc(hidden)]
pub mod metadata_size;
#[doc(hidden)]
pub mod metrics_modes;
pub mod name_mapping;
#[doc(hidden)]
pub mod order_name;
#[doc(hidden)]
pub mod partitioning;
#[doc(hidden)]
pub mod position_deletes;
#[doc(hidden)]
pub mod relocation;
pub mod row_lineage;
pub mod row_source;
pub mod source_bounds;
pub mod table_file;
pub mod table_metadata;
#[doc(hidden)]
pub mod table_updates;

fn invalid(message: impl Into<String>) -> iceberg::Error {
    iceberg::Error::new(iceberg::ErrorKind::DataInvalid, message)
}
