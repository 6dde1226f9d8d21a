//! Builds the API's routes and its OpenAPI description from the same types, so that the two cannot differ.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request};
use axum::routing::{MethodFilter, on};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::StatusCode;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use stevedore_types::{Error, Result};

use super::{ErrorResponse, JSON, PREFIX};
use crate::Routes;
use crate::failure::Failure;
use crate::request::{decode, pairs};
use crate::user::User;

const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

/// A request whose parameters are not decoded yet.
struct Call {
    user: User,
    path: Vec<(String, String)>,
    query: Vec<(String, String)>,
    body: Body,
}

/// Handlers are boxed, so that axum's generic code is compiled once.
type Handler = Arc<dyn Fn(Call) -> BoxFuture<'static, Result<Vec<u8>, Failure>> + Send + Sync>;

pub(super) trait Input: DeserializeOwned + JsonSchema + Send + 'static {}
impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for T {}

pub(super) trait Output: Serialize + JsonSchema + 'static {}
impl<T: Serialize + JsonSchema + 'static> Output for T {}

/// The path, id and summary of an operation.
type Name = (&'static str, &'static str, &'static str);

pub(super) struct Builder {
    routes: Routes,
    paths: Value,
    responses: SchemaGenerator,
}

impl Builder {
    pub(super) fn new() -> Self {
        let settings = SchemaSettings::draft2020_12()
            .for_serialize()
            .with(|settings| settings.definitions_path = "/components/schemas".into());
        Self { routes: Routes::new(), paths: json!({}), responses: settings.into_generator() }
    }

    /// An operation with the path parameters `P` and the query parameters `Q`.
    pub(super) fn get<P: Input, Q: Input, R: Output, F>(&mut self, name: Name, handler: fn(User, P, Q) -> F)
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let operation = self.describe::<P, Q, R>();
        let handler = move |call: Call| {
            async move { encode(&handler(call.user, decode(&call.path)?, decode(&call.query)?).await?) }
                .boxed()
        };
        self.add(name, ("get", MethodFilter::GET), operation, Arc::new(handler));
    }

    /// An operation with the JSON body `B`.
    pub(super) fn post<P: Input, B: Input, R: Output, F>(&mut self, name: Name, handler: fn(User, P, B) -> F)
    where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        self.add_post(name, handler, None);
    }

    /// Like [`Builder::post`], for an operation that starts a job.
    pub(super) fn submit<P: Input, B: Input, R: Output, F>(
        &mut self,
        name: Name,
        handler: fn(User, P, B) -> F,
    ) where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let key = json!({
            "name": IDEMPOTENCY_KEY,
            "in": "header",
            "description": "A request with the same key returns the job of the first one.",
            "schema": {"type": "string"},
        });
        self.add_post(name, handler, Some(key));
    }

    /// An operation whose body is a file.
    pub(super) fn put<P: Input, Q: Input, R: Output, F>(
        &mut self,
        name: Name,
        handler: fn(User, P, Q, Body) -> F,
    ) where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let mut operation = self.describe::<P, Q, R>();
        operation["requestBody"] = json!({"content": {"application/octet-stream": {}}});
        let handler = move |call: Call| {
            async move { encode(&handler(call.user, decode(&call.path)?, decode(&call.query)?, call.body).await?) }.boxed()
        };
        self.add(name, ("put", MethodFilter::PUT), operation, Arc::new(handler));
    }

    /// Returns the routes and their description.
    pub(super) fn finish(mut self) -> (Routes, Value) {
        let description = json!({
            "openapi": "3.1.0",
            "info": {"title": "Stevedore", "version": env!("CARGO_PKG_VERSION")},
            "security": [{"password": []}, {"token": []}, {}],
            "paths": self.paths,
            "components": {
                "schemas": self.responses.take_definitions(true),
                "securitySchemes": {
                    "password": {"type": "http", "scheme": "basic"},
                    "token": {"type": "http", "scheme": "bearer"},
                },
            },
        });
        (self.routes, description)
    }

    fn add_post<P: Input, B: Input, R: Output, F>(
        &mut self,
        name: Name,
        handler: fn(User, P, B) -> F,
        header: Option<Value>,
    ) where
        F: Future<Output = Result<R>> + Send + 'static,
    {
        let mut operation = self.describe::<P, (), R>();
        operation["requestBody"] = json!({"content": {JSON: {"schema": input_schema::<B>()}}});
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            parameters.extend(header);
        }
        let handler = move |call: Call| {
            async move {
                let body = serde_json::from_slice(&json_body(&call.user, call.body).await?)
                    .map_err(|e| Error::invalid(format!("the JSON of the request is invalid: {e}")))?;
                encode(&handler(call.user, decode(&call.path)?, body).await?)
            }
            .boxed()
        };
        self.add(name, ("post", MethodFilter::POST), operation, Arc::new(handler));
    }

    fn describe<P: JsonSchema, Q: JsonSchema, R: JsonSchema>(&mut self) -> Value {
        let parameters =
            [parameters(&input_schema::<P>(), "path"), parameters(&input_schema::<Q>(), "query")].concat();
        let response =
            |description, schema| json!({"description": description, "content": {JSON: {"schema": schema}}});
        let success = response("Success", self.responses.subschema_for::<R>());
        let failure = response("Failure", self.responses.subschema_for::<ErrorResponse>());
        json!({"parameters": parameters, "responses": {"200": success, "default": failure}})
    }

    fn add(
        &mut self,
        (path, id, summary): Name,
        (method, filter): (&str, MethodFilter),
        mut operation: Value,
        handler: Handler,
    ) {
        let parameters = Arc::new(operation["parameters"].as_array().cloned().unwrap_or_default());
        let route = move |user: User,
                          path: Result<RawPathParams, RawPathParamsRejection>,
                          request: Request| async move {
            let path =
                path.map_err(|e| Error::invalid(format!("the path of the request is invalid: {e}")))?;
            let path = path.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            let query = pairs(request.uri().query().unwrap_or_default().as_bytes());
            check_names(&parameters, "query", query.iter().map(|(name, _)| name.as_str()))?;
            if !request.method().is_safe() && request.headers().contains_key(IDEMPOTENCY_KEY) {
                check_names(&parameters, "header", [IDEMPOTENCY_KEY].into_iter())?;
            }
            let body = handler(Call { user, path, query, body: request.into_body() }).await?;
            Ok::<_, Failure>(([("content-type", JSON)], body))
        };
        let path = format!("{PREFIX}{path}");
        self.routes = std::mem::take(&mut self.routes).route(&path, on(filter, route));
        operation["operationId"] = id.into();
        operation["summary"] = summary.into();
        self.paths[path][method] = operation;
    }
}

fn input_schema<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    settings.into_generator().subschema_for::<T>().to_value()
}

/// One parameter for each property of an object.
fn parameters(object: &Value, location: &str) -> Vec<Value> {
    let parameter = |(name, schema): (&String, &Value)| {
        let is_required = object["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        json!({"name": name, "in": location, "required": is_required, "schema": schema})
    };
    object["properties"].as_object().into_iter().flatten().map(parameter).collect()
}

/// Refuses a parameter that would have no effect, such as a misspelled filter.
fn check_names<'a>(
    parameters: &[Value],
    location: &str,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<()> {
    let known: Vec<_> = parameters
        .iter()
        .filter(|parameter| parameter["in"] == location)
        .filter_map(|parameter| parameter["name"].as_str())
        .collect();
    let Some(name) = names.find(|name| !known.contains(name)) else { return Ok(()) };
    let hint =
        if known.is_empty() { "remove it".to_owned() } else { format!("it has: {}", known.join(", ")) };
    Err(Error::invalid(format!("this operation has no {location} parameter '{name}'")).hint(hint))
}

/// An empty body counts as `{}`.
async fn json_body(user: &User, body: Body) -> Result<Vec<u8>, Failure> {
    let bytes = user.backend.read_body(body).await?;
    match user.call.header("content-type").and_then(|value| value.split(';').next()) {
        None | Some(JSON) if bytes.is_empty() => Ok(b"{}".to_vec()),
        Some(JSON) => Ok(bytes),
        _ => Err(Failure {
            status: StatusCode::UNSUPPORTED_MEDIA_TYPE,
            error: Error::invalid("the request is not JSON").hint(format!("send Content-Type: {JSON}")),
        }),
    }
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    Ok(serde_json::to_vec(value).map_err(|e| Error::internal(format!("encoding a response: {e}")))?)
}
