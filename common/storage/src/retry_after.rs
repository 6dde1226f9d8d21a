//! Reads how long a server asks its clients to wait.

use std::time::Duration;

use chrono::{DateTime, Utc};
use http::HeaderMap;

/// Parses Retry-After (seconds or a date). Falls back to RateLimit, whose `t` is the number of seconds until the limit resets.
pub(crate) fn retry_after(headers: &HeaderMap, now: DateTime<Utc>) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let Some(text) = text("retry-after") else {
        let parts = text("ratelimit")?.split(';');
        let seconds = parts.filter_map(|part| part.trim().strip_prefix("t=")).next()?;
        return Some(Duration::from_secs(seconds.trim().parse().ok()?));
    };
    parse_retry_after(text, now)
}

/// Parses the value of a Retry-After header: seconds or a date. Returns `None` for a date before `now`.
pub(crate) fn parse_retry_after(text: &str, now: DateTime<Utc>) -> Option<Duration> {
    let text = text.trim();
    match text.parse::<u64>() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => (DateTime::parse_from_rfc2822(text).ok()?.to_utc() - now).to_std().ok(),
    }
}
