//! Links within the console.

use std::convert::Infallible;
use std::fmt;

use axum::extract::FromRequestParts;
use axum::response::Redirect;
use http::request::Parts;
use http::{HeaderMap, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use stevedore_api::web::header;
use stevedore_types::Result;

use crate::request::{decode, pairs};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// A path on this server, with its query. As an extractor, that of the request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Url {
    path: String,
    query: Vec<(String, String)>,
}

pub(crate) fn url(segments: &[&str]) -> Url {
    segments.iter().fold(Url::default(), |url, segment| url.join(segment))
}

impl Url {
    /// Keeps only the path and query of an address from a client, so that it cannot lead to another site.
    pub(crate) fn local(address: &str) -> Self {
        address.parse().map(|uri| Self::of(&uri)).unwrap_or_default()
    }

    /// The page from which a form was sent.
    pub(crate) fn previous(headers: &HeaderMap) -> Self {
        Self::local(header(headers, "referer").unwrap_or_default())
    }

    pub(crate) fn of(uri: &Uri) -> Self {
        // Browsers take `//host` and `/\host` for another site.
        let path = format!("/{}", uri.path().trim_start_matches(['/', '\\']));
        Self { path, query: pairs(uri.query().unwrap_or_default().as_bytes()) }
    }

    pub(crate) fn join(&self, segment: &str) -> Self {
        Self { path: format!("{}/{}", self.path, utf8_percent_encode(segment, RESERVED)), query: Vec::new() }
    }

    /// Sets a query parameter. An empty value removes it.
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        let mut url = self.clone();
        url.query.retain(|(known, _)| known != name);
        url.query.extend((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())));
        url
    }

    /// The same query with another path.
    pub(crate) fn moved_to(&self, other: Self) -> Self {
        Self { query: self.query.clone(), ..other }
    }

    /// A query parameter, or the empty string.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.query.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn parameters<T: DeserializeOwned>(&self) -> Result<T> {
        decode(&self.query)
    }

    pub(crate) fn redirect(&self) -> Redirect {
        Redirect::to(&self.to_string())
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.path.is_empty() { "/" } else { &self.path })?;
        if !self.query.is_empty() {
            write!(f, "?{}", serde_urlencoded::to_string(&self.query).unwrap_or_default())?;
        }
        Ok(())
    }
}

impl<S: Sync> FromRequestParts<S> for Url {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.uri))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded() {
        assert_eq!(
            url(&["stages", "a/b?"]).with("path", "x&y #").to_string(),
            "/stages/a%2Fb%3F?path=x%26y+%23"
        );
    }

    #[test]
    fn an_address_from_a_client_stays_on_this_server() {
        for (address, expected) in [
            ("/loads?state=failed", "/loads?state=failed"),
            ("https://other.example//x", "/x"),
            ("//other.example", "/other.example"),
            ("/\\other.example", "/other.example"),
            ("/\t/other.example", "/"),
            ("", "/"),
        ] {
            assert_eq!(Url::local(address).to_string(), expected);
        }
    }
}
