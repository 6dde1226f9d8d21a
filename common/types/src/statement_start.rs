//! The time that `now()` and `today()` return in every slice and attempt of a job. The coordinator adds it to the settings
//! that it sends, which reach every place that evaluates an expression. Users cannot set it, and older workers ignore it.

use std::collections::HashMap;

use chrono::{DateTime, Utc};

const KEY: &str = "__started_on_ms";

pub fn set(settings: &mut HashMap<String, String>, started_on_ms: i64) {
    settings.insert(KEY.to_owned(), started_on_ms.to_string());
}

/// The recorded start, or else the current time.
pub fn of(settings: &HashMap<String, String>) -> DateTime<Utc> {
    let recorded = settings.get(KEY).and_then(|text| DateTime::from_timestamp_millis(text.parse().ok()?));
    recorded.unwrap_or_else(Utc::now)
}
