//! Runs one statement of a session on the engine, up to its first row.
//!
//! Never reports a committed statement as killed: a kill is only a request, and the engine decides the outcome.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arrow::datatypes::SchemaRef;
use futures::FutureExt;
use serde_json::Value;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::identity::{DATABEND, IDENTIFY_AS};
use stevedore_bind::session::settings::IDEMPOTENCY_KEY;
use stevedore_engine::Engine;
use stevedore_parser::ast::{self, TransactionControl};
use stevedore_types::backoff::Backoff;
use stevedore_types::{Error, Result};
use tokio_util::sync::CancellationToken;

use super::middleware::FILES;
use super::session::Session;
use crate::http::Call;

/// A kill may arrive before there is a job or query to cancel, so it is retried.
const KILL_BACKOFF: Backoff = Backoff::unbounded(Duration::from_millis(50));
/// A statement that runs longer than this is described, because bendsql handles Ctrl-C only once it knows the columns.
const DESCRIBE_AFTER: Duration = Duration::from_millis(800);

pub(super) struct Statement {
    engine: Arc<Engine>,
    pub(super) handle: StatementHandle,
    pub(super) session: Session,
    /// The reason why it cannot run, if that is already clear from the request.
    mistake: Option<Error>,
    pub(super) warnings: Vec<String>,
    /// The result columns, if they are known before the first row.
    pub(super) columns_ahead: Arc<OnceLock<SchemaRef>>,
}

impl Statement {
    pub(super) async fn new(
        engine: Arc<Engine>,
        call: &Call,
        query_id: &str,
        mut session: Session,
        sql: Result<String>,
    ) -> Self {
        let checked = session.check_settings(&engine).await;
        let mistake = sql.as_ref().err().or(checked.as_ref().err()).cloned();
        let sql = sql.unwrap_or_default();
        let mut client = session.client.clone();
        client.settings.entry(IDENTIFY_AS.to_owned()).or_insert_with(|| DATABEND.to_owned());
        if client.take_key(&sql) {
            session.client.settings.remove(IDEMPOTENCY_KEY);
        }
        if client.key.is_empty() {
            query_id.clone_into(&mut client.key);
        }
        let handle = StatementHandle { files_url: call.url_of(FILES), ..client.statement(sql, None) };
        Self {
            engine,
            handle,
            session,
            mistake,
            warnings: checked.unwrap_or_default(),
            columns_ahead: Arc::default(),
        }
    }

    /// Runs the statement and updates the session. Once `abandoned` is cancelled, a query stops but a write runs to completion.
    pub(super) async fn run(
        &mut self,
        killed: &CancellationToken,
        abandoned: &CancellationToken,
    ) -> Result<Execution> {
        self.handle.transaction = match self.session.transaction(&*self.engine.replica().read().await?) {
            Err(_)
                if matches!(self.parsed(), Ok(ast::Statement::Transaction(TransactionControl::RollBack))) =>
            {
                None
            }
            transaction => transaction?,
        };
        self.handle.is_caught_up = true;
        if let Some(mistake) = self.mistake.take() {
            return self.engine.or_fail(&self.handle, Err(mistake)).await;
        }
        let execution = tokio::select! {
            execution = self.engine.execute(&self.handle).boxed() => execution?,
            error = self.stop_when(killed, abandoned).boxed() => return Err(error),
            never = self.describe_if_slow().boxed() => match never {},
        };
        if let Some(change) = &execution.session_change {
            self.session.client.change(change);
        }
        if let Some(user) = &self.session.client.first_user {
            self.warnings.push(format!("the cluster now has user accounts: reconnect as '{user}'"));
        }
        Ok(execution)
    }

    /// For the last page.
    pub(super) async fn notes(&self) -> Vec<String> {
        crate::notes::of_statement(&self.engine, &self.handle).boxed().await
    }

    fn parsed(&self) -> Result<ast::Statement> {
        stevedore_parser::parse_with(&self.handle.sql, &self.handle.variables)
    }

    async fn describe_if_slow(&self) -> Infallible {
        tokio::time::sleep(DESCRIBE_AFTER).await;
        if let Ok(statement) = self.parsed()
            && let Some(schema) = self.engine.columns_ahead(&self.handle, &statement).await
        {
            self.columns_ahead.get_or_init(|| schema);
        }
        std::future::pending().await
    }

    /// Forwards a kill to the engine. Returns only for an abandoned query.
    async fn stop_when(&self, killed: &CancellationToken, abandoned: &CancellationToken) -> Error {
        tokio::select! {
            biased;
            () = killed.cancelled() => {
                for failures in 0.. {
                    tokio::time::sleep(KILL_BACKOFF.exponential(failures)).await;
                    if self.engine.cancel(self.handle.id, &self.handle.who).await == Ok(true) {
                        break;
                    }
                }
            }
            () = abandoned.cancelled() => {
                if self.parsed().is_ok_and(|statement| is_query(&statement)) {
                    return Error::cancelled("the query was closed before its first row");
                }
            }
        }
        std::future::pending().await
    }

    /// The session to send to the client. `None` if the state cannot be read; the client then keeps its current one.
    pub(super) async fn session_to_send(&self, has_columns: bool) -> Option<Value> {
        let replica = self.engine.replica();
        // A statement with result columns neither begins nor ends a transaction, so the local state is recent enough.
        let view = if has_columns { replica.local() } else { replica.read().await.ok()? };
        self.session.to_send(&*view).ok()
    }
}

fn is_query(statement: &ast::Statement) -> bool {
    match statement {
        ast::Statement::WithSettings { statement, .. } => is_query(statement),
        other => matches!(other, ast::Statement::Query(_) | ast::Statement::Explain { .. }),
    }
}
