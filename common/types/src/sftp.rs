//! The options of SFTP connections. Feature level 4.

use crate::connection_options::Lookup;
use crate::location::Location;
use crate::store_kind::StoreKind;
use crate::{Error, Result};

pub const SCHEME: &str = "sftp";
pub const DEFAULT_PORT: u16 = 22;
/// A parameter that the coordinator adds. It identifies the password without revealing it, and changes when it is set again.
pub const PASSWORD_ID: &str = "password_id";

const DEFAULT_MAX_CONNECTIONS: u32 = 4;
/// The length of a SHA-256 digest in base64, without padding.
const DIGEST_CHARS: usize = 43;

/// Returns `sftp://host[:port]` in its canonical form. The scheme is optional in the input.
pub fn normalize_endpoint(text: &str) -> Result<String> {
    let url = if text.contains("://") { text.to_owned() } else { format!("{SCHEME}://{text}") };
    match Location::parse(&url) {
        Ok(location) if location.kind() == StoreKind::Sftp && location.path().is_empty() => {
            Ok(endpoint_of(&location))
        }
        _ => Err(Error::invalid("option ENDPOINT_URL must be sftp://host[:port], without a user or a path")),
    }
}

pub fn endpoint_of(location: &Location) -> String {
    format!("{SCHEME}://{}", location.authority())
}

/// The fingerprints in HOST_KEY, as `ssh-keygen -l` prints them.
pub fn host_keys(value: Lookup<'_>) -> Result<Vec<String>> {
    let is_digest = |digest: &str| {
        digest.len() == DIGEST_CHARS && digest.chars().all(|c| c.is_ascii_alphanumeric() || "+/".contains(c))
    };
    let Some(list) = value("host_key") else { return Ok(Vec::new()) };
    let keys: Vec<String> = list.split(',').map(|key| key.trim().trim_end_matches('=').to_owned()).collect();
    if keys.iter().all(|key| key.strip_prefix("SHA256:").is_some_and(is_digest)) {
        return Ok(keys);
    }
    Err(Error::invalid("option HOST_KEY must be fingerprints of the form SHA256:…, separated by commas")
        .hint("ssh-keygen -l -f FILE prints the fingerprint of a public key"))
}

pub fn max_connections(value: Lookup<'_>) -> Result<u32> {
    let Some(text) = value("max_connections") else { return Ok(DEFAULT_MAX_CONNECTIONS) };
    let limit = text.parse().ok().filter(|limit| *limit > 0);
    limit.ok_or_else(|| {
        Error::invalid(format!("option MAX_CONNECTIONS is '{text}'; expected a positive integer"))
    })
}

/// Rejects options that are malformed or incomplete.
pub fn check_options(value: Lookup<'_>) -> Result<()> {
    let has = |option: &str| value(option).is_some();
    if !has("user") || !(has("password") || has("private_key")) {
        return Err(Error::invalid("SFTP needs a connection with USER, and PRIVATE_KEY or PASSWORD"));
    }
    if has("passphrase") && !has("private_key") {
        return Err(Error::invalid("option PASSPHRASE needs PRIVATE_KEY"));
    }
    host_keys(value)?;
    max_connections(value).map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::location::aliases::is_same_store;

    #[test]
    fn an_endpoint_has_one_spelling() {
        for text in ["sftp://files.test", "SFTP://Files.Test:22/", "files.test"] {
            assert_eq!(normalize_endpoint(text).unwrap(), "sftp://files.test");
        }
        assert_eq!(normalize_endpoint("[::1]:2222").unwrap(), "sftp://[::1]:2222");
        for text in ["", "https://files.test", "files.test/out", "sftp://me@files.test"] {
            assert!(normalize_endpoint(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_store_is_one_user_on_one_server() {
        let identity = |url: &str, user: &str| {
            Location::parse(url).unwrap().identity(&[("user".to_owned(), user.to_owned())].into())
        };
        let store = identity("sftp://files.test/a/", "me");
        assert_eq!(store.to_string(), "sftp|sftp://files.test|me");
        assert_eq!(store, identity("sftp://FILES.test:22/b/", "me"));
        assert!(!is_same_store(&store, &identity("sftp://files.test/a/", "you")));
        for other in ["sftp://files.test:2222/", "sftp://files.test:443/", "sftp://me.files.test/"] {
            assert!(!is_same_store(&store, &identity(other, "me")), "{other}");
        }
    }

    #[test]
    fn an_in_memory_location_is_not_sftp() {
        assert_eq!(Location::memory().kind(), StoreKind::Memory);
        assert_eq!(Location::memory().to_string(), "memory://test/");
        let error = Location::parse_root("sftp://files.test/tables").unwrap_err();
        assert!(error.message().contains("SFTP"), "{error}");
    }
}
