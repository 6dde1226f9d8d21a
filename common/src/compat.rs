//! Released paths of modules that moved to other crates.

#[deprecated(since = "0.3.0", note = "use `stevedore_iceberg`")]
pub use stevedore_iceberg::{
    data_file_json, manifest, metadata_cache, name_mapping, table_file, table_metadata,
};
#[deprecated(since = "0.3.0", note = "use `stevedore_server`")]
pub use stevedore_server::{container, http_port, process_metrics, telemetry, tls};
#[deprecated(since = "0.3.0", note = "use `stevedore_storage`")]
pub use stevedore_storage::{self as storage, buffers};
#[deprecated(since = "0.3.0", note = "use `stevedore_types`")]
pub use stevedore_types::{
    Error, ErrorKind, Result, clock, error, feature_level, file_format, file_identity, ids, location,
    merged_type, privilege, schema, sealed_file, secret, sql_type as types, storage_type, unloaded_file,
    worker_group,
};

#[deprecated(since = "0.3.0", note = "use `stevedore_iceberg`")]
pub mod row_lineage {
    pub use stevedore_iceberg::row_lineage::*;
    pub use stevedore_types::schema::CHANGE_COLUMNS;
}
