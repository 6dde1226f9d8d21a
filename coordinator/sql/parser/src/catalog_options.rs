//! The options of CREATE CATALOG. The names are those of Databend and of Iceberg's own clients.

use std::collections::BTreeMap;

use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

pub const ADDRESS: &str = "address";
pub const WAREHOUSE: &str = "warehouse";
pub const DEFAULT_LOCATION: &str = "default_location";
/// Followed by the name of an HTTP header.
pub const HEADER_PREFIX: &str = "header.";
pub const TOKEN: &str = "token";
pub const CREDENTIAL: &str = "credential";
pub const TOKEN_ENDPOINT: &str = "oauth2-server-uri";
/// Options that are passed to the token endpoint.
pub const TOKEN_PARAMETERS: [&str; 3] = ["scope", "audience", "resource"];
pub const AUTH_TYPE: &str = "rest.auth.type";
pub const SIGNING_NAME: &str = "rest.signing-name";
pub const SIGNING_REGION: &str = "rest.signing-region";
pub const CONNECTION_NAME: &str = "connection_name";
pub const ACCESS_DELEGATION: &str = "access_delegation";
pub const S3_ACCESS_KEY_ID: &str = "s3.access-key-id";
pub const S3_SECRET_ACCESS_KEY: &str = "s3.secret-access-key";
pub const S3_SESSION_TOKEN: &str = "s3.session-token";
pub const S3_ENDPOINT: &str = "s3.endpoint";
pub const S3_REGION: &str = "s3.region";
pub const S3_PATH_STYLE: &str = "s3.path-style-access";

const SECRETS: [&str; 5] = [TOKEN, CREDENTIAL, S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN];
const PARAMS: [&str; 12] = [
    ADDRESS,
    WAREHOUSE,
    DEFAULT_LOCATION,
    TOKEN_ENDPOINT,
    AUTH_TYPE,
    SIGNING_NAME,
    SIGNING_REGION,
    CONNECTION_NAME,
    ACCESS_DELEGATION,
    S3_ENDPOINT,
    S3_REGION,
    S3_PATH_STYLE,
];
const SYNONYMS: [(&str, &str); 5] = [
    ("uri", ADDRESS),
    ("aws_access_key_id", S3_ACCESS_KEY_ID),
    ("aws_secret_access_key", S3_SECRET_ACCESS_KEY),
    ("aws_session_token", S3_SESSION_TOKEN),
    ("region_name", S3_REGION),
];
const CHOICES: [(&str, [&str; 2]); 3] = [
    (AUTH_TYPE, ["sigv4", "google"]),
    (ACCESS_DELEGATION, ["vended-credentials", "none"]),
    (S3_PATH_STYLE, ["true", "false"]),
];

/// Validated options, by canonical lower-case key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogOptions {
    pub params: BTreeMap<String, String>,
    pub secrets: BTreeMap<String, Secret<String>>,
}

impl CatalogOptions {
    pub fn get(&self, key: &str) -> Option<&str> {
        self.params.get(key).or_else(|| self.secrets.get(key).map(Secret::expose)).map(String::as_str)
    }

    /// Errors never quote a secret.
    pub(crate) fn add(&mut self, name: &str, value: &str) -> Result<()> {
        let name = name.to_ascii_lowercase();
        let key = SYNONYMS.iter().find(|(synonym, _)| *synonym == name).map_or(name.as_str(), |(_, key)| key);
        if key == "type" {
            return check_type(value);
        }
        let is_secret = SECRETS.contains(&key) || key.starts_with(HEADER_PREFIX);
        if !is_secret && !PARAMS.contains(&key) && !TOKEN_PARAMETERS.contains(&key) {
            let known = [&PARAMS[..], &SECRETS, &TOKEN_PARAMETERS].concat().join(", ");
            let error = Error::invalid(format!("unknown catalog option '{key}'"));
            return Err(error.hint(format!("the options are {known} and {HEADER_PREFIX}<name>")));
        }
        if self.get(key).is_some() {
            return Err(Error::invalid(format!("option '{key}' is given twice")));
        }
        if value.is_empty() || value.contains(char::is_control) {
            return Err(Error::invalid(format!("option '{key}' is empty or contains a control character")));
        }
        if is_secret {
            self.secrets.insert(key.to_owned(), Secret::new(value.to_owned()));
            return Ok(());
        }
        let mut value = value.to_owned();
        if let Some((_, choices)) = CHOICES.iter().find(|(option, _)| *option == key) {
            value.make_ascii_lowercase();
            if !choices.contains(&value.as_str()) {
                return Err(Error::invalid(format!("option '{key}' must be '{}'", choices.join("' or '"))));
            }
        }
        let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
        if [ADDRESS, TOKEN_ENDPOINT, S3_ENDPOINT].contains(&key) && authority.is_some_and(|a| a.contains('@'))
        {
            return Err(Error::invalid(format!("option '{key}' contains a user name or password"))
                .hint("use TOKEN or CREDENTIAL, which are stored encrypted"));
        }
        self.params.insert(key.to_owned(), value);
        Ok(())
    }

    /// Rejects options that contradict or lack each other.
    pub(crate) fn check(&self) -> Result<()> {
        let has = |key: &str| self.get(key).is_some();
        if !has(ADDRESS) {
            return Err(Error::invalid("a catalog needs the option ADDRESS"));
        }
        let methods: Vec<&str> = [TOKEN, CREDENTIAL, AUTH_TYPE].into_iter().filter(|key| has(key)).collect();
        if let [first, second, ..] = methods[..] {
            return Err(Error::invalid(format!("options '{first}' and '{second}' cannot be used together")));
        }
        if self.get(AUTH_TYPE) == Some("google")
            && let Some(key) = [SIGNING_NAME, SIGNING_REGION].into_iter().find(|key| has(key))
        {
            return Err(Error::invalid(format!("option '{key}' needs \"{AUTH_TYPE}\" = 'sigv4'")));
        }
        let of_oauth = TOKEN_PARAMETERS.into_iter().chain([TOKEN_ENDPOINT]).map(|key| (key, CREDENTIAL));
        let of_aws = [
            (SIGNING_NAME, AUTH_TYPE),
            (SIGNING_REGION, AUTH_TYPE),
            (S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY),
            (S3_SECRET_ACCESS_KEY, S3_ACCESS_KEY_ID),
            (S3_SESSION_TOKEN, S3_ACCESS_KEY_ID),
        ];
        match of_oauth.chain(of_aws).find(|(key, needed)| has(key) && !has(needed)) {
            Some((key, needed)) => Err(Error::invalid(format!("option '{key}' needs '{needed}'"))),
            None => Ok(()),
        }
    }
}

fn check_type(value: &str) -> Result<()> {
    let hint = match value.to_ascii_lowercase().as_str() {
        "rest" => return Ok(()),
        "glue" => "use TYPE = 'rest' with ADDRESS = 'https://glue.<region>.amazonaws.com/iceberg'",
        "storage" => "use TYPE = 'rest' with ADDRESS = 'https://s3tables.<region>.amazonaws.com/iceberg'",
        _ => "use TYPE = 'rest'",
    };
    Err(Error::not_supported(format!("catalogs of type '{value}'")).hint(hint))
}
