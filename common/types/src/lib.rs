//! Types that coordinators, workers and clients share: errors, ids, SQL types, schemas, file formats, locations and secrets.
//!
//! Does no network I/O and imports no other crate of the workspace. The features `iceberg` and `object-store` add
//! conversions from and to those libraries; the state machine, the SQL parser and the decoders build without them.

pub mod backoff;
pub mod case_variants;
pub mod checksum;
pub mod clock;
pub mod connection_lease;
pub mod connection_options;
pub mod datetime_pattern;
pub mod diagnostic;
pub mod drift;
pub mod error;
pub mod extra_slots;
pub mod feature_level;
pub mod field_layout;
pub mod file_fate;
pub mod file_format;
pub mod file_identity;
pub mod file_selector;
pub mod flattening;
pub mod ids;
pub mod load_rules;
pub mod local_file;
pub mod location;
pub mod manifest;
pub mod merged_type;
pub mod option_names;
pub mod options;
pub mod path_pattern;
pub mod plan_options;
pub mod printable;
pub mod privilege;
pub mod queue_kind;
pub mod quote;
pub mod rejects;
pub mod row_action;
pub mod scan_optimizations;
pub mod schema;
pub mod scratch_names;
pub mod sealed_file;
pub mod secret;
pub mod sftp;
pub mod spellings;
pub mod splitting;
pub mod sql_type;
pub mod store_kind;
pub mod type_policy;
pub mod unloaded_file;
pub mod uploaded_file;
pub mod varint;
pub mod wording;
pub mod worker_group;
pub mod zones;

pub use error::{Error, ErrorKind, Result};
