//! Converts [`stevedore_types::Error`] to a gRPC status and back. The status details carry the whole error, so nothing is lost
//! when it passes through several processes.
//!
//! Also has the cluster token that calls present ([`BearerToken`]), gRPC ports and channels with optional TLS ([`port`],
//! [`dial()`]), and the display of a statement's [`progress`].

pub mod connection_lease;
mod dial;
mod file_note;
pub mod port;
pub mod progress;
pub mod query_notes;
mod token;

pub use dial::{Dialer, dial};
pub use file_note::file_note;
use prost::Message;
use stevedore_proto::v1::{self, ErrorInfo, RpcDetail, RpcStatus};
use stevedore_types::diagnostic::{Diagnostic, Note, Remedies};
use stevedore_types::{Error, ErrorKind};
pub use token::{BearerToken, bearer_token, shows_token};
use tonic::{Code, Status};

/// The type URL of the `Any` in the status details.
const DETAIL_TYPE: &str = "type.googleapis.com/stevedore.v1.ErrorInfo";

const DIAGNOSTIC_TYPE: &str = "type.googleapis.com/stevedore.v1.Diagnostic";

/// Each detail of this type is one of [`Remedies::encode`].
const REMEDY_TYPE: &str = "type.googleapis.com/google.protobuf.StringValue";

pub fn diagnostic_message(diagnostic: &Diagnostic) -> v1::Diagnostic {
    let Diagnostic { code, file, line, column, value, option, .. } = diagnostic.clone();
    v1::Diagnostic { code: code.as_str().to_owned(), file, line, column, value, option }
}

pub fn diagnostic_of(message: &v1::Diagnostic) -> Diagnostic {
    let v1::Diagnostic { code, file, line, column, value, option } = message.clone();
    Diagnostic { code: code.into(), file, line, column, value, option, ..Diagnostic::default() }
}

pub fn note_message(note: &Note) -> v1::Note {
    v1::Note { diagnostic: Some(diagnostic_message(&note.diagnostic)), text: note.text.clone() }
}

pub fn note_of(message: &v1::Note) -> Note {
    Note::new(message.diagnostic.as_ref().map(diagnostic_of).unwrap_or_default(), &message.text)
}

/// The message that accompanies [`error_info`]. It is empty if the error has no diagnostic.
pub fn error_diagnostic(error: &Error) -> v1::Diagnostic {
    error.diagnostic().map(diagnostic_message).unwrap_or_default()
}

/// Combines the two messages of an error.
pub fn diagnosed_error_of(info: &ErrorInfo, diagnostic: Option<&v1::Diagnostic>) -> Error {
    match diagnostic.filter(|diagnostic| !diagnostic.code.is_empty()) {
        None => error_of(info),
        Some(diagnostic) => error_of(info).diagnosed(diagnostic_of(diagnostic)),
    }
}

/// Converts an error to its protobuf message.
pub fn error_info(error: &Error) -> ErrorInfo {
    let position = error.position();
    ErrorInfo {
        kind: error.kind().as_str().to_owned(),
        message: error.message_with_context(),
        hint: error.hint_text().unwrap_or_default().to_owned(),
        line: position.map_or(0, |p| p.line),
        column: position.map_or(0, |p| p.column),
        retryable: error.is_retryable(),
        subject: error.subject().unwrap_or_default().to_owned(),
    }
}

/// Converts a protobuf message to an error.
pub fn error_of(info: &ErrorInfo) -> Error {
    let mut error =
        Error::new(ErrorKind::from_wire(&info.kind), info.message.clone()).retryable(info.retryable);
    if !info.hint.is_empty() {
        error = error.hint(info.hint.clone());
    }
    if !info.subject.is_empty() {
        error = error.about(info.subject.clone());
    }
    if info.line > 0 {
        error = error.at(info.line, info.column);
    }
    error
}

/// Converts an error to a gRPC status. Third-party clients read only the message, so it includes the position and the hint.
pub fn status_of(error: Error) -> Status {
    let code = match error.kind() {
        ErrorKind::InvalidInput | ErrorKind::BadData => Code::InvalidArgument,
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::AlreadyExists => Code::AlreadyExists,
        ErrorKind::Conflict => Code::Aborted,
        ErrorKind::Unauthenticated => Code::Unauthenticated,
        ErrorKind::PermissionDenied => Code::PermissionDenied,
        ErrorKind::Unsupported => Code::Unimplemented,
        ErrorKind::Storage | ErrorKind::Unavailable => Code::Unavailable,
        ErrorKind::ResourceExhausted => Code::ResourceExhausted,
        ErrorKind::Cancelled => Code::Cancelled,
        ErrorKind::OutcomeUnknown => Code::Unknown,
        ErrorKind::Internal => Code::Internal,
    };
    let text = error.to_string();
    let detail = RpcDetail { type_url: DETAIL_TYPE.to_owned(), value: error_info(&error).encode_to_vec() };
    let diagnostic =
        RpcDetail { type_url: DIAGNOSTIC_TYPE.to_owned(), value: error_diagnostic(&error).encode_to_vec() };
    let mut details = vec![detail, diagnostic];
    for remedy in error.remedies().encode() {
        details.push(RpcDetail { type_url: REMEDY_TYPE.to_owned(), value: remedy.encode_to_vec() });
    }
    let details = RpcStatus { code: code as i32, message: text.clone(), details };
    Status::with_details(code, text, details.encode_to_vec().into())
}

/// The error in the status details, if one of our processes put it there.
fn error_in_details(status: &Status) -> Option<Error> {
    let details = RpcStatus::decode(status.details()).ok()?.details;
    let detail = |url: &str| Some(details.iter().find(|detail| detail.type_url == url)?.value.as_slice());
    let diagnostic = detail(DIAGNOSTIC_TYPE).and_then(|bytes| v1::Diagnostic::decode(bytes).ok());
    let error = diagnosed_error_of(&ErrorInfo::decode(detail(DETAIL_TYPE)?).ok()?, diagnostic.as_ref());
    let remedies = details.iter().filter(|detail| detail.type_url == REMEDY_TYPE);
    let remedies: Vec<String> = remedies.flat_map(|detail| String::decode(detail.value.as_slice())).collect();
    Some(error.with_remedies(&Remedies::decode(&remedies)))
}

/// Whether the connection broke before the call got a response. tonic's status code for that depends on when it broke.
pub fn is_broken(status: &Status) -> bool {
    status.details().is_empty()
        && match status.code() {
            Code::Unknown | Code::Cancelled => true,
            Code::Internal => std::error::Error::source(status).is_some(),
            _ => false,
        }
}

/// Returns the error in a status from one of our processes. Any other status is converted by its code. A broken connection is
/// an unknown outcome.
pub fn error_of_status(status: &Status) -> Error {
    if let Some(error) = error_in_details(status) {
        return error;
    }
    let kind = match status.code() {
        _ if is_broken(status) => ErrorKind::OutcomeUnknown,
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => ErrorKind::InvalidInput,
        Code::NotFound => ErrorKind::NotFound,
        Code::AlreadyExists => ErrorKind::AlreadyExists,
        Code::Aborted => ErrorKind::Conflict,
        Code::Unauthenticated => ErrorKind::Unauthenticated,
        Code::PermissionDenied => ErrorKind::PermissionDenied,
        Code::Unimplemented => ErrorKind::Unsupported,
        Code::Unavailable | Code::DeadlineExceeded => ErrorKind::Unavailable,
        Code::ResourceExhausted => ErrorKind::ResourceExhausted,
        Code::Cancelled => ErrorKind::Cancelled,
        Code::Unknown => ErrorKind::OutcomeUnknown,
        _ => ErrorKind::Internal,
    };
    Error::new(kind, status.message())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::expect_used)]
    use super::*;

    #[test]
    fn an_error_survives_the_way_through_a_status() {
        let error = Error::not_found("table 't' does not exist")
            .context("binding COPY INTO t")
            .at(1, 11)
            .hint("SHOW TABLES lists them");
        let back = error_of_status(&status_of(error.clone()));
        assert_eq!(back.to_string(), error.to_string());
        assert_eq!(back.kind(), error.kind());
    }

    #[test]
    fn a_broken_connection_is_an_unknown_outcome_whatever_its_code() {
        let mut reset = Status::internal("h2 protocol error");
        reset.set_source(std::sync::Arc::new(std::io::Error::other("stream reset")));
        for status in [Status::cancelled("operation was canceled"), Status::unknown("transport error"), reset]
        {
            assert_eq!(error_of_status(&status).kind(), ErrorKind::OutcomeUnknown, "{status}");
        }
        let killed = status_of(Error::cancelled("killed"));
        assert!(!is_broken(&killed));
        assert_eq!(error_of_status(&killed).kind(), ErrorKind::Cancelled);
        assert_eq!(error_of_status(&Status::internal("no message of ours")).kind(), ErrorKind::Internal);
    }

    #[test]
    fn the_details_are_a_google_rpc_status_of_the_same_code() {
        // Go and C++ clients reject details whose code differs from that of the status.
        let status = status_of(Error::not_found("table 't' does not exist"));
        let details = RpcStatus::decode(status.details()).expect("google.rpc.Status");
        assert_eq!((details.code, details.message.as_str()), (Code::NotFound as i32, status.message()));
    }
}
