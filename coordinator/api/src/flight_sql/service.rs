//! The Flight SQL handlers, and the Flight service around them.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow_flight::flight_service_server::FlightService;
use arrow_flight::sql::server::{FlightSqlService, PeekableFlightDataStream};
use arrow_flight::sql::{
    ActionBeginTransactionRequest, ActionBeginTransactionResult, ActionCancelQueryRequest,
    ActionCancelQueryResult, ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest,
    ActionCreatePreparedStatementResult, ActionEndTransactionRequest, Command, CommandGetCatalogs,
    CommandGetCrossReference, CommandGetDbSchemas, CommandGetExportedKeys, CommandGetImportedKeys,
    CommandGetPrimaryKeys, CommandGetSqlInfo, CommandGetTableTypes, CommandGetTables, CommandGetXdbcTypeInfo,
    CommandPreparedStatementQuery, CommandPreparedStatementUpdate, CommandStatementIngest,
    CommandStatementQuery, CommandStatementUpdate, DoPutPreparedStatementResult, EndTransaction,
    ProstMessageExt, SqlInfo, TicketStatementQuery,
};
use arrow_flight::{
    Action, ActionType, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, Criteria, Empty,
    FlightData, FlightDescriptor, FlightInfo, HandshakeRequest, HandshakeResponse, IpcMessage, Location,
    PollInfo, PutResult, SchemaResult, Ticket,
};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use prost::Message;
use stevedore_bind::session::handle::{StatementHandle, StatementKind, TransactionRef};
use stevedore_cluster::config::Peer;
use stevedore_cluster::peers::Peers;
use stevedore_cluster::security::sign_in::{Caller, basic_text};
use stevedore_cluster::worker_directory::result_parts::ResultPart;
use stevedore_engine::PlanningServer;
use stevedore_engine::monitor::Monitor;
use stevedore_state::transactions::MAX_STATEMENTS;
use stevedore_status::status_of;
use stevedore_types::{Error, Result as StevedoreResult};
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Response, Status, Streaming};

use super::driver::Driver;
use super::extensions::{
    CANCEL_FLIGHT_INFO, CLOSE_SESSION, CloseSessionResult, GET_SESSION_OPTIONS, SET_SESSION_OPTIONS,
};
use super::metadata::TypeCase;
use super::new_sessions::{ASSIGNED_SESSION, assign_session};
use super::prepared::{for_description, parameter_schema, read_parameters, row_ipc, rows_ipc, schema_bytes};
use super::{
    DEFERRED, DESCRIBE_TABLE, DoGetStream, FIXES, FixRequest, FlightSql, GET_PROBLEMS, GET_QUERY_PROGRESS,
    advertised_schema, autocommit, check_begin, command_of, encode, info_of, metadata, named_transaction,
    one_batch, statement_info, unsupported, with_key,
};
use crate::auth::caller_of;
use crate::session_store::{DriverTransaction, SessionKey};
use crate::sessions::{bearer_token, new_token, session_id};

/// The maximum length of a user name in bytes, which keeps the token within the length limit of session ids.
const MAX_USER: usize = 96;

type Result<T> = std::result::Result<T, Status>;
type Welcome = Pin<Box<dyn Stream<Item = Result<HandshakeResponse>> + Send>>;

fn ok_or_status<T>(result: StevedoreResult<T>) -> Result<T> {
    result.map_err(status_of)
}

fn unpack<M: Message + Default>(body: &[u8]) -> Result<M> {
    M::decode(body).map_err(|e| status_of(Error::invalid(format!("the action's body cannot be read: {e}"))))
}

fn action_response(body: Vec<u8>) -> Response<<FlightSql as FlightService>::DoActionStream> {
    Response::new(Box::pin(futures::stream::iter([Ok(arrow_flight::Result { body: body.into() })])))
}

impl FlightSql {
    /// Each execution of a prepared statement is a separate run.
    async fn new_prepared_run(
        &self,
        bytes: &[u8],
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> Result<StatementHandle> {
        let handle = self.prepared.resolve(self.resume_prepared(bytes, metadata, caller).await?);
        Ok(StatementHandle { is_caught_up: true, ..with_key(handle, metadata).fresh(0) })
    }

    /// Runs a statement once per parameter row, and returns the total number of changed rows.
    async fn run_for_each(&self, handle: &StatementHandle, batches: &[RecordBatch]) -> Result<i64> {
        let mut affected = 0;
        let rows = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row)));
        for (part, (batch, row)) in rows.enumerate() {
            let ipc = ok_or_status(row_ipc(batch, row))?;
            affected += self.run_update(&handle.clone().with_parameters(&ipc).fresh(part)).await?;
        }
        Ok(affected)
    }

    /// The handshake response: the token that identifies the client's session from now on.
    fn handshake_response(&self, token: &str) -> Result<Response<Welcome>> {
        let reply = HandshakeResponse { protocol_version: 0, payload: token.to_owned().into() };
        let mut response = Response::new(futures::stream::iter([Ok(reply)]).boxed() as Welcome);
        if let Ok(value) = format!("Bearer {token}").parse() {
            response.metadata_mut().insert("authorization", value);
        }
        Ok(response)
    }

    async fn redeem(&self, handle: &StatementHandle) -> Result<Response<DoGetStream>> {
        if let Some(finished) = self.finished.of(handle.id, &handle.user) {
            let parts = finished.batches.clone().into_iter().map(ResultPart::Rows).map(Ok);
            return Ok(Response::new(encode(finished.schema.clone(), futures::stream::iter(parts).boxed())));
        }
        let reply = self.reply(handle).await?;
        Ok(Response::new(self.rows_and_notes(handle, reply)))
    }

    /// The statement handle in a `FlightInfo` that was issued to a client; `None` if it is not for a statement.
    fn handle_in(&self, info: &FlightInfo, caller: &Caller) -> Result<Option<StatementHandle>> {
        let ticket = info.endpoint.first().and_then(|endpoint| endpoint.ticket.as_ref());
        let descriptor = FlightDescriptor::new_cmd(ticket.map(|t| t.ticket.clone()).unwrap_or_default());
        let Command::TicketStatementQuery(ticket) = command_of(&descriptor)? else { return Ok(None) };
        ok_or_status(self.returned(&ticket.statement_handle, caller)).map(Some)
    }

    async fn cancel_info(&self, info: &FlightInfo, caller: &Caller) -> Result<CancelStatus> {
        let Some(handle) = self.handle_in(info, caller)? else { return Ok(CancelStatus::NotCancellable) };
        let cancelled = ok_or_status(self.engine.cancel(handle.id, &handle.who).await)?;
        Ok(if cancelled { CancelStatus::Cancelled } else { CancelStatus::NotCancellable })
    }
}

#[tonic::async_trait]
impl FlightSqlService for FlightSql {
    type FlightService = Self;

    async fn do_handshake(&self, request: Request<Streaming<HandshakeRequest>>) -> Result<Response<Welcome>> {
        let token = bearer_token(request.metadata());
        if let Caller::User { name, session, credential } = caller_of(request.extensions()) {
            return match token.filter(|_| session.is_some()) {
                Some(token) => self.handshake_response(&token),
                None => self
                    .handshake_response(&ok_or_status(self.sign_in.begin_session(&name, credential).await)?),
            };
        }
        // Without accounts, any name is accepted and gets its own session, and a token already identifies a session.
        if let Some(token) = token {
            ok_or_status(self.sessions.get_or_make(&token))?;
            return self.handshake_response(&token);
        }
        let basic = request
            .metadata()
            .get("authorization")
            .and_then(|value| value.to_str().ok())
            .and_then(|value| value.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
            .and_then(|(_, text)| basic_text(text));
        let Some(basic) = basic else {
            return Err(Status::unauthenticated(
                "the handshake needs basic authentication (user and password)",
            ));
        };
        let user = basic.split_once(':').map_or(basic.as_str(), |(user, _)| user);
        if user.len() > MAX_USER {
            return Err(status_of(Error::invalid(format!("a user name must be at most {MAX_USER} bytes"))));
        }
        let token = new_token(user);
        ok_or_status(self.sessions.get_or_make(&token))?;
        self.handshake_response(&token)
    }

    async fn get_flight_info_statement(
        &self,
        query: CommandStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let (session, _) = self.session(request.metadata(), &caller_of(request.extensions())).await?;
        let handle =
            self.handle(&session, query.query, query.transaction_id.as_deref(), request.metadata()).await?;
        let info = self.run_for_info(&handle, request).await?;
        Ok(Response::new(info))
    }

    async fn get_flight_info_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let caller = caller_of(request.extensions());
        let handle =
            self.new_prepared_run(&query.prepared_statement_handle, request.metadata(), &caller).await?;
        let info = self.run_for_info(&handle, request).await?;
        Ok(Response::new(info))
    }

    async fn get_flight_info_catalogs(
        &self,
        query: CommandGetCatalogs,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = query.into_builder().schema();
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_schemas(
        &self,
        query: CommandGetDbSchemas,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = query.clone().into_builder().schema();
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_tables(
        &self,
        query: CommandGetTables,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = query.clone().into_builder().schema();
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_table_types(
        &self,
        query: CommandGetTableTypes,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = query.into_builder().schema();
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_sql_info(
        &self,
        query: CommandGetSqlInfo,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = self.info.sql_info_schema(query.clone());
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_xdbc_type_info(
        &self,
        query: CommandGetXdbcTypeInfo,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        let schema = self.info.types_schema(query);
        Ok(Response::new(info_of(&schema, &query, request.into_inner())?))
    }

    async fn get_flight_info_primary_keys(
        &self,
        query: CommandGetPrimaryKeys,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        Ok(Response::new(info_of(&metadata::primary_keys(), &query, request.into_inner())?))
    }

    async fn get_flight_info_exported_keys(
        &self,
        query: CommandGetExportedKeys,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        Ok(Response::new(info_of(&metadata::foreign_keys(), &query, request.into_inner())?))
    }

    async fn get_flight_info_imported_keys(
        &self,
        query: CommandGetImportedKeys,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        Ok(Response::new(info_of(&metadata::foreign_keys(), &query, request.into_inner())?))
    }

    async fn get_flight_info_cross_reference(
        &self,
        query: CommandGetCrossReference,
        request: Request<FlightDescriptor>,
    ) -> Result<Response<FlightInfo>> {
        Ok(Response::new(info_of(&metadata::foreign_keys(), &query, request.into_inner())?))
    }

    async fn do_get_primary_keys(
        &self,
        _query: CommandGetPrimaryKeys,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(RecordBatch::new_empty(metadata::primary_keys()))))
    }

    async fn do_get_exported_keys(
        &self,
        _query: CommandGetExportedKeys,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(RecordBatch::new_empty(metadata::foreign_keys()))))
    }

    async fn do_get_imported_keys(
        &self,
        _query: CommandGetImportedKeys,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(RecordBatch::new_empty(metadata::foreign_keys()))))
    }

    async fn do_get_cross_reference(
        &self,
        _query: CommandGetCrossReference,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(RecordBatch::new_empty(metadata::foreign_keys()))))
    }

    async fn do_get_statement(
        &self,
        ticket: TicketStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let caller = caller_of(request.extensions());
        let handle = ok_or_status(self.returned(&ticket.statement_handle, &caller))?;
        ok_or_status(check_begin(&handle, session_id(request.metadata(), &caller), false))?;
        self.redeem(&handle).await
    }

    async fn do_get_prepared_statement(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let caller = caller_of(request.extensions());
        let handle =
            self.resume_prepared(&query.prepared_statement_handle, request.metadata(), &caller).await?;
        let handle = self.prepared.resolve(handle);
        let handle = self.for_run(handle, request.metadata()).await?;
        ok_or_status(check_begin(&handle, session_id(request.metadata(), &caller), false))?;
        self.redeem(&handle).await
    }

    async fn do_get_catalogs(
        &self,
        query: CommandGetCatalogs,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(ok_or_status(metadata::catalogs(query))?)))
    }

    async fn do_get_schemas(
        &self,
        query: CommandGetDbSchemas,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let who = caller_of(request.extensions()).who();
        let databases = ok_or_status(self.engine.listings.list_databases(&who).await)?;
        Ok(Response::new(one_batch(ok_or_status(metadata::schemas(query, &databases))?)))
    }

    async fn do_get_tables(
        &self,
        query: CommandGetTables,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let case = ok_or_status(TypeCase::of_call(request.metadata()))?;
        let who = caller_of(request.extensions()).who();
        let tables = ok_or_status(self.engine.listings.list_tables(&who, query.include_schema).await)?;
        Ok(Response::new(one_batch(ok_or_status(metadata::tables(query, &tables, case))?)))
    }

    async fn do_get_table_types(
        &self,
        query: CommandGetTableTypes,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let case = ok_or_status(TypeCase::of_call(request.metadata()))?;
        Ok(Response::new(one_batch(ok_or_status(metadata::table_types(query, case))?)))
    }

    async fn do_get_sql_info(
        &self,
        query: CommandGetSqlInfo,
        request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        let driver = Driver::from_headers(request.metadata());
        Ok(Response::new(one_batch(ok_or_status(self.info.sql_info(query, driver))?)))
    }

    async fn do_get_xdbc_type_info(
        &self,
        query: CommandGetXdbcTypeInfo,
        _request: Request<Ticket>,
    ) -> Result<Response<DoGetStream>> {
        Ok(Response::new(one_batch(ok_or_status(self.info.types(query))?)))
    }

    async fn do_put_statement_update(
        &self,
        ticket: CommandStatementUpdate,
        request: Request<PeekableFlightDataStream>,
    ) -> Result<i64> {
        let metadata = request.metadata().clone();
        let caller = caller_of(request.extensions());
        let (session, _) = self.session(&metadata, &caller).await?;
        let handle = self.handle(&session, ticket.query, ticket.transaction_id.as_deref(), &metadata).await?;
        let handle = self.for_run(handle, &metadata).await?;
        let given = request.metadata().contains_key(ASSIGNED_SESSION);
        ok_or_status(check_begin(&handle, Some(session.id), given))?;
        self.run_update(&handle).await
    }

    async fn do_put_statement_ingest(
        &self,
        command: CommandStatementIngest,
        request: Request<PeekableFlightDataStream>,
    ) -> Result<i64> {
        let (metadata, extensions, rows) = request.into_parts();
        let (session, state) = self.session(&metadata, &caller_of(&extensions)).await?;
        let requested = self.requested_transaction(&metadata, &state).await;
        self.ingest(&session, command, rows, &metadata, requested).await
    }

    async fn do_put_prepared_statement_query(
        &self,
        query: CommandPreparedStatementQuery,
        request: Request<PeekableFlightDataStream>,
    ) -> Result<DoPutPreparedStatementResult> {
        let caller = caller_of(request.extensions());
        let handle = ok_or_status(self.returned(&query.prepared_statement_handle, &caller))?;
        let metadata = request.metadata().clone();
        let batches = read_parameters(request).await?;
        let rows: usize = batches.iter().map(|batch| batch.num_rows()).sum();
        if rows > 1 {
            return Err(status_of(
                Error::not_supported("a query with more than one row of parameters")
                    .hint("bind one row, or run it as an update"),
            ));
        }
        let Some(batch) = batches.iter().find(|batch| batch.num_rows() == 1) else {
            return Ok(DoPutPreparedStatementResult { prepared_statement_handle: None });
        };
        if let Err(error) = self.engine.check_bound_values(&handle, batch.num_columns()) {
            // Like any other error of the statement, it fails the session's transaction.
            let handle = self.resume_prepared(&query.prepared_statement_handle, &metadata, &caller).await?;
            return ok_or_status(self.engine.or_fail(&handle, Err(error)).await);
        }
        let ipc = ok_or_status(row_ipc(batch, 0))?;
        self.prepared.bind(handle.id, ipc.clone());
        let bound = handle.with_parameters(&ipc).encode();
        Ok(DoPutPreparedStatementResult { prepared_statement_handle: Some(bound.into()) })
    }

    async fn do_put_prepared_statement_update(
        &self,
        query: CommandPreparedStatementUpdate,
        request: Request<PeekableFlightDataStream>,
    ) -> Result<i64> {
        let caller = caller_of(request.extensions());
        let metadata = request.metadata().clone();
        let handle = self.resume_prepared(&query.prepared_statement_handle, &metadata, &caller).await?;
        let handle = self.for_run(with_key(handle, &metadata), &metadata).await?;
        let given = request.metadata().contains_key(ASSIGNED_SESSION);
        ok_or_status(check_begin(&handle, session_id(request.metadata(), &caller), given))?;
        let batches = read_parameters(request).await?;
        if let Some(batch) = batches.iter().find(|batch| batch.num_rows() > 0) {
            let checked = self.engine.check_bound_values(&handle, batch.num_columns());
            ok_or_status(self.engine.or_fail(&handle, checked).await)?;
        }
        match batches.iter().map(|batch| batch.num_rows()).sum::<usize>() {
            0 => self.run_update(&self.prepared.resolve(handle).fresh(0)).await,
            1 => self.run_for_each(&handle, &batches).await,
            _ if ok_or_status(self.engine.takes_rows(&handle))? => {
                let ipc = ok_or_status(rows_ipc(&batches))?;
                self.run_update(&handle.with_parameters(&ipc).fresh(0)).await
            }
            rows if handle.transaction.is_some() || rows > MAX_STATEMENTS as usize => {
                self.run_for_each(&handle, &batches).await
            }
            _ => {
                // Use a transaction, so that either all rows are applied or none.
                let id = self.engine.new_transaction();
                let handle =
                    StatementHandle { transaction: Some(TransactionRef { id, named: true }), ..handle };
                let affected = self.run_for_each(&handle, &batches).await;
                let ended = self.engine.end_transaction(&handle.who, id, affected.is_ok()).await;
                let affected = affected?;
                ok_or_status(ended)?;
                Ok(affected)
            }
        }
    }

    async fn do_action_create_prepared_statement(
        &self,
        query: ActionCreatePreparedStatementRequest,
        request: Request<Action>,
    ) -> Result<ActionCreatePreparedStatementResult> {
        let handle = self.prepare(query, request.metadata(), &caller_of(request.extensions())).await?;
        let described = for_description(handle.clone());
        let driver = Driver::from_headers(request.metadata());
        // JDBC would run a query without announced columns as an update, and cannot bind other types than the announced ones.
        let may_defer = driver != Driver::Jdbc;
        let description = ok_or_status(self.engine.describe(&described, may_defer).await)?;
        let dataset_schema = match advertised_schema(&description) {
            Some(schema) => ok_or_status(schema_bytes(schema))?,
            None => bytes::Bytes::new(),
        };
        let parameter_schema = match description.parameters.is_empty() {
            true => bytes::Bytes::new(),
            false => ok_or_status(schema_bytes(&parameter_schema(description.parameters, driver)))?,
        };
        Ok(ActionCreatePreparedStatementResult {
            prepared_statement_handle: handle.encode().into(),
            dataset_schema,
            parameter_schema,
        })
    }

    async fn do_action_begin_transaction(
        &self,
        _query: ActionBeginTransactionRequest,
        request: Request<Action>,
    ) -> Result<ActionBeginTransactionResult> {
        let id = self.engine.new_transaction();
        let caller = caller_of(request.extensions());
        ok_or_status(self.track_transaction(request.metadata(), &caller, DriverTransaction::Open(id)).await)?;
        Ok(ActionBeginTransactionResult { transaction_id: id.0.as_bytes().to_vec().into() })
    }

    async fn do_action_end_transaction(
        &self,
        query: ActionEndTransactionRequest,
        request: Request<Action>,
    ) -> Result<()> {
        let named = ok_or_status(named_transaction(Some(&query.transaction_id)))?;
        let Some(transaction) = named else {
            return Err(status_of(Error::invalid("EndTransaction requires a transaction id")));
        };
        let commits = match query.action() {
            EndTransaction::Commit => true,
            EndTransaction::Rollback => false,
            EndTransaction::Unspecified => {
                return Err(status_of(Error::invalid(
                    "EndTransaction must specify whether to commit or roll back",
                )));
            }
        };
        let (caller, mut id) = (caller_of(request.extensions()), transaction.id);
        if autocommit::is_off(request.metadata())?
            && let Some(session) = session_id(request.metadata(), &caller)
            && let Some(own) = ok_or_status(self.engine.transaction_of_session(&session).await)?
        {
            id = own.id;
        }
        ok_or_status(self.engine.end_transaction(&caller.who(), id, commits).await)?;
        // The client must learn that the transaction has ended, even if its session cannot be saved.
        if let Err(error) =
            self.track_transaction(request.metadata(), &caller, DriverTransaction::Ended).await
        {
            tracing::warn!(transaction = %id, %error, "failed to record the end of a transaction in its session");
        }
        Ok(())
    }

    async fn do_action_close_prepared_statement(
        &self,
        query: ActionClosePreparedStatementRequest,
        _request: Request<Action>,
    ) -> Result<()> {
        // No owner check: ids cannot be guessed, and a client that has signed in since must be able to close its old handles.
        let handle = ok_or_status(StatementHandle::decode(&query.prepared_statement_handle))?;
        self.prepared.close(handle.id);
        Ok(())
    }

    async fn do_action_cancel_query(
        &self,
        query: ActionCancelQueryRequest,
        request: Request<Action>,
    ) -> Result<ActionCancelQueryResult> {
        let info: FlightInfo = unpack(&query.info)?;
        Ok(ActionCancelQueryResult {
            result: self.cancel_info(&info, &caller_of(request.extensions())).await? as i32,
        })
    }

    async fn list_custom_actions(&self) -> Option<Vec<Result<ActionType>>> {
        let action = |r#type: &str, description: &str| {
            Ok(ActionType { r#type: r#type.to_owned(), description: description.to_owned() })
        };
        Some(vec![
            action(CANCEL_FLIGHT_INFO, "Cancels a statement by its FlightInfo."),
            action(SET_SESSION_OPTIONS, "Sets options of the session."),
            action(GET_SESSION_OPTIONS, "Reads the options of the session."),
            action(CLOSE_SESSION, "Closes the session."),
            action(GET_PROBLEMS, "Returns the pipes, tasks and loads that need attention, as JSON."),
            action(FIXES, "Finds and lists the fixes of held files, for the command line."),
            action(DESCRIBE_TABLE, "Returns the columns and options of a table, for the command line."),
            action(GET_QUERY_PROGRESS, "Returns the progress of a query by its FlightInfo."),
        ])
    }

    async fn do_action_fallback(
        &self,
        request: Request<Action>,
    ) -> Result<Response<<Self as FlightService>::DoActionStream>> {
        let (metadata, extensions, action) = request.into_parts();
        let caller = caller_of(&extensions);
        let response = match action.r#type.as_str() {
            CANCEL_FLIGHT_INFO => {
                let request: CancelFlightInfoRequest = unpack(&action.body)?;
                let info = request
                    .info
                    .ok_or_else(|| status_of(Error::invalid("CancelFlightInfo needs the FlightInfo")))?;
                CancelFlightInfoResult { status: self.cancel_info(&info, &caller).await? as i32 }
                    .encode_to_vec()
            }
            GET_QUERY_PROGRESS => {
                let handle = self.handle_in(&unpack(&action.body)?, &caller)?;
                let handle = handle.ok_or_else(|| {
                    status_of(Error::invalid("GetQueryProgress needs the FlightInfo of a query"))
                })?;
                ok_or_status(self.engine.query_progress(&handle).await)?.encode_to_vec()
            }
            GET_PROBLEMS => {
                let invalid = |e| status_of(Error::invalid(format!("invalid JSON in {GET_PROBLEMS}: {e}")));
                let filter = serde_json::from_slice(&action.body).map_err(invalid)?;
                let (session, _) = self.session(&metadata, &caller).await?;
                let problems = Monitor::new(&self.engine).problems(&session.who(), &filter).await;
                serde_json::to_vec(&ok_or_status(problems)?).map_err(invalid)?
            }
            FIXES => {
                let invalid = |e| {
                    status_of(
                        Error::invalid(format!("invalid JSON in {FIXES}: {e}"))
                            .hint(concat!("use a client of Stevedore ", env!("CARGO_PKG_VERSION"))),
                    )
                };
                let request: FixRequest = serde_json::from_slice(&action.body).map_err(invalid)?;
                let (session, _) = self.session(&metadata, &caller).await?;
                let handle = session.statement(String::new(), None);
                ok_or_status(request.run(&self.engine, handle).await)?.to_string().into_bytes()
            }
            DESCRIBE_TABLE => {
                let (session, _) = self.session(&metadata, &caller).await?;
                let server = PlanningServer::new(&self.engine, &session.statement(String::new(), None));
                let table =
                    ok_or_status(server.describe_table(&String::from_utf8_lossy(&action.body)).await)?;
                serde_json::json!(table).to_string().into_bytes()
            }
            SET_SESSION_OPTIONS => {
                ok_or_status(self.set_options(&metadata, &caller, unpack(&action.body)?).await)?
                    .encode_to_vec()
            }
            GET_SESSION_OPTIONS => ok_or_status(self.get_options(&metadata, &caller).await)?.encode_to_vec(),
            CLOSE_SESSION => {
                let (session, _) = ok_or_status(self.sessions.of_request(&metadata, &caller))?;
                ok_or_status(self.engine.close_session(&session.id).await)?;
                ok_or_status(self.store.delete(SessionKey::from_session(&session)).await)?;
                self.sessions.close(&session.id);
                if let Caller::User { session: Some(token), .. } = &caller {
                    ok_or_status(self.sign_in.close(token).await)?;
                }
                CloseSessionResult { status: 1 }.encode_to_vec()
            }
            other => return Err(status_of(Error::invalid(format!("unknown action '{other}'")))),
        };
        Ok(action_response(response))
    }

    async fn register_sql_info(&self, _id: i32, _result: &SqlInfo) {}
}

/// The Flight service: arrow-flight's blanket implementation over [`FlightSql`], plus the calls that it omits
/// (`PollFlightInfo`, `GetSchema`).
#[derive(Clone)]
pub struct FlightSqlServer(FlightSql, Option<Locations>);

/// The locations that responses list for fetching rows.
#[derive(Clone)]
pub struct Locations {
    /// Rows can be fetched from any of these.
    pub coordinators: Arc<Peers>,
    /// Whether their client ports require TLS.
    pub has_tls: bool,
}

type BoxedStream<T> = BoxStream<'static, Result<T>>;

impl FlightSqlServer {
    /// Without `locations`, responses list no locations to fetch rows from.
    pub fn new(handlers: FlightSql, locations: Option<Locations>) -> Self {
        Self(handlers, locations)
    }

    /// Adds the locations where rows can be fetched. By default there are none, and the client fetches where it got the ticket.
    fn located(&self, mut info: FlightInfo) -> FlightInfo {
        let Some(Locations { coordinators, has_tls }) = &self.1 else { return info };
        let scheme = if *has_tls { "grpc+tls" } else { "grpc+tcp" };
        let location = |peer: Peer| {
            let address = peer.client_address;
            let host = address.split_once("://").map_or(address.as_str(), |(_, host)| host);
            (!host.is_empty()).then(|| Location { uri: format!("{scheme}://{host}") })
        };
        let locations: Vec<Location> = coordinators.all().into_iter().filter_map(location).collect();
        for endpoint in &mut info.endpoint {
            endpoint.location.clone_from(&locations);
        }
        info
    }

    /// Starts a job on the first poll, then reports its progress; the last response has the ticket. Any other statement gets
    /// its ticket immediately: a query runs while its rows are fetched, so its progress is unknown, and the rest have already
    /// run.
    async fn poll(&self, request: Request<FlightDescriptor>) -> Result<PollInfo> {
        let sql = &self.0;
        let (metadata, extensions, descriptor) = request.into_parts();
        let caller = caller_of(&extensions);
        let handle = match command_of(&descriptor)? {
            Command::CommandStatementQuery(query) => {
                let (session, _) = sql.session(&metadata, &caller).await?;
                sql.handle(&session, query.query, query.transaction_id.as_deref(), &metadata).await?
            }
            Command::CommandPreparedStatementQuery(query) => {
                sql.new_prepared_run(&query.prepared_statement_handle, &metadata, &caller).await?
            }
            Command::TicketStatementQuery(ticket) => {
                ok_or_status(sql.returned(&ticket.statement_handle, &caller))?
            }
            _ => return unsupported("polling for anything but a statement"),
        };
        let handle = sql.for_run(handle, &metadata).await?;
        let description = ok_or_status(sql.engine.describe(&handle, false).await)?;
        if !description.is_job {
            let progress = (description.kind != StatementKind::Query).then_some(1.0);
            let info = sql.run_described(&handle, &description, (&metadata, &caller), descriptor).await?;
            return Ok(PollInfo { info: Some(info), progress, ..Default::default() });
        }
        ok_or_status(sql.engine.start_job(&handle).await)?;
        let progress = ok_or_status(sql.engine.poll_job(handle.id, Duration::from_secs(5)).await)?;
        let info = statement_info(&handle, &sql.noted(&handle, &description, progress.ended), descriptor)?;
        if progress.ended {
            return Ok(PollInfo { info: Some(info), progress: Some(1.0), ..Default::default() });
        }
        let again = TicketStatementQuery { statement_handle: handle.encode().into() };
        Ok(PollInfo {
            info: Some(FlightInfo { endpoint: Vec::new(), ..info }),
            flight_descriptor: Some(FlightDescriptor::new_cmd(again.as_any().encode_to_vec())),
            progress: progress.fraction,
            expiration_time: None,
        })
    }
}

#[tonic::async_trait]
impl FlightService for FlightSqlServer {
    type HandshakeStream = BoxedStream<HandshakeResponse>;
    type ListFlightsStream = BoxedStream<FlightInfo>;
    type DoGetStream = BoxedStream<FlightData>;
    type DoPutStream = BoxedStream<PutResult>;
    type DoActionStream = BoxedStream<arrow_flight::Result>;
    type ListActionsStream = BoxedStream<ActionType>;
    type DoExchangeStream = BoxedStream<FlightData>;

    async fn handshake(
        &self,
        r: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>> {
        Ok(FlightService::handshake(&self.0, r).await?.map(StreamExt::boxed))
    }

    async fn list_flights(&self, r: Request<Criteria>) -> Result<Response<Self::ListFlightsStream>> {
        Ok(FlightService::list_flights(&self.0, r).await?.map(StreamExt::boxed))
    }

    async fn get_flight_info(&self, mut r: Request<FlightDescriptor>) -> Result<Response<FlightInfo>> {
        let session = assign_session(&mut r);
        let info = FlightService::get_flight_info(&self.0, r).await?.map(|info| self.located(info));
        self.0.offer_session(session, info).await
    }

    async fn poll_flight_info(&self, mut r: Request<FlightDescriptor>) -> Result<Response<PollInfo>> {
        let session = assign_session(&mut r);
        let response = self.poll(r).await?;
        let info = response.info.map(|info| self.located(info));
        self.0.offer_session(session, Response::new(PollInfo { info, ..response })).await
    }

    async fn get_schema(&self, mut r: Request<FlightDescriptor>) -> Result<Response<SchemaResult>> {
        // The schema is known without running the statement.
        r.metadata_mut().insert(DEFERRED, AsciiMetadataValue::from_static("true"));
        let info = FlightService::get_flight_info(&self.0, r).await?.into_inner();
        Ok(Response::new(SchemaResult { schema: IpcMessage(info.schema).0 }))
    }

    async fn do_get(&self, r: Request<Ticket>) -> Result<Response<Self::DoGetStream>> {
        Ok(FlightService::do_get(&self.0, r).await?.map(StreamExt::boxed))
    }

    async fn do_put(&self, mut r: Request<Streaming<FlightData>>) -> Result<Response<Self::DoPutStream>> {
        let session = assign_session(&mut r);
        let response = FlightService::do_put(&self.0, r).await?.map(StreamExt::boxed);
        self.0.offer_session(session, response).await
    }

    async fn list_actions(&self, r: Request<Empty>) -> Result<Response<Self::ListActionsStream>> {
        Ok(FlightService::list_actions(&self.0, r).await?.map(StreamExt::boxed))
    }

    async fn do_action(&self, mut r: Request<Action>) -> Result<Response<Self::DoActionStream>> {
        let session = assign_session(&mut r);
        let response = FlightService::do_action(&self.0, r).await?.map(StreamExt::boxed);
        self.0.offer_session(session, response).await
    }

    async fn do_exchange(
        &self,
        r: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoExchangeStream>> {
        Ok(FlightService::do_exchange(&self.0, r).await?.map(StreamExt::boxed))
    }
}
