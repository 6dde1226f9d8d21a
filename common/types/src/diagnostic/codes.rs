//! All codes, each in one row: its constant, its name, its severity and its meaning.

use super::Code;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// A row, a file or a statement has failed.
    Error,
    /// The table may lack data or have wrong data. This arises too late for ON_WARNING.
    Warning,
    /// Arises while files are listed or read, and stops the file unless ON_WARNING accepts it.
    LoadWarning,
    /// No load raises it any more. Stored warnings have it, and stored statements may name it in ON_WARNING.
    Former,
    /// Only format detection finds it. `stevedore load` applies ON_WARNING to it.
    DetectionWarning,
    /// Information that arises while files are listed or read. ON_WARNING applies to it only if it names the code.
    LoadInformation,
    /// About a statement as a whole. This includes guesses of format detection whose losses the readers report.
    Information,
}

#[derive(Debug)]
pub struct CodeSpec {
    pub name: &'static str,
    pub severity: Severity,
    /// For a warning that file after file has, because it follows from the layout of a feed or the definition of its load: the
    /// feature level from which equal ones are stored once. The state machine depends on it, so it never changes.
    pub lasting_level: Option<u32>,
    pub meaning: &'static str,
}

macro_rules! codes {
    (@level) => { None };
    (@level $level:literal) => { Some($level) };
    ($($constant:ident = $name:literal, $severity:ident, $(lasting($level:literal),)? $meaning:literal;)*) => {
        impl Code {
            $(#[doc = $meaning] pub const $constant: Self = Self::new($name);)*
        }

        pub const CODES: &[CodeSpec] = &[$(CodeSpec {
            name: $name,
            severity: Severity::$severity,
            lasting_level: codes!(@level $($level)?),
            meaning: $meaning,
        }),*];
    };
}

codes! {
    // Rejected rows.
    INVALID_VALUE = "invalid_value", Error, "A value cannot be converted to its column's type.";
    NULL_VALUE = "null_value", Error, "A NOT NULL column has no value.";
    COLUMN_COUNT = "column_count", Error, "A record has too many or too few fields.";
    MISSING_FIELD = "missing_field", Error, "A required field is absent.";
    UNKNOWN_FIELD = "unknown_field", Error, "A field matches no column.";
    MALFORMED_RECORD = "malformed_record", Error, "A record violates the syntax of its format.";
    INVALID_ENCODING = "invalid_encoding", Error, "A value is invalid in the file's encoding.";
    EXPRESSION_ERROR = "expression_error", Error, "An expression of the COPY failed.";
    CHECK_VIOLATION = "check_violation", Error, "The row violates a CHECK constraint.";

    // Files.
    FAILED_DELIVERY = "failed_delivery", Error, "Another file of the same delivery is bad or missing.";
    FILE_ERROR = "file_error", Error, "The file cannot be loaded, and no other code applies.";
    CONTAINER_ERROR = "container_error", Error, "The compression, archive or workbook needs other options.";
    UNREADABLE_FILE = "unreadable_file", Error, "The file vanished or changed during the load, or may not be read.";
    STORE_UNAVAILABLE = "store_unavailable", Error, "Requests for the file keep failing or get no response.";
    INCOMPLETE_FILE = "incomplete_file", LoadWarning, "Some rows of the file could not be read.";
    CHANGED_FILE = "changed_file", LoadWarning, "The file has changed since it was loaded.";
    SEALED_FILE = "sealed_file", Error, "The file's load is frozen, and cannot be reverted or replaced.";
    UNRELATED_FILE = "unrelated_file", Error, "The file has none of the table's columns.";
    TOO_MANY_COLUMNS = "too_many_columns", Error, "Schema evolution would add too many columns.";
    MISSING_FILE = "missing_file", Error, "The file does not exist.";
    NO_MATCHING_FILE = "no_matching_file", LoadInformation, "The location has no matching file.";

    // Other errors.
    DATA_DIRECTORY_IN_USE = "data_directory_in_use", Error, "Another process has the data directory open.";
    MISSING_BUCKET = "missing_bucket", Error, "The bucket does not exist.";
    MISSING_CATALOG = "missing_catalog", Error, "The catalog does not exist.";
    MISSING_DATABASE = "missing_database", Error, "The database does not exist.";
    MISSING_TABLE = "missing_table", Error, "The table or view does not exist.";
    MISSING_STAGE = "missing_stage", Error, "The stage does not exist.";
    MISSING_FILE_FORMAT = "missing_file_format", Error, "The file format does not exist.";
    MISSING_TRANSACTION = "missing_transaction", Error, "The transaction does not exist.";
    STATEMENT_TIMEOUT = "statement_timeout", Error, "The statement has reached its time limit.";
    INCOMPLETE_ROLLBACK = "incomplete_rollback", Error, "A rollback could not undo a write.";
    EXISTING_DATABASE = "existing_database", Error, "The database already exists.";
    EXISTING_TABLE = "existing_table", Error, "The table or view already exists.";
    MISSING_OBJECT = "missing_object", Error, "An object of another kind does not exist.";
    EXISTING_OBJECT = "existing_object", Error, "An object of another kind already exists.";
    UNSAFE_CHANGE = "unsafe_change", Error, "A change was refused, because it would lose or misplace values.";
    CONSTRAINT_ADDED = "constraint_added", Error, "A CHECK constraint was added while the rows were written.";
    STORE_FAILURE = "store_failure", Error, "The store of a bucket failed temporarily.";
    UPLOAD_FAILURE = "upload_failure", Error, "A data file could not be written.";
    REJECTED_CREDENTIALS = "rejected_credentials", Error, "An external catalog rejected the credentials.";
    FEATURE_LEVEL = "feature_level", Error, "The feature needs all coordinators to be upgraded.";
    UNEXAMINED_DRIFT = "unexamined_drift", Error, "Internal: a load starts again, because a file may need other columns.";
    WARNING_ABORT = "warning_abort", Error, "ON_WARNING = ABORT stopped a load.";

    // Notes of loads.
    REJECTED_ROWS = "rejected_rows", Warning, "A file was loaded without its bad rows.";
    SKIPPED_FILE = "skipped_file", Warning, "A file failed and was not loaded.";
    SCHEMA_CHANGED = "schema_changed", Warning, "A file added a column or changed its type.";
    WARNINGS_OMITTED = "warnings_omitted", Warning, "A limit has cut warnings.";
    SKIPPED_PARTIAL = "skipped_partial", LoadInformation, "Partially loaded files were skipped.";
    SKIPPED_REJECTED = "skipped_rejected", LoadInformation, "Files that were rejected before were skipped.";
    SKIPPED_REVERTED = "skipped_reverted", LoadInformation, "Reverted files were skipped.";
    SKIPPED_LINK = "skipped_link", LoadInformation, "Paths were skipped because they link to the same file.";
    SKIPPED_NAME = "skipped_name", LoadInformation, "Files were skipped because of their names.";
    NOT_READY = "not_ready", LoadInformation, "Files wait for MARKER_FILE or SETTLE_TIME.";
    POSSIBLE_DUPLICATE = "possible_duplicate", LoadWarning, "The table may already have the rows of these files.";
    COPIED_ROWS = "copied_rows", LoadWarning, "A query may have copied the rows of a file into the table.";
    NOW_EMPTY = "now_empty", LoadWarning, "A new version has no rows and replaces nothing.";
    PREFIX_MATCH = "prefix_match", LoadWarning, "The path names a file and is also a prefix of others.";
    MANIFEST = "manifest", LoadWarning, "A manifest is missing, or some of its files are.";
    REPLACED_ROWS = "replaced_rows", Information, "Rows of earlier versions were replaced.";
    EARLIER_DEFINITION = "earlier_definition", Information, "A pipe was changed, and loaded files keep their rows until a reload.";
    APPEND_ONLY_STREAM = "append_only_stream", Warning, "Rows were removed, which a stream on the table does not report.";
    ROLLED_BACK = "rolled_back", LoadWarning, "Files count as loaded, but another engine has rolled their load back.";
    OUTSIDE_TRANSACTION = "outside_transaction", Warning, "A write commits outside its transaction.";
    KEPT_REJECTS = "kept_rejects", Warning, "Earlier rejected rows could not be removed.";
    PURGE_REFUSED = "purge_refused", Warning, "PURGE could not delete or move files.";
    LOST_REJECTS = "lost_rejects", Warning, "The rejects table was dropped or altered while an external catalog committed the load.";
    REJECTS_LIMIT = "rejects_limit", Warning, "Rejected rows exceeded REJECTS_LIMIT.";
    RELOADED_FILE = "reloaded_file", LoadInformation, "Loaded files were loaded again.";
    RELOCATED_EXPORT = "relocated_export", LoadInformation, "A manifest names another store, so its files were found next to it.";
    REUSED_NAME = "reused_name", LoadWarning, "Several files were loaded under one name.";
    OVERWRITTEN_FILE = "overwritten_file", Warning, "A file was overwritten before a pipe loaded it.";
    ABANDONED_FILE = "abandoned_file", Warning, "A change to a pipe's location or table left files behind.";
    TEMPORARY_NAME = "temporary_name", Warning, "Files have names such as *.part.";
    UNREAD_PARTS = "unread_parts", LoadWarning, "Archive members or sheets with data were not loaded.";
    UNMATCHED_FIELDS = "unmatched_fields", LoadWarning, lasting(4),
        "Fields that match no column, including nested ones, were not loaded.";
    SKIPPED_CHANGE = "skipped_change", LoadInformation, "ON_CHANGE = SKIP was given, and skipped a changed file.";
    MISSING_COLUMNS = "missing_columns", LoadWarning, lasting(4), "A file that loads by name lacks a column.";
    EXTRA_FIELDS = "extra_fields", LoadWarning, lasting(5), "Values beyond the header or the last column were dropped.";
    FIELDS_BY_POSITION = "fields_by_position", LoadWarning,
        "The fields of a TUPLE were loaded by position, because no name matched.";
    UNREAD_RECORDS = "unread_records", LoadWarning, lasting(4), "Records outside RECORD_PATH or ROW_TAG were not loaded.";
    SIMILAR_RECORDS = "similar_records", LoadWarning, "An array outside RECORD_PATH has records with the table's fields.";
    PARENT_ATTRIBUTES = "parent_attributes", LoadWarning, lasting(4),
        "Values of parent elements, or of directories in an archive, were not loaded.";
    SKIPPED_ROWS = "skipped_rows", LoadWarning, "SKIP_HEADER, COMMENT_PREFIX or SKIP_FOOTER skipped lines that look like rows.";
    EMPTY_ROWS = "empty_rows", LoadWarning, "Lines of only delimiters were skipped, although they may be rows of NULLs.";
    JOINED_ROWS = "joined_rows", LoadWarning, "Quotes joined tab-separated lines that look like rows.";
    LOST_PRECISION = "lost_precision", LoadWarning, lasting(5), "Nanoseconds or large integers were rounded.";
    ROUNDED_FLOATS = "rounded_floats", Former, lasting(4), "A FLOAT column has too few digits for a field.";
    ROUNDED_NUMBERS = "rounded_numbers", Former, lasting(5),
        "An integer or DECIMAL column has too few decimal places for a field.";
    GARBLED_TEXT = "garbled_text", LoadWarning, "A UTF-8 file was read with another ENCODING.";
    CELL_VALUES = "cell_values", LoadWarning, "A sheet has merged cells, formulas without results, or values that do not fit.";
    EMPTY_FILE = "empty_file", LoadWarning, "A file has no bytes or no rows.";
    DUPLICATE_CONTENT = "duplicate_content", LoadWarning, "A file is a copy of another.";
    UNREADABLE_NAME = "unreadable_name", LoadWarning, "Files have names that cannot be read.";
    UNSELECTED_FILES = "unselected_files", LoadInformation, "A directory has files that the load did not select.";
    UNSELECTED_PARTS = "unselected_parts", LoadInformation, "A file has sheets or members that the load did not select.";
    ACCEPTED_ERRORS = "accepted_errors", LoadInformation, "Bad values were loaded as NULL, or bad rows rejected, as ACCEPT FILES says.";
    SKIPPED_LINES = "skipped_lines", LoadInformation, "Footers, rules, repeated headers or lines of only delimiters were skipped.";
    SKIPPED_METADATA = "skipped_metadata", LoadInformation, "Side files, or values in the envelope of records, were skipped.";
    WHOLE_RECORDS = "whole_records", LoadInformation, "A VARIANT column got whole records.";
    EPOCH_UNIT = "epoch_unit", Information, "The unit of epoch numbers was inferred.";
    EMPTY_EXPANSION = "empty_expansion", Information, "FLATTEN produced no rows for some values.";
    PROBABLE_RENAME = "probable_rename", LoadWarning, lasting(4), "A file lacks a column and has a new field.";
    MISSING_SELECTED_FIELDS = "missing_selected_fields", LoadWarning, lasting(4),
        "A file lacks a field or path that the SELECT reads.";
    MISPLACED_FIELDS = "misplaced_fields", LoadWarning, lasting(4),
        "A file loads by position, but its header or its number of fields shows that the fields have moved.";
    INVENTED_VALUES = "invented_values", LoadWarning, lasting(5), "A NOT NULL column without a DEFAULT got the zero of its type.";
    SHORT_ROWS = "short_rows", LoadWarning, lasting(5), "Rows have too few fields, so values may be in the wrong columns.";
    TEXT_COMPARISON = "text_comparison", LoadWarning, lasting(4),
        "A SELECT compares two untyped fields, and as text 9 is greater than 10.";
    REWRITTEN_DELIVERY = "rewritten_delivery", LoadWarning, "A loaded delivery was written again under new file names.";
    OVERWRITTEN_DIRECTORY = "overwritten_directory", LoadWarning,
        "New files have replaced all loaded files of a directory, whose rows are still in the table.";
    UNCALCULATED_FORMULAS = "uncalculated_formulas", LoadWarning,
        "A workbook was never calculated, and all formulas of the sheet store 0.";
    UNFINISHED_FILE = "unfinished_file", LoadWarning, "A file with a temporary name is selected without being named.";
    UNDONE_DELETE = "undone_delete", LoadWarning, "A replacement may bring back rows that were deleted from the earlier version.";
    UNRELATED_CORRECTION = "unrelated_correction", LoadWarning, "A replacement shares almost no keys with the earlier version.";
    FIRST_VALUES = "first_values", LoadWarning, "A file has values for a PROVISIONAL column, which needs a type first.";
    REPEATED_SNAPSHOT = "repeated_snapshot", LoadWarning, "A snapshot has a second file, although earlier ones had one each.";
    REMOVED_PART = "removed_part", Warning, "A snapshot was written again, and keeps the rows of a file that is gone.";
    DOUBTFUL_DIALECT = "doubtful_dialect", LoadWarning, "Values may keep escapes, line endings or words that mean NULL.";
    PADDED_FIELDS = "padded_fields", LoadInformation, lasting(6), "A file has spaces beside its delimiters, and TRIM_SPACE is not set.";
    UNMATCHED_DIRECTORY = "unmatched_directory", LoadInformation, lasting(6), "The key of a key=value directory matches no column.";
    MISSING_NESTED_FIELDS = "missing_nested_fields", LoadInformation, lasting(6), "A file lacks a field of a TUPLE, which is NULL in its rows.";
    DOUBTFUL_DIRECTORY = "doubtful_directory", Former, lasting(6),
        "The value of a key=value directory loses leading zeros, or loads as the text NULL.";
    OTHER_TIMEZONE = "other_timezone", LoadInformation, lasting(6), "A load reads times in another zone than its table or that table's pipe.";
    UNSAFE_CHANGES = "unsafe_changes", LoadWarning, lasting(5),
        "Change files show a setting of their producer under which changes are lost or misordered.";
    DOUBTFUL_CHANGES = "doubtful_changes", Warning, lasting(5), "Change files have loaded, but rows or values may be wrong.";
    REMOVED_KEYS = "removed_keys", Warning, "A full load or a truncation has removed keys from a keyed table.";
    OUTDATED_CHANGES = "outdated_changes", LoadWarning,
        "New changes of a keyed table lose to earlier ones, or nothing orders them.";
    LOST_SOURCES = "lost_sources", Warning, "A rewrite dropped the sources of rows, which ends REVERT for their files.";
    UPGRADED_FORMAT = "upgraded_format", Warning, "Another engine upgraded a table to Iceberg version 3, which ends REVERT.";
    RESERVED_NAME = "reserved_name", Information, "A table has gained a column whose name Spark cannot read.";
    GENERATED_NAME = "generated_name", Information, "A new table has a column that is named after an expression.";
    CHANGE_TABLE = "change_table", Information, "A statement on a keyed table applied to its change table.";
    STALE_KEYED_TABLE = "stale_keyed_table", Warning, "A keyed table could not be refreshed.";
    UNAVAILABLE_VALUE = "unavailable_value", Warning, "A keyed table has no earlier value for a placeholder.";
    SIMILAR_TABLE = "similar_table", Warning, "Bulk ingestion created a table whose name differs from another only in case.";

    // Notes of CREATE OR REPLACE and DROP.
    DISCARDED_STATE = "discarded_state", Warning, "OR REPLACE or SWAP WITH discarded rows, options or other state.";
    OUTDATED_COPY = "outdated_copy", Warning, "After SWAP WITH, a table may lack the latest changes of the one whose name it took.";
    OTHER_DATABASE = "other_database", Warning, "A statement affects an object of another database.";
    DROPPED_FILES = "dropped_files", Information, "What has become of the files of a dropped external table.";
    OBJECT_IN_USE = "object_in_use", Warning, "A dropped stage or file format has users.";

    // Notes of tasks, procedures and deployments.
    MISSING_COLON = "missing_colon", Warning, "A script names a column where it probably means a variable.";
    STREAM_NOT_CONSUMED = "stream_not_consumed", Warning, "A task reads a stream without consuming it.";
    STREAM_CONSUMED_TWICE = "stream_consumed_twice", Warning, "A task consumes a stream twice, and may miss rows.";
    OTHER_OVERLOAD = "other_overload", Warning, "apply creates a procedure beside an overload that the script does not mention.";
    BROKEN_DEPENDENT = "broken_dependent", Warning, "A change makes another object fail, or leaves it behind.";
    PARTIAL_HISTORY = "partial_history", Warning, "A query read only the newest rows of a history.";

    // Notes of format detection.
    HEADER_GUESS = "header_guess", DetectionWarning, "It is uncertain whether the first line is a header.";
    LAYOUT_GUESS = "layout_guess", LoadWarning,
        "It is uncertain where the table starts, or which delimiter or quote it has.";
    LEADING_ZEROS = "leading_zeros", Information, "A sheet shows numbers with leading zeros.";
    RECORD_PATH = "record_path", Information, "It is uncertain which array or element holds the records.";
    NULL_MARKER = "null_marker", Information, "A value is read as NULL.";
    AMBIGUOUS_DATES = "ambiguous_dates", DetectionWarning, "The order or century of dates is uncertain.";
    AMBIGUOUS_NUMBERS = "ambiguous_numbers", DetectionWarning, "The separator of numbers is uncertain.";
    POSSIBLE_TOTAL = "possible_total", LoadWarning, "The last line of a file may be a total.";
    OTHER_SHEETS = "other_sheets", Information, "The workbook has other sheets.";
    TEXT_BECAUSE_OF_VALUE = "text_because_of_value", Information, "A field is text only because of one value.";
    REQUIRED_OPTION = "required_option", Warning, "The values can be read only with a certain option.";
    NOT_TABULAR = "not_tabular", DetectionWarning, "The file is not a table.";
    FILES_DIFFER = "files_differ", DetectionWarning, "Two files do not fit each other.";
    TYPE_GUESS = "type_guess", Information, "The sample leaves a doubt about the type or the missing values of a new column.";
    LOAD_PLAN = "load_plan", Information, "Another note of plan_load.";
    FORMAT_GUESS = "format_guess", Information, "Another guess of format detection.";
}

impl Code {
    /// `None` for the empty code, and for one of a newer release.
    fn spec(&self) -> Option<&'static CodeSpec> {
        CODES.iter().find(|spec| spec.name == self.as_str())
    }

    /// An unknown code counts as a warning, so that it is never hidden.
    pub(super) fn severity(&self) -> Severity {
        self.spec().map_or(Severity::Warning, |spec| spec.severity)
    }

    /// Whether a note with this code may mean that the table lacks data or has wrong data. The others are information: good loads
    /// have them too, or they confirm what the user asked for, or they recall an earlier load. They raise no alert.
    pub fn is_warning(&self) -> bool {
        !matches!(self.severity(), Severity::LoadInformation | Severity::Information)
    }

    /// Whether a row, a file or a statement has failed, whatever ON_WARNING says.
    pub fn is_error(&self) -> bool {
        self.severity() == Severity::Error
    }

    /// Whether equal warnings about several files are stored once at this feature level.
    pub fn is_lasting(&self, level: u32) -> bool {
        self.spec().and_then(|spec| spec.lasting_level).is_some_and(|first| level >= first)
    }
}
