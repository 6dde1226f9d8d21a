//! Rules that relate the options of a connection to each other. They apply to statements and to the warehouse alike.
//!
//! Functions take a lookup of parameters and secrets by canonical lower-case name. Errors never quote a secret.

use base64::Engine as _;

use crate::store_kind::StoreKind;
use crate::{Error, Result};

pub const USE_MACHINE_IDENTITY: &str = "use_machine_identity";

/// Returns the value of an option, or `None` if it is missing or empty.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The secrets that authenticate a connection of this type. They are mutually exclusive.
pub fn credential_options(kind: impl Into<StoreKind>) -> &'static [&'static str] {
    match kind.into() {
        StoreKind::S3 => &["secret_access_key"],
        StoreKind::Azblob => &["account_key", "sas_token", "client_secret"],
        StoreKind::Gcs => &["credential"],
        _ => &[],
    }
}

/// Whether a connection signs in as the machine if the operator allows that. Only S3 does so by default.
pub fn wants_machine_identity(kind: impl Into<StoreKind>, value: Lookup<'_>) -> bool {
    match value(USE_MACHINE_IDENTITY) {
        Some(setting) => setting == "true",
        None => kind.into() == StoreKind::S3 && value("secret_access_key").is_none(),
    }
}

/// Rejects options that contradict or lack each other.
///
/// # Errors
/// Invalid input that names the options.
pub fn check(kind: impl Into<StoreKind>, value: Lookup<'_>) -> Result<()> {
    let has = |option: &str| value(option).is_some();
    let conflict = |first: &str, second: &str| {
        let (first, second) = (first.to_uppercase(), second.to_uppercase());
        Err(Error::invalid(format!("options {first} and {second} cannot be used together")))
    };
    let mut methods: Vec<&str> =
        credential_options(kind).iter().copied().filter(|option| has(option)).collect();
    methods.extend(value(USE_MACHINE_IDENTITY).filter(|on| on == "true").map(|_| USE_MACHINE_IDENTITY));
    if let [first, second, ..] = methods[..] {
        return conflict(first, second);
    }
    for (option, needed) in [
        ("external_id", "role_arn"),
        ("client_secret", "client_id"),
        ("client_secret", "tenant_id"),
        ("client_id", "client_secret"),
        ("tenant_id", "client_secret"),
        ("authority_host", "client_secret"),
    ] {
        if has(option) && !has(needed) {
            let (option, needed) = (option.to_uppercase(), needed.to_uppercase());
            return Err(Error::invalid(format!("option {option} needs {needed}")));
        }
    }
    // These become part of a header or a URL.
    for option in ["access_key_id", "session_token", "region", "sse_kms_key_id", "sas_token", "tenant_id"] {
        if value(option).is_some_and(|text| text.contains(char::is_control)) {
            let option = option.to_uppercase();
            return Err(Error::invalid(format!(
                "option {option} contains a line break or control character"
            )));
        }
    }
    if value("sas_token").is_some_and(|token| !token.contains("sig=") || token.contains("://")) {
        return Err(Error::invalid("option SAS_TOKEN is not a shared access signature")
            .hint("use only the query string of the SAS URL, as in sv=…&sig=…"));
    }
    // A catalog sets other types, which go with a key.
    if value("sse_type").is_some_and(|name| name == "AES256")
        && let Some(key) = ["sse_kms_key_id", "master_key"].into_iter().find(|key| has(key))
    {
        return conflict("sse_type", key);
    }
    let Some(key) = value("master_key") else { return Ok(()) };
    if !base64::engine::general_purpose::STANDARD.decode(key).is_ok_and(|key| key.len() == 32) {
        return Err(Error::invalid("option MASTER_KEY must be a 256-bit key in base64"));
    }
    if has("sse_kms_key_id") {
        return conflict("master_key", "sse_kms_key_id");
    }
    // S3 would need the key to complete a multipart upload, and the library does not send it there.
    if value("checksum_algorithm").is_some_and(|algorithm| algorithm != "none") {
        return conflict("master_key", "checksum_algorithm");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

    fn lookup<'a>(pairs: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
        |option| pairs.iter().find(|(name, _)| *name == option).map(|(_, value)| (*value).to_owned())
    }

    #[test]
    fn only_s3_uses_the_machine_by_default() {
        let wants = |storage_type, pairs| wants_machine_identity(storage_type, &lookup(pairs));
        assert!(wants(StoreKind::S3, &[]));
        assert!(!wants(StoreKind::S3, &[("secret_access_key", "k")]));
        assert!(!wants(StoreKind::S3, &[(USE_MACHINE_IDENTITY, "false")]));
        assert!(!wants(StoreKind::Gcs, &[]) && !wants(StoreKind::Azblob, &[]));
        assert!(wants(StoreKind::Gcs, &[(USE_MACHINE_IDENTITY, "true")]));
    }

    #[test]
    fn contradictions_are_named_without_their_secrets() {
        use StoreKind::{Azblob, Gcs, S3};
        for (storage_type, pairs, expected) in [
            (Azblob, &[("account_key", "hush"), ("sas_token", "sig=hush")][..], "ACCOUNT_KEY and SAS_TOKEN"),
            (Gcs, &[("credential", "hush"), (USE_MACHINE_IDENTITY, "true")], "and USE_MACHINE_IDENTITY"),
            (Azblob, &[("client_secret", "hush"), ("client_id", "a")], "CLIENT_SECRET needs TENANT_ID"),
            (Azblob, &[("authority_host", "a"), (USE_MACHINE_IDENTITY, "true")], "needs CLIENT_SECRET"),
            (Azblob, &[("sas_token", "https://a/?sig=hush")], "not a shared access signature"),
            (S3, &[("session_token", "hush\n")], "SESSION_TOKEN contains a line break"),
            (S3, &[("master_key", "hush")], "256-bit"),
            (S3, &[("master_key", KEY), ("sse_kms_key_id", "k")], "MASTER_KEY and SSE_KMS_KEY_ID"),
            (S3, &[("sse_type", "AES256"), ("sse_kms_key_id", "k")], "SSE_TYPE and SSE_KMS_KEY_ID"),
        ] {
            let error = check(storage_type, &lookup(pairs)).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hush"), "{error}");
        }
        check(S3, &lookup(&[("master_key", KEY), ("checksum_algorithm", "none")])).unwrap();
    }
}
