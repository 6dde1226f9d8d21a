//! Interprets the responses of object stores, token services, queues and REST catalogs.
//!
//! Every client turns an error response into a [`ServiceError`] and acts on its [`Class`]. No other code decides which status
//! or error code is temporary. The service's own message is quoted without the [`Secrets`] of the request.

mod classify;
mod secrets;
#[cfg(test)]
mod tests;
mod token;

use std::fmt;
use std::time::Duration;

pub use classify::{Class, Service};
use http::{HeaderMap, StatusCode};
use quick_xml::escape::unescape;
pub use secrets::Secrets;
use serde_json::Value;
pub use token::AccessToken;

use crate::retry_after::retry_after;
use crate::xml::xml_text;

/// The most that is read of an error or a token.
pub const MAX_SMALL_BODY_BYTES: usize = 1 << 20;
const MAX_TEXT_CHARS: usize = 400;
const CODE_HEADERS: [&str; 3] = ["x-amzn-errortype", "x-amzn-query-error", "x-ms-error-code"];
const JSON_CODES: [&str; 9] = [
    "/__type",
    "/error/type",
    "/error/details/0/reason",
    "/error/errors/0/reason",
    "/error/status",
    "/error_code",
    "/Code",
    "/code",
    "/error",
];
const JSON_TEXTS: [&str; 5] = ["/error/message", "/message", "/Message", "/error_description", "/error"];

/// An error response. It is displayed as `<code>: <text>`, or as the one of them that it has.
#[derive(Debug, Clone)]
pub struct ServiceError {
    pub status: u16,
    pub class: Class,
    pub retry_after: Option<Duration>,
    /// May be empty.
    pub code: String,
    /// The service's description, on one line. May be empty.
    pub text: String,
}

impl ServiceError {
    pub fn new(
        service: Service,
        status: StatusCode,
        headers: &HeaderMap,
        body: &str,
        secrets: &Secrets,
    ) -> Self {
        let (in_body, text) = fields(service, body);
        let in_headers = CODE_HEADERS.iter().filter_map(|name| headers.get(*name)?.to_str().ok());
        let of_entra = words(&text).find(|word| word.starts_with("AADSTS"));
        let codes = of_entra.into_iter().chain(in_headers).chain(in_body.iter().map(String::as_str));
        let codes: Vec<String> = codes.filter_map(|code| bare_code(&secrets.mask(code))).collect();
        Self {
            status: status.as_u16(),
            class: classify::classify(service, status.as_u16(), &codes, &text),
            retry_after: retry_after(headers, chrono::Utc::now()),
            code: codes.into_iter().next().unwrap_or_default(),
            text: one_line(&secrets.mask(&text)),
        }
    }

    /// For a body that contains no secrets.
    pub(crate) fn of_body(service: Service, status: StatusCode, body: &str) -> Self {
        Self::new(service, status, &HeaderMap::new(), body, &Secrets::default())
    }

    /// The status, the code and the text.
    pub(crate) fn summary(&self) -> String {
        format!("status {}{}", self.status, self.after(", "))
    }

    /// The code and the text after a separator, or nothing if both are empty.
    pub fn after(&self, separator: &str) -> String {
        if self.code.is_empty() && self.text.is_empty() {
            String::new()
        } else {
            format!("{separator}{self}")
        }
    }
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.code, &self.text) {
            (code, text) if text.contains(code.as_str()) => f.write_str(text),
            (code, text) if text.is_empty() => f.write_str(code),
            (code, text) => write!(f, "{code}: {text}"),
        }
    }
}

/// The error codes and the description in a body. Nothing else is taken from it, since it may come from any server.
fn fields(service: Service, body: &str) -> (Vec<String>, String) {
    if let Ok(json) = serde_json::from_str::<Value>(body) {
        let field = |path: &&str| Some(json.pointer(path)?.as_str()?.to_owned());
        return (
            JSON_CODES.iter().filter_map(field).collect(),
            JSON_TEXTS.iter().find_map(field).unwrap_or_default(),
        );
    }
    if body.contains(['<', '{']) || matches!(service, Service::Catalog | Service::Queue) {
        let field = |name| xml_text(body, name).map(|raw| unescape(raw).unwrap_or(raw.into()).into_owned());
        return (field("Code").into_iter().collect(), field("Message").unwrap_or_default());
    }
    // The agent of EKS Pod Identity and Google's metadata server send plain text.
    (
        words(body).filter(|word| word.ends_with("Exception")).take(1).map(str::to_owned).collect(),
        body.to_owned(),
    )
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric())
}

/// AWS decorates its codes: `<namespace>#<code>`, `<code>:<url>` and `<code>;Sender`.
fn bare_code(code: &str) -> Option<String> {
    let code = code.split([':', ';']).next()?.rsplit('#').next()?;
    ((1..=80).contains(&code.len()) && code.chars().all(|c| c.is_ascii_graphic())).then(|| code.to_owned())
}

/// Omits Azure's request ids and times, so that a lasting failure keeps the same message.
fn one_line(text: &str) -> String {
    let end = ["RequestId:", "Trace ID:"].iter().find_map(|label| text.find(label)).unwrap_or(text.len());
    let text = text[..end].trim().trim_end_matches('.');
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_TEXT_CHARS).collect()
}
