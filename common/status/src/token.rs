//! The token with which cluster processes authenticate to each other. It is sent as a header of each call.

use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

const HEADER: &str = "authorization";
const SCHEME: &str = "Bearer ";

/// Sends a token with each call. Its Debug output hides the token.
#[derive(Debug, Clone)]
pub struct BearerToken(MetadataValue<Ascii>);

impl BearerToken {
    /// # Errors
    /// Internal, if the token is not a valid header value.
    pub fn new(token: &Secret<String>) -> Result<Self> {
        let mut header = MetadataValue::try_from(format!("{SCHEME}{}", token.expose()))
            .map_err(|_| Error::internal("the cluster token is not a valid header value"))?;
        header.set_sensitive(true);
        Ok(Self(header))
    }

    pub(crate) fn add_to(&self, metadata: &mut MetadataMap) {
        metadata.insert(HEADER, self.0.clone());
    }
}

impl Interceptor for BearerToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.add_to(request.metadata_mut());
        Ok(request)
    }
}

/// The token that a call presents.
pub fn bearer_token(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(HEADER)?.to_str().ok()?.strip_prefix(SCHEME)
}

/// Whether a call presents this token. The comparison takes constant time.
pub fn shows_token(metadata: &MetadataMap, token: &Secret<String>) -> bool {
    let (shown, token) = (bearer_token(metadata).unwrap_or_default().as_bytes(), token.expose().as_bytes());
    let differs = shown.iter().zip(token).fold(0, |differs, (a, b)| differs | (a ^ b));
    shown.len() == token.len() && differs == 0
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_shown_token_is_found_and_is_not_in_debug_text() {
        let mut shown = BearerToken::new(&Secret::new("0123abcd".to_owned())).unwrap();
        let request = shown.call(Request::new(())).unwrap();
        assert_eq!(bearer_token(request.metadata()), Some("0123abcd"));
        assert!(!format!("{shown:?} {request:?}").contains("0123abcd"));
        assert_eq!(bearer_token(&MetadataMap::new()), None);
        assert!(BearerToken::new(&Secret::new("a\nb".to_owned())).is_err());
    }
}
