//! Parses the responses of OAuth2 token endpoints and of metadata services.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::Value;
use stevedore_types::secret::Secret;

const MAX_LIFETIME_SECONDS: f64 = 86_400.0;

#[derive(Debug)]
pub struct AccessToken {
    pub value: Secret<String>,
    /// At most a day. `None` if the response states none that can be read.
    pub lifetime: Option<Duration>,
}

impl AccessToken {
    /// Requires only `access_token`. Numbers may be strings, as in Microsoft Entra's v1 endpoint and managed identities.
    pub fn parse(body: &[u8]) -> Option<Self> {
        Self::parse_at(body, Utc::now())
    }

    pub(super) fn parse_at(body: &[u8], now: DateTime<Utc>) -> Option<Self> {
        let json: Value = serde_json::from_slice(body).ok()?;
        let value = json["access_token"].as_str().filter(|token| !token.is_empty())?;
        let end = &json["expires_on"];
        let end = number(end)
            .or_else(|| Some(DateTime::parse_from_rfc3339(end.as_str()?).ok()?.timestamp() as f64));
        // A token from a service's cache may still state its original `expires_in`.
        let stated = [number(&json["expires_in"]), end.map(|end| end - now.timestamp() as f64)];
        let seconds = stated.into_iter().flatten().reduce(f64::min);
        let lifetime =
            seconds.map(|seconds| Duration::from_secs_f64(seconds.clamp(0.0, MAX_LIFETIME_SECONDS)));
        Some(Self { value: Secret::new(value.to_owned()), lifetime })
    }
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.trim().parse().ok()).filter(|number| number.is_finite())
}
