//! Idempotency keys of JobService, by user.
//!
//! The state has one namespace of keys. The first user of a key has it as it is; for others it is stored with their name.

use stevedore_state::accounts::Rights;
use stevedore_state::jobs;
use stevedore_types::{Error, Result};

/// Between a key and the name of its user.
const SEPARATOR: char = '\u{1f}';

fn with_user(rights: &Rights, key: &str) -> String {
    format!("{key}{SEPARATOR}{}", rights.name())
}

/// The key under which this user's job is stored, or is to be.
pub(crate) fn stored_key(rights: &Rights, key: &str) -> Result<String> {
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

/// The key as its user has written it.
pub(crate) fn display_key(stored: &str) -> &str {
    stored.split_once(SEPARATOR).map_or(stored, |(key, _)| key)
}
