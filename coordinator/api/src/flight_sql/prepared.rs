//! Prepared statements: reusable handles, and parameters bound to them.
//!
//! A prepared handle is also a [`StatementHandle`], so it works on any coordinator. Binding returns an updated handle that
//! carries the parameters. For clients that keep using the old handle, the last parameters are also stored here, for a bounded
//! number of handles.

use std::collections::{HashMap, VecDeque};

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema};
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use arrow_flight::sql::ActionCreatePreparedStatementRequest;
use arrow_flight::sql::server::PeekableFlightDataStream;
use arrow_flight::{IpcMessage, SchemaAsIpc};
use futures::TryStreamExt;
use parking_lot::Mutex;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::sign_in::Caller;
use stevedore_status::status_of;
use stevedore_types::plan_options::PlanOptions;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use uuid::Uuid;

use super::driver::Driver;
use super::new_sessions::ASSIGNED_SESSION;
use super::{FlightSql, named_transaction};
use crate::session_store::{DriverTransaction, SessionKey};

const MAX_BOUND: usize = 10_000;
/// The maximum number of parameter rows that one call may bind.
const MAX_PARAMETER_ROWS: usize = 100_000;

/// Bound parameters, by handle id.
#[derive(Debug, Default)]
pub struct PreparedStatements {
    bound: Mutex<Bound>,
}

#[derive(Debug, Default)]
struct Bound {
    parameters: HashMap<Uuid, Vec<u8>>,
    order: VecDeque<Uuid>,
}

impl PreparedStatements {
    pub(super) fn bind(&self, id: Uuid, ipc: Vec<u8>) {
        let mut bound = self.bound.lock();
        if bound.parameters.insert(id, ipc).is_none() {
            bound.order.push_back(id);
        }
        while bound.order.len() > MAX_BOUND {
            if let Some(oldest) = bound.order.pop_front() {
                bound.parameters.remove(&oldest);
            }
        }
    }

    /// Adds the parameters to the handle, if they were bound to the old handle.
    pub(super) fn resolve(&self, handle: StatementHandle) -> StatementHandle {
        if handle.parameters.is_some() {
            return handle;
        }
        let ipc = self.bound.lock().parameters.get(&handle.id).cloned();
        match ipc {
            Some(ipc) => handle.with_parameters(&ipc),
            None => handle,
        }
    }

    pub(super) fn close(&self, id: Uuid) {
        let mut bound = self.bound.lock();
        if bound.parameters.remove(&id).is_some() {
            bound.order.retain(|other| *other != id);
        }
    }
}

impl FlightSql {
    pub(super) async fn prepare(
        &self,
        request: ActionCreatePreparedStatementRequest,
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> std::result::Result<StatementHandle, Status> {
        let (session, state) = self.session(metadata, caller).await?;
        let transaction = request.transaction_id.as_deref();
        let named = named_transaction(transaction).map_err(status_of)?.map(|named| named.id);
        if state.transaction.is_some() && named != state.open_transaction() && !state.is_shared {
            let key = SessionKey::from_session(&session);
            self.store.change(key, |state| state.is_shared = true).await.map_err(status_of)?;
        }
        let mut handle = self.handle(&session, request.query, transaction, metadata).await?;
        if metadata.contains_key(ASSIGNED_SESSION) {
            // The client may not keep this session, so the statement runs in that of the call that executes it.
            handle.session.clear();
        }
        Ok(handle)
    }

    /// Decodes a prepared handle, and applies what has changed in its session since it was prepared.
    pub(super) async fn resume_prepared(
        &self,
        bytes: &[u8],
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> std::result::Result<StatementHandle, Status> {
        let prepared = self.returned(bytes, caller).map_err(status_of)?;
        let (mut session, state) = self.session(metadata, caller).await?;
        let is_adbc = Driver::from_headers(metadata) == Driver::Adbc;
        if !is_adbc && !prepared.session.is_empty() && prepared.session != session.id {
            return self.in_session(prepared).map_err(status_of);
        }
        // Other clients prepare explicitly, and thereby choose the tables and any transaction that they name.
        if !is_adbc {
            session.database = prepared.database;
        }
        let transaction = match state.transaction.filter(|_| is_adbc && !state.is_shared) {
            Some(DriverTransaction::Open(id)) => Some(id),
            Some(DriverTransaction::Ended) => None,
            None => prepared.transaction.filter(|own| own.named).map(|own| own.id),
        };
        let transaction = transaction.as_ref().map(|id| id.0.as_bytes().as_slice());
        let mut handle = self.handle(&session, prepared.sql, transaction, metadata).await?;
        if handle.key.is_empty() {
            handle.key = prepared.key;
        }
        Ok(StatementHandle { id: prepared.id, parameters: prepared.parameters, ..handle })
    }
}

/// The handle with which to describe a statement that is being prepared. JDBC binds only the types that are announced.
pub(super) fn for_description(mut handle: StatementHandle) -> StatementHandle {
    PlanOptions { parameter_targets: Some(Vec::new()), ..PlanOptions::default() }
        .add_to(&mut handle.settings);
    handle
}

/// The parameter rows of a `DoPut`.
pub(super) async fn read_parameters(
    request: Request<PeekableFlightDataStream>,
) -> std::result::Result<Vec<RecordBatch>, Status> {
    let data = request.into_inner().map_err(|status| FlightError::Tonic(Box::new(status)));
    let mut stream = FlightRecordBatchStream::new_from_flight_data(data);
    let mut batches = Vec::new();
    let mut rows = 0;
    loop {
        match stream.try_next().await {
            Ok(Some(batch)) => {
                rows += batch.num_rows();
                if rows > MAX_PARAMETER_ROWS {
                    return Err(status_of(
                        Error::exhausted(format!(
                            "more than {MAX_PARAMETER_ROWS} rows of parameters in one call"
                        ))
                        .hint("load them from a file with COPY INTO"),
                    ));
                }
                batches.push(batch);
            }
            Ok(None) => return Ok(batches),
            // A client without parameters sends no schema at all.
            Err(FlightError::DecodeError(_) | FlightError::NotYetImplemented(_)) if batches.is_empty() => {
                return Ok(batches);
            }
            Err(e) => return Err(status_of(Error::invalid(format!("the parameters cannot be read: {e}")))),
        }
    }
}

/// One row as an Arrow IPC stream.
pub(super) fn row_ipc(batch: &RecordBatch, row: usize) -> Result<Vec<u8>> {
    rows_ipc(&[batch.slice(row, 1)])
}

/// Rows as an Arrow IPC stream.
pub(super) fn rows_ipc(batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let Some(first) = batches.first() else { return Ok(bytes) };
    let mut writer = StreamWriter::try_new(&mut bytes, &first.schema())?;
    for batch in batches {
        writer.write(batch)?;
    }
    writer.finish()?;
    drop(writer);
    Ok(bytes)
}

/// A schema as the bytes of an IPC message.
pub(super) fn schema_bytes(schema: &Schema) -> Result<bytes::Bytes> {
    let message: IpcMessage = SchemaAsIpc::new(schema, &IpcWriteOptions::default())
        .try_into()
        .map_err(|e: arrow::error::ArrowError| Error::internal(format!("encoding a schema: {e}")))?;
    Ok(message.0)
}

pub(super) fn parameter_schema(types: Vec<DataType>, driver: Driver) -> Schema {
    let fields = types
        .into_iter()
        .zip(1..)
        .map(|(ty, n)| Field::new(format!("${n}"), driver.parameter_type(ty), true));
    Schema::new(fields.collect::<Vec<_>>())
}
