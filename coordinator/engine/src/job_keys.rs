//! Per-user idempotency keys of submitted jobs.
//!
//! The state has a single key namespace. The first user of a key stores it unchanged; other users store it together with their
//! name.

use stevedore_state::accounts::Rights;
use stevedore_state::jobs;
use stevedore_types::{Error, Result};

const MAX_BYTES: usize = 256;
/// Separates a key from the user name.
const SEPARATOR: char = '\u{1f}';

fn with_user(rights: &Rights, key: &str) -> String {
    format!("{key}{SEPARATOR}{}", rights.name())
}

/// The key under which this user's job is or will be stored.
pub fn stored_key(rights: &Rights, key: &str) -> Result<String> {
    if key.len() > MAX_BYTES {
        return Err(Error::invalid(format!("an idempotency key must be at most {MAX_BYTES} bytes")));
    }
    if !rights.has_accounts() {
        return Ok(key.to_owned());
    }
    if key.contains(SEPARATOR) {
        return Err(Error::invalid("an idempotency key cannot contain the control character U+001F"));
    }
    let (view, own) = (&**rights.view(), with_user(rights, key));
    if jobs::job_by_key(view, &own)?.is_some() {
        return Ok(own);
    }
    let Some(job) = jobs::job_by_key(view, key)? else { return Ok(key.to_owned()) };
    let holder = jobs::job_spec(view, job)?.and_then(|spec| spec.asked_by);
    let is_taken = holder.is_some_and(|asked| asked.by.name() != rights.name());
    Ok(if is_taken { own } else { key.to_owned() })
}

/// The key as the user wrote it.
pub fn display_key(stored: &str) -> &str {
    stored.split_once(SEPARATOR).map_or(stored, |(key, _)| key)
}
