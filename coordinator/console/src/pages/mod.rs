//! The pages. GET only reads; a change is a form that is posted, and that redirects to its outcome.

mod cluster;
mod connect;
mod files;
mod fixes;
mod keyed_tables;
mod load;
mod loads;
mod overview;
mod pipe_files;
mod pipeline;
mod pipes;
mod preview;
mod problems;
mod revert;
pub(crate) mod sign_in;
mod sql;
mod stages;
mod streams;
mod table_list;
mod tables;
mod tasks;
mod verify;

use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use http::{HeaderMap, StatusCode, Uri};
use maud::html;
use stevedore_api::web::header;

use crate::Routes;
use crate::failure::Failure;
use crate::html::layout::{Document, Page};
use crate::html::url::{Url, url};
use crate::html::widgets::error_message;
use crate::user::User;

type PageResult = Result<Document, Failure>;
type ActionResult = Result<Redirect, Failure>;

const REFRESH_SECONDS: u32 = 3;
const PAGE_SIZE: Option<usize> = Some(50);

pub(crate) fn routes() -> Routes {
    Routes::new()
        .route("/", get(overview::show))
        .route("/problems", get(problems::list))
        .route("/problems/fixes", get(fixes::page).post(fixes::apply))
        .route("/problems/acknowledge", post(problems::acknowledge))
        .route("/pipeline", get(pipeline::show))
        .route("/files", get(files::search))
        .route("/loads", get(loads::list))
        .route("/loads/{id}", get(load::show))
        .route("/loads/{id}/cancel", post(load::cancel))
        .route("/loads/{id}/fix", post(load::fix))
        .route("/loads/{id}/retry", post(load::retry))
        .route("/stages", get(stages::list).post(stages::create))
        .route("/stages/{stage}", get(stages::browse))
        .route("/stages/{stage}/preview", get(preview::show))
        .route("/stages/{stage}/load", get(preview::show_proposal).post(sql::run_load))
        .route("/tables", get(table_list::show))
        .route("/tables/{database}/{table}", get(tables::show))
        .route("/tables/{database}/{table}/revert", get(revert::dry_run).post(revert::run))
        .route("/tables/{database}/{table}/verify", post(verify::run))
        .route("/keyed-tables", get(keyed_tables::list))
        .route("/pipes", get(pipes::list))
        .route("/pipes/{name}", get(pipes::show))
        .route("/pipes/{name}/{action}", post(pipes::control))
        .route("/tasks", get(tasks::list))
        .route("/tasks/{name}", get(tasks::show))
        .route("/tasks/{name}/{action}", post(tasks::control))
        .route("/streams", get(streams::list))
        .route("/streams/{database}/{name}", get(streams::show))
        .route("/cluster", get(cluster::show))
        .route("/sql", get(sql::show).post(sql::run))
        .route("/sign-out", post(sign_in::sign_out))
}

/// Serves every unknown path of the HTTP port without the guard, so it shows nothing of the request or the cluster.
pub(crate) async fn unknown_path(headers: HeaderMap) -> Response {
    if !header(&headers, "accept").is_some_and(|types| types.contains("text/html")) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let content = html! { p { "This page does not exist. " a href="/" { "Open the overview" } "." } };
    (StatusCode::NOT_FOUND, Page::new("Not Found").render_alone(content)).into_response()
}

/// The response to a failed request. `repeatable` is its address if it was a GET.
pub(crate) fn failure(
    Failure { status, error }: &Failure,
    user: Option<&User>,
    repeatable: Option<&Uri>,
) -> Response {
    let needs_sign_in = *status == StatusCode::UNAUTHORIZED && user.is_none();
    if needs_sign_in && let Some(uri) = repeatable {
        return url(&["sign-in"]).with("next", &Url::of(uri).to_string()).redirect().into_response();
    }
    let is_temporary = *status == StatusCode::SERVICE_UNAVAILABLE && repeatable.is_some();
    let page = Page::new(status.canonical_reason().unwrap_or("Error")).refresh(is_temporary.then_some(1));
    let content = html! {
        div #failure {
            @if needs_sign_in {
                div.message.bad { p { "Your session has ended. " a href="/sign-in" target="_blank" { "Sign in" } " and try again." } }
            } @else {
                (error_message(&error.into()))
            }
        }
        @if is_temporary { p.muted { "This page opens automatically when the cluster has recovered." } }
    };
    let page = match user {
        Some(user) => page.render(user, content),
        None => page.render_alone(content),
    };
    (*status, page).into_response()
}
