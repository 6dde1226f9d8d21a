//! Reads object store credentials from their standard environment variables and passes them on for one load.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stevedore_sql::quote::literal;
use stevedore_types::error::ResultExt;
use stevedore_types::location::azure::AzureUri;
use stevedore_types::storage_type::StorageType;
use stevedore_types::{Error, Result};

/// The CONNECTION clause that follows the URL in CREATE STAGE. It contains secrets, so it does not implement `Debug`.
#[derive(Default)]
pub(crate) struct Connection {
    sql: String,
    secrets: Vec<String>,
}

/// Each entry is a connection option, whether it is secret, and its variables. The first variable that is set wins.
type Variables = &'static [(&'static str, bool, &'static [&'static str])];

const S3: Variables = &[
    ("ACCESS_KEY_ID", false, &["AWS_ACCESS_KEY_ID"]),
    ("SECRET_ACCESS_KEY", true, &["AWS_SECRET_ACCESS_KEY"]),
    ("SESSION_TOKEN", true, &["AWS_SESSION_TOKEN"]),
    ("REGION", false, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    ("ENDPOINT_URL", false, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
];
const AZBLOB: Variables = &[
    ("ACCOUNT_NAME", false, &["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]),
    ("ACCOUNT_KEY", true, &["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]),
];
const HUB: Variables = &[("TOKEN", true, &["HF_TOKEN"]), ("ENDPOINT_URL", false, &["HF_ENDPOINT"])];

impl Connection {
    /// The named connection, or else the one that the environment has for the URL.
    pub(crate) fn choose(name: Option<&str>, url: &str) -> Result<Self> {
        name.map_or_else(|| Self::of_environment(url), |name| Ok(Self::named(name)))
    }

    /// A connection that already exists on the server.
    fn named(name: &str) -> Self {
        Self { sql: format!(" CONNECTION = (CONNECTION_NAME = {})", literal(name)), secrets: Vec::new() }
    }

    /// Builds the connection for a URL from this process's environment.
    ///
    /// # Errors
    /// Fails if the GOOGLE_APPLICATION_CREDENTIALS file cannot be read.
    fn of_environment(url: &str) -> Result<Self> {
        Self::of_variables(url, &|name| std::env::var(name).ok())
    }

    fn of_variables(url: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        // The server reports invalid URLs.
        let Ok(storage_type) = StorageType::of_uri(url) else { return Ok(Self::default()) };
        let variables = match storage_type {
            StorageType::S3 => S3,
            StorageType::Azblob => AZBLOB,
            StorageType::Hf => HUB,
            StorageType::Gcs => {
                let Some(path) = variable("GOOGLE_APPLICATION_CREDENTIALS") else {
                    return Ok(Self::default());
                };
                let key = std::fs::read(&path)
                    .context(|| format!("file '{path}' of GOOGLE_APPLICATION_CREDENTIALS"))?;
                return Ok(Self::of_options(&[("CREDENTIAL", true, BASE64.encode(key))]));
            }
            StorageType::Oss
            | StorageType::Cos
            | StorageType::Ipfs
            | StorageType::Https
            | StorageType::Http
            | StorageType::Fs
            | StorageType::Memory => return Ok(Self::default()),
        };
        let mut options = Vec::new();
        for (option, secret, names) in variables {
            options
                .extend(names.iter().find_map(|name| variable(name)).map(|value| (*option, *secret, value)));
        }
        if let Some(azure) = AzureUri::parse(url)
            && options.iter().all(|(option, ..)| *option != "ACCOUNT_NAME")
        {
            options.push(("ACCOUNT_NAME", false, azure.account.to_owned()));
        }
        // An id without its key, or a key without its id, is part of some other configuration, so it is ignored.
        let has = |name: &str| options.iter().any(|(option, ..)| *option == name);
        let pairs = [("ACCESS_KEY_ID", "SECRET_ACCESS_KEY"), ("ACCOUNT_NAME", "ACCOUNT_KEY")];
        for (name, key) in pairs {
            if has(name) != has(key) {
                options.retain(|(option, ..)| ![name, key, "SESSION_TOKEN"].contains(option));
                break;
            }
        }
        Ok(Self::of_options(&options))
    }

    fn of_options(options: &[(&str, bool, String)]) -> Self {
        let mut sql = String::new();
        for (option, _, value) in options {
            let _ = write!(sql, " {option} = {}", literal(value));
        }
        if !sql.is_empty() {
            sql = format!(" CONNECTION = ({})", sql.trim_start());
        }
        let secrets = options.iter().filter(|(_, secret, _)| *secret).map(|(.., value)| value.clone());
        Self { sql, secrets: secrets.collect() }
    }

    /// The clause for CREATE STAGE, which may be empty.
    pub(crate) fn in_sql(&self) -> &str {
        &self.sql
    }

    /// Masks any secret that ended up in the error.
    pub(crate) fn masked(&self, error: Error) -> Error {
        let text = |text: &str| {
            self.secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), "***"))
        };
        error.without_position().reworded(text)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn connection(url: &str, variables: &[(&str, &str)]) -> Connection {
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        Connection::of_variables(url, &variable).unwrap()
    }

    #[test]
    fn keys_come_from_the_usual_variables() {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "AKIA"),
            ("AWS_SECRET_ACCESS_KEY", "it's"),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_DEFAULT_REGION", "eu-west-1"),
            ("AWS_ENDPOINT_URL", "http://localhost:9000"),
        ];
        let s3 = connection("s3://b/x.csv", &variables);
        assert_eq!(
            s3.in_sql(),
            " CONNECTION = (ACCESS_KEY_ID = 'AKIA' SECRET_ACCESS_KEY = 'it''s' REGION = 'eu-west-1' \
             ENDPOINT_URL = 'http://localhost:9000')"
        );
        assert_eq!(
            s3.masked(Error::invalid("no it's").hint("it's")).to_string(),
            Error::invalid("no ***").hint("***").to_string()
        );
        assert_eq!(connection("https://h/x.csv", &variables).in_sql(), "");
        let half = connection("s3://b/x.csv", &[("AWS_ACCESS_KEY_ID", "AKIA"), ("AWS_REGION", "r")]);
        assert_eq!(half.in_sql(), " CONNECTION = (REGION = 'r')");
        let azure = [("AZURE_STORAGE_ACCOUNT", "a"), ("AZURE_STORAGE_KEY", "k")];
        assert_eq!(
            connection("azblob://c/x", &azure).in_sql(),
            " CONNECTION = (ACCOUNT_NAME = 'a' ACCOUNT_KEY = 'k')"
        );
    }
}
