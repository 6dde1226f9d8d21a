//! The client for the client port. Runs statements through Flight SQL and gets their progress from JobService.

use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::util::display::array_value_to_string;
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::sql::{
    ActionBeginTransactionRequest, ActionBeginTransactionResult, ActionEndTransactionRequest, Any,
    CommandStatementIngest, CommandStatementQuery, EndTransaction, ProstMessageExt, TableDefinitionOptions,
    TableExistsOption, TableNotExistOption,
};
use arrow_flight::{Action, FlightDescriptor, FlightInfo, Ticket};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use serde::de::DeserializeOwned;
use stevedore_api::flight_sql::{
    DEFERRED, DESCRIBE_TABLE, FIXES, FixRequest, GET_PROBLEMS, GET_QUERY_PROGRESS,
};
use stevedore_detect::plan::TableDescription;
use stevedore_problems::{Problem, ProblemFilter};
use stevedore_proto::v1;
use stevedore_proto::v1::admin_service_client::AdminServiceClient;
use stevedore_proto::v1::diagnostic_service_client::DiagnosticServiceClient;
use stevedore_proto::v1::job_service_client::JobServiceClient;
use stevedore_proto::v1::ledger_service_client::LedgerServiceClient;
use stevedore_proto::v1::stage_service_client::StageServiceClient;
use stevedore_server::tls::{Authorities, ClientTls, HTTP_2};
use stevedore_status::{diagnosed_error_of, diagnostic_of, dial, error_of_status, is_broken};
use stevedore_tables::stores::Stores;
use stevedore_types::diagnostic::{self, Note};
use stevedore_types::feature_level::{RELEASED_LEVEL, first_version};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, ErrorKind, Result};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use uuid::Uuid;

use crate::session::{Session, handshake};

/// Maximum message size, in bytes.
const MAX_MESSAGE: usize = 256 << 20;
/// The longest password that any server accepts, in bytes. A token may be passed as the password.
const MAX_PASSWORD: usize = 16 << 10;
/// How long to wait for an unreachable server to come back.
const RETURNS_WITHIN: Duration = Duration::from_secs(20);
/// Delay between reconnection attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// Timeout for closing a session.
const GOODBYE: Duration = Duration::from_secs(2);

/// A connection with its own session.
#[derive(Debug, Clone)]
pub struct Client {
    session: Session,
    /// The transaction that its statements name. Other clients of the session stay outside it.
    transaction: Option<Uuid>,
    /// Whether the shell's statements may read the files of this machine.
    pub(crate) reads_files: bool,
    /// The stores of the embedded instance, if the client is connected to one.
    pub(crate) embedded_stores: Weak<Stores>,
}

/// The rows of a statement.
pub struct ResultRows {
    /// Has no fields if the statement returns no rows.
    pub schema: SchemaRef,
    pub batches: BoxStream<'static, Result<RecordBatch>>,
}

/// A job's error and notes, with their codes and fields.
#[derive(Debug)]
pub struct JobDiagnostics {
    pub error: Option<Error>,
    pub notes: Vec<Note>,
}

/// Returns a column of a single-row result as a string.
pub(crate) fn single_value(rows: &[RecordBatch], column: &str) -> Result<String> {
    let found =
        rows.iter().find(|batch| batch.num_rows() == 1).and_then(|batch| batch.column_by_name(column));
    let found = found.ok_or_else(|| Error::internal(format!("the server's response has no {column}")))?;
    match found.as_string_opt::<i32>() {
        Some(text) if !text.is_null(0) => Ok(text.value(0).to_owned()),
        _ => Ok(array_value_to_string(found, 0)?),
    }
}

/// Whether the connection broke without a response from the server.
fn is_lost(status: &Status) -> bool {
    is_broken(status) || (status.details().is_empty() && status.code() == Code::Unavailable)
}

fn endpoint(server: &str) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("http://{server}")).map_err(|e| {
        Error::invalid(format!("invalid address '{server}': {e}")).hint("use grpc://host:port")
    })?;
    // Keepalives detect a server that accepts connections but never responds, because it is frozen or waiting for its cluster.
    let endpoint = endpoint.http2_keep_alive_interval(Duration::from_secs(10)).keep_alive_while_idle(true);
    Ok(endpoint.keep_alive_timeout(Duration::from_secs(10)).connect_timeout(Duration::from_secs(5)))
}

/// Splits an address into its servers and whether it requires TLS (`None` if it has no scheme).
fn parts(address: &str) -> Result<(&str, Option<bool>)> {
    match address.split_once("://") {
        Some(("grpc" | "grpc+tcp" | "http", servers)) => Ok((servers, Some(false))),
        Some(("grpc+tls" | "https", servers)) => Ok((servers, Some(true))),
        Some((scheme, _)) => Err(Error::invalid(format!("unknown scheme '{scheme}' in address '{address}'"))
            .hint("use grpc://host:port or grpc+tls://host:port")),
        None => Ok((address, None)),
    }
}

/// Retries an idempotent call until a server responds or `RETURNS_WITHIN` has passed.
async fn retry_while_unreachable<T, Made: Future<Output = std::result::Result<T, Status>>>(
    call: impl Fn() -> Made,
) -> Result<T> {
    let mut lost_at = None;
    loop {
        match call().await {
            Err(status)
                if is_lost(&status)
                    && lost_at.get_or_insert_with(Instant::now).elapsed() < RETURNS_WITHIN =>
            {
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer.map_err(|status| error_of_status(&status)),
        }
    }
}

/// A statement that the server has accepted but not yet run.
#[derive(Debug, Clone)]
pub struct Statement {
    info: FlightInfo,
    /// The job's id, if the statement runs as a job.
    pub job_id: Option<String>,
    /// Warnings from the server that do not prevent the statement from running.
    pub notes: Vec<String>,
    late_notes: Arc<OnceLock<Vec<String>>>,
}

/// The notes in the `app_metadata` of a message.
fn notes_in(metadata: &[u8]) -> Option<Vec<String>> {
    let mut metadata: serde_json::Value = serde_json::from_slice(metadata).ok()?;
    serde_json::from_value(metadata.get_mut("notes")?.take()).ok()
}

impl Statement {
    /// The notes that followed the last row of a query.
    pub fn late_notes(&self) -> &[String] {
        self.late_notes.get().map_or(&[], Vec::as_slice)
    }

    /// The result schema that the server announced.
    ///
    /// # Errors
    /// Internal, if the server announced none.
    pub fn schema(&self) -> Result<SchemaRef> {
        let schema = Schema::try_from(self.info.clone())
            .map_err(|e| Error::internal(format!("the server returned no schema: {e}")))?;
        Ok(schema.into())
    }
}

impl Client {
    /// Connects to the first server in `grpc://host:port,host:port` that responds. The session stays on that server.
    ///
    /// # Errors
    /// Invalid input for a malformed address; unavailable if no server responds.
    pub async fn connect(address: &str) -> Result<Self> {
        Self::connect_trusting(address, &Authorities::System).await
    }

    /// Like [`Client::connect`], but verifies the server's certificate against `authorities`. Uses TLS for `grpc+tls://`, and
    /// for an address without a scheme if `authorities` is a file.
    ///
    /// # Errors
    /// Also fails if the CA file is unreadable or invalid.
    pub async fn connect_trusting(address: &str, authorities: &Authorities) -> Result<Self> {
        let (servers, is_secured) = parts(address)?;
        let tls = match is_secured.unwrap_or(*authorities != Authorities::System) {
            true => Some(ClientTls::new(authorities, HTTP_2)?),
            false => None,
        };
        let endpoints: Vec<Endpoint> =
            servers.split(',').map(|server| endpoint(server.trim())).collect::<Result<_>>()?;
        let mut reached = Err(Error::invalid(format!("address '{address}' contains no server")));
        for endpoint in &endpoints {
            reached = dial(endpoint, tls.clone()).await;
            if reached.is_ok() {
                break;
            }
        }
        let channel = reached.map_err(|error| match error.hint_text() {
            Some(_) => error,
            None => error.hint(
                "start a server with 'stevedore local --data-dir DIR', or specify its address with --addr",
            ),
        })?;
        Self::anonymous(channel)
    }

    fn anonymous(channel: Channel) -> Result<Self> {
        let token = format!("Bearer {}", Uuid::new_v4().simple())
            .parse()
            .map_err(|_| Error::internal("the token is not a valid header value"))?;
        Ok(Self::from_session(Session::new(channel, &token, None)))
    }

    fn from_session(session: Session) -> Self {
        Self { session, transaction: None, reads_files: false, embedded_stores: Weak::new() }
    }

    /// Starts a session for `user` on the same connection.
    ///
    /// # Errors
    /// Unauthenticated for a wrong password; unavailable.
    pub async fn sign_in(self, user: &str, password: &Secret<String>) -> Result<Self> {
        if password.expose().len() > MAX_PASSWORD {
            return Err(Error::unauthenticated(format!("the password is longer than {MAX_PASSWORD} bytes")));
        }
        let basic = BASE64.encode(format!("{user}:{}", password.expose()));
        self.begin_session(&format!("Basic {basic}")).await
    }

    /// Starts a session with an access token, which identifies its user.
    ///
    /// # Errors
    /// Unauthenticated if the token is rejected; unavailable.
    pub async fn sign_in_with_token(self, token: &Secret<String>) -> Result<Self> {
        self.begin_session(&format!("Bearer {}", token.expose())).await
    }

    async fn begin_session(self, shown: &str) -> Result<Self> {
        let mut shown: MetadataValue<Ascii> = shown.parse().map_err(|_| {
            Error::unauthenticated("a password or token cannot contain line breaks or control characters")
        })?;
        shown.set_sensitive(true);
        Self::signed_in(self.session.channel().clone(), shown).await
    }

    async fn signed_in(channel: Channel, credentials: MetadataValue<Ascii>) -> Result<Self> {
        let token = retry_while_unreachable(|| handshake(&channel, &credentials)).await?;
        Ok(Self::from_session(Session::new(channel, &token, Some(credentials))))
    }

    /// Runs all statements and jobs with the roles and settings of another session, which are given as JSON.
    pub(crate) fn inheriting(mut self, session: Option<http::HeaderValue>) -> Self {
        self.session.inherited = session;
        self
    }

    /// Another session of the same user, which has none of this one's state.
    pub(crate) async fn new_session(&self) -> Result<Self> {
        let channel = self.session.channel().clone();
        match self.session.credentials() {
            Some(credentials) => Self::signed_in(channel, credentials.clone()).await,
            None => Self::anonymous(channel),
        }
    }

    fn flight(&self) -> FlightServiceClient<Session> {
        FlightServiceClient::new(self.session.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE)
    }

    pub fn jobs(&self) -> JobServiceClient<Session> {
        JobServiceClient::new(self.session.clone())
    }

    pub(crate) fn diagnostics(&self) -> DiagnosticServiceClient<Session> {
        DiagnosticServiceClient::new(self.session.clone())
    }

    pub(crate) fn ledgers(&self) -> LedgerServiceClient<Session> {
        LedgerServiceClient::new(self.session.clone())
    }

    pub fn stages(&self) -> StageServiceClient<Session> {
        StageServiceClient::new(self.session.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn admin(&self) -> AdminServiceClient<Session> {
        AdminServiceClient::new(self.session.clone())
    }

    /// Ends the session and any open transaction. This is best effort: the server also expires the session eventually.
    pub async fn close(&self) {
        let close = Action { r#type: "CloseSession".to_owned(), body: Default::default() };
        let mut flight = self.flight();
        if let Ok(Err(status)) = tokio::time::timeout(GOODBYE, flight.do_action(close)).await {
            tracing::debug!(%status, "failed to close the session");
        }
    }

    /// Returns the id of a new transaction, and a client whose statements run in it.
    pub(crate) async fn begin_transaction(&self) -> Result<(Uuid, Self)> {
        let answer =
            self.act("BeginTransaction", ActionBeginTransactionRequest {}.as_any().encode_to_vec()).await?;
        let result = Any::decode(answer.body).ok().and_then(|any| any.unpack().ok().flatten());
        let id = result
            .and_then(|result: ActionBeginTransactionResult| Uuid::from_slice(&result.transaction_id).ok())
            .ok_or_else(|| Error::internal("the server returned no transaction id"))?;
        Ok((id, Self { transaction: Some(id), ..self.clone() }))
    }

    pub(crate) async fn end_transaction(&self, id: Uuid, end: EndTransaction) -> Result<()> {
        let request =
            ActionEndTransactionRequest { transaction_id: id.as_bytes().to_vec().into(), action: end.into() };
        self.act("EndTransaction", request.as_any().encode_to_vec()).await.map(drop)
    }

    /// Runs an idempotent action of Flight SQL.
    async fn act(&self, name: &str, body: Vec<u8>) -> Result<arrow_flight::Result> {
        let action = Action::new(name, body);
        let call = || async { self.flight().do_action(action.clone()).await?.into_inner().message().await };
        Ok(retry_while_unreachable(call).await?.unwrap_or_default())
    }

    /// Submits a statement. It does not run until its rows are requested.
    pub async fn prepare(&self, sql: &str) -> Result<Statement> {
        let transaction_id = self.transaction.map(|id| id.as_bytes().to_vec().into());
        let command = CommandStatementQuery { query: sql.to_owned(), transaction_id };
        let descriptor = FlightDescriptor::new_cmd(command.as_any().encode_to_vec());
        let info = retry_while_unreachable(|| async {
            let mut request = tonic::Request::new(descriptor.clone());
            // Deferring the run lets the client show a job's progress.
            request.metadata_mut().insert(DEFERRED, MetadataValue::from_static("true"));
            self.flight().get_flight_info(request).await
        });
        let info = info.await?.into_inner();
        let more: serde_json::Value = serde_json::from_slice(&info.app_metadata).unwrap_or_default();
        let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
        let job_id = more.get("job_id").and_then(text);
        let notes = notes_in(&info.app_metadata).unwrap_or_default();
        Ok(Statement { info, job_id, notes, late_notes: Arc::default() })
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// Fails if the statement cannot start. Later failures are items of the stream.
    pub async fn run(&self, statement: &Statement) -> Result<ResultRows> {
        let ticket: Ticket = statement
            .info
            .endpoint
            .first()
            .and_then(|endpoint| endpoint.ticket.clone())
            .ok_or_else(|| Error::internal("the server returned no ticket"))?;
        // Retrying is safe: the ticket identifies the run, so the statement never runs twice.
        let data = retry_while_unreachable(|| async { self.flight().do_get(ticket.clone()).await });
        let late_notes = Arc::clone(&statement.late_notes);
        let mut data = data.await?.into_inner();
        // A script can return other columns than were announced.
        let first = data.message().await.transpose();
        let sent = first.iter().flatten().find_map(|message| Schema::try_from(message).ok());
        let schema = sent.map_or_else(|| statement.schema(), |schema| Ok(schema.into()))?;
        let data = futures::stream::iter(first).chain(data).try_filter(move |message| {
            let notes = notes_in(&message.app_metadata).map(|notes| late_notes.set(notes));
            // The batch that has them is empty.
            std::future::ready(notes.is_none())
        });
        let data = data.map_err(|status| FlightError::Tonic(Box::new(status)));
        let batches = FlightRecordBatchStream::new_from_flight_data(data).map_err(|error| match error {
            FlightError::Tonic(status) => error_of_status(&status),
            other => Error::internal(format!("reading rows: {other}")),
        });
        Ok(ResultRows { schema, batches: batches.boxed() })
    }

    /// Runs a statement and collects its rows.
    pub async fn query(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        self.stream(sql).await?.batches.try_collect().await
    }

    /// Runs a statement and returns its rows as they arrive.
    pub(crate) async fn stream(&self, sql: &str) -> Result<ResultRows> {
        self.run(&self.prepare(sql).await?).await
    }

    /// Adds a few rows to a table, which is given as a SQL name.
    pub(crate) async fn append(&self, table: &str, batches: Vec<RecordBatch>) -> Result<()> {
        let name = stevedore_parser::parse_table_name(table)?;
        let options = TableDefinitionOptions {
            if_not_exist: TableNotExistOption::Fail.into(),
            if_exists: TableExistsOption::Append.into(),
        };
        let command = CommandStatementIngest {
            table: name.name,
            schema: name.database,
            table_definition_options: Some(options),
            ..CommandStatementIngest::default()
        };
        let descriptor = FlightDescriptor::new_cmd(command.as_any().encode_to_vec());
        let encoder = FlightDataEncoderBuilder::new().with_flight_descriptor(Some(descriptor));
        let messages = encoder.build(futures::stream::iter(batches).map(Ok)).try_collect::<Vec<_>>().await;
        let messages = messages.map_err(|error| Error::internal(format!("encoding rows: {error}")))?;
        let response = self.flight().do_put(futures::stream::iter(messages)).await;
        let mut results = response.map_err(|status| error_of_status(&status))?.into_inner();
        results.message().await.map(drop).map_err(|status| error_of_status(&status))
    }

    pub(crate) async fn problems(&self, filter: &ProblemFilter) -> Result<Vec<Problem>> {
        let invalid = |e| Error::internal(format!("invalid JSON in {GET_PROBLEMS}: {e}"));
        let action = Action::new(GET_PROBLEMS, serde_json::to_vec(filter).map_err(invalid)?);
        let answer = async { self.flight().do_action(action).await?.into_inner().message().await };
        let answer = answer.await.map_err(|status| match status.code() {
            tonic::Code::InvalidArgument => Error::invalid("the coordinator is older than this client"),
            _ => error_of_status(&status),
        })?;
        serde_json::from_slice(&answer.unwrap_or_default().body).map_err(invalid)
    }

    pub async fn fix_request<T: DeserializeOwned>(&self, request: &FixRequest) -> Result<T> {
        let action = Action::new(FIXES, serde_json::json!(request).to_string().into_bytes());
        let answer = async { self.flight().do_action(action).await?.into_inner().message().await };
        match answer.await {
            Ok(answer) => serde_json::from_slice(&answer.unwrap_or_default().body)
                .map_err(|e| Error::internal(format!("invalid JSON in {FIXES}: {e}"))),
            Err(status) => Err(self.unless_too_old(error_of_status(&status)).await),
        }
    }

    /// `table` is a SQL name.
    pub(crate) async fn describe_table(&self, table: &str) -> Result<TableDescription> {
        match self.act(DESCRIBE_TABLE, table.into()).await {
            Ok(answer) => serde_json::from_slice(&answer.body)
                .map_err(|e| Error::internal(format!("invalid JSON in {DESCRIBE_TABLE}: {e}"))),
            Err(error) => Err(self.unless_too_old(error).await),
        }
    }

    /// `None` if the user sees no table of this SQL name.
    pub(crate) async fn find_table(&self, table: &str) -> Result<Option<TableDescription>> {
        match self.describe_table(table).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            description => description.map(Some),
        }
    }

    /// Replaces the error of an action if the server is older than the previous release, which added the newest one.
    async fn unless_too_old(&self, error: Error) -> Error {
        if !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
            || !self.lacks_action(DESCRIBE_TABLE).await
        {
            return error;
        }
        Error::not_supported(format!("a server older than {}", first_version(RELEASED_LEVEL)))
            .hint("upgrade it, or run the stevedore of its own version")
    }

    async fn lacks_action(&self, name: &str) -> bool {
        let listed = async {
            self.flight()
                .list_actions(arrow_flight::Empty {})
                .await?
                .into_inner()
                .try_collect::<Vec<_>>()
                .await
        };
        listed.await.is_ok_and(|actions| actions.iter().all(|action| action.r#type != name))
    }

    /// Returns the progress of a running query.
    ///
    /// # Errors
    /// Unavailable.
    pub async fn query_progress(&self, statement: &Statement) -> Result<v1::Progress> {
        let action = Action::new(GET_QUERY_PROGRESS, statement.info.encode_to_vec());
        let answer = async { self.flight().do_action(action).await?.into_inner().message().await };
        let answer = answer.await.map_err(|status| error_of_status(&status))?.unwrap_or_default();
        v1::Progress::decode(answer.body)
            .map_err(|e| Error::internal(format!("the server returned invalid progress: {e}")))
    }

    /// Falls back to the job's texts if the server does not respond.
    pub async fn job_diagnostics(&self, job: &v1::Job) -> JobDiagnostics {
        let mut found = v1::JobDiagnostics::default();
        let request = v1::GetJobRequest { job_id: job.job_id.clone(), ..Default::default() };
        if (job.error.is_some() || !job.notes.is_empty())
            && let Ok(response) = self.diagnostics().get_job_diagnostics(request).await
        {
            found = response.into_inner();
        }
        let note = |text: &String| {
            let diagnostic =
                found.notes.iter().find(|note| note.text == *text).and_then(|note| note.diagnostic.as_ref());
            diagnostic.map_or_else(
                || Note::new(diagnostic::Code::default(), text),
                |message| Note::new(diagnostic_of(message), text),
            )
        };
        JobDiagnostics {
            error: job.error.as_ref().map(|info| diagnosed_error_of(info, found.error.as_ref())),
            notes: job.notes.iter().map(note).collect(),
        }
    }

    /// Streams the state of a job until it ends.
    ///
    /// # Errors
    /// Not found, until the job has been created.
    pub async fn watch(&self, job_id: &str) -> Result<tonic::Streaming<v1::Job>> {
        let request = v1::WatchJobRequest { job_id: job_id.to_owned() };
        Ok(self.jobs().watch_job(request).await.map_err(|s| error_of_status(&s))?.into_inner())
    }
}
