//! The result columns of statements.

use stevedore_parser::ast::{Change, GrantsFilter, MergeAction, Mutation, ObjectKind, Unload};

use crate::results::ColumnKind::{BigInt, Boolean, Int, Text, Timestamp, UnsignedBigInt};
use crate::results::Columns;

pub const DATABASES: Columns = &[("name", Text)];

pub const TABLES: Columns = &[
    ("name", Text),
    ("kind", Text),
    ("database", Text),
    ("created_on", Timestamp),
    ("num_rows", UnsignedBigInt),
    ("data_size", UnsignedBigInt),
    ("comment", Text),
];

/// The columns of SHOW VIEWS and `system.views`.
pub const VIEWS: Columns = &[
    ("name", Text),
    ("database", Text),
    ("created_on", Timestamp),
    ("owner", Text),
    ("comment", Text),
    ("view_query", Text),
];

pub const DESC_TABLE: Columns =
    &[("Field", Text), ("Type", Text), ("Null", Text), ("Default", Text), ("Extra", Text)];
pub const SHOW_COLUMNS: Columns =
    &[("Field", Text), ("Type", Text), ("Null", Text), ("Default", Text), ("Comment", Text)];
pub const SHOW_CREATE: Columns = &[("Table", Text), ("Create Table", Text)];
pub const CATALOGS: Columns = &[("Catalogs", Text)];
pub const SHOW_CREATE_CATALOG: Columns = &[("Catalog", Text), ("Type", Text), ("Option", Text)];
pub(crate) const SHOW_CREATE_STAGE: Columns = &[("Stage", Text), ("Create Stage", Text)];
pub(crate) const SHOW_CREATE_TASK: Columns = &[("Task", Text), ("Create Task", Text), ("Database", Text)];
pub const CREATE_OR_ALTER: Columns = &[("kind", Text), ("name", Text), ("action", Text), ("changes", Text)];

pub fn show_create_columns(kind: ObjectKind) -> Columns {
    match kind {
        ObjectKind::Table | ObjectKind::View => SHOW_CREATE,
        ObjectKind::Stage => SHOW_CREATE_STAGE,
        ObjectKind::Procedure => SHOW_CREATE_PROCEDURE,
        ObjectKind::Task => SHOW_CREATE_TASK,
        ObjectKind::Pipe => &[("Pipe", Text), ("Create Pipe", Text), ("Database", Text)],
        ObjectKind::Catalog => &[("Catalog", Text), ("Create Catalog", Text)],
        ObjectKind::Connection => &[("Connection", Text), ("Create Connection", Text)],
        ObjectKind::Database => &[("Database", Text), ("Create Database", Text)],
        ObjectKind::FileFormat => &[("File Format", Text), ("Create File Format", Text)],
        ObjectKind::Integration => &[("Integration", Text), ("Create Integration", Text)],
        ObjectKind::Role => &[("Role", Text), ("Create Role", Text)],
        ObjectKind::Stream => &[("Stream", Text), ("Create Stream", Text)],
        ObjectKind::Token => &[("Token", Text), ("Create Token", Text)],
        ObjectKind::User => &[("User", Text), ("Create User", Text)],
    }
}

pub const PROCEDURES: Columns = &[
    ("name", Text),
    ("procedure_id", UnsignedBigInt),
    ("arguments", Text),
    ("comment", Text),
    ("description", Text),
    ("created_on", Timestamp),
];
pub const DESC_PROCEDURE: Columns = &[("Property", Text), ("Value", Text)];
pub const SHOW_CREATE_PROCEDURE: Columns = &[("Procedure", Text), ("Create Procedure", Text)];
/// The columns of a script, unless it returns a table.
pub const SCRIPT_RESULT: Columns = &[("Result", Text)];
/// The columns of SHOW CONNECTIONS.
pub const CONNECTIONS: Columns = &[("name", Text), ("storage_type", Text), ("storage_params", Text)];
/// The columns of SHOW FILE FORMATS.
pub const FILE_FORMATS: Columns = &[("name", Text), ("format_options", Text)];
/// The columns of SHOW SETTINGS.
pub const SETTINGS: Columns = &[("name", Text), ("value", Text), ("default", Text), ("description", Text)];

/// The columns of SHOW STAGES.
pub const STAGES: Columns = &[
    ("name", Text),
    ("stage_type", Text),
    ("storage_type", Text),
    ("url", Text),
    ("endpoint", Text),
    ("has_credentials", Boolean),
    ("has_encryption_key", Boolean),
    ("storage_params", Text),
    ("file_format_options", Text),
    ("copy_options", Text),
    ("creator", Text),
    ("created_on", Timestamp),
    ("comment", Text),
    ("owner", Text),
];

/// The columns of LIST.
pub const FILES: Columns =
    &[("name", Text), ("size", BigInt), ("md5", Text), ("last_modified", Timestamp), ("creator", Text)];
/// The columns of REMOVE.
pub const REMOVED: Columns = &[("name", Text)];
pub const VACUUMED: Columns = &[
    ("table", Text),
    ("total_files", UnsignedBigInt),
    ("total_size", UnsignedBigInt),
    ("database", Text),
    ("dropped_on", Timestamp),
    ("kept_because", Text),
];
/// The columns of PRESIGN; the headers are those that the request must carry, as JSON.
pub const PRESIGNED: Columns = &[("method", Text), ("headers", Text), ("url", Text)];
/// The columns of SHOW VARIABLES.
pub const VARIABLES: Columns = &[("name", Text), ("value", Text), ("type", Text)];

/// The columns of SHOW STREAMS and DESC STREAM.
pub const SHOW_STREAMS: Columns = &[
    ("created_on", Timestamp),
    ("name", Text),
    ("database", Text),
    ("catalog", Text),
    ("table_on", Text),
    ("owner", Text),
    ("comment", Text),
    ("mode", Text),
    ("invalid_reason", Text),
    ("has_data", Boolean),
];

/// The columns of SHOW WAREHOUSES.
pub const WAREHOUSES: Columns = &[
    ("name", Text),
    ("state", Text),
    ("workers", Int),
    ("cores", Int),
    ("slots", Int),
    ("running_slices", Int),
    ("created_on", Timestamp),
];

/// The columns of SHOW TASKS.
pub const TASKS: Columns = &[
    ("created_on", Timestamp),
    ("name", Text),
    ("id", UnsignedBigInt),
    ("owner", Text),
    ("comment", Text),
    ("warehouse", Text),
    ("schedule", Text),
    ("state", Text),
    ("definition", Text),
    ("condition_text", Text),
    ("after", Text),
    ("suspend_task_after_num_failures", Int),
    ("error_integration", Text),
    ("next_schedule_time", Timestamp),
    ("last_committed_on", Timestamp),
    ("last_suspended_on", Timestamp),
    ("session_parameters", Text),
    ("remark", Text),
];

/// The columns of SHOW NOTIFICATION INTEGRATIONS.
pub const INTEGRATIONS: Columns = &[
    ("created_on", Timestamp),
    ("name", Text),
    ("type", Text),
    ("enabled", Boolean),
    ("webhook_options", Text),
    ("comment", Text),
];

/// The columns of TEST NOTIFICATION INTEGRATION.
pub const WEBHOOK_TEST: Columns = &[("status", BigInt), ("response", Text)];

/// The columns of SHOW USERS.
pub const USERS: Columns = &[
    ("name", Text),
    ("hostname", Text),
    ("auth_type", Text),
    ("is_configured", Text),
    ("default_role", Text),
    ("disabled", Boolean),
];

/// The columns of SHOW JOBS and `system.jobs`.
pub const JOBS: Columns = &[
    ("id", Text),
    ("kind", Text),
    ("table_name", Text),
    ("phase", Text),
    ("progress", Int),
    ("files_done", UnsignedBigInt),
    ("files_total", UnsignedBigInt),
    ("rows_done", UnsignedBigInt),
    ("errors_seen", UnsignedBigInt),
    ("bytes_done", UnsignedBigInt),
    ("bytes_total", UnsignedBigInt),
    ("rows_per_second", UnsignedBigInt),
    ("bytes_per_second", UnsignedBigInt),
    ("seconds_left", UnsignedBigInt),
    ("user", Text),
    ("warehouse", Text),
    ("workers", Text),
    ("created_on", Timestamp),
    ("ended_on", Timestamp),
    ("duration_ms", UnsignedBigInt),
    ("error", Text),
    ("statement", Text),
];

/// The columns of SHOW PROCESSLIST.
pub const PROCESSES: Columns = &[
    ("id", Text),
    ("kind", Text),
    ("user", Text),
    ("warehouse", Text),
    ("phase", Text),
    ("progress", Int),
    ("duration_ms", UnsignedBigInt),
    ("statement", Text),
];

/// The columns of SHOW TOKENS.
pub const TOKENS: Columns = &[
    ("name", Text),
    ("user_name", Text),
    ("status", Text),
    ("expires_at", Timestamp),
    ("comment", Text),
    ("created_on", Timestamp),
];
/// The columns of CREATE TOKEN: the only time that the token is shown.
pub const NEW_TOKEN: Columns =
    &[("token_name", Text), ("user_name", Text), ("token_secret", Text), ("expires_at", Timestamp)];

/// The columns of SHOW ROLES.
pub const ROLES: Columns =
    &[("name", Text), ("inherited_roles", UnsignedBigInt), ("is_current", Boolean), ("is_default", Boolean)];

/// The columns of SHOW GRANTS.
pub const GRANTS: Columns = &[
    ("privileges", Text),
    ("object_name", Text),
    ("object_id", UnsignedBigInt),
    ("grant_to", Text),
    ("name", Text),
    ("grants", Text),
];
/// The columns of SHOW GRANTS OF ROLE.
pub const HOLDERS: Columns = &[("role", Text), ("granted_to", Text), ("grantee_name", Text)];

/// The columns of SHOW GRANTS.
pub(crate) fn grant_columns(shown: &GrantsFilter) -> Columns {
    match shown {
        GrantsFilter::Holders(_) => HOLDERS,
        GrantsFilter::Own | GrantsFilter::Of(_) | GrantsFilter::On(_) => GRANTS,
    }
}

/// The columns of OPTIMIZE TABLE.
pub const OPTIMIZE_TABLE: Columns = &[("action", Text), ("count", UnsignedBigInt), ("bytes", UnsignedBigInt)];
/// The column of INSERT.
pub const INSERT: Columns = &[("number of rows inserted", UnsignedBigInt)];

/// The columns of COPY INTO a table.
pub const COPY_INTO: Columns = &[
    ("File", Text),
    ("Rows_loaded", Int),
    ("Errors_seen", Int),
    ("First_error", Text),
    ("First_error_line", Int),
];

pub const REVERT: Columns = &[
    ("file", Text),
    ("rows_deleted", BigInt),
    ("rows_updated", BigInt),
    ("rows_unknown", BigInt),
    ("rejects_deleted", BigInt),
];

pub const VERIFY: Columns = &[
    ("file", Text),
    ("status", Text),
    ("rows_loaded", BigInt),
    ("rows_rejected", BigInt),
    ("rows_in_table", BigInt),
];

pub const VERIFY_KEYED: Columns =
    &[("rows", BigInt), ("missing", BigInt), ("extra", BigInt), ("different", BigInt)];
pub const REFRESH: Columns = &[("rows_inserted", BigInt), ("rows_updated", BigInt), ("rows_deleted", BigInt)];

/// The columns of EXPLAIN COPY INTO.
pub const EXPLAIN_COPY: Columns =
    &[("section", Text), ("name", Text), ("status", Text), ("number", BigInt), ("detail", Text)];
/// The columns of COPY INTO a location.
pub const UNLOADED: Columns =
    &[("rows_unloaded", UnsignedBigInt), ("input_bytes", UnsignedBigInt), ("output_bytes", UnsignedBigInt)];
/// The columns of COPY INTO a location with DETAILED_OUTPUT.
pub const UNLOADED_FILES: Columns = &[("file_name", Text), ("file_size", BigInt), ("row_count", BigInt)];

/// The columns of COPY INTO a location.
pub(crate) fn unload_columns(unload: &Unload) -> Columns {
    if unload.detailed_output { UNLOADED_FILES } else { UNLOADED }
}

macro_rules! counts {
    ($($what:literal),+) => {
        &[$((concat!("number of rows ", $what), UnsignedBigInt)),+]
    };
}

pub const REPLACE: Columns = counts!("inserted", "deleted");

/// Whether a statement can insert, update and delete rows. Its result has one column per possible action, in this order.
pub fn mutation_actions(mutation: &Mutation) -> [bool; 3] {
    let clauses = match &mutation.change {
        Change::Delete { .. } => return [false, false, true],
        Change::Update { .. } => return [false, true, false],
        Change::Merge { clauses, .. } => clauses,
    };
    let has = |kind: fn(&MergeAction) -> bool| clauses.iter().any(|clause| kind(&clause.action));
    let inserts = has(MergeAction::inserts);
    let updates = has(|action| matches!(action, MergeAction::Update(_) | MergeAction::UpdateAll));
    let deletes = has(|action| matches!(action, MergeAction::Delete));
    [inserts, updates, deletes]
}

pub fn mutation_columns(mutation: &Mutation) -> Columns {
    match mutation_actions(mutation) {
        [true, true, true] => counts!("inserted", "updated", "deleted"),
        [true, true, false] => counts!("inserted", "updated"),
        [true, false, true] => counts!("inserted", "deleted"),
        [true, false, false] => counts!("inserted"),
        [false, true, true] => counts!("updated", "deleted"),
        [false, true, false] => counts!("updated"),
        [false, false, _] => counts!("deleted"),
    }
}
