//! Transactions for drivers that do not name one with every write.
//!
//! With the header [`AUTOCOMMIT`] set to false, the first write begins the session's transaction, which stands for any that the
//! driver names. Unlike a setting, a header is not lost with a coordinator.

use futures::FutureExt;
use stevedore_engine::StatementHandle;
use stevedore_engine::client_writes::{AUTOCOMMIT, ClientWrites};
use stevedore_status::status_of;
use stevedore_types::Error;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use super::{ASSIGNED_SESSION, FlightSql, needs_session};
use crate::auth::caller_of;
use crate::sessions::session_id;

/// A read-only session option, which is absent outside a transaction.
pub(super) const TRANSACTION_ID: &str = "transaction_id";

pub(super) fn is_off(metadata: &MetadataMap) -> Result<bool, Status> {
    match metadata.get(AUTOCOMMIT).map(|value| value.to_str().unwrap_or_default()) {
        None | Some("true") => Ok(false),
        Some("false") => Ok(true),
        Some(other) => {
            Err(status_of(Error::invalid(format!("header {AUTOCOMMIT}: '{other}' is not true or false"))))
        }
    }
}

/// Identifies a client by its session or, if it keeps none, by its connection.
pub(super) fn client_of<T>(request: &Request<T>) -> Option<String> {
    match request.metadata().contains_key(ASSIGNED_SESSION) {
        true => request.remote_addr().map(|address| address.to_string()),
        false => session_id(request.metadata(), &caller_of(request.extensions())),
    }
}

impl FlightSql {
    /// Returns the handle to run a statement with. With autocommit off, a write begins a transaction.
    pub(super) async fn for_run(
        &self,
        handle: StatementHandle,
        metadata: &MetadataMap,
    ) -> Result<StatementHandle, Status> {
        if is_off(metadata)? && handle.transaction.is_none() && ClientWrites(&self.engine).is_write(&handle) {
            return self.begin_for(handle, metadata).await;
        }
        Ok(handle)
    }

    pub(super) async fn begin_for(
        &self,
        handle: StatementHandle,
        metadata: &MetadataMap,
    ) -> Result<StatementHandle, Status> {
        if metadata.contains_key(ASSIGNED_SESSION) {
            return Err(status_of(needs_session(AUTOCOMMIT)));
        }
        let begin = StatementHandle {
            sql: "BEGIN".to_owned(),
            key: String::new(),
            parameters: None,
            ..handle.clone()
        };
        self.run(&begin.fresh(0)).boxed().await?;
        self.in_session(handle).await
    }
}
