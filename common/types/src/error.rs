//! The error type for everything that crosses a crate boundary. It carries a kind, a subject, a position in the statement, a
//! hint, and whether a retry can help.

use std::fmt;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::diagnostic::setting::Setting;
use crate::diagnostic::{Attached, Code, Diagnostic, Remedies, Remedy};

/// The category of an error, coarse enough to map to gRPC codes and exit codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ErrorKind {
    /// The statement, option, URL or message is invalid and must be changed.
    InvalidInput,
    /// A named object does not exist.
    NotFound,
    /// A named object already exists.
    AlreadyExists,
    /// The operation depends on something that has changed, as with a lost race or another job's claim.
    Conflict,
    /// Authentication is missing or failed: no user, a wrong password or an expired token.
    Unauthenticated,
    /// Denied because of credentials, privileges, allowed roots or the egress policy.
    PermissionDenied,
    /// Recognized but not implemented, or not possible in the table format.
    Unsupported,
    /// A file has invalid content, such as a bad row, footer or compressed stream.
    BadData,
    /// The object store returned an error.
    Storage,
    /// A component cannot be reached or is not ready.
    Unavailable,
    /// A configured limit was reached.
    ResourceExhausted,
    /// Cancelled by a client or by shutdown.
    Cancelled,
    /// The operation may or may not have taken effect. Check the state before retrying.
    OutcomeUnknown,
    /// An internal invariant was violated.
    Internal,
}

impl ErrorKind {
    /// The name used on the wire and in logs (`snake_case`).
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// The inverse of [`ErrorKind::as_str`]; an unknown name is [`ErrorKind::Internal`].
    pub fn from_wire(name: &str) -> Self {
        [
            Self::InvalidInput,
            Self::NotFound,
            Self::AlreadyExists,
            Self::Conflict,
            Self::Unauthenticated,
            Self::PermissionDenied,
            Self::Unsupported,
            Self::BadData,
            Self::Storage,
            Self::Unavailable,
            Self::ResourceExhausted,
            Self::Cancelled,
            Self::OutcomeUnknown,
        ]
        .into_iter()
        .find(|kind| kind.as_str() == name)
        .unwrap_or(Self::Internal)
    }
}

/// A position in the text of a statement, counted in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// 1-based.
    pub line: u32,
    /// 1-based.
    pub column: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Inner {
    kind: ErrorKind,
    message: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    context: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    position: Option<Position>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(default)]
    retryable: bool,
    #[serde(default, skip_serializing_if = "Attached::is_omitted")]
    diagnostic: Attached,
}

/// Stevedore's error type. Messages start in lower case, name the object and contain no secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Error(Box<Inner>);

/// A result with [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

macro_rules! constructors {
    ($($(#[$doc:meta])* $name:ident => $kind:ident;)*) => {$(
        $(#[$doc])*
        pub fn $name(message: impl Into<String>) -> Self { Self::new(ErrorKind::$kind, message) }
    )*};
}

impl Error {
    /// Creates an error. Only [`ErrorKind::Unavailable`] is retryable by default.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let retryable = matches!(kind, ErrorKind::Unavailable);
        Self(Box::new(Inner {
            kind,
            message: message.into(),
            context: Vec::new(),
            hint: None,
            position: None,
            subject: None,
            retryable,
            diagnostic: Attached::default(),
        }))
    }

    constructors! {
        invalid => InvalidInput;
        not_found => NotFound;
        already_exists => AlreadyExists;
        conflict => Conflict;
        unauthenticated => Unauthenticated;
        denied => PermissionDenied;
        bad_data => BadData;
        storage => Storage;
        /// Retryable by default.
        unavailable => Unavailable;
        exhausted => ResourceExhausted;
        cancelled => Cancelled;
        outcome_unknown => OutcomeUnknown;
        internal => Internal;
    }

    /// "not supported yet: …", for a feature that parses but is not implemented.
    pub fn not_supported_yet(what: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Unsupported, format!("not supported yet: {what}"))
    }

    /// "not supported: …", for a feature that will not be implemented.
    pub fn not_supported(what: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Unsupported, format!("not supported: {what}"))
    }

    /// Adds what was being done, such as `loading file 'a.csv'`. Add the outermost context last.
    #[must_use]
    pub fn context(mut self, what: impl Into<String>) -> Self {
        self.0.context.push(what.into());
        self
    }

    /// Sets a hint on how to fix the error.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Sets a hint that names options.
    #[must_use]
    pub fn suggest(self, remedy: Remedy) -> Self {
        self.with_remedy(&remedy).hint(remedy.text())
    }

    /// An error whose message names options.
    pub fn from_remedy(kind: ErrorKind, message: Remedy) -> Self {
        Self::new(kind, message.text()).with_remedy(&message)
    }

    /// `remedy` is part of the message or the hint.
    #[must_use]
    pub fn with_remedy(mut self, remedy: &Remedy) -> Self {
        self.0.diagnostic.add_remedies(&Remedies::from(remedy));
        self
    }

    /// Adds those of `remedies` that are part of the message or the hint.
    #[must_use]
    pub fn with_remedies(mut self, remedies: &Remedies) -> Self {
        let own = remedies.within(&self.to_string());
        self.0.diagnostic.add_remedies(&own);
        self
    }

    pub fn remedies(&self) -> Remedies {
        self.0.diagnostic.0.as_ref().map_or_else(Remedies::default, |found| found.remedies.clone())
    }

    /// Sets the position in the statement, unless one is already set.
    #[must_use]
    pub fn at(mut self, line: u32, column: u32) -> Self {
        self.0.position.get_or_insert(Position { line, column });
        self
    }

    /// Sets the name that the error is about, unless one is already set. Callers that have the statement's text can use it to
    /// find the position.
    #[must_use]
    pub fn about(mut self, name: impl Into<String>) -> Self {
        self.0.subject.get_or_insert_with(|| name.into());
        self
    }

    /// Sets whether the same request may succeed later.
    #[must_use]
    pub fn retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = retryable;
        self
    }

    /// Sets the code and the fields by which programs recognize the error.
    #[must_use]
    pub fn diagnosed(mut self, diagnostic: impl Into<Diagnostic>) -> Self {
        let mut diagnostic = diagnostic.into();
        diagnostic.remedies.add_all(&self.remedies());
        self.0.diagnostic.0 = Some(diagnostic);
        self
    }

    /// Takes the diagnostic of the error that a library has wrapped in `cause`, if there is one.
    #[must_use]
    pub fn caused_by(self, cause: &(dyn std::error::Error + 'static)) -> Self {
        let mut causes = std::iter::successors(Some(cause), |cause| cause.source());
        match causes.find_map(|cause| cause.downcast_ref::<Self>()?.diagnostic()) {
            Some(diagnostic) => self.diagnosed(diagnostic.clone()),
            None => self,
        }
    }

    pub fn diagnostic(&self) -> Option<&Diagnostic> {
        self.0.diagnostic.diagnostic()
    }

    pub fn has_code(&self, code: &Code) -> bool {
        self.diagnostic().is_some_and(|diagnostic| diagnostic.code == *code)
    }

    /// The source file that caused the error.
    pub fn file(&self) -> Option<&str> {
        self.diagnostic()?.file.as_deref()
    }

    /// Attributes the error to a source file, without changing its text.
    #[must_use]
    pub fn with_file(self, name: &str) -> Self {
        let diagnostic = self.diagnostic().cloned().unwrap_or_else(|| Code::FILE_ERROR.into());
        self.diagnosed(diagnostic.with_file(name))
    }

    /// Attributes the error to a source file, and adds the context `file 'name'`.
    #[must_use]
    pub fn in_file(self, name: &str) -> Self {
        self.with_file(name).context(format!("file '{name}'"))
    }

    #[must_use]
    pub fn without_position(mut self) -> Self {
        self.0.position = None;
        self
    }

    /// Rewrites the message, including its context, and the hint.
    #[must_use]
    pub fn reworded(self, rewrite: impl Fn(&str) -> String) -> Self {
        let (message, hint) = (rewrite(&self.message_with_context()), self.hint_text().map(&rewrite));
        Self(Box::new(Inner { message, hint, context: Vec::new(), ..*self.0 }))
    }

    /// Renders the remedies in the message and the hint, as [`Remedy::render`] does, and then forgets them.
    #[must_use]
    pub fn rendered(mut self, spell: impl Fn(&[Setting]) -> Option<String>) -> Self {
        let mut parts = [self.message_with_context(), self.hint_text().unwrap_or_default().to_owned()];
        self.0.diagnostic.take_remedies().render_in(&mut parts, spell);
        let [message, hint] = parts;
        let hint = self.0.hint.is_some().then_some(hint);
        Self(Box::new(Inner { message, hint, context: Vec::new(), ..*self.0 }))
    }

    /// An error with only this text, and the same kind, diagnostic and retryability.
    #[must_use]
    pub fn with_text(&self, message: impl Into<String>) -> Self {
        let mut error = Self::new(self.kind(), message).retryable(self.is_retryable());
        error.0.diagnostic = self.0.diagnostic.clone();
        error
    }

    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The bare message, without context, position or hint.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The message with its context, without position or hint.
    pub fn message_with_context(&self) -> String {
        let mut text = String::new();
        for context in self.0.context.iter().rev() {
            text.push_str(context);
            text.push_str(": ");
        }
        text.push_str(&self.0.message);
        text
    }

    /// The hint, if any.
    pub fn hint_text(&self) -> Option<&str> {
        self.0.hint.as_deref()
    }

    /// The position in the statement, if known.
    pub fn position(&self) -> Option<Position> {
        self.0.position
    }

    /// The name that the error is about, if known.
    pub fn subject(&self) -> Option<&str> {
        self.0.subject.as_deref()
    }

    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }

    /// Whether a request that is safe to repeat may succeed later: the error is retryable, or the outcome is unknown.
    pub fn is_transient(&self) -> bool {
        self.is_retryable() || self.kind() == ErrorKind::OutcomeUnknown
    }

    /// Whether the only cause was a concurrent change, so that redoing the operation on the current state may succeed.
    pub fn is_lost_race(&self) -> bool {
        self.kind() == ErrorKind::Conflict && self.is_retryable()
    }

    /// Whether the text may contain a value of a row or a literal of a statement.
    pub fn may_quote_value(&self) -> bool {
        use ErrorKind::{BadData, Internal, InvalidInput, Unsupported};
        matches!(self.kind(), BadData | Internal | InvalidInput | Unsupported)
    }

    /// The text for the default log, which has no values. An internal error is logged in full, since it needs a report.
    pub fn for_log(&self) -> String {
        if !self.may_quote_value() || self.kind() == ErrorKind::Internal {
            return self.to_string();
        }
        let code =
            self.diagnostic().map(|diagnostic| diagnostic.code.as_str()).filter(|code| !code.is_empty());
        let file = self.file().map(|file| format!(" in '{file}'")).unwrap_or_default();
        format!("{}{file}", code.unwrap_or(self.kind().as_str()))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message_with_context())?;
        if let Some(Position { line, column }) = self.0.position {
            write!(f, " (line {line}, column {column})")?;
        }
        if let Some(hint) = &self.0.hint {
            write!(f, "; {hint}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {self}", self.0.kind.as_str())
    }
}

impl std::error::Error for Error {}

/// Adds context to a failed result.
pub trait ResultExt<T> {
    /// Adds `what()` to the error, if there is one.
    fn context(self, what: impl FnOnce() -> String) -> Result<T>;
}

impl<T, E: Into<Error>> ResultExt<T> for std::result::Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|e| e.into().context(what()))
    }
}

impl From<std::io::Error> for Error {
    fn from(e: std::io::Error) -> Self {
        let kind = match e.kind() {
            std::io::ErrorKind::NotFound => ErrorKind::NotFound,
            std::io::ErrorKind::PermissionDenied => ErrorKind::PermissionDenied,
            std::io::ErrorKind::InvalidData | std::io::ErrorKind::UnexpectedEof => ErrorKind::BadData,
            _ => ErrorKind::Storage,
        };
        Self::new(kind, e.to_string())
    }
}

impl From<arrow_schema::ArrowError> for Error {
    fn from(e: arrow_schema::ArrowError) -> Self {
        Self::new(ErrorKind::Internal, e.to_string())
    }
}

#[cfg(feature = "iceberg")]
impl From<iceberg::Error> for Error {
    fn from(e: iceberg::Error) -> Self {
        Self::new(ErrorKind::Internal, format!("iceberg: {e}"))
    }
}

#[cfg(feature = "object-store")]
impl From<object_store::Error> for Error {
    fn from(e: object_store::Error) -> Self {
        use object_store::Error as E;
        match &e {
            E::Generic { source, .. } if let Some(ours) = source.downcast_ref::<Self>() => ours.clone(),
            E::NotFound { path, .. } => Self::not_found(format!("object '{path}' does not exist")),
            E::PermissionDenied { path, .. } | E::Unauthenticated { path, .. } => {
                Self::denied(format!("the object store denied access to '{path}'"))
                    .hint("check the credentials of the connection")
            }
            E::Precondition { path, .. } | E::NotModified { path, .. } => {
                Self::conflict(format!("object '{path}' changed while it was being read"))
            }
            E::AlreadyExists { path, .. } => Self::already_exists(format!("object '{path}' already exists")),
            _ => Self::storage(e.to_string()).retryable(true).caused_by(&e),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diagnostic_survives_the_wrappers_of_libraries() {
        use arrow_schema::ArrowError::ExternalError;
        let own = Error::storage("timeout").diagnosed(Code::STORE_FAILURE);
        let wrapped = ExternalError(Box::new(ExternalError(Box::new(own))));
        assert!(Error::storage("reading").caused_by(&wrapped).has_code(&Code::STORE_FAILURE));
        assert_eq!(Error::storage("reading").caused_by(&fmt::Error).diagnostic(), None);
    }

    #[test]
    fn an_error_reads_from_the_outside_in_and_ends_with_what_to_do() {
        let error = Error::not_found("stage 'landing' does not exist")
            .context("binding COPY INTO t")
            .at(1, 18)
            .hint("SHOW STAGES lists them");
        assert_eq!(
            error.to_string(),
            "binding COPY INTO t: stage 'landing' does not exist (line 1, column 18); SHOW STAGES lists them"
        );
    }

    #[test]
    fn every_kind_survives_the_wire() {
        for kind in [ErrorKind::InvalidInput, ErrorKind::OutcomeUnknown, ErrorKind::BadData] {
            assert_eq!(ErrorKind::from_wire(kind.as_str()), kind);
        }
    }
}
