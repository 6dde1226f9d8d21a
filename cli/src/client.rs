//! A client of the client port: statements through Flight SQL, progress through JobService.

use std::time::{Duration, Instant};

use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::sql::{CommandStatementQuery, ProstMessageExt};
use arrow_flight::{Action, FlightDescriptor, FlightInfo, Ticket};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use stevedore_coordinator::api::flight_sql::{DEFERRED, GET_QUERY_PROGRESS};
use stevedore_proto::v1;
use stevedore_proto::v1::admin_service_client::AdminServiceClient;
use stevedore_proto::v1::job_service_client::JobServiceClient;
use stevedore_proto::v1::ledger_service_client::LedgerServiceClient;
use stevedore_proto::v1::stage_service_client::StageServiceClient;
use stevedore_server::tls::{Authorities, ClientTls, HTTP_2};
use stevedore_status::{dial, error_of_status, is_broken};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Endpoint;
use tonic::{Code, Status};

pub use crate::compat::in_client::*;
use crate::session::{Session, handshake};

/// The largest message accepted, bytes.
const MAX_MESSAGE: usize = 256 << 20;
/// The longest password that any server takes, bytes: a token may stand in its place.
const MAX_PASSWORD: usize = 16 << 10;
/// How long a server that went away is waited for.
const RETURNS_WITHIN: Duration = Duration::from_secs(20);
/// Between two tries to reach it.
const PAUSE: Duration = Duration::from_millis(250);
/// How long the end of a session may take.
const GOODBYE: Duration = Duration::from_secs(2);

/// A connection with a session of its own.
#[derive(Debug, Clone)]
pub struct Client {
    session: Session,
}

/// The rows of a statement.
pub struct ResultRows {
    /// Their schema; without fields for statements that give none.
    pub schema: SchemaRef,
    /// The rows.
    pub batches: BoxStream<'static, Result<RecordBatch>>,
}

/// Whether the connection broke, and the server has said nothing.
fn is_lost(status: &Status) -> bool {
    is_broken(status) || (status.details().is_empty() && status.code() == Code::Unavailable)
}

fn endpoint(server: &str) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("http://{server}")).map_err(|e| {
        Error::invalid(format!("invalid address '{server}': {e}")).hint("use grpc://host:port")
    })?;
    // A server that takes connections and answers nothing, since it waits for its cluster or was frozen, is away.
    let endpoint = endpoint.http2_keep_alive_interval(Duration::from_secs(10)).keep_alive_while_idle(true);
    Ok(endpoint.keep_alive_timeout(Duration::from_secs(10)).connect_timeout(Duration::from_secs(5)))
}

/// The servers of an address, and whether it asks for TLS; `None`: it does not say.
fn parts(address: &str) -> Result<(&str, Option<bool>)> {
    match address.split_once("://") {
        Some(("grpc" | "grpc+tcp" | "http", servers)) => Ok((servers, Some(false))),
        Some(("grpc+tls" | "https", servers)) => Ok((servers, Some(true))),
        Some((scheme, _)) => {
            Err(Error::invalid(format!("unknown scheme '{scheme}' in address '{address}'"))
                .hint("use grpc://host:port or grpc+tls://host:port"))
        }
        None => Ok((address, None)),
    }
}

/// Makes a call that may be made again, until a server answers it or has been away for too long.
async fn until_answered<T, Made: Future<Output = std::result::Result<T, Status>>>(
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

/// A statement that was accepted and not run yet.
#[derive(Debug, Clone)]
pub struct Statement {
    info: FlightInfo,
    /// The job that it will run as, if it is one.
    pub job_id: Option<String>,
    /// What the server says of it although it may run.
    pub notes: Vec<String>,
}

impl Statement {
    /// The schema of its rows, as announced.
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
    /// Connects to the first server of `grpc://host:port,host:port` that answers; the session stays there.
    ///
    /// # Errors
    /// Invalid input for a bad address; unavailable.
    pub async fn connect(address: &str) -> Result<Self> {
        Self::connect_trusting(address, &Authorities::System).await
    }

    /// The same; with `grpc+tls://`, or no scheme where a file of authorities is named, a server must show a certificate
    /// of theirs.
    ///
    /// # Errors
    /// As there; what is wrong with the file.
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
        let token = format!("Bearer {}", uuid::Uuid::new_v4().simple())
            .parse()
            .map_err(|_| Error::internal("the token is not a valid header value"))?;
        Ok(Self { session: Session::new(channel, &token, None) })
    }

    /// The same connection with a session of a user.
    ///
    /// # Errors
    /// Unauthenticated, for another password; unavailable.
    pub async fn sign_in(self, user: &str, password: &Secret<String>) -> Result<Self> {
        if password.expose().len() > MAX_PASSWORD {
            return Err(Error::unauthenticated(format!("the password is longer than {MAX_PASSWORD} bytes")));
        }
        let basic = BASE64.encode(format!("{user}:{}", password.expose()));
        self.begin_session(&format!("Basic {basic}")).await
    }

    /// The same with an access token, which says whose it is.
    ///
    /// # Errors
    /// Unauthenticated, for one that is not taken; unavailable.
    pub async fn sign_in_with_token(self, token: &Secret<String>) -> Result<Self> {
        self.begin_session(&format!("Bearer {}", token.expose())).await
    }

    async fn begin_session(self, shown: &str) -> Result<Self> {
        let mut shown: MetadataValue<Ascii> = shown.parse().map_err(|_| {
            Error::unauthenticated("a password or token cannot contain line breaks or control characters")
        })?;
        shown.set_sensitive(true);
        let channel = self.session.channel();
        let token = until_answered(|| handshake(channel, &shown)).await?;
        Ok(Self { session: Session::new(channel.clone(), &token, Some(shown)) })
    }

    fn flight(&self) -> FlightServiceClient<Session> {
        FlightServiceClient::new(self.session.clone())
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE)
    }

    /// The jobs of the cluster.
    pub fn jobs(&self) -> JobServiceClient<Session> {
        JobServiceClient::new(self.session.clone())
    }

    /// What tables have loaded.
    pub(crate) fn ledgers(&self) -> LedgerServiceClient<Session> {
        LedgerServiceClient::new(self.session.clone())
    }

    /// The files of stages.
    pub fn stages(&self) -> StageServiceClient<Session> {
        StageServiceClient::new(self.session.clone()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// The cluster itself.
    pub fn admin(&self) -> AdminServiceClient<Session> {
        AdminServiceClient::new(self.session.clone())
    }

    /// Ends the session, and with it a transaction that was left open. Best effort: the server ends it after a while
    /// as well.
    pub async fn close(&self) {
        let close = Action { r#type: "CloseSession".to_owned(), body: Default::default() };
        let mut flight = self.flight();
        if let Ok(Err(status)) = tokio::time::timeout(GOODBYE, flight.do_action(close)).await {
            tracing::debug!(%status, "failed to close the session");
        }
    }

    /// Hands a statement in; it runs when its rows are asked for.
    ///
    /// # Errors
    /// What is wrong with the statement.
    pub async fn prepare(&self, sql: &str) -> Result<Statement> {
        let command = CommandStatementQuery { query: sql.to_owned(), transaction_id: None };
        let descriptor = FlightDescriptor::new_cmd(command.as_any().encode_to_vec());
        let info = until_answered(|| async {
            let mut request = tonic::Request::new(descriptor.clone());
            // So a job's progress can be shown.
            request.metadata_mut().insert(DEFERRED, MetadataValue::from_static("true"));
            self.flight().get_flight_info(request).await
        });
        let info = info.await?.into_inner();
        let more: serde_json::Value = serde_json::from_slice(&info.app_metadata).unwrap_or_default();
        let text = |value: &serde_json::Value| value.as_str().map(str::to_owned);
        let job_id = more.get("job_id").and_then(text);
        let notes = more.get("notes").and_then(serde_json::Value::as_array);
        let notes = notes.into_iter().flatten().filter_map(text).collect();
        Ok(Statement { info, job_id, notes })
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// What came in its way; later failures are items of the stream.
    pub async fn run(&self, statement: &Statement) -> Result<ResultRows> {
        let ticket: Ticket = statement
            .info
            .endpoint
            .first()
            .and_then(|endpoint| endpoint.ticket.clone())
            .ok_or_else(|| Error::internal("the server returned no ticket"))?;
        let schema = Schema::try_from(statement.info.clone())
            .map_err(|e| Error::internal(format!("the server returned no schema: {e}")))?;
        // The ticket names the run: whatever became of it, it is not done twice.
        let data = until_answered(|| async { self.flight().do_get(ticket.clone()).await });
        let data = data.await?.into_inner();
        let data = data.map_err(|status| FlightError::Tonic(Box::new(status)));
        let batches = FlightRecordBatchStream::new_from_flight_data(data).map_err(|error| match error {
            FlightError::Tonic(status) => error_of_status(&status),
            other => Error::internal(format!("reading rows: {other}")),
        });
        Ok(ResultRows { schema: schema.into(), batches: batches.boxed() })
    }

    /// Runs a statement and collects its rows.
    ///
    /// # Errors
    /// What is wrong with it, or came in its way.
    pub async fn query(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        let statement = self.prepare(sql).await?;
        self.run(&statement).await?.batches.try_collect().await
    }

    /// How far a running query is.
    ///
    /// # Errors
    /// Invalid input from a server of an older version; unavailable.
    pub async fn query_progress(&self, statement: &Statement) -> Result<v1::Progress> {
        let action = Action::new(GET_QUERY_PROGRESS, statement.info.encode_to_vec());
        let answer = async { self.flight().do_action(action).await?.into_inner().message().await };
        let answer = answer.await.map_err(|status| error_of_status(&status))?.unwrap_or_default();
        v1::Progress::decode(answer.body)
            .map_err(|e| Error::internal(format!("the server returned invalid progress: {e}")))
    }

    /// How a job goes on, until its end.
    ///
    /// # Errors
    /// Not found, as long as the job is not created.
    pub async fn watch(&self, job_id: &str) -> Result<tonic::Streaming<v1::Job>> {
        let request = v1::WatchJobRequest { job_id: job_id.to_owned() };
        Ok(self.jobs().watch_job(request).await.map_err(|s| error_of_status(&s))?.into_inner())
    }
}
