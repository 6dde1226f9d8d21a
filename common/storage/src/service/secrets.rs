//! Finds the secrets in a request, and masks them where a response repeats them.

use http::Request;
use http::header::CONTENT_TYPE;
use quick_xml::escape::{escape, partial_escape};
use serde_json::Value;
use stevedore_types::secret::MASK;
use url::form_urlencoded;

/// Masking a shorter value would garble messages.
const MIN_SECRET_BYTES: usize = 4;
const HEADERS: [&str; 5] = [
    "authorization",
    "x-amz-security-token",
    "x-amz-server-side-encryption-customer-key",
    "x-aws-ec2-metadata-token",
    "x-identity-header",
];
const PARAMETERS: [&str; 8] = [
    "sig",
    "WebIdentityToken",
    "ExternalId",
    "assertion",
    "client_assertion",
    "client_secret",
    "refresh_token",
    "subject_token",
];

/// Each secret as it is, and as URLs, XML and JSON escape it. The longest is first, since one may contain another.
#[derive(Default)]
pub struct Secrets(Vec<String>);

impl Secrets {
    /// Those in the headers, the query string and a form, and `others`.
    pub fn of_request<B>(request: &Request<B>, body: &[u8], others: &[String]) -> Self {
        let header = |name: &str| request.headers().get(name)?.to_str().ok();
        let is_form = header(CONTENT_TYPE.as_str()).is_some_and(|media| media.contains("form-urlencoded"));
        let query = request.uri().query().unwrap_or_default().as_bytes();
        let parameters =
            form_urlencoded::parse(query).chain(form_urlencoded::parse(if is_form { body } else { &[] }));
        let parameters = parameters.filter(|(name, _)| PARAMETERS.contains(&&**name)).map(|(_, value)| value);
        let headers =
            HEADERS.into_iter().filter_map(header).map(|value| value.trim_start_matches("Bearer ").into());
        let values = parameters.chain(headers).chain(others.iter().map(Into::into));
        let values = values.filter(|value| value.trim().len() >= MIN_SECRET_BYTES);
        let mut all: Vec<String> = values.flat_map(|value| spellings(value.trim())).collect();
        all.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        all.dedup();
        Self(all)
    }

    pub(super) fn mask(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }

    /// JSON is encoded again first, because servers differ in what they escape.
    pub(crate) fn mask_body(&self, body: &str) -> String {
        serde_json::from_str::<Value>(body)
            .map_or_else(|_| self.mask(body), |json| self.mask(&json.to_string()))
    }
}

fn spellings(secret: &str) -> [String; 5] {
    [
        secret.to_owned(),
        form_urlencoded::byte_serialize(secret.as_bytes()).collect(),
        escape(secret).into_owned(),
        partial_escape(secret).into_owned(),
        secret.replace('\\', "\\\\").replace('"', "\\\""),
    ]
}
