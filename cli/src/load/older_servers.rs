//! Reads the frozen texts of older releases: their tables, and the errors with which they refuse newer features.

use stevedore_detect::plan::{TableDescription, table_from_rows};
use stevedore_jobs::selector::ClientFacts;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, ErrorKind, Result};

use super::rows_of;
use crate::client::Client;

/// Up to 0.6.0.
pub(crate) async fn describe_table(client: &Client, table: &str) -> Result<TableDescription> {
    let described = rows_of(&client.query(&format!("DESC TABLE {table}")).await?)?;
    let shown = rows_of(&client.query(&format!("SHOW CREATE TABLE {table}")).await?)?;
    table_from_rows(&described, &shown)
}

/// Up to 0.3.0.
pub(super) fn lacks_keyed_tables(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidInput && error.message().contains("expected ICEBERG")
}

/// Whether a server, or a member of its cluster, is too old for an option or a value.
pub(super) fn lacks(error: &Error, word: &str) -> bool {
    error.has_code(&Code::FEATURE_LEVEL)
        || matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
            && error.message().contains(word)
}

/// Up to 0.6.0.
pub(super) fn lacks_client_facts(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidInput
        && error.message().contains(&format!("unknown setting '{}'", ClientFacts::SETTING))
}
