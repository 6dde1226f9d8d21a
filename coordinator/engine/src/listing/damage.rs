//! Distinguishes a damaged table, which a listing marks or skips, from a warehouse outage, which fails the listing.

use std::time::Duration;

use futures::TryStreamExt;
use stevedore_state::catalog::Table;
use stevedore_storage::ListOptions;
use stevedore_types::schema::TableSchema;
use stevedore_types::{ErrorKind, Result};

use super::Listings;

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

impl Listings {
    /// Reads from one table. The inner error concerns only that table.
    pub(super) async fn read_isolated<T, F: Future<Output = Result<T>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<Result<T>> {
        let error = match read().await {
            Ok(value) => return Ok(Ok(value)),
            Err(error) => error,
        };
        if error.kind() == ErrorKind::Unavailable || !self.warehouse_has_files().await {
            return Err(error);
        }
        // An outage may have just ended.
        Ok(if error.is_retryable() { read().await } else { Err(error) })
    }

    /// Reading a file would not do: in a deleted bucket or an unmounted volume, each file is merely not found.
    async fn warehouse_has_files(&self) -> bool {
        let mut files = self.context.stores.warehouse().store().list("", ListOptions::default());
        matches!(tokio::time::timeout(PROBE_TIMEOUT, files.try_next()).await, Ok(Ok(Some(_))))
    }

    /// The columns of a table, or `None` if it is damaged.
    pub(super) async fn listed_schema(&self, table: &Table) -> Result<Option<TableSchema>> {
        let schema = self.read_isolated(|| self.tables.schema_of_table(table)).await?;
        Ok(schema.inspect_err(|error| tracing::warn!(table = table.name, %error, "a listing omits the columns of a damaged table")).ok())
    }
}
