//! Transactions for drivers that do not name one with every write.
//!
//! With the header [`AUTOCOMMIT`] set to false, the first write begins the session's transaction, which stands for any that the
//! driver names.

use futures::FutureExt;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_engine::client_writes::{AUTOCOMMIT, ClientWrites};
use stevedore_status::status_of;
use stevedore_types::Error;
use stevedore_types::ids::TransactionId;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::FlightSql;
use super::new_sessions::{ASSIGNED_SESSION, accepts_token, needs_session, sessionless_connection};
use crate::session_store::{DriverTransaction, SessionKey, SessionState};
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

impl FlightSql {
    /// Records that a client has requested or ended a transaction.
    pub(super) async fn track_transaction(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
        transaction: DriverTransaction,
    ) -> Result<(), Error> {
        if let Some(connection) = sessionless_connection(metadata) {
            match transaction {
                DriverTransaction::Open(id) => self.requested.insert(connection.to_owned(), id).await,
                DriverTransaction::Ended => self.requested.invalidate(connection).await,
            }
            // Nobody would read or delete the record of a session that its client does not adopt.
            if !accepts_token(metadata, caller) || transaction == DriverTransaction::Ended {
                return Ok(());
            }
        }
        let Some(session) = session_id(metadata, caller) else { return Ok(()) };
        let key = SessionKey::new(caller.user(), &session);
        self.store.change(key, |state| state.track_transaction(transaction)).await.map(drop)
    }

    /// The transaction that a client has requested and not ended.
    pub(super) async fn requested_transaction(
        &self,
        metadata: &MetadataMap,
        state: &SessionState,
    ) -> Option<TransactionId> {
        match sessionless_connection(metadata) {
            Some(connection) => self.requested.get(connection).await,
            None => state.open_transaction(),
        }
    }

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
        self.engine.replica().read().await.map_err(status_of)?;
        self.in_session(handle).map_err(status_of)
    }
}
