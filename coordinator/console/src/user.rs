//! The authenticated caller of a request, and the statements that run as that caller.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use http::request::Parts;
use serde::de::DeserializeOwned;
use stevedore_api::sessions::ClientSession;
use stevedore_api::web::{Backend, Call};
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::{NO_SESSION, StatementHandle};
use stevedore_cluster::security::sign_in::{Caller, SessionToken};
use stevedore_engine::monitor::{Monitor, Statement};
use stevedore_engine::{Engine, PlanningServer, SubmittedJob};
use stevedore_parser::ColumnValues;
use stevedore_state::accounts::Identity;
use stevedore_types::drift::LoadFix;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::failure::Failure;
use crate::rows::{Limit, Rows, records};

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) backend: Arc<Backend>,
    pub(crate) call: Arc<Call>,
}

impl<S: Sync> FromRequestParts<S> for User {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        Ok(parts
            .extensions
            .get()
            .cloned()
            .ok_or_else(|| Error::internal("the route has no authentication"))?)
    }
}

impl User {
    pub(crate) fn new(backend: Arc<Backend>, call: Call) -> Self {
        Self { backend, call: Arc::new(call) }
    }

    pub(crate) fn monitor(&self) -> &Monitor {
        self.backend.monitor()
    }

    pub(crate) fn engine(&self) -> &Engine {
        self.backend.engine()
    }

    pub(crate) fn who(&self) -> Identity {
        self.call.caller.who()
    }

    pub(crate) fn name(&self) -> &str {
        &self.call.user
    }

    /// False on a server without users.
    pub(crate) fn has_account(&self) -> bool {
        self.call.caller != Caller::Anybody
    }

    /// The session whose token the request presented.
    pub(crate) fn session(&self) -> Option<&SessionToken> {
        match &self.call.caller {
            Caller::User { session, .. } => session.as_ref(),
            Caller::Anybody => None,
        }
    }

    /// An SQL session with a statement's database and settings.
    pub(crate) async fn sql_session(&self, id: String, statement: &Statement) -> Result<ClientSession> {
        for (name, value) in &statement.settings {
            self.engine().check_setting(&self.who(), name, Some(value)).await?;
        }
        Ok(ClientSession {
            id,
            user: self.name().to_owned(),
            roles: Default::default(),
            caller: self.call.caller.clone(),
            first_user: None,
            database: statement.database.clone().unwrap_or_else(|| "default".to_owned()),
            settings: statement.settings.clone(),
            variables: Default::default(),
            traceparent: self.call.header("traceparent").unwrap_or_default().to_owned(),
            key: String::new(),
        })
    }

    pub(crate) async fn handle(&self, statement: &Statement) -> Result<StatementHandle> {
        Ok(self.sql_session(NO_SESSION.to_owned(), statement).await?.statement(statement.sql.clone(), None))
    }

    pub(crate) async fn planning_server(&self) -> Result<PlanningServer<'_>> {
        Ok(PlanningServer::new(self.engine(), &self.handle(&Statement::new("")).await?))
    }

    /// Runs a statement that the console has written. Its errors have no position, since the user does not see the text.
    pub(crate) fn execute<'a>(&'a self, statement: &'a Statement) -> BoxFuture<'a, Result<Execution>> {
        async { self.backend.execute(&self.handle(statement).await?).await.map_err(Error::without_position) }
            .boxed()
    }

    /// Runs a statement that returns nothing of interest.
    pub(crate) async fn run(&self, sql: String) -> Result<()> {
        self.execute(&Statement::new(sql)).await.map(drop)
    }

    /// Returns the first rows of a statement as text.
    pub(crate) async fn query(&self, statement: &Statement, max_rows: usize) -> Result<Rows> {
        Rows::read(&mut self.execute(statement).await?, &mut Limit::new(max_rows)).await
    }

    /// Returns all rows of a statement, which must be few, by column name.
    pub(crate) async fn select<T: DeserializeOwned>(&self, sql: impl Into<String>) -> Result<Vec<T>> {
        let batches: Vec<_> = self.execute(&Statement::new(sql)).await?.batches.try_collect().await?;
        records(&batches)
    }

    /// The rows of a table of `system`.
    pub(crate) async fn system_table<T: DeserializeOwned>(&self, name: &str) -> Result<Vec<T>> {
        records(&self.monitor().system_table(&self.who(), name).await?)
    }

    /// One object's row in a table of `system`. Other objects are not read.
    pub(crate) async fn system_row<T: DeserializeOwned>(
        &self,
        table: &str,
        database: Option<&str>,
        name: &str,
    ) -> Result<Option<T>> {
        let mut wanted = ColumnValues::one_of("name", [name.to_owned()]);
        if let Some(database) = database {
            wanted = wanted.and(ColumnValues::one_of("database", [database.to_owned()]));
        }
        Ok(records(&self.monitor().system_rows(&self.who(), table, &wanted).await?)?.pop())
    }

    /// `statement` is the COPY of the failed job.
    pub(crate) async fn fix_failed_job(&self, statement: &Statement, job: JobId) -> Result<LoadFix> {
        self.engine().fix_failed_job(&self.handle(statement).await?, job).await
    }

    /// Starts a job without waiting for it, under the request's idempotency key if it has one.
    pub(crate) async fn submit(&self, statement: &Statement) -> Result<SubmittedJob> {
        self.submit_with_key(statement, self.call.header("idempotency-key").map(str::to_owned)).await
    }

    pub(crate) async fn submit_with_key(
        &self,
        statement: &Statement,
        key: Option<String>,
    ) -> Result<SubmittedJob> {
        self.backend.submit(&self.handle(statement).await?, key).await
    }
}
