//! The columns of results about pipes.

use crate::results::ColumnKind::{Boolean, Text, Timestamp, UnsignedBigInt};
use crate::results::Columns;

/// The columns of SHOW PIPES, DESC PIPE and `system.pipes`.
pub const PIPES: Columns = &[
    ("name", Text),
    ("state", Text),
    ("state_reason", Text),
    ("pending_files", UnsignedBigInt),
    ("failed_files", UnsignedBigInt),
    ("skipped_files", UnsignedBigInt),
    ("oldest_pending_file", Text),
    ("oldest_wait_seconds", UnsignedBigInt),
    ("loaded_files", UnsignedBigInt),
    ("loaded_rows", UnsignedBigInt),
    ("loaded_bytes", UnsignedBigInt),
    ("rejected_rows", UnsignedBigInt),
    ("files_per_minute", UnsignedBigInt),
    ("rows_per_minute", UnsignedBigInt),
    ("missed_files", UnsignedBigInt),
    ("unmatched_events", UnsignedBigInt),
    ("idle", Boolean),
    ("last_event_on", Timestamp),
    ("last_load_on", Timestamp),
    ("last_listing_on", Timestamp),
    ("last_error", Text),
    ("last_error_on", Timestamp),
    ("job_id", Text),
    ("auto_ingest", Boolean),
    ("integration", Text),
    ("error_integration", Text),
    ("warehouse", Text),
    ("start_with", Text),
    ("max_delay", Text),
    ("batch_size", UnsignedBigInt),
    ("list_interval", Text),
    ("idle_alert_after", Text),
    ("owner", Text),
    ("database", Text),
    ("settings", Text),
    ("created_on", Timestamp),
    ("comment", Text),
    ("definition", Text),
    ("last_warning", Text),
    ("last_warning_on", Timestamp),
    ("requests_per_day", UnsignedBigInt),
    ("request_advice", Text),
];

pub const PIPE_FILES: Columns = &[
    ("pipe", Text),
    ("file", Text),
    ("state", Text),
    ("reason", Text),
    ("attempts", UnsignedBigInt),
    ("source", Text),
    ("size", UnsignedBigInt),
    ("last_modified", Timestamp),
    ("received_on", Timestamp),
    ("next_attempt_on", Timestamp),
    ("file_state", Text),
];

pub const FIXES: Columns = &[
    ("pipe", Text),
    ("fix", Text),
    ("file", Text),
    ("files", UnsignedBigInt),
    ("question_number", UnsignedBigInt),
    ("question", Text),
    ("answer_number", UnsignedBigInt),
    ("answer", Text),
    ("statements", Text),
];

pub const PIPE_STATUS: Columns = &[("status", Text)];
pub const FILES_ADOPTED: Columns = &[("files_marked", UnsignedBigInt)];
pub const FILES_DISMISSED: Columns = &[("files_dismissed", UnsignedBigInt), ("withheld_files", Text)];
pub const FILES_RELOADED: Columns = &[
    ("file", Text),
    ("status", Text),
    ("rows_before", UnsignedBigInt),
    ("rows_after", UnsignedBigInt),
    ("errors_seen", UnsignedBigInt),
    ("detail", Text),
];

/// The columns of REFRESH and RETRY.
pub const FILES_QUEUED: Columns = &[("files_queued", UnsignedBigInt)];
