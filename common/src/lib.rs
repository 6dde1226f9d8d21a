//! The nouns that coordinator, worker and client share: identifiers, types, schemas, file formats,
//! locations, storage, secrets, errors.
//!
//! Owns: the meaning of a SQL type in Arrow and Iceberg, the options of a file format, the parsing
//! and joining of locations, the building of object stores, the sealing of secrets.
//! Imports no crate of this workspace. Must never hold policy of the coordinator or the worker.

pub mod buffers;
pub mod case_variants;
pub mod clock;
mod compat;
pub mod container;
pub mod data_file_json;
pub mod error;
pub mod feature_level;
pub mod file_format;
pub mod file_identity;
pub mod http_port;
pub mod ids;
pub mod location;
pub mod manifest;
pub mod merged_type;
pub mod metadata_cache;
pub mod name_mapping;
pub mod printable;
pub mod privilege;
pub mod process_metrics;
pub mod row_lineage;
pub mod scan_optimizations;
pub mod schema;
pub mod sealed_file;
pub mod secret;
pub mod storage;
pub mod storage_type;
pub mod table_file;
pub mod table_metadata;
pub mod telemetry;
pub mod tls;
pub mod types;
pub mod unloaded_file;
pub mod uploaded_file;
pub mod worker_group;

pub use error::{Error, ErrorKind, Result};
