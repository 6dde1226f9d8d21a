//! Turns store failures into user-facing errors. Each message names the file, the bucket and the endpoint, suggests a remedy,
//! and contains no secret.

use stevedore_types::diagnostic::setting::Setting;
use stevedore_types::diagnostic::{Code, Diagnostic, Remedy};
use stevedore_types::error::{Error, Result};
use stevedore_types::remedy;

use super::egress::{ConnectFailed, EgressRefused, StillBusy, connection_hint};
use super::listing_response::CutOff;
use super::response_document::MissingDocument;
use super::service::{Class, Service, ServiceError};
use crate::error_chain::{find_source, root_cause};
use crate::xml::xml_text;

/// Distinguishes a missing bucket or container from a missing file, which has the same error kind.
pub(crate) const MISSING_BUCKET_HINT: &str = "check the name in the URL, and ENDPOINT_URL of the connection";

/// The [`StoreLabel::keys`] of anonymous access to S3.
pub(crate) const NO_S3_KEYS: &str = "ACCESS_KEY_ID and SECRET_ACCESS_KEY";

pub(crate) const NO_SUCH_UPLOAD: &str = "NoSuchUpload";

/// Describes a store in messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreLabel {
    /// For example, `bucket 'b' at 'http://minio:9000'`.
    pub(crate) place: String,
    /// The names of the connection options that hold credentials.
    pub(crate) keys: &'static str,
    /// The bucket or container, if the store has them.
    pub(crate) bucket: Option<String>,
}

impl StoreLabel {
    pub(crate) fn keys_hint(&self) -> String {
        if self.keys.is_empty() {
            return "check the permissions of the store".to_owned();
        }
        if self.keys == NO_S3_KEYS {
            return format!("the request was anonymous: use a connection with {NO_S3_KEYS}");
        }
        format!("check {} and the permissions of the connection", self.keys)
    }

    /// Translates an `object_store` error. `path` is empty if the operation was on the whole store.
    pub(crate) fn explain(&self, error: object_store::Error, path: &str) -> Error {
        self.describe(&error, path)
    }

    /// Like [`StoreLabel::explain`], for a caller that keeps the error.
    pub(crate) fn describe(&self, error: &object_store::Error, path: &str) -> Error {
        let error = self.translate(error, path);
        match &self.bucket {
            Some(bucket) if error.is_retryable() => {
                error.diagnosed(Diagnostic::from(Code::STORE_FAILURE).with_value(bucket))
            }
            _ => error,
        }
    }

    fn translate(&self, error: &object_store::Error, path: &str) -> Error {
        use object_store::Error as E;
        let place = &self.place;
        let of_file = || if path.is_empty() { String::new() } else { format!(" for '{path}'") };
        if let Some(known) = known_failure(error, place) {
            return known;
        }
        let cause = root_cause(error);
        if find_source::<ConnectFailed>(error).is_some() {
            let usual = if self.keys.contains("ACCESS_KEY_SECRET") {
                "check ENDPOINT_URL of the connection and the network; if the bucket has its own domain, \
                 set CUSTOM_DOMAIN"
            } else {
                "check ENDPOINT_URL of the connection (for S3, REGION too) and the network"
            };
            return Error::unavailable(format!("cannot connect to {place}: {cause}"))
                .hint(connection_hint(&cause).unwrap_or_else(|| usual.to_owned()));
        }
        if let Some(busy) = find_source::<StillBusy>(error) {
            return Error::unavailable(format!("{place} {busy}{}", of_file()))
                .hint("run the statement again later");
        }
        if let Some(missing) = find_source::<MissingDocument>(error) {
            return Error::storage(format!("{place} {missing}"))
                .retryable(true)
                .hint("run the statement again; if it keeps failing, check ENDPOINT_URL of the connection and any proxy");
        }
        if find_source::<CutOff>(error).is_some() {
            return Error::storage(format!(
                "{place} returned a truncated listing without a continuation token"
            ))
            .hint(
                "the store uses a listing API older than S3's ListObjectsV2; use FILES = ('…') to name \
                     files without listing them",
            );
        }
        let response = response_of(Service::General, error);
        let (status, class) = response.as_ref().map(|response| (response.status, response.class)).unzip();
        let code = xml_text(&cause, "Code").unwrap_or_default();
        let failed = || {
            let reason = response.as_ref().map_or_else(|| without_markup(&cause), ServiceError::summary);
            Error::storage(format!("{place} failed{}: {reason}", of_file())).retryable(true)
        };
        if class.is_some_and(Class::is_transient) {
            return failed();
        }
        if matches!(code, "NoSuchBucket" | "ContainerNotFound") {
            return Error::not_found(format!("{place} does not exist"))
                .diagnosed(Code::MISSING_BUCKET)
                .hint(MISSING_BUCKET_HINT);
        }
        // The store has completed the upload and its response was lost, or it has aborted it. A HEAD cannot tell which, because
        // an older object may have the name.
        if code == NO_SUCH_UPLOAD {
            return Error::storage(format!("{place} no longer has the upload{}", of_file())).retryable(true);
        }
        if matches!(code, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") {
            let pattern = Remedy::from_phrase("PATTERN".to_owned(), Setting::new("EXCLUDE", "GLOB"));
            return Error::not_supported(format!("reading '{path}', which is archived in {place}"))
                .suggest(remedy!("restore it to a readable storage class, or exclude it with {}", pattern));
        }
        if let Some((reason, hint)) = setting_at_fault(status, code, &cause) {
            return Error::denied(format!("{place} rejected the request{}: {reason}", of_file())).hint(hint);
        }
        let credentials = |reason: &str| {
            let what = if path.is_empty() { String::new() } else { format!(" to '{path}'") };
            let quoted = response.as_ref().map(|response| response.after(": ")).unwrap_or_default();
            Error::denied(format!("access{what} was denied by {place}{reason}{quoted}"))
                .hint(self.keys_hint())
        };
        match error {
            E::NotFound { .. } if path.is_empty() => {
                Error::not_found(format!("{place} does not exist")).diagnosed(Code::MISSING_BUCKET)
            }
            E::NotFound { .. } => Error::not_found(format!("file '{path}' does not exist in {place}"))
                .diagnosed(Code::MISSING_FILE),
            E::PermissionDenied { .. } | E::Unauthenticated { .. } => credentials(&reason_of(&cause)),
            // Listing and deletion failures have no specific error variant.
            _ if class.is_some_and(Class::is_denial) => {
                // Amazon S3 reports an expired token with 400. The next attempt may have a renewed one.
                credentials(&reason_of(&cause))
                    .retryable(class == Some(Class::Expired) && status == Some(400))
            }
            _ if status == Some(404) && path.is_empty() => {
                Error::not_found(format!("{place} does not exist")).diagnosed(Code::MISSING_BUCKET)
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
                Error::invalid(format!("{place} is in another region"))
                    .hint("set REGION of the connection, or AWS_REGION if there is none")
            }
            _ => failed(),
        }
    }

    /// Like [`StoreLabel::explain`], for a listing. Keys that may read files often lack the permission for it.
    pub(crate) fn explain_listing(&self, error: object_store::Error) -> Error {
        let error = self.explain(error, "");
        let keys_hint = self.keys_hint();
        if error.hint_text() != Some(&keys_hint) {
            return error;
        }
        error.hint(format!(
            "{keys_hint}; listing needs a permission of its own, such as s3:ListBucket; without it, give the full path of one \
             existing file"
        ))
    }

    /// Applies [`StoreLabel::explain`] to the error of a result.
    pub(crate) fn ok<T>(&self, result: object_store::Result<T>, path: &str) -> Result<T> {
        result.map_err(|e| self.explain(e, path))
    }
}

/// Returns an error that was raised by our own code while reaching `place`.
pub(crate) fn known_failure(error: &object_store::Error, place: &str) -> Option<Error> {
    let reaching = |error: Error| error.context(format!("reaching {place}"));
    match error {
        object_store::Error::Generic { source, .. } if source.is::<Error>() => source.downcast_ref().cloned(),
        _ if let Some(refused) = find_source::<EgressRefused>(error) => {
            Some(reaching(refused.clone().into()))
        }
        _ => find_source::<Error>(error).cloned().map(reaching),
    }
}

/// Recognizes responses that blame encryption, a checksum or the proxy. Returns the reason and the remedy.
fn setting_at_fault(status: Option<u16>, code: &str, cause: &str) -> Option<(String, String)> {
    let permission = missing_permission(cause).filter(|permission| permission.starts_with("kms:"));
    let kms_hint = "check SSE_KMS_KEY_ID or the bucket's default key, and allow kms:GenerateDataKey and kms:Decrypt \
                    in its key policy";
    let (reason, hint) = if status == Some(407) {
        return Some(("the proxy requires authentication".to_owned(), connection_hint(cause)?));
    } else if !matches!(status, Some(400 | 403)) {
        return None;
    } else if let Some(permission) = permission {
        (format!("missing permission {permission}"), kms_hint)
    } else if code.starts_with("KMS.") {
        (format!("the KMS key cannot be used ({code})"), kms_hint)
    } else if ["Server Side Encryption", "encryption parameters"].iter().any(|text| cause.contains(text)) {
        let message = xml_text(cause, "Message").unwrap_or(code).trim_end_matches('.');
        (
            format!("{message:.200}"),
            "MASTER_KEY must be the file's customer key (SSE-C), and needs an HTTPS endpoint",
        )
    } else if status == Some(400) && cause.contains("Object Lock") {
        ("Object Lock requires a checksum".to_owned(), "set CHECKSUM_ALGORITHM = 'sha256'")
    } else {
        return None;
    };
    Some((reason, hint.to_owned()))
}

/// The permission that a response of AWS or Google Cloud names.
pub(crate) fn missing_permission(cause: &str) -> Option<&str> {
    let (_, rest) =
        ["not authorized to perform: ", "does not have "].iter().find_map(|text| cause.split_once(text))?;
    let word = rest.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, ':' | '.')).next()?;
    Some(word.trim_end_matches('.')).filter(|word| word.contains([':', '.']))
}

const STATUS_PREFIX: &str = "Server returned non-2xx status code: ";

/// Builds the error that the library returns for such a response.
pub(crate) fn status_error(status: http::StatusCode, body: &str) -> object_store::Error {
    object_store::Error::Generic { store: "http", source: format!("{STATUS_PREFIX}{status}: {body}").into() }
}

/// Returns the response to a failed request. The library's error type is private, so this parses the start of its message,
/// which does not depend on file names.
pub(crate) fn response_of(service: Service, error: &object_store::Error) -> Option<ServiceError> {
    let cause = root_cause(error);
    let (status, body) = cause.strip_prefix(STATUS_PREFIX)?.split_once(": ")?;
    Some(ServiceError::of_body(service, status.get(..3)?.parse().ok()?, body))
}

pub(crate) fn status_of(error: &object_store::Error) -> Option<u16> {
    response_of(Service::General, error).map(|response| response.status)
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

fn reason_of(text: &str) -> String {
    const REASONS: [(&str, &str); 10] = [
        ("SignatureDoesNotMatch", "the signature does not match: wrong secret key"),
        ("InvalidAccessKeyId", "unknown access key"),
        ("ExpiredToken", "the session token has expired"),
        ("token has expired", "the session token has expired"),
        ("Signed expiry time", "the SAS token has expired"),
        ("Signature not valid in the specified time frame", "the SAS token has expired or is not valid yet"),
        ("AuthenticationFailed", "the account or its key is wrong"),
        (
            "AuthorizationPermissionMismatch",
            "missing permission: reading needs Storage Blob Data Reader, writing Contributor",
        ),
        ("AuthorizationFailure", "invalid SAS token, or the account's firewall blocks this address"),
        ("RequestTimeTooSkewed", "this machine's clock is wrong"),
    ];
    let known =
        REASONS.iter().find(|(sign, _)| text.contains(sign)).map(|(_, reason)| format!(" ({reason})"));
    known.or_else(|| Some(format!(" (missing permission {})", missing_permission(text)?))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ErrorKind;

    use super::*;

    #[test]
    fn a_denial_names_its_cause_or_permission() {
        let label = StoreLabel { bucket: None, place: "bucket 'b'".into(), keys: "" };
        for (status, code, message, expected) in [
            (
                403,
                "AccessDenied",
                "User: u is not authorized to perform: s3:PutObject on resource",
                "permission s3:PutObject)",
            ),
            (
                403,
                "AccessDenied",
                "User: u is not authorized to perform: kms:Decrypt on resource",
                "key policy",
            ),
            (
                403,
                "AccessDenied",
                "u does not have storage.objects.list access to the bucket.",
                "storage.objects.list)",
            ),
            (403, "AuthorizationPermissionMismatch", "", "Storage Blob Data Reader"),
            (400, "KMS.DisabledException", "", "(KMS.DisabledException); check SSE_KMS_KEY_ID"),
            (
                400,
                "InvalidRequest",
                "The object was stored using a form of Server Side Encryption.",
                "MASTER_KEY",
            ),
            (
                400,
                "InvalidRequest",
                "Content-MD5 is required with Object Lock parameters",
                "CHECKSUM_ALGORITHM",
            ),
        ] {
            let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
            let error =
                label.explain(status_error(http::StatusCode::from_u16(status).unwrap(), &body), "a.csv");
            assert!(
                error.kind() == ErrorKind::PermissionDenied && error.to_string().contains(expected),
                "{error}"
            );
        }
    }
}
