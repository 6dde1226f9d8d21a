//! The token that protects this worker's Flight service. The leader issues it at registration.
//!
//! Calls that do not present the token are rejected before any of their content is read. A worker that is not registered yet
//! accepts no calls. The token must never be logged.

use std::sync::Arc;

use parking_lot::RwLock;
use stevedore_status::{BearerToken, shows_token, status_of};
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// A shared handle to the token. Clones refer to the same token.
#[derive(Clone, Default)]
pub struct FlightToken(Arc<RwLock<Option<Secret<String>>>>);

impl std::fmt::Debug for FlightToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FlightToken").field(&self.0.read().is_some()).finish()
    }
}

impl FlightToken {
    /// Stores the token issued by the leader.
    pub fn set(&self, token: String) {
        *self.0.write() = Some(Secret::new(token)).filter(|token| !token.expose().is_empty());
    }

    /// Returns a guard that rejects calls without the token.
    pub(crate) fn guard(&self) -> Guard {
        Guard(self.clone())
    }

    /// The token as a caller presents it. Each worker process has its own.
    ///
    /// # Errors
    /// Unavailable, before the worker is registered.
    pub fn shown(&self) -> Result<BearerToken> {
        BearerToken::new(self.0.read().as_ref().ok_or_else(not_registered)?)
    }

    fn admits(&self, call: &MetadataMap) -> Result<()> {
        if shows_token(call, self.0.read().as_ref().ok_or_else(not_registered)?) {
            return Ok(());
        }
        Err(Error::denied("a worker accepts calls only from the coordinators and workers of its cluster")
            .hint("connect to a coordinator")
            // A caller that only knows an earlier process of this worker will soon learn of this one.
            .retryable(true))
    }
}

fn not_registered() -> Error {
    Error::unavailable("this worker is not registered with the leader of its cluster yet")
}

/// Rejects calls without the token. Created by [`FlightToken::guard`].
#[derive(Debug, Clone)]
pub struct Guard(FlightToken);

impl Interceptor for Guard {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.0.admits(request.metadata()).map_err(status_of)?;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use stevedore_status::error_of_status;
    use stevedore_types::ErrorKind;

    use super::*;

    fn refusal(token: &FlightToken, request: Request<()>) -> Option<ErrorKind> {
        token.guard().call(request).err().map(|status| error_of_status(&status).kind())
    }

    #[test]
    fn only_who_shows_the_token_is_let_in() {
        let (ours, theirs) = (FlightToken::default(), FlightToken::default());
        assert!(ours.shown().is_err_and(|error| error.kind() == ErrorKind::Unavailable));
        assert_eq!(refusal(&ours, Request::new(())), Some(ErrorKind::Unavailable));
        ours.set("0123abcd".to_owned());
        for other in ["", "0123abc", "0123abcde", "0123abce"] {
            theirs.set(other.to_owned());
            let request = match theirs.shown() {
                Ok(mut shown) => shown.call(Request::new(())).unwrap(),
                Err(_) => Request::new(()),
            };
            assert_eq!(refusal(&ours, request), Some(ErrorKind::PermissionDenied), "{other}");
        }
        let request = ours.shown().unwrap().call(Request::new(())).unwrap();
        assert_eq!(refusal(&ours, request), None);
        assert!(!format!("{ours:?} {:?}", ours.shown().unwrap()).contains("0123abcd"));
    }
}
