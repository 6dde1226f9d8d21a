//! Chooses the endpoint and the credentials for the files of an external table.

use stevedore_parser::catalog_options::{
    ACCESS_DELEGATION, AUTH_TYPE, CatalogOptions, S3_ACCESS_KEY_ID, S3_ENDPOINT, S3_PATH_STYLE, S3_REGION,
    S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN, SIGNING_NAME, SIGNING_REGION,
};
use stevedore_parser::connection::StoreOptions;
use stevedore_storage::renewable::{ACCESS_TOKEN, ISSUED_ON_MS, RENEWAL_ID};
use stevedore_storage::{RequestSigner, StoragePolicy, StorageSpec};
use stevedore_types::connection_options::USE_MACHINE_IDENTITY;
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use crate::rest_client::{LoadedTable, Properties, RestClient};

const S3_KEYS: [(&str, &str); 3] = [
    (S3_ACCESS_KEY_ID, "access_key_id"),
    (S3_SECRET_ACCESS_KEY, "secret_access_key"),
    (S3_SESSION_TOKEN, "session_token"),
];
/// The parameters of a connection that belong to its credentials.
const SIGN_IN_PARAMS: [&str; 7] = [
    USE_MACHINE_IDENTITY,
    "access_key_id",
    "role_arn",
    "external_id",
    "client_id",
    "tenant_id",
    "authority_host",
];

/// Sets the parameters of an S3 spec from Iceberg's properties.
fn configure_s3<'a>(spec: &mut StorageSpec, property: impl Fn(&str) -> Option<&'a str>) {
    let in_host = property(S3_PATH_STYLE).map(|in_path| if in_path == "false" { "true" } else { "false" });
    let params = [
        ("endpoint_url", property(S3_ENDPOINT)),
        ("region", property(S3_REGION).or_else(|| property("client.region"))),
        ("enable_virtual_host_style", in_host),
    ];
    spec.params
        .extend(params.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned()))));
}

fn s3_keys<'a>(property: impl Fn(&str) -> Option<&'a str>) -> Vec<(&'static str, &'a str)> {
    let keys = S3_KEYS.into_iter().filter_map(|(name, key)| Some((key, property(name)?)));
    keys.filter(|_| property(S3_SECRET_ACCESS_KEY).is_some()).collect()
}

fn set_secrets(spec: &mut StorageSpec, secrets: &[(&str, &str)]) {
    spec.secrets.retain(|key, _| key == "master_key");
    spec.secrets
        .extend(secrets.iter().map(|(key, value)| ((*key).to_owned(), Secret::new((*value).to_owned()))));
}

/// Applies the connection, and then the catalog's own options.
fn apply_options(spec: &mut StorageSpec, options: &CatalogOptions, connection: Option<&StoreOptions>) {
    if let Some(connection) = connection.filter(|of| of.kind == spec.root.kind()) {
        spec.params.extend(connection.params.clone());
        spec.secrets.extend(connection.secrets.clone());
    }
    if spec.root.kind() == StoreKind::S3 {
        configure_s3(spec, |name| options.get(name));
        let keys = s3_keys(|name| options.get(name));
        if !keys.is_empty() {
            spec.params.remove(USE_MACHINE_IDENTITY);
            set_secrets(spec, &keys);
        }
    }
}

/// Applies what the catalog reports about the store, and returns the credentials in it.
fn apply_config<'a>(spec: &mut StorageSpec, config: &'a Properties) -> Vec<(&'static str, &'a str)> {
    let property = |name: &str| config.get(name).map(String::as_str).filter(|value| !value.is_empty());
    let (endpoint, secret) = match spec.root.kind() {
        StoreKind::S3 => {
            configure_s3(spec, property);
            return s3_keys(property);
        }
        StoreKind::Gcs => {
            (property("gcs.service.host"), property("gcs.oauth2.token").map(|t| (ACCESS_TOKEN, t)))
        }
        StoreKind::Azblob => {
            // The key ends in the account's name or host.
            let key =
                format!("adls.sas-token.{}", spec.params.get("account_name").map_or("", String::as_str));
            let of_host = config.iter().find(|(name, _)| name.starts_with(&format!("{key}.")));
            let token = of_host.map(|(_, token)| token.as_str()).or_else(|| property(&key));
            (None, token.map(|token| ("sas_token", token)))
        }
        _ => (None, None),
    };
    spec.params.extend(endpoint.map(|url| ("endpoint_url".to_owned(), url.to_owned())));
    secret.into_iter().collect()
}

/// The spec of the store that holds `uri`. That of an S3 bucket may lack the region.
pub(super) fn spec_of(
    client: &RestClient,
    table: &LoadedTable,
    uri: &str,
    policy: &StoragePolicy,
) -> Result<StorageSpec> {
    let mut spec = StorageSpec::of_table_uri(uri, policy.clone())?;
    let config = table.config_for(uri);
    let vended = apply_config(&mut spec, &config);
    apply_options(&mut spec, &client.options, client.connection.as_ref());
    if !vended.is_empty() && client.options.get(ACCESS_DELEGATION) != Some("none") {
        spec.params.retain(|key, _| !SIGN_IN_PARAMS.contains(&key.as_str()));
        set_secrets(&mut spec, &vended);
        spec.params.insert(RENEWAL_ID.to_owned(), format!("{} {} {uri}", client.name, table.metadata.uuid()));
        spec.params.insert(ISSUED_ON_MS.to_owned(), table.loaded_on_ms.to_string());
    }
    spec.check_untrusted()?;
    Ok(spec)
}

/// Returns `None` unless the catalog's requests are signed with its storage credentials.
pub(super) fn signer(
    options: &CatalogOptions,
    connection: Option<&StoreOptions>,
    policy: &StoragePolicy,
) -> Result<Option<RequestSigner>> {
    let Some(method) = options.get(AUTH_TYPE) else { return Ok(None) };
    let (bucket, hint) = match method {
        "google" => ("gs://catalog/", "set CONNECTION_NAME to a connection of type gcs with credentials"),
        _ => ("s3://catalog/", "set \"s3.access-key-id\" and \"s3.secret-access-key\", or CONNECTION_NAME"),
    };
    let mut spec = StorageSpec::of_table_uri(bucket, policy.clone())?;
    apply_options(&mut spec, options, connection);
    spec.params.extend(options.get(SIGNING_REGION).map(|region| ("region".to_owned(), region.to_owned())));
    if spec.root.kind() == StoreKind::Gcs {
        // The token goes to the catalog, so the rules for a store's endpoint apply to its address.
        let mut at_catalog = spec.clone();
        let address = options.get(stevedore_parser::catalog_options::ADDRESS).unwrap_or_default();
        let origin =
            url::Url::parse(address).map(|url| url.origin().ascii_serialization()).unwrap_or_default();
        at_catalog.params.insert("endpoint_url".to_owned(), origin);
        at_catalog
            .check_untrusted()
            .map_err(|e| e.hint("check ADDRESS, or use a connection with its own credentials"))?;
    }
    let signer = RequestSigner::new(&spec, options.get(SIGNING_NAME).unwrap_or("execute-api"))?;
    signer
        .map(Some)
        .ok_or_else(|| Error::invalid(format!("authentication by {method} needs credentials")).hint(hint))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn vended(uri: &str, config: &[(&str, &str)]) -> Vec<String> {
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut spec = StorageSpec::of_table_uri(uri, StoragePolicy::default()).unwrap();
        apply_config(&mut spec, &config).iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn each_store_finds_its_own_credentials() {
        let config = [
            ("s3.access-key-id", "id"),
            ("s3.secret-access-key", "key"),
            ("gcs.oauth2.token", "token"),
            ("adls.sas-token-expires-at-ms.lake.dfs.core.windows.net", "1"),
            ("adls.sas-token.lake.dfs.core.windows.net", "sig=1"),
            ("adls.sas-token.lake2", "sig=2"),
        ];
        assert_eq!(vended("s3a://b/t", &config), ["access_key_id=id", "secret_access_key=key"]);
        assert_eq!(vended("gs://b/t", &config), ["access_token=token"]);
        assert_eq!(vended("abfss://c@lake.dfs.core.windows.net/t", &config), ["sas_token=sig=1"]);
        assert_eq!(vended("abfss://c@lake2.dfs.core.windows.net/t", &config), ["sas_token=sig=2"]);
        assert!(vended("file:/data/t", &config).is_empty());
        assert!(vended("s3://b/t", &config[..1]).is_empty());
    }
}
