//! Reading Iceberg metadata, for coordinators and workers: table metadata, manifests, name mappings, row lineage and row sources.
//!
//! Never commits a table: the coordinator does that.

pub mod ancestry;
pub mod converted_fields;
pub mod data_file_json;
#[doc(hidden)]
pub mod encryption;
pub mod manifest;
pub mod metadata_cache;
#[doc(hidden)]
pub mod metrics_modes;
pub mod name_mapping;
pub mod row_lineage;
pub mod row_source;
pub mod source_bounds;
pub mod table_file;
pub mod table_metadata;
