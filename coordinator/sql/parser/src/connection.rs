//! Validates connection options against their storage type.
//!
//! Takes the key-value pairs of a statement and returns [`StoreOptions`], with canonical lower-case keys and with secrets
//! stored separately. Never prints the value of a secret key. Errors name the key and list what the type allows.

use std::collections::BTreeMap;

use stevedore_types::location::Location;
use stevedore_types::location::azure::AzureUri;
use stevedore_types::secret::{MASK, Secret};
use stevedore_types::store_kind::{ConnectionKey, KeyValue, StoreKind};
use stevedore_types::{Error, Result, connection_options, sftp};

/// Finds an option by any of its names, in upper case. Also returns its canonical name.
fn key_of(kind: StoreKind, name: &str) -> Result<(&'static ConnectionKey, String)> {
    let key = kind.traits().keys.iter().find(|key| key.names.contains(&name)).ok_or_else(|| {
        Error::invalid(format!("connections of type {} have no option {name}", kind.as_str()))
            .hint(allowed_keys(kind))
    })?;
    Ok((key, key.names.first().map_or_else(String::new, |name| name.to_ascii_lowercase())))
}

fn allowed_keys(kind: StoreKind) -> String {
    let names: Vec<String> = kind.traits().keys.iter().map(|key| key.names.join("|")).collect();
    if names.is_empty() {
        "this type takes no options".to_owned()
    } else {
        format!("allowed: {}", names.join(", "))
    }
}

/// Whether an option name is, or looks like, the name of a secret. Masking hides such options in any statement.
pub(crate) fn is_secret_option(name: &str) -> bool {
    let upper = name.to_ascii_uppercase();
    StoreKind::of_connections()
        .flat_map(|kind| kind.traits().keys)
        .any(|key| key.secret && key.names.contains(&upper.as_str()))
        || ["SECRET", "PASSWORD", "TOKEN", "CREDENTIAL", "AUTHORIZATION"]
            .iter()
            .any(|part| upper.contains(part))
        || ["ACCOUNT_KEY", "MASTER_KEY", "SAS_KEY", "PRIVATE_KEY", "PASSPHRASE"].contains(&upper.as_str())
        || ["S3.ACCESS-KEY-ID", "AWS_ACCESS_KEY_ID"].contains(&upper.as_str())
        || upper.starts_with("HEADER.")
}

/// A connection's kind of store and validated options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreOptions {
    pub kind: StoreKind,
    /// Options that may be displayed, by canonical lower-case key.
    pub params: BTreeMap<String, String>,
    /// Options that must not be displayed, by canonical lower-case key.
    pub secrets: BTreeMap<String, Secret<String>>,
}

impl StoreOptions {
    /// Validates options against a storage type. Keys are case-insensitive and may be aliases.
    ///
    /// # Errors
    /// Invalid input that names the key, if it is unknown for the type, is given twice (also under an alias), or has an invalid
    /// value.
    pub(crate) fn from_pairs(
        kind: StoreKind,
        pairs: impl IntoIterator<Item = (String, Secret<String>)>,
    ) -> Result<Self> {
        let options = Self::of_keys(kind, pairs)?;
        options.check()?;
        Ok(options)
    }

    /// Like [`StoreOptions::from_pairs`], for options that are written beside a URL, which may name the account or server.
    pub fn for_url(url: &str, pairs: impl IntoIterator<Item = (String, Secret<String>)>) -> Result<Self> {
        let mut options = Self::of_keys(StoreKind::of_uri(url)?, pairs)?;
        if let Some(azure) = AzureUri::parse(url) {
            azure.complete(&mut options.params)?;
        }
        if options.kind == StoreKind::Sftp {
            let endpoint = sftp::endpoint_of(&Location::parse(url)?);
            options.params.entry("endpoint_url".to_owned()).or_insert(endpoint);
        }
        options.check()?;
        Ok(options)
    }

    /// Validates each key separately, without checking dependencies between keys.
    ///
    /// # Errors
    /// As [`StoreOptions::from_pairs`].
    pub fn of_keys(
        kind: StoreKind,
        pairs: impl IntoIterator<Item = (String, Secret<String>)>,
    ) -> Result<Self> {
        let mut options = Self { kind, params: BTreeMap::new(), secrets: BTreeMap::new() };
        for (name, value) in pairs {
            let upper = name.to_ascii_uppercase();
            let (key, canonical) = key_of(kind, &upper)?;
            if options.params.contains_key(&canonical) || options.secrets.contains_key(&canonical) {
                return Err(Error::invalid(format!(
                    "option {} is given twice{}",
                    canonical.to_ascii_uppercase(),
                    if key.names.len() > 1 {
                        format!("; {} are the same option", key.names.join(" and "))
                    } else {
                        String::new()
                    }
                )));
            }
            if key.secret {
                options.secrets.insert(canonical, value);
                continue;
            }
            let text = value.expose();
            if has_user_part(&canonical, text) {
                let scheme = if kind == StoreKind::Sftp { sftp::SCHEME } else { "https" };
                return Err(Error::invalid(format!("option {upper} has a user name or password in its URL"))
                    .hint(format!(
                        "write {scheme}://host[:port], and give the credentials in their own options"
                    )));
            }
            let text = match key.value {
                KeyValue::Text => text.clone(),
                KeyValue::Bool => {
                    let lower = text.to_ascii_lowercase();
                    if lower != "true" && lower != "false" {
                        return Err(Error::invalid(format!(
                            "option {upper} is '{text}'; allowed: TRUE, FALSE"
                        )));
                    }
                    lower
                }
                KeyValue::OneOf(allowed) => {
                    let Some(known) = allowed.iter().find(|known| known.eq_ignore_ascii_case(text)) else {
                        return Err(Error::invalid(format!(
                            "option {upper} is '{text}'; allowed: {}",
                            allowed.join(", ")
                        )));
                    };
                    (*known).to_owned()
                }
                KeyValue::HttpUrl if kind == StoreKind::Sftp => sftp::normalize_endpoint(text)?,
                KeyValue::HttpUrl => {
                    let lower = text.to_ascii_lowercase();
                    if text.is_empty() || (lower.contains("://") && !lower.starts_with("http")) {
                        return Err(Error::invalid(format!(
                            "option {upper} is '{text}'; expected a URL that begins with https:// or http://"
                        )));
                    }
                    // A bare host means HTTPS, as in the reference dialect.
                    if lower.contains("://") { text.clone() } else { format!("https://{text}") }
                }
            };
            options.params.insert(canonical, text);
        }
        Ok(options)
    }

    fn check(&self) -> Result<()> {
        let needs = |option: &str| match self.params.contains_key(option) {
            true => Ok(()),
            false => Err(Error::invalid(format!(
                "connections of type {} need option {}",
                self.kind.as_str(),
                option.to_uppercase()
            ))),
        };
        let traits = self.kind.traits();
        if let Some(option) = traits.required {
            needs(option)?;
        }
        connection_options::check(self.kind, &|option| self.value(option))?;
        if self.kind == StoreKind::Sftp {
            sftp::check_options(&|option| self.value(option))?;
        }
        let Some((id, key)) = traits.credentials else { return Ok(()) };
        match (self.params.contains_key(id), self.secrets.contains_key(key)) {
            (true, false) if traits.required != Some(id) => {
                Err(Error::invalid(format!("option {} needs {}", id.to_uppercase(), key.to_uppercase())))
            }
            (false, true) => {
                Err(Error::invalid(format!("option {} needs {}", key.to_uppercase(), id.to_uppercase())))
            }
            _ => Ok(()),
        }
    }

    fn value(&self, option: &str) -> Option<String> {
        let value = self.secrets.get(option).map(Secret::expose).or_else(|| self.params.get(option));
        value.filter(|value| !value.is_empty()).cloned()
    }

    /// Whether the connection signs in as the machine if the operator allows that.
    pub fn wants_machine_identity(&self) -> bool {
        connection_options::wants_machine_identity(self.kind, &|option| self.value(option))
    }

    /// Applies ALTER CONNECTION. The names in `unset` are in upper case.
    ///
    /// # Errors
    /// As [`StoreOptions::from_pairs`]. Also if a stored secret, which the user may not know, would go to a new address.
    pub fn altered(mut self, set: Vec<(String, Secret<String>)>, unset: &[String]) -> Result<Self> {
        let (set, before) = (Self::of_keys(self.kind, set)?, self.params.clone());
        for name in unset {
            let (_, option) = key_of(self.kind, name)?;
            self.params.remove(&option);
            self.secrets.remove(&option);
        }
        self.params.extend(set.params);
        let addresses = self.kind.traits().keys.iter().filter(|key| matches!(key.value, KeyValue::HttpUrl));
        let moved = addresses.filter_map(|key| key.names.first()).find(|name| {
            let option = name.to_ascii_lowercase();
            self.params.get(&option).is_some_and(|url| before.get(&option) != Some(url))
        });
        let kept = self.secrets.keys().find(|option| !set.secrets.contains_key(*option));
        if let (Some(address), Some(secret)) = (moved, kept) {
            return Err(Error::invalid(format!("changing {address} requires {} too", secret.to_uppercase()))
                .hint(
                    "stored secrets are never sent to a new address; set them again in the same statement",
                ));
        }
        self.secrets.extend(set.secrets);
        self.check()?;
        Ok(self)
    }
}

/// Whether an option's value is an endpoint with `user:password@`. No store accepts one, and endpoints are not encrypted.
fn has_user_part(key: &str, value: &str) -> bool {
    (key.contains("endpoint") || key == "custom_domain") && value.contains('@')
}

/// Formats the value of a non-secret option for listings. An endpoint stored by an earlier version may contain a password.
pub fn display_value(key: &str, value: &str) -> String {
    match value.rsplit_once('@').filter(|_| has_user_part(key, value)) {
        Some((_, host)) => format!("{}{MASK}@{host}", value.find("://").map_or("", |end| &value[..end + 3])),
        None => value.to_owned(),
    }
}

/// Formats all parameters as `key = 'value'` in key order, with secrets masked.
pub fn masked_params<'a>(
    params: &BTreeMap<String, String>,
    secret_keys: impl IntoIterator<Item = &'a String>,
) -> String {
    let mut shown: BTreeMap<&str, String> =
        params.iter().map(|(k, v)| (k.as_str(), display_value(k, v))).collect();
    shown.extend(secret_keys.into_iter().map(|key| (key.as_str(), MASK.to_owned())));
    let parts: Vec<String> =
        shown.iter().map(|(key, value)| format!("{key} = {}", crate::quote::literal(value))).collect();
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    fn of(ty: StoreKind, pairs: &[(&str, &str)]) -> Result<StoreOptions> {
        StoreOptions::from_pairs(
            ty,
            pairs.iter().map(|(k, v)| ((*k).to_owned(), Secret::new((*v).to_owned()))),
        )
    }

    #[test]
    fn a_password_in_an_endpoint_is_refused_and_masked_where_it_was_stored() {
        for endpoint in ["https://me:HUSH@host:9000", "me:HUSH@host:9000"] {
            let error = of(StoreKind::S3, &[("endpoint_url", endpoint)]).unwrap_err().to_string();
            assert!(error.contains("ENDPOINT_URL has a user name") && !error.contains("HUSH"), "{error}");
        }
        let stored = [("endpoint_url".to_owned(), "https://me:HUSH@host:9000".to_owned())].into();
        assert_eq!(masked_params(&stored, []), "endpoint_url = 'https://******@host:9000'");
    }

    #[test]
    fn aliases_become_the_canonical_key_and_secrets_stay_apart() {
        let options = of(
            StoreKind::S3,
            &[("aws_key_id", "AKIA"), ("AWS_SECRET_KEY", "shh"), ("security_token", "tok"), ("REGION", "eu")],
        )
        .unwrap();
        assert_eq!(options.params.keys().collect::<Vec<_>>(), ["access_key_id", "region"]);
        assert_eq!(options.secrets.keys().collect::<Vec<_>>(), ["secret_access_key", "session_token"]);
        assert_eq!(
            masked_params(&options.params, options.secrets.keys()),
            "access_key_id = 'AKIA' region = 'eu' secret_access_key = '******' session_token = '******'"
        );
        assert!(!format!("{options:?}").contains("shh"));
    }

    #[test]
    fn wrong_keys_and_values_are_named_with_what_is_allowed() {
        for (ty, pairs, expected) in [
            (StoreKind::S3, &[("REGIO", "x")][..], "type s3 have no option REGIO; allowed: ENDPOINT_URL"),
            (StoreKind::Fs, &[("REGION", "x")], "have no option REGION; this type takes no options"),
            (
                StoreKind::S3,
                &[("AWS_KEY_ID", "a"), ("ACCESS_KEY_ID", "b")],
                "option ACCESS_KEY_ID is given twice; ACCESS_KEY_ID and AWS_KEY_ID are the same option",
            ),
            (StoreKind::S3, &[("ENABLE_VIRTUAL_HOST_STYLE", "ja")], "allowed: TRUE, FALSE"),
            (StoreKind::Hf, &[("REPO_TYPE", "space")], "allowed: dataset, model"),
            (StoreKind::S3, &[("ENDPOINT_URL", "ftp://x")], "https://"),
            (StoreKind::S3, &[("ACCESS_KEY_ID", "x")], "needs SECRET_ACCESS_KEY"),
            (StoreKind::S3, &[("EXTERNAL_ID", "x")], "EXTERNAL_ID needs ROLE_ARN"),
            (StoreKind::S3, &[("MASTER_KEY", "hush")], "MASTER_KEY must be a 256-bit key"),
            (StoreKind::Azblob, &[("ACCOUNT_KEY", "hush")], "azblob need option ACCOUNT_NAME"),
            (StoreKind::Oss, &[], "oss need option ENDPOINT_URL"),
            (StoreKind::Cos, &[("ENDPOINT_URL", "cos.x"), ("SECRET_KEY", "hush")], "needs SECRET_ID"),
            (StoreKind::S3, &[("SECRET_ACCESS_KEY", "hush")], "needs ACCESS_KEY_ID"),
        ] {
            let error = of(ty, pairs).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("hush"));
        }
        assert!(StoreKind::parse("S4").unwrap_err().to_string().contains("allowed: s3, azblob"));
    }

    #[test]
    fn uri_determines_the_storage_type() {
        assert_eq!(StoreKind::of_uri("S3://b/").unwrap(), StoreKind::S3);
        assert_eq!(StoreKind::of_uri("http://h/x").unwrap(), StoreKind::Https);
        assert!(StoreKind::of_uri("file:///x").unwrap_err().to_string().contains("fs:///dir/"));
        assert!(StoreKind::of_uri("/x").unwrap_err().to_string().contains("no scheme"));
    }
}
