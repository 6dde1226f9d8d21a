//! Flight SQL on the client port.
//!
//! Takes Flight calls, calls the [`Engine`], and returns Arrow streams. A statement that changes something runs when its
//! `FlightInfo` is requested (drivers need not fetch its result), in `DoPut`, or when polling starts. A query runs in `DoGet`.
//! Preparing a statement or calling `GetSchema` runs nothing. Tickets are [`StatementHandle`]s, so redeeming one twice, on any
//! coordinator, runs the statement once.

mod abilities;
mod autocommit;
mod driver;
mod extensions;
mod finished;
mod fixes;
mod ingest;
mod messages;
mod metadata;
mod new_sessions;
mod notes;
mod prepared;
mod service;
mod session_options;

use std::pin::Pin;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::sql::{Any, Command, ProstMessageExt, TicketStatementQuery};
use arrow_flight::{FlightData, FlightDescriptor, FlightEndpoint, FlightInfo, Ticket};
use futures::{FutureExt, Stream, StreamExt};
use moka::future::Cache;
use moka::policy::EvictionPolicy;
use prost::Message;
pub use service::{FlightSqlServer, Locations};
use stevedore_bind::columns::statements::SCRIPT_RESULT;
use stevedore_bind::execution::{Execution, Reply, SessionChange};
use stevedore_bind::results::schema_of;
use stevedore_bind::session::handle::{Description, StatementHandle, StatementKind, TransactionRef};
use stevedore_bind::session::settings::IDEMPOTENCY_KEY;
use stevedore_cluster::security::sign_in::{Caller, SignIn};
use stevedore_cluster::worker_directory::result_parts::ResultPart;
use stevedore_engine::Engine;
use stevedore_parser::ast;
use stevedore_state::accounts::{Identity, Principal};
use stevedore_state::transactions;
use stevedore_status::status_of;
use stevedore_types::ids::TransactionId;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use uuid::Uuid;

use self::messages::encode;
use self::new_sessions::{ASSIGNED_SESSION, needs_session};
use crate::auth::caller_of;
use crate::session_store::{SessionKey, SessionState, SessionStore};
use crate::sessions::{ClientSession, Sessions, key_of_call, session_id};

/// How many connections without a session are remembered.
const MAX_CONNECTIONS: u64 = 100_000;

type DoGetStream = Pin<Box<dyn Stream<Item = std::result::Result<FlightData, Status>> + Send + 'static>>;

/// The Flight SQL handlers. [`FlightSqlServer`] wraps them to add the calls that arrow-flight's blanket implementation omits.
#[derive(Clone)]
pub struct FlightSql {
    engine: Arc<Engine>,
    sessions: Arc<Sessions>,
    prepared: Arc<prepared::PreparedStatements>,
    info: Arc<metadata::StaticInfo>,
    finished: Arc<finished::FinishedStatements>,
    sign_in: Arc<SignIn>,
    store: SessionStore,
    /// The transaction that each connection without a session has requested and not ended.
    requested: Cache<String, TransactionId>,
    /// The connections whose client has changed an assigned session, and has not returned to it yet.
    unclaimed_changes: Cache<String, ()>,
}

fn connection_cache<V: Clone + Send + Sync + 'static>() -> Cache<String, V> {
    Cache::builder().max_capacity(MAX_CONNECTIONS).eviction_policy(EvictionPolicy::lru()).build()
}

impl FlightSql {
    /// # Errors
    /// Internal, if the static metadata cannot be built.
    pub fn new(engine: Arc<Engine>, sessions: Arc<Sessions>, sign_in: Arc<SignIn>) -> Result<Self> {
        Ok(Self {
            store: SessionStore::new(engine.clone(), sessions.clone()),
            engine,
            sessions,
            prepared: Arc::new(prepared::PreparedStatements::default()),
            info: Arc::new(metadata::StaticInfo::new()?),
            finished: Arc::default(),
            sign_in,
            requested: connection_cache(),
            unclaimed_changes: connection_cache(),
        })
    }

    /// The session in which a call's statement runs. Afterwards this coordinator has caught up with the leader.
    async fn session(
        &self,
        metadata: &MetadataMap,
        caller: &Caller,
    ) -> std::result::Result<(ClientSession, Arc<SessionState>), Status> {
        self.check_session_was_kept(metadata).await.map_err(status_of)?;
        self.store.resume(metadata, caller).boxed().await.map_err(status_of)
    }

    /// Creates a statement handle in the transaction that the client specifies, or else in its session's transaction.
    async fn handle(
        &self,
        session: &ClientSession,
        sql: String,
        transaction: Option<&[u8]>,
        metadata: &MetadataMap,
    ) -> std::result::Result<StatementHandle, Status> {
        let transaction = if autocommit::is_off(metadata)? { None } else { transaction };
        let mut session = session.clone();
        if session.take_key(&sql) {
            let remove_key = |state: &mut SessionState| drop(state.settings.remove(IDEMPOTENCY_KEY));
            self.store
                .change(SessionKey::from_session(&session), remove_key)
                .boxed()
                .await
                .map_err(status_of)?;
        }
        let handle = session.statement(sql, named_transaction(transaction).map_err(status_of)?);
        self.in_session(handle).map_err(status_of)
    }

    /// Puts the handle in its session's current transaction, unless it already specifies one. This coordinator must have caught
    /// up with the leader during the call.
    fn in_session(&self, mut handle: StatementHandle) -> Result<StatementHandle> {
        if handle.transaction.is_none_or(|transaction| !transaction.named) {
            handle.transaction = self.local_transaction(&handle.session)?;
            handle.is_caught_up = true;
        }
        Ok(handle)
    }

    /// The transaction that a session has opened with BEGIN, according to this coordinator's replica.
    fn local_transaction(&self, session: &str) -> Result<Option<TransactionRef>> {
        let record = transactions::transaction_of_session(&*self.engine.replica().local(), session)?;
        Ok(record.map(|record| TransactionRef { id: record.id, named: false }))
    }

    /// Decodes a handle that a client sent back, to run as that caller. Another user's handle is rejected and audited.
    fn returned(&self, bytes: &[u8], caller: &Caller) -> Result<StatementHandle> {
        let mut entry = self.engine.audit().begin(caller.user()).only_failure();
        entry.action("REDEEM TICKET");
        entry.end(returned(bytes, caller))
    }

    async fn run(&self, handle: &StatementHandle) -> std::result::Result<Execution, Status> {
        self.reply(handle).await.map(Execution::from)
    }

    async fn reply(&self, handle: &StatementHandle) -> std::result::Result<Reply, Status> {
        let reply = self.engine.reply(handle).await.map_err(status_of)?;
        match &reply.session_change {
            Some(change @ SessionChange::SignedIn(_)) => {
                self.sessions.update(&handle.session, |session| session.change(change))
            }
            Some(change) => {
                let owner = (handle.who.principal != Principal::Nobody).then_some(handle.user.as_str());
                let key = SessionKey::new(owner, &handle.session);
                self.store.change(key, |state| state.apply(change)).boxed().await.map_err(status_of)?;
            }
            None => {}
        }
        Ok(reply)
    }

    /// Runs a statement and returns its row count. Reads all rows, since the statement completes only then.
    async fn run_update(&self, handle: &StatementHandle) -> std::result::Result<i64, Status> {
        let mut execution = self.run(handle).await?;
        while let Some(batch) = execution.batches.next().await {
            batch.map_err(status_of)?;
        }
        let mut notes = crate::notes::of_statement(&self.engine, handle).boxed().await;
        notes.extend(notes::irreversible_note(handle));
        self.sessions.update_notes(handle, |last| *last = notes);
        Ok(execution.affected.unwrap_or(0))
    }
}

/// Decodes a handle that a client sent back, to run as that caller.
fn returned(bytes: &[u8], caller: &Caller) -> Result<StatementHandle> {
    let mut handle = StatementHandle::decode(bytes)?;
    if caller.user().is_some_and(|user| user != handle.user) {
        return Err(
            Error::denied("the statement belongs to another user").hint("run it in a session of your own")
        );
    }
    handle.who = Identity { roles: handle.who.roles, ..caller.who() };
    Ok(handle)
}

/// Applies the call's idempotency key to the handle of a prepared statement.
fn with_key(handle: StatementHandle, metadata: &MetadataMap) -> StatementHandle {
    match key_of_call(metadata) {
        Some(key) => StatementHandle { key, ..handle },
        None => handle,
    }
}

/// Parses a transaction id that was issued to the client.
fn named_transaction(id: Option<&[u8]>) -> Result<Option<TransactionRef>> {
    let Some(id) = id.filter(|id| !id.is_empty()) else { return Ok(None) };
    let known = Uuid::from_slice(id).ok().filter(|id| id.get_version_num() == 7);
    match known {
        Some(id) => Ok(Some(TransactionRef { id: TransactionId(id), named: true })),
        None => Err(Error::invalid("invalid transaction id").hint("get one from BeginTransaction")),
    }
}

/// Rejects BEGIN if the client cannot return to the session that would hold the transaction.
fn check_begin(handle: &StatementHandle, session: Option<String>, given: bool) -> Result<()> {
    if handle.transaction.is_some() || (!given && session.as_deref() == Some(handle.session.as_str())) {
        return Ok(());
    }
    // This check avoids parsing most statements a second time.
    let mut words = handle.sql.split(|c: char| !c.is_ascii_alphabetic());
    let may_begin =
        words.any(|word| word.eq_ignore_ascii_case("BEGIN") || word.eq_ignore_ascii_case("START"));
    if !may_begin
        || !matches!(
            stevedore_parser::parse(&handle.sql),
            Ok(ast::Statement::Transaction(ast::TransactionControl::Begin))
        )
    {
        return Ok(());
    }
    Err(needs_session("BEGIN"))
}

/// The `GetFlightInfo` response for a statement.
fn statement_info(
    handle: &StatementHandle,
    description: &Description,
    descriptor: FlightDescriptor,
) -> std::result::Result<FlightInfo, Status> {
    let mut handle = handle.clone();
    handle.pins.clone_from(&description.pins);
    let ticket = TicketStatementQuery { statement_handle: handle.encode().into() };
    let mut info = info_of(&description.schema, &ticket, descriptor)?;
    let mut more = serde_json::Map::new();
    if description.is_job {
        more.insert("job_id".to_owned(), handle.id.to_string().into());
    }
    if !description.notes.is_empty() {
        more.insert("notes".to_owned(), description.notes.clone().into());
    }
    if !more.is_empty() {
        info.app_metadata = serde_json::Value::from(more).to_string().into();
    }
    Ok(info)
}

fn info_of<M: ProstMessageExt>(
    schema: &SchemaRef,
    ticket: &M,
    descriptor: FlightDescriptor,
) -> std::result::Result<FlightInfo, Status> {
    // No location: the client redeems the ticket where it got it.
    let endpoint = FlightEndpoint::new().with_ticket(Ticket::new(ticket.as_any().encode_to_vec()));
    Ok(FlightInfo::new()
        .try_with_schema(schema)
        .map_err(|e| status_of(e.into()))?
        .with_endpoint(endpoint)
        .with_descriptor(descriptor))
}

fn one_batch(batch: RecordBatch) -> DoGetStream {
    encode(batch.schema(), futures::stream::iter([Ok(ResultPart::Rows(batch))]).boxed())
}

fn command_of(descriptor: &FlightDescriptor) -> std::result::Result<Command, Status> {
    let any = Any::decode(&*descriptor.cmd)
        .map_err(|e| status_of(Error::invalid(format!("the descriptor is not a Flight SQL command: {e}"))))?;
    Command::try_from(any).map_err(|e| status_of(Error::invalid(format!("unknown Flight SQL command: {e}"))))
}

/// The header sent by a client that redeems the ticket of every statement. Nothing runs until then, so the client knows a job's
/// id while the job is running.
pub const DEFERRED: &str = "x-stevedore-deferred";

/// The action that takes the `FlightInfo` of a running query and returns its `stevedore.v1.Progress`.
pub const GET_QUERY_PROGRESS: &str = "GetQueryProgress";

/// The action behind `stevedore status`. Its request and its result are JSON.
pub const GET_PROBLEMS: &str = "GetProblems";

pub use self::fixes::FixRequest;

/// The action behind `stevedore fix` and the fixes of `load` and `apply`. Its request is a [`FixRequest`] in JSON, as is its result.
pub const FIXES: &str = "Fixes";

/// The action that takes the SQL name of a table, and returns its `TableDescription` in JSON.
pub const DESCRIBE_TABLE: &str = "DescribeTable";

/// The schema to advertise when the statement is prepared, if it returns rows.
fn advertised_schema(description: &Description) -> Option<&SchemaRef> {
    match description.kind {
        StatementKind::Query | StatementKind::RowsAndChanges => Some(&description.schema),
        StatementKind::Dml | StatementKind::Ddl => None,
    }
}

fn unsupported<T>(what: &str) -> std::result::Result<T, Status> {
    Err(status_of(Error::not_supported_yet(what)))
}

impl FlightSql {
    /// Builds the `GetFlightInfo` response, and first runs the statement if it changes something.
    async fn run_for_info(
        &self,
        handle: &StatementHandle,
        request: Request<FlightDescriptor>,
    ) -> std::result::Result<FlightInfo, Status> {
        let handle = &self.for_run(handle.clone(), request.metadata()).await?;
        let description = self.engine.describe(handle, false).await.map_err(status_of)?;
        let (metadata, extensions, descriptor) = request.into_parts();
        let call = (&metadata, &caller_of(&extensions));
        self.run_described(handle, &description, call, descriptor).await
    }

    async fn run_described(
        &self,
        handle: &StatementHandle,
        description: &Description,
        (metadata, caller): (&MetadataMap, &Caller),
        descriptor: FlightDescriptor,
    ) -> std::result::Result<FlightInfo, Status> {
        if description.kind != StatementKind::Query && !metadata.contains_key(DEFERRED) {
            let given = metadata.contains_key(ASSIGNED_SESSION);
            check_begin(handle, session_id(metadata, caller), given).map_err(status_of)?;
            let execution = self.run(handle).await?;
            // The columns of a script are known only now.
            let mut description = description.clone();
            if description.schema == schema_of(SCRIPT_RESULT) {
                description.schema = execution.schema.clone();
            }
            let mut handle = handle.clone();
            if let Some(SessionChange::SignedIn(user)) = &execution.session_change {
                // The client will fetch the result as the newly signed-in user.
                handle.user.clone_from(user);
            }
            if let Some(result) = finished::Finished::of(execution, &handle.user).await.map_err(status_of)? {
                self.finished.keep(handle.id, result);
            }
            return statement_info(&handle, &self.noted(&handle, &description, true), descriptor);
        }
        statement_info(handle, &self.noted(handle, description, false), descriptor)
    }
}
