//! Secrets in the query of an HTTP URL, such as the signature of a presigned URL.
//!
//! Each secret is replaced with a placeholder that contains its digest, and is stored under that name among the source's
//! secrets. Plans and the ledger can thus distinguish files by URL without containing any secret. The HTTP store restores the
//! secrets in its requests.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::secret::{MASK, Secret};

const PLACEHOLDER: &str = "sealed-";
const DIGEST_BYTES: usize = 16;
/// A parameter is a secret if any word in its name ends with one of these.
const SECRET_WORDS: [&str; 9] =
    ["signature", "sig", "token", "secret", "password", "credential", "apikey", "auth", "hmac"];

/// Secrets by their placeholder.
pub type Signatures = BTreeMap<String, Secret<String>>;

/// Whether a value, or the name of a secret, is a placeholder.
pub fn is_placeholder(text: &str) -> bool {
    let digest = text.strip_prefix(PLACEHOLDER).unwrap_or_default();
    digest.len() == 2 * DIGEST_BYTES && digest.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Replaces the URL's secrets with placeholders. Returns the new URL and the secrets.
pub fn extract(url: &str) -> (String, Signatures) {
    let mut signatures = Signatures::new();
    let url = replace_secrets(url, |value| {
        // A glob expands to several values, so it is kept.
        if is_placeholder(value) || value.contains(['{', '}', '[', ']']) {
            return value.to_owned();
        }
        let placeholder = format!("{PLACEHOLDER}{}", hex::encode(&Sha256::digest(value)[..DIGEST_BYTES]));
        signatures.insert(placeholder.clone(), Secret::new(value.to_owned()));
        placeholder
    });
    (url, signatures)
}

/// Replaces the placeholders in a path or URL with their secrets.
pub fn restore(path: &str, signatures: &Signatures) -> String {
    let placeholders = signatures.iter().filter(|(name, _)| is_placeholder(name));
    placeholders
        .fold(path.to_owned(), |path, (placeholder, secret)| path.replace(placeholder, secret.expose()))
}

/// The URL with its secrets masked, for listings.
pub fn masked(url: &str) -> String {
    replace_secrets(url, |_| MASK.to_owned())
}

fn replace_secrets(url: &str, mut replace: impl FnMut(&str) -> String) -> String {
    let is_web = |address: &str| {
        let scheme = address.split_once("://").map_or("", |(scheme, _)| scheme);
        scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
    };
    let Some((address, query)) = url.split_once('?').filter(|(address, _)| is_web(address)) else {
        return url.to_owned();
    };
    let parameters = query.split('&').map(|parameter| match parameter.split_once('=') {
        Some((name, value)) if !value.is_empty() && is_secret(name) => format!("{name}={}", replace(value)),
        _ => parameter.to_owned(),
    });
    format!("{address}?{}", parameters.collect::<Vec<_>>().join("&"))
}

fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(['-', '_', '.']);
    name.ends_with("key") || words.any(|word| SECRET_WORDS.iter().any(|secret| word.ends_with(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_leave_the_url_and_come_back_unchanged() {
        let url = "https://h/a.csv?page=[1-3]&X-Amz-Security-Token=HUSH%2F1&api_key=HUSH2&x&sig=HUSH3==";
        let (public, signatures) = extract(url);
        assert!(!public.contains("HUSH") && public.starts_with("https://h/a.csv?page=[1-3]&"), "{public}");
        assert_eq!(restore(&public, &signatures), url);
        assert_eq!(extract(&public), (public.clone(), Signatures::new()));
        let shown = "https://h/a.csv?page=[1-3]&X-Amz-Security-Token=******&api_key=******&x&sig=******";
        assert_eq!((masked(url).as_str(), masked(&public).as_str()), (shown, shown));
    }

    #[test]
    fn urls_that_differ_in_a_secret_stay_different_files() {
        assert_ne!(extract("https://h/download?token=1").0, extract("https://h/download?token=2").0);
    }

    #[test]
    fn other_urls_stay_as_they_are() {
        for url in
            ["https://h/a.csv?format=csv&author=ada&design=1", "s3://b/a?sig=1", "https://h/a?token={1,2}"]
        {
            assert_eq!(extract(url), (url.to_owned(), Signatures::new()));
        }
    }
}
