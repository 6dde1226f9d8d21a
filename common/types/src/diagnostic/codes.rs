//! All codes. `docs/guide/errors.md` gives their meanings.

use super::Code;

impl Code {
    // Rejected rows.
    pub const INVALID_VALUE: Self = Self::new("invalid_value");
    pub const NULL_VALUE: Self = Self::new("null_value");
    pub const COLUMN_COUNT: Self = Self::new("column_count");
    pub const MISSING_FIELD: Self = Self::new("missing_field");
    pub const UNKNOWN_FIELD: Self = Self::new("unknown_field");
    pub const MALFORMED_RECORD: Self = Self::new("malformed_record");
    pub const INVALID_ENCODING: Self = Self::new("invalid_encoding");
    pub const EXPRESSION_ERROR: Self = Self::new("expression_error");
    pub const CHECK_VIOLATION: Self = Self::new("check_violation");

    // Files.
    pub const FAILED_DELIVERY: Self = Self::new("failed_delivery");
    pub const FILE_ERROR: Self = Self::new("file_error");
    pub const CONTAINER_ERROR: Self = Self::new("container_error");
    pub const UNREADABLE_FILE: Self = Self::new("unreadable_file");
    pub const STORE_UNAVAILABLE: Self = Self::new("store_unavailable");
    pub const INCOMPLETE_FILE: Self = Self::new("incomplete_file");
    pub const CHANGED_FILE: Self = Self::new("changed_file");
    pub const SEALED_FILE: Self = Self::new("sealed_file");
    pub const UNRELATED_FILE: Self = Self::new("unrelated_file");
    pub const TOO_MANY_COLUMNS: Self = Self::new("too_many_columns");
    pub const MISSING_FILE: Self = Self::new("missing_file");
    pub const NO_MATCHING_FILE: Self = Self::new("no_matching_file");

    // Other errors.
    pub const DATA_DIRECTORY_IN_USE: Self = Self::new("data_directory_in_use");
    pub const MISSING_BUCKET: Self = Self::new("missing_bucket");
    pub const MISSING_CATALOG: Self = Self::new("missing_catalog");
    pub const MISSING_DATABASE: Self = Self::new("missing_database");
    pub const MISSING_TABLE: Self = Self::new("missing_table");
    pub const MISSING_STAGE: Self = Self::new("missing_stage");
    pub const MISSING_FILE_FORMAT: Self = Self::new("missing_file_format");
    pub const MISSING_TRANSACTION: Self = Self::new("missing_transaction");
    pub const STATEMENT_TIMEOUT: Self = Self::new("statement_timeout");
    pub const INCOMPLETE_ROLLBACK: Self = Self::new("incomplete_rollback");
    pub const EXISTING_DATABASE: Self = Self::new("existing_database");
    pub const EXISTING_TABLE: Self = Self::new("existing_table");
    pub const MISSING_OBJECT: Self = Self::new("missing_object");
    pub const EXISTING_OBJECT: Self = Self::new("existing_object");
    pub const UNSAFE_CHANGE: Self = Self::new("unsafe_change");
    pub const CONSTRAINT_ADDED: Self = Self::new("constraint_added");
    pub const STORE_FAILURE: Self = Self::new("store_failure");
    pub const UPLOAD_FAILURE: Self = Self::new("upload_failure");
    pub const REJECTED_CREDENTIALS: Self = Self::new("rejected_credentials");
    pub const FEATURE_LEVEL: Self = Self::new("feature_level");
    pub const WARNING_ABORT: Self = Self::new("warning_abort");

    // Notes of loads.
    pub const REJECTED_ROWS: Self = Self::new("rejected_rows");
    pub const SKIPPED_FILE: Self = Self::new("skipped_file");
    pub const SCHEMA_CHANGED: Self = Self::new("schema_changed");
    pub const WARNINGS_OMITTED: Self = Self::new("warnings_omitted");
    pub const SKIPPED_PARTIAL: Self = Self::new("skipped_partial");
    pub const SKIPPED_REJECTED: Self = Self::new("skipped_rejected");
    pub const SKIPPED_REVERTED: Self = Self::new("skipped_reverted");
    pub const SKIPPED_LINK: Self = Self::new("skipped_link");
    pub const SKIPPED_NAME: Self = Self::new("skipped_name");
    pub const NOT_READY: Self = Self::new("not_ready");
    pub const POSSIBLE_DUPLICATE: Self = Self::new("possible_duplicate");
    pub const COPIED_ROWS: Self = Self::new("copied_rows");
    pub const NOW_EMPTY: Self = Self::new("now_empty");
    pub const PREFIX_MATCH: Self = Self::new("prefix_match");
    pub const MANIFEST: Self = Self::new("manifest");
    pub const REPLACED_ROWS: Self = Self::new("replaced_rows");
    pub const EARLIER_DEFINITION: Self = Self::new("earlier_definition");
    pub const APPEND_ONLY_STREAM: Self = Self::new("append_only_stream");
    pub const ROLLED_BACK: Self = Self::new("rolled_back");
    pub const OUTSIDE_TRANSACTION: Self = Self::new("outside_transaction");
    pub const KEPT_REJECTS: Self = Self::new("kept_rejects");
    pub const PURGE_REFUSED: Self = Self::new("purge_refused");
    pub const LOST_REJECTS: Self = Self::new("lost_rejects");
    pub const REJECTS_LIMIT: Self = Self::new("rejects_limit");
    pub const RELOADED_FILE: Self = Self::new("reloaded_file");
    pub const REUSED_NAME: Self = Self::new("reused_name");
    pub const OVERWRITTEN_FILE: Self = Self::new("overwritten_file");
    pub const ABANDONED_FILE: Self = Self::new("abandoned_file");
    pub const TEMPORARY_NAME: Self = Self::new("temporary_name");
    pub const UNREAD_PARTS: Self = Self::new("unread_parts");
    pub const UNMATCHED_FIELDS: Self = Self::new("unmatched_fields");
    pub const SKIPPED_CHANGE: Self = Self::new("skipped_change");
    pub const MISSING_COLUMNS: Self = Self::new("missing_columns");
    pub const EXTRA_FIELDS: Self = Self::new("extra_fields");
    pub const FIELDS_BY_POSITION: Self = Self::new("fields_by_position");
    pub const UNREAD_RECORDS: Self = Self::new("unread_records");
    pub const PARENT_ATTRIBUTES: Self = Self::new("parent_attributes");
    pub const SKIPPED_ROWS: Self = Self::new("skipped_rows");
    pub const JOINED_ROWS: Self = Self::new("joined_rows");
    pub const LOST_PRECISION: Self = Self::new("lost_precision");
    pub const ROUNDED_FLOATS: Self = Self::new("rounded_floats");
    pub const ROUNDED_NUMBERS: Self = Self::new("rounded_numbers");
    pub const GARBLED_TEXT: Self = Self::new("garbled_text");
    pub const CELL_VALUES: Self = Self::new("cell_values");
    pub const EMPTY_FILE: Self = Self::new("empty_file");
    pub const DUPLICATE_CONTENT: Self = Self::new("duplicate_content");
    pub const UNREADABLE_NAME: Self = Self::new("unreadable_name");
    pub const UNSELECTED_FILES: Self = Self::new("unselected_files");
    pub const UNSELECTED_PARTS: Self = Self::new("unselected_parts");
    pub const SKIPPED_LINES: Self = Self::new("skipped_lines");
    pub const SKIPPED_METADATA: Self = Self::new("skipped_metadata");
    pub const WHOLE_RECORDS: Self = Self::new("whole_records");
    pub const EPOCH_UNIT: Self = Self::new("epoch_unit");
    pub const EMPTY_EXPANSION: Self = Self::new("empty_expansion");
    pub const PROBABLE_RENAME: Self = Self::new("probable_rename");
    pub const MISSING_SELECTED_FIELDS: Self = Self::new("missing_selected_fields");
    pub const MISPLACED_FIELDS: Self = Self::new("misplaced_fields");
    pub const INVENTED_VALUES: Self = Self::new("invented_values");
    pub const SHORT_ROWS: Self = Self::new("short_rows");
    pub const TEXT_COMPARISON: Self = Self::new("text_comparison");
    pub const REWRITTEN_DELIVERY: Self = Self::new("rewritten_delivery");
    pub const UNCALCULATED_FORMULAS: Self = Self::new("uncalculated_formulas");
    pub const UNFINISHED_FILE: Self = Self::new("unfinished_file");
    pub const UNDONE_DELETE: Self = Self::new("undone_delete");
    pub const UNRELATED_CORRECTION: Self = Self::new("unrelated_correction");
    pub const OUTDATED_CHANGES: Self = Self::new("outdated_changes");
    pub const LOST_SOURCES: Self = Self::new("lost_sources");
    pub const CHANGE_TABLE: Self = Self::new("change_table");
    pub const STALE_KEYED_TABLE: Self = Self::new("stale_keyed_table");
    pub const UNAVAILABLE_VALUE: Self = Self::new("unavailable_value");
    pub const SIMILAR_TABLE: Self = Self::new("similar_table");

    // Notes of CREATE OR REPLACE and DROP.
    pub const DISCARDED_STATE: Self = Self::new("discarded_state");
    pub const OUTDATED_COPY: Self = Self::new("outdated_copy");
    pub const OTHER_DATABASE: Self = Self::new("other_database");
    pub const OBJECT_IN_USE: Self = Self::new("object_in_use");

    // Notes of tasks, procedures and deployments.
    pub const MISSING_COLON: Self = Self::new("missing_colon");
    pub const STREAM_NOT_CONSUMED: Self = Self::new("stream_not_consumed");
    pub const STREAM_CONSUMED_TWICE: Self = Self::new("stream_consumed_twice");
    pub const OTHER_OVERLOAD: Self = Self::new("other_overload");
    pub const BROKEN_DEPENDENT: Self = Self::new("broken_dependent");
    pub const SHIFTED_COLUMNS: Self = Self::new("shifted_columns");
    pub const PARTIAL_HISTORY: Self = Self::new("partial_history");

    // Notes of format detection.
    pub const HEADER_GUESS: Self = Self::new("header_guess");
    pub const RECORD_PATH: Self = Self::new("record_path");
    pub const NULL_MARKER: Self = Self::new("null_marker");
    pub const AMBIGUOUS_DATES: Self = Self::new("ambiguous_dates");
    pub const AMBIGUOUS_NUMBERS: Self = Self::new("ambiguous_numbers");
    pub const POSSIBLE_TOTAL: Self = Self::new("possible_total");
    pub const OTHER_SHEETS: Self = Self::new("other_sheets");
    pub const TEXT_BECAUSE_OF_VALUE: Self = Self::new("text_because_of_value");
    pub const REQUIRED_OPTION: Self = Self::new("required_option");
    pub const NOT_TABULAR: Self = Self::new("not_tabular");
    pub const FILES_DIFFER: Self = Self::new("files_differ");
    pub const LOAD_PLAN: Self = Self::new("load_plan");
    pub const FORMAT_GUESS: Self = Self::new("format_guess");
}
