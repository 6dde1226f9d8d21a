//! The web console and its JSON API.
//!
//! A request passes the `guard`, which checks its origin and identifies its `user`. The `pages` render as HTML, and the `api` as
//! JSON, what the engine's reports and the `resources` return. The console stores nothing and decides no privilege: every change
//! is a statement, an upload or a cancellation that the engine runs as the user. Any coordinator can serve any request.

mod api;
mod assets;
mod failure;
mod guard;
mod html;
mod pages;
mod request;
mod resources;
mod rows;
mod script;
mod session_cookie;
mod user;

use std::sync::Arc;

use axum::Router;
use axum::middleware::from_fn_with_state;
use stevedore_api::web::Backend;

type Routes = Router<Arc<Backend>>;

/// The routes of the console, for a coordinator's HTTP port.
pub fn routes(backend: Backend) -> Router {
    let backend = Arc::new(backend);
    let (api, api_description) = api::routes();
    pages::routes()
        .merge(api)
        .route_layer(from_fn_with_state(backend.clone(), guard::authenticate))
        .merge(pages::sign_in::routes())
        .merge(api_description)
        .method_not_allowed_fallback(failure::wrong_method)
        .route_layer(from_fn_with_state(backend.clone(), guard::protect))
        .merge(assets::routes())
        .fallback(pages::unknown_path)
        .with_state(backend)
}
