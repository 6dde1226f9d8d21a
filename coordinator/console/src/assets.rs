//! The style sheet, scripts and icon, which are part of the binary.

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::StatusCode;

use crate::Routes;
use crate::request::Path;

macro_rules! embedded {
    ($($name:literal),+) => { &[$(($name, include_str!(concat!("../assets/", $name)))),+] };
}

const FILES: &[(&str, &str)] = embedded![
    "theme.css",
    "layout.css",
    "components.css",
    "graph.css",
    "logo.svg",
    "theme.js",
    "console.js",
    "page.js",
    "forms.js",
    "live.js",
    "upload.js"
];

/// A checksum of all files. It is part of their URLs, so that browsers can cache them indefinitely.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = crc32fast::Hasher::new();
    FILES.iter().for_each(|(_, text)| hasher.update(text.as_bytes()));
    format!("{:08x}", hasher.finalize())
});

pub(crate) fn url(name: &str) -> String {
    format!("/assets/{}/{name}", *VERSION)
}

pub(crate) fn routes() -> Routes {
    Routes::new().route("/assets/{version}/{name}", get(serve))
}

async fn serve(Path((version, name)): Path<(String, String)>) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    };
    // During an upgrade, the page may have come from a coordinator of another version.
    let caching = if version == *VERSION { "max-age=31536000, immutable" } else { "no-store" };
    (
        [("content-type", content_type), ("cache-control", caching), ("x-content-type-options", "nosniff")],
        *text,
    )
        .into_response()
}
