//! What all routes take from a request: the caller, the names in the path, query parameters, and the idempotency key.

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{Method, Uri};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stevedore_bind::session::handle::{NO_SESSION, StatementHandle};
use stevedore_engine::rest_catalog::TableName;
use stevedore_server::remote::Remote;
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, ErrorKind, Result};
use uuid::Uuid;

use super::errors::{ApiError, ApiResult};
use super::{App, AppState};
use crate::http::{Call, parse_json, query_parameter, read_bytes, reject, task_failed};

/// Joins the levels of a namespace.
pub(super) const LEVEL_SEPARATOR: &str = "\u{1f}";

/// The positions of the names in a path.
const NAMESPACE: usize = 4;
const TABLE: usize = 6;

fn segment(uri: &Uri, index: usize) -> &str {
    uri.path().split('/').nth(index).unwrap_or_default()
}

fn decoded(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}

fn is_found<T>(lookup: Result<T>) -> Result<bool> {
    match lookup {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// An authenticated request.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) call: Call,
    pub(super) handle: StatementHandle,
    uri: Uri,
    /// The names in the path, or empty strings.
    names: TableName,
}

impl Context {
    fn new(call: Call, method: &Method, uri: Uri) -> Result<Self> {
        let mut handle =
            StatementHandle::new(String::new(), NO_SESSION.to_owned(), call.user.clone(), String::new());
        handle.who = call.caller.who();
        if let Some(key) = call.header("idempotency-key") {
            let key =
                Uuid::try_parse(key).map_err(|_| Error::invalid("the Idempotency-Key is not a UUID"))?;
            handle.id = derived_id(key, format!("{method} {}", uri.path()).as_bytes());
        }
        let [database, name] =
            [NAMESPACE, TABLE].map(|index| decoded(&segment(&uri, index).replace('+', " ")));
        Ok(Self { call, handle, uri, names: TableName { database, name } })
    }

    /// Reads the request's JSON. It is part of the idempotency key, so a key that is reused cannot suppress another change.
    pub(super) async fn body<T: DeserializeOwned + Send + 'static>(
        &mut self,
        app: &AppState,
        body: Body,
    ) -> ApiResult<T> {
        let bytes = read_bytes(body, app.request_bytes).await?;
        self.handle.id = derived_id(self.handle.id, &bytes);
        parse_json(bytes).await.map_err(|failure| {
            // The library reports any mistake within a schema only by the name of this internal type.
            if failure.error.message().contains("SchemaEnum") {
                return Error::invalid("a schema in the request is malformed or has an unsupported type")
                    .hint("check the type names; geometry, geography and unknown are not supported")
                    .into();
            }
            failure.into()
        })
    }

    /// A `+` in a path is a plus sign, but Java clients and others write it for a space. So it is one only if that name exists.
    async fn resolve_plus_signs(mut self, app: &AppState) -> Result<Self> {
        if self.call.header("x-client-version").is_some_and(|client| client.starts_with("Apache Iceberg")) {
            return Ok(self);
        }
        let [database, name] = [NAMESPACE, TABLE].map(|index| decoded(segment(&self.uri, index)));
        if database != self.names.database
            && is_found(app.catalog.namespace_properties(&self.handle, &database).await)?
        {
            self.names.database = database;
        }
        let table = TableName { database: self.namespace(), name };
        if table != self.names && is_found(app.catalog.check_table_exists(&self.handle, &table).await)? {
            self.names = table;
        }
        Ok(self)
    }

    /// The name in `/iceberg/v1/namespaces/{namespace}`.
    pub(super) fn namespace(&self) -> String {
        self.names.database.clone()
    }

    /// The names in `/iceberg/v1/namespaces/{namespace}/tables/{table}`.
    pub(super) fn table(&self) -> TableName {
        self.names.clone()
    }

    /// Whether the path can be read as this table's.
    pub(super) fn names_table(&self, name: &str) -> bool {
        let segment = segment(&self.uri, TABLE);
        name == decoded(segment) || name == decoded(&segment.replace('+', " "))
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }

    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        query_parameter(&self.uri, name)
    }

    /// Cuts the requested page out of sorted names. Returns it with the token of the next one. A client that sends neither a
    /// token nor a size gets all names.
    pub(super) fn page(&self, mut names: Vec<String>) -> Result<(Vec<String>, Value)> {
        let after = hex::decode(self.parameter("pageToken").unwrap_or_default());
        let after =
            after.map_err(|_| Error::invalid("the pageToken is not one that this catalog returned"))?;
        let size = self.parameter("pageSize").map(|size| size.parse().ok().filter(|size| *size > 0));
        let size =
            size.unwrap_or(Some(usize::MAX)).ok_or_else(|| Error::invalid("pageSize must be at least 1"))?;
        names.retain(|name| name.as_bytes() > after.as_slice());
        let has_more = names.len() > size;
        names.truncate(size);
        let next = names.last().filter(|_| has_more).map(hex::encode);
        Ok((names, next.into()))
    }

    /// Runs a change to its end even if the client disconnects, so that it never stops between writing files and proposing.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        change: impl Future<Output = Result<T>> + Send + 'static,
    ) -> ApiResult<T> {
        let ended =
            self.call.spawn(change).await.map_err(|e| Error::outcome_unknown(task_failed(e).to_string()))?;
        ended.map_err(ApiError::of_change)
    }
}

/// Authenticates the request and provides routes with its [`Context`].
pub(super) async fn sign_in(
    State(app): App,
    ConnectInfo(remote): ConnectInfo<Remote>,
    mut request: Request,
    next: Next,
) -> Response {
    let call = Call::authenticate(&app.authenticator, request.headers().clone(), remote, false).await;
    let context = call.and_then(|call| Context::new(call, request.method(), request.uri().clone()));
    match async { context?.resolve_plus_signs(&app).await }.await {
        Ok(context) => {
            request.extensions_mut().insert(context);
            next.run(request).await
        }
        Err(error) => reject(request, ApiError::of_change(error)).await,
    }
}
