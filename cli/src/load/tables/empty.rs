//! Recognizes a new table whose files have no rows. Its columns would all be VARCHAR, also for later loads.

use stevedore_detect::plan::{Files, Plan};
use stevedore_types::diagnostic::Code;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, ErrorKind};

use crate::client::Client;

/// Files that cannot be read count as having rows, so that the load reports their error.
pub(crate) async fn lacks_rows(client: &Client, files: &Files, plan: &Plan) -> bool {
    let Some(columns) = &plan.new_columns else { return false };
    if !plan.format.kind.is_text() || columns.iter().any(|column| column.ty != SqlType::String) {
        return false;
    }
    for group in files.groups() {
        let sql = plan.first_rows_query(&group, 1, 1);
        if !client.query(&sql).await.is_ok_and(|batches| batches.iter().all(|batch| batch.num_rows() == 0)) {
            return false;
        }
    }
    true
}

pub(in crate::load) fn no_rows_error(shown: &str) -> Error {
    Error::invalid(format!("'{shown}' has no rows from which to infer column types"))
        .diagnosed(Code::EMPTY_FILE)
        .hint("create the table first, or load again when there are rows")
}

pub(super) fn is_no_rows_error(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidInput && error.has_code(&Code::EMPTY_FILE)
}
