//! The tables of `system` and `information_schema`, and the columns of table functions.

use stevedore_types::diagnostic::Code;
use stevedore_types::spellings::Kind;
use stevedore_types::{Error, Result};

use super::pipes::{FIXES, PIPE_FILES, PIPES};
use super::statements::{CONNECTIONS, FILE_FORMATS, JOBS, SETTINGS, STAGES, TASKS, VIEWS, WAREHOUSES};
use crate::results::ColumnKind::{BigInt, Boolean, Int, Text, Timestamp, UnsignedBigInt};
use crate::results::{ColumnKind, Columns};

/// Databases that are not in the catalog.
pub const VIRTUAL_DATABASES: [&str; 2] = ["information_schema", "system"];

pub fn is_virtual_database(name: &str) -> bool {
    VIRTUAL_DATABASES.contains(&name)
}

/// The name of the cluster's own catalog, in Flight SQL and `table_catalog`.
pub const CATALOG: &str = stevedore_parser::ast::OWN_CATALOG;
/// The table type that is reported for the tables of these databases.
pub const SYSTEM_VIEW: &str = "SYSTEM VIEW";
const DATABASES: Columns =
    &[("name", Text), ("database_id", UnsignedBigInt), ("created_on", Timestamp), ("comment", Text)];

const TABLES: Columns = &[
    ("database", Text),
    ("name", Text),
    ("table_id", UnsignedBigInt),
    ("uuid", Text),
    ("kind", Text),
    ("created_on", Timestamp),
    ("updated_on", Timestamp),
    ("num_rows", UnsignedBigInt),
    ("data_size", UnsignedBigInt),
    ("snapshot_id", Text),
    ("metadata_location", Text),
    ("table_options", Text),
    ("comment", Text),
    ("engine", Text),
    ("engine_full", Text),
    ("cluster_by", Text),
    ("is_transient", Text),
    ("table_type", Text),
    ("catalog", Text),
];

const COLUMNS: Columns = &[
    ("database", Text),
    ("table_name", Text),
    ("name", Text),
    ("position", Int),
    ("data_type", Text),
    ("is_nullable", Boolean),
    ("default_expression", Text),
    ("comment", Text),
    ("table", Text),
    ("type", Text),
];

pub const SCHEMATA: Columns = &[
    ("catalog_name", Text),
    ("schema_name", Text),
    ("schema_owner", Text),
    ("default_character_set_catalog", Text),
    ("default_character_set_schema", Text),
    ("default_character_set_name", Text),
    ("sql_path", Text),
];

const INFORMATION_TABLES: Columns = &[
    ("table_catalog", Text),
    ("table_schema", Text),
    ("table_name", Text),
    ("table_type", Text),
    ("create_time", Timestamp),
    ("table_rows", UnsignedBigInt),
    ("data_length", UnsignedBigInt),
    ("table_comment", Text),
    ("engine", Text),
];

const INFORMATION_COLUMNS: Columns = &[
    ("table_catalog", Text),
    ("table_schema", Text),
    ("table_name", Text),
    ("column_name", Text),
    ("ordinal_position", Int),
    ("column_default", Text),
    ("is_nullable", Text),
    ("data_type", Text),
    ("character_maximum_length", Int),
    ("numeric_precision", Int),
    ("numeric_precision_radix", Int),
    ("numeric_scale", Int),
    ("datetime_precision", Int),
    ("column_comment", Text),
    ("nullable", Int),
    ("default", Text),
    ("column_type", Text),
];

const INFORMATION_VIEWS: Columns = &[
    ("table_catalog", Text),
    ("table_schema", Text),
    ("table_name", Text),
    ("view_definition", Text),
    ("check_option", Text),
    ("is_updatable", Text),
];

const WORKERS: Columns = &[
    ("id", Text),
    ("address", Text),
    ("version", Text),
    ("state", Text),
    ("worker_group", Text),
    ("cores", Int),
    ("memory_budget", UnsignedBigInt),
    ("memory_used", UnsignedBigInt),
    ("slots", Int),
    ("running_slices", Int),
    ("last_heartbeat", Timestamp),
    ("disk_free", UnsignedBigInt),
    ("memory_free", UnsignedBigInt),
    ("trouble", Text),
    ("feature_level", Int),
];

/// The columns of `system.audit_log`.
pub const AUDIT_LOG: Columns = &[
    ("time", Timestamp),
    ("coordinator", Text),
    ("user", Text),
    ("role", Text),
    ("client", Text),
    ("session", Text),
    ("action", Text),
    ("objects", Text),
    ("outcome", Text),
    ("error", Text),
    ("statement", Text),
    ("job_id", Text),
    ("duration_ms", UnsignedBigInt),
    ("left_out", UnsignedBigInt),
];

/// The columns of `system.members`.
const MEMBERS: Columns = &[
    ("id", Int),
    ("cluster_address", Text),
    ("client_address", Text),
    ("role", Text),
    ("version", Text),
    ("feature_level", Int),
    ("reachable", Boolean),
    ("name", Text),
];

/// The columns of `system.load_history`.
pub(crate) const LOAD_HISTORY: Columns = &[
    ("database", Text),
    ("table_name", Text),
    ("file_name", Text),
    ("status", Text),
    ("rows_loaded", UnsignedBigInt),
    ("errors_seen", UnsignedBigInt),
    ("first_error", Text),
    ("first_error_line", UnsignedBigInt),
    ("job_id", Text),
    ("etag", Text),
    ("content_length", UnsignedBigInt),
    ("last_modified", Timestamp),
    ("loaded_on", Timestamp),
    ("snapshot_id", BigInt),
    ("file_state", Text),
];

/// The columns of SHOW PROBLEMS and `system.problems`.
pub const PROBLEMS: Columns = &[
    ("object_type", Text),
    ("database", Text),
    ("name", Text),
    ("code", Text),
    ("severity", Text),
    ("since", Timestamp),
    ("cause", Text),
    ("remedy", Text),
    ("job", Text),
];

pub const PROBLEMS_ACKNOWLEDGED: Columns = &[("problems_acknowledged", UnsignedBigInt)];

pub(crate) const LOAD_WARNINGS: Columns = &[
    ("time", Timestamp),
    ("database", Text),
    ("table", Text),
    ("pipe", Text),
    ("job", Text),
    ("file", Text),
    ("code", Text),
    ("message", Text),
];

/// The columns of `system.streams`.
const STREAMS: Columns = &[
    ("catalog", Text),
    ("database", Text),
    ("name", Text),
    ("stream_id", UnsignedBigInt),
    ("created_on", Timestamp),
    ("updated_on", Timestamp),
    ("mode", Text),
    ("comment", Text),
    ("table_name", Text),
    ("table_id", UnsignedBigInt),
    ("table_version", UnsignedBigInt),
    ("snapshot_location", Text),
    ("invalid_reason", Text),
    ("has_data", Boolean),
    ("owner", Text),
    ("lag_snapshots", UnsignedBigInt),
    ("lag_files", UnsignedBigInt),
    ("lag_rows", UnsignedBigInt),
];

/// The columns of `system.table_health`.
pub const HEALTH: Columns = &[
    ("database", Text),
    ("table_name", Text),
    ("files", UnsignedBigInt),
    ("small_files", UnsignedBigInt),
    ("delete_files", UnsignedBigInt),
    ("bytes", UnsignedBigInt),
    ("snapshots", UnsignedBigInt),
    ("metadata_bytes", UnsignedBigInt),
    ("due", Text),
    ("last_compacted_on", Timestamp),
    ("error", Text),
];

/// The columns of TASK_HISTORY.
pub const TASK_HISTORY: Columns = &[
    ("name", Text),
    ("id", UnsignedBigInt),
    ("owner", Text),
    ("comment", Text),
    ("schedule", Text),
    ("warehouse", Text),
    ("state", Text),
    ("definition", Text),
    ("condition_text", Text),
    ("run_id", Text),
    ("query_id", Text),
    ("exception_code", Text),
    ("exception_text", Text),
    ("attempt_number", Int),
    ("completed_time", Timestamp),
    ("scheduled_time", Timestamp),
    ("root_task_id", Text),
    ("session_parameters", Text),
    ("rows_rejected", UnsignedBigInt),
    ("files_failed", UnsignedBigInt),
    ("files_changed", UnsignedBigInt),
];

/// The columns of `system.transactions`.
const TRANSACTIONS: Columns = &[
    ("id", Text),
    ("user", Text),
    ("phase", Text),
    ("begun_on", Timestamp),
    ("last_activity", Timestamp),
    ("ended_on", Timestamp),
    ("statements", UnsignedBigInt),
    ("tables", Text),
    ("error", Text),
];

/// All virtual tables, by database and name.
pub const VIRTUAL_TABLES: &[(&str, &str, Columns)] = &[
    ("information_schema", "columns", INFORMATION_COLUMNS),
    ("information_schema", "keywords", &[("keywords", Text)]),
    ("information_schema", "schemata", SCHEMATA),
    ("information_schema", "tables", INFORMATION_TABLES),
    ("information_schema", "views", INFORMATION_VIEWS),
    ("system", "audit_log", AUDIT_LOG),
    ("system", "columns", COLUMNS),
    ("system", "connections", CONNECTIONS),
    ("system", "databases", DATABASES),
    ("system", "file_formats", FILE_FORMATS),
    ("system", "fixes", FIXES),
    ("system", "functions", &[("name", Text), ("is_aggregate", Boolean)]),
    ("system", "jobs", JOBS),
    ("system", "keyed_tables", KEYED_TABLES),
    ("system", "load_history", LOAD_HISTORY),
    ("system", "load_warnings", LOAD_WARNINGS),
    ("system", "members", MEMBERS),
    ("system", "pipe_files", PIPE_FILES),
    ("system", "pipes", PIPES),
    ("system", "problems", PROBLEMS),
    ("system", "settings", SETTINGS),
    ("system", "stages", STAGES),
    ("system", "streams", STREAMS),
    ("system", "table_health", HEALTH),
    ("system", "tables", TABLES),
    ("system", "task_history", TASK_HISTORY),
    ("system", "tasks", TASKS),
    ("system", "temporary_tables", &[("database", Text), ("name", Text)]),
    ("system", "transactions", TRANSACTIONS),
    ("system", "views", VIEWS),
    ("system", "warehouses", WAREHOUSES),
    ("system", "workers", WORKERS),
];

const KEYED_TABLES: Columns = &[
    ("database", Text),
    ("name", Text),
    ("state", Text),
    ("lag_seconds", UnsignedBigInt),
    ("error", Text),
    ("failing_since", Timestamp),
    ("num_rows", UnsignedBigInt),
    ("rows_inserted", UnsignedBigInt),
    ("rows_updated", UnsignedBigInt),
    ("rows_deleted", UnsignedBigInt),
    ("refreshes", UnsignedBigInt),
    ("failed_refreshes", UnsignedBigInt),
    ("last_refresh_on", Timestamp),
    ("job_id", Text),
    ("change_database", Text),
    ("change_table", Text),
    ("max_delay", Text),
    ("warehouse", Text),
    ("error_integration", Text),
    ("change_retention", Text),
    ("sealed_through", Timestamp),
    ("retention_error", Text),
];

/// The columns of `copy_history`.
pub const COPY_HISTORY: Columns = &[
    ("file_name", Text),
    ("content_length", UnsignedBigInt),
    ("last_modified", Timestamp),
    ("etag", Text),
    ("rows_loaded", UnsignedBigInt),
    ("errors_seen", UnsignedBigInt),
    ("first_error", Text),
    ("first_error_line", UnsignedBigInt),
    ("status", Text),
    ("job_id", Text),
    ("loaded_on", Timestamp),
    ("file_state", Text),
];

/// The columns of `system.snapshots`.
pub const SNAPSHOTS: Columns = &[
    ("snapshot_id", Text),
    ("previous_snapshot_id", Text),
    ("timestamp", Timestamp),
    ("operation", Text),
    ("row_count", UnsignedBigInt),
    ("file_count", UnsignedBigInt),
    ("bytes", UnsignedBigInt),
    ("added_rows", UnsignedBigInt),
    ("deleted_rows", UnsignedBigInt),
    ("added_files", UnsignedBigInt),
    ("deleted_files", UnsignedBigInt),
    ("job_id", Text),
    ("is_current", Boolean),
    ("snapshot_location", Text),
];

/// The columns of `stream_status('s')`.
pub const STATUS: Columns = &[("has_data", Boolean)];

/// The columns of a virtual table.
///
/// # Errors
/// Not found.
pub fn columns_of(database: &str, name: &str) -> Result<Columns> {
    VIRTUAL_TABLES
        .iter()
        .find(|(of, known, _)| *of == database && *known == name)
        .map(|(_, _, columns)| *columns)
        .ok_or_else(|| {
            let error = Error::not_found(format!("table '{database}.{name}' does not exist"))
                .diagnosed(Code::MISSING_TABLE)
                .about(name)
                .hint(format!("SHOW TABLES FROM {database} lists them"));
            Kind::Table.explain(&format!("{database}.{name}"), error)
        })
}

/// The name of a column's type.
pub fn type_name(kind: ColumnKind) -> &'static str {
    match kind {
        ColumnKind::Text => "VARCHAR",
        ColumnKind::Int => "INT",
        ColumnKind::BigInt => "BIGINT",
        ColumnKind::UnsignedBigInt => "BIGINT UNSIGNED",
        ColumnKind::Boolean => "BOOLEAN",
        ColumnKind::Timestamp => "TIMESTAMP",
    }
}
