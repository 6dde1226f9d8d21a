//! Turns store failures into user-facing errors. Each message names the file, the bucket and the endpoint, suggests a remedy,
//! and contains no secret.

use stevedore_types::error::{Error, Result};

use super::egress::{ConnectFailed, EgressRefused, StillBusy, find_source, root_cause};
use super::object::listing::CutOff;

/// Distinguishes a missing bucket or container from a missing file, which has the same error kind.
pub const MISSING_BUCKET_HINT: &str = "check the name in the URL, and ENDPOINT_URL of the connection";

/// Describes a store in messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreLabel {
    /// For example, `bucket 'b' at 'http://minio:9000'`.
    pub(crate) place: String,
    /// The names of the connection options that hold credentials.
    pub(crate) keys: &'static str,
}

impl StoreLabel {
    pub(crate) fn keys_hint(&self) -> String {
        if self.keys.is_empty() {
            return "check the permissions of the store".to_owned();
        }
        format!("check {} and the permissions of the connection", self.keys)
    }

    /// Translates an `object_store` error. `path` is empty if the operation was on the whole store.
    pub(crate) fn explain(&self, error: object_store::Error, path: &str) -> Error {
        use object_store::Error as E;
        let place = &self.place;
        let of_file = || if path.is_empty() { String::new() } else { format!(" for '{path}'") };
        if let Some(Explained(known)) = find_source::<Explained>(&error) {
            return known.clone();
        }
        if let Some(refused) = find_source::<EgressRefused>(&error) {
            return Error::from(refused.clone()).context(format!("reaching {place}"));
        }
        if find_source::<ConnectFailed>(&error).is_some() {
            return Error::unavailable(format!("cannot connect to {place}: {}", root_cause(&error))).hint(
                if self.keys.contains("ACCESS_KEY_SECRET") {
                    "check ENDPOINT_URL of the connection and the network; if the bucket has its own domain, \
                     set CUSTOM_DOMAIN"
                } else {
                    "check ENDPOINT_URL of the connection (for S3, REGION too) and the network"
                },
            );
        }
        if let Some(busy) = find_source::<StillBusy>(&error) {
            return Error::unavailable(format!("{place} {busy}{}", of_file()))
                .hint("run the statement again later");
        }
        if find_source::<CutOff>(&error).is_some() {
            return Error::storage(format!(
                "{place} returned a truncated listing without a continuation token"
            ))
            .hint(
                "the store uses a listing API older than S3's ListObjectsV2; use FILES = ('…') to name \
                     files without listing them",
            );
        }
        let cause = root_cause(&error);
        let (status, code) = (status_of(&error), code_of(&cause));
        if matches!(code, "NoSuchBucket" | "ContainerNotFound") {
            return Error::not_found(format!("{place} does not exist")).hint(MISSING_BUCKET_HINT);
        }
        if matches!(code, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") {
            return Error::not_supported(format!("reading '{path}', which is archived in {place}"))
                .hint("restore it to a readable storage class, or exclude it with PATTERN");
        }
        let credentials = |reason: &str| {
            let what = if path.is_empty() { String::new() } else { format!(" to '{path}'") };
            Error::denied(format!("access{what} was denied by {place}{reason}")).hint(self.keys_hint())
        };
        match &error {
            E::NotFound { .. } if path.is_empty() => Error::not_found(format!("{place} does not exist")),
            E::NotFound { .. } => Error::not_found(format!("file '{path}' does not exist in {place}")),
            E::PermissionDenied { .. } | E::Unauthenticated { .. } => credentials(reason_of(&cause)),
            // Listing and deletion failures have no specific error variant.
            _ if matches!(status, Some(401 | 403)) || code == "AccessDenied" => {
                credentials(reason_of(&cause))
            }
            _ if status == Some(404) && path.is_empty() => {
                Error::not_found(format!("{place} does not exist"))
            }
            E::Precondition { .. } | E::NotModified { .. } => changed(path),
            E::AlreadyExists { .. } => {
                Error::already_exists(format!("file '{path}' already exists in {place}"))
            }
            E::InvalidPath { source } => Error::not_supported(format!("a file name in {place}: {source}"))
                .hint("rename the file, or choose a prefix that excludes it"),
            // The library itself rejects a range that is short or too long. It means that the file has shrunk.
            _ if status == Some(416)
                || cause.starts_with("Requested ")
                || cause.starts_with("Wanted range") =>
            {
                changed(path)
            }
            _ if cause.contains("incorrectly configured region")
                || matches!(code, "PermanentRedirect" | "AuthorizationHeaderMalformed") =>
            {
                Error::invalid(format!("{place} is in another region")).hint("set REGION of the connection")
            }
            _ => Error::storage(format!("{place} failed{}: {}", of_file(), without_markup(&cause)))
                .retryable(true),
        }
    }

    /// Applies [`StoreLabel::explain`] to the error of a result.
    pub(crate) fn ok<T>(&self, result: object_store::Result<T>, path: &str) -> Result<T> {
        result.map_err(|e| self.explain(e, path))
    }
}

/// Carries one of our errors through `object_store`.
#[derive(Debug)]
pub(crate) struct Explained(pub(crate) Error);

impl std::fmt::Display for Explained {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Explained {}

impl Explained {
    pub(crate) fn wrap(error: Error) -> object_store::Error {
        object_store::Error::Generic { store: "credentials", source: Box::new(Self(error)) }
    }
}

/// Returns the HTTP status of a failed request. The library's error type is private, so this parses the start of its message,
/// which does not depend on file names.
pub(crate) fn status_of(error: &object_store::Error) -> Option<u16> {
    let cause = root_cause(error);
    let status = cause.strip_prefix("Server returned non-2xx status code: ")?;
    status.get(..3)?.parse().ok()
}

/// Extracts the store's error code from the XML body, or from the end of the library's message for a failed deletion.
fn code_of(cause: &str) -> &str {
    let of_deletion = || cause.strip_suffix(')')?.rsplit_once(" (code: ").map(|(_, code)| code);
    xml_text(cause, "Code").or_else(of_deletion).unwrap_or_default()
}

/// The error for a file that has changed since it was listed.
pub(crate) fn changed(path: &str) -> Error {
    Error::conflict(format!("file '{path}' changed while it was read"))
        .hint("load files only once they are complete, or give changed files new names")
}

/// Strips the XML from a server's response, keeping its error code, and truncates the rest.
fn without_markup(text: &str) -> String {
    let code = xml_text(text, "Code");
    let plain = text.split('<').next().unwrap_or(text).trim_end_matches([' ', ':']);
    let plain: String = plain.chars().take(300).collect();
    match code {
        Some(code) => format!("{plain} ({code})"),
        None => plain,
    }
}

/// Returns the raw text of the first element called `name`.
pub(crate) fn xml_text<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>")).map(|(text, _)| text)
}

fn reason_of(text: &str) -> &'static str {
    if text.contains("SignatureDoesNotMatch") {
        " (the signature does not match: wrong secret key)"
    } else if text.contains("InvalidAccessKeyId") {
        " (unknown access key)"
    } else if text.contains("ExpiredToken") || text.contains("token has expired") {
        " (the session token has expired)"
    } else if text.contains("AuthenticationFailed") {
        " (the account or its key is wrong)"
    } else if text.contains("RequestTimeTooSkewed") {
        " (this machine's clock is wrong)"
    } else {
        ""
    }
}
