//! The Iceberg REST catalog on the HTTP port, under `/iceberg`: decodes requests, calls the [`RestCatalog`], and encodes responses.
//!
//! It has no prefix and one warehouse, and ignores the warehouse that a client names.

mod errors;
mod metadata;
mod namespaces;
mod oauth;
mod request;
mod tables;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{MethodRouter, any, delete, get, head, post};
use http::{Method, StatusCode, Uri};
use serde_json::json;
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_engine::rest_catalog::RestCatalog;
use stevedore_storage::CredentialVendor;
use stevedore_types::Error;

use self::errors::{ApiError, ApiResult};
use self::metadata::EncodedMetadata;
use crate::auth::Authenticator;
use crate::http::{OriginPolicy, check_origin, json_response};

const ROOT: &str = "/iceberg";

struct AppState {
    catalog: Arc<RestCatalog>,
    authenticator: Authenticator,
    /// `None` if clients bring their own keys.
    vendor: Option<CredentialVendor>,
    metadata: EncodedMetadata,
    /// The maximum size of a request.
    request_bytes: usize,
    /// The routes, as the specification names them.
    endpoints: Vec<String>,
}

type App = State<Arc<AppState>>;

/// Clients call only the routes that the configuration lists, so both come from this table.
fn endpoints(vends: bool) -> Vec<(Method, &'static str, MethodRouter<Arc<AppState>>)> {
    const NAMESPACE: &str = "/namespaces/{namespace}";
    const TABLES: &str = "/namespaces/{namespace}/tables";
    const TABLE: &str = "/namespaces/{namespace}/tables/{table}";
    let mut endpoints = vec![
        (Method::GET, "/namespaces", get(namespaces::list)),
        (Method::POST, "/namespaces", post(namespaces::create)),
        (Method::GET, NAMESPACE, get(namespaces::load)),
        (Method::HEAD, NAMESPACE, head(namespaces::exists)),
        (Method::DELETE, NAMESPACE, delete(namespaces::remove)),
        (Method::POST, "/namespaces/{namespace}/properties", post(namespaces::update)),
        (Method::POST, "/namespaces/{namespace}/register", post(tables::register)),
        (Method::GET, TABLES, get(tables::list)),
        (Method::POST, TABLES, post(tables::create)),
        (Method::GET, TABLE, get(tables::load)),
        (Method::HEAD, TABLE, head(tables::exists)),
        (Method::POST, TABLE, post(tables::commit)),
        (Method::DELETE, TABLE, delete(tables::remove)),
        (Method::POST, "/namespaces/{namespace}/tables/{table}/metrics", post(tables::discard_report)),
        (Method::POST, "/tables/rename", post(tables::rename)),
        (Method::POST, "/transactions/commit", post(tables::commit_transaction)),
    ];
    if vends {
        endpoints.push((
            Method::GET,
            "/namespaces/{namespace}/tables/{table}/credentials",
            get(tables::credentials),
        ));
    }
    endpoints
}

pub fn routes(
    catalog: Arc<RestCatalog>,
    authenticator: Authenticator,
    config: &CoordinatorConfig,
    vendor: Option<CredentialVendor>,
) -> Router {
    let endpoints = endpoints(vendor.is_some());
    let app = Arc::new(AppState {
        catalog,
        authenticator,
        vendor,
        metadata: EncodedMetadata::new(),
        request_bytes: config.limits.message_bytes,
        endpoints: endpoints
            .iter()
            .map(|(method, path, _)| format!("{method} /v1/{{prefix}}{path}"))
            .collect(),
    });
    let v1 = |path: &str| format!("{ROOT}/v1{path}");
    let listed =
        endpoints.into_iter().fold(Router::new(), |router, (_, path, route)| router.route(&v1(path), route));
    listed
        .route(&v1("/config"), get(configuration))
        // Some clients ask for views although they are not listed.
        .route(&v1("/namespaces/{namespace}/views"), get(namespaces::list_views))
        .route(&v1("/namespaces/{namespace}/views/{view}"), get(namespaces::load_view))
        .route(&format!("{ROOT}/{{*other}}"), any(unknown_route))
        .method_not_allowed_fallback(unknown_route)
        .route_layer(from_fn_with_state(app.clone(), request::sign_in))
        .route(&v1("/oauth/tokens"), post(oauth::token))
        .route_layer(from_fn_with_state(
            OriginPolicy::of(config.http_listen, config.http_sql),
            check_origin::<ApiError>,
        ))
        .with_state(app)
}

async fn configuration(State(app): App) -> Response {
    json_response(&json!({
        "defaults": {},
        "overrides": {},
        "endpoints": app.endpoints,
        // Results are kept for at least a day.
        "idempotency-key-lifetime": "PT12H",
    }))
}

async fn unknown_route(method: Method, uri: Uri) -> ApiResult {
    let error = Error::not_supported(format!("the route {method} {}", uri.path()))
        .hint("views, remote signing and scan planning are not available");
    Err(ApiError::new(StatusCode::NOT_ACCEPTABLE, "UnsupportedOperationException", error))
}
