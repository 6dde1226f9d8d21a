//! What all routes take from a request: the caller, the names in the path, query parameters, and the idempotency key.

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{Method, Uri};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stevedore_engine::rest_catalog::TableName;
use stevedore_engine::{NO_SESSION, StatementHandle};
use stevedore_server::http_port::Remote;
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use super::errors::{ApiError, ApiResult};
use super::{App, AppState};
use crate::http::{Call, parse_json, query_parameter, read_bytes, reject, task_failed};

/// Joins the levels of a namespace.
pub(super) const LEVEL_SEPARATOR: &str = "\u{1f}";

/// An authenticated request.
#[derive(Clone)]
pub(super) struct Context {
    pub(super) call: Call,
    pub(super) handle: StatementHandle,
    uri: Uri,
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
        Ok(Self { call, handle, uri })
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

    /// Java clients encode a space as `+`.
    fn segment(&self, index: usize) -> String {
        let segment = self.uri.path().split('/').nth(index).unwrap_or_default().replace('+', " ");
        percent_decode_str(&segment).decode_utf8_lossy().into_owned()
    }

    /// The name in `/iceberg/v1/namespaces/{namespace}`.
    pub(super) fn namespace(&self) -> String {
        self.segment(4)
    }

    /// The names in `/iceberg/v1/namespaces/{namespace}/tables/{table}`.
    pub(super) fn table(&self) -> TableName {
        TableName { database: self.namespace(), name: self.segment(6) }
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
    match call.and_then(|call| Context::new(call, request.method(), request.uri().clone())) {
        Ok(context) => {
            request.extensions_mut().insert(context);
            next.run(request).await
        }
        Err(error) => reject(request, ApiError::of_change(error)).await,
    }
}
