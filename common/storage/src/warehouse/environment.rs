//! Completes the options of the warehouse from the standard environment variables of each cloud.
//!
//! Keys become part of the spec, so only coordinators need them. Without keys, each process signs in as its machine.

use base64::Engine as _;
use stevedore_types::connection_options::{USE_MACHINE_IDENTITY, credential_options};
use stevedore_types::error::{Error, Result};
use stevedore_types::secret::Secret;
use stevedore_types::store_kind::StoreKind;

use crate::StorageSpec;
use crate::object::identity::{self, Source, variable};

pub(super) fn complete(spec: StorageSpec) -> Result<StorageSpec> {
    let mut spec = spec.with_aws_environment();
    let store_kind = spec.root.kind();
    if credential_options(store_kind).is_empty() {
        return Ok(spec);
    }
    set(&mut spec, "endpoint_url", identity::configured_endpoint(store_kind));
    if store_kind == StoreKind::Azblob {
        set(&mut spec, "account_name", variable(&["AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"]));
    }
    let has_keys =
        |spec: &StorageSpec| credential_options(store_kind).iter().any(|key| spec.value(key).is_some());
    let setting = spec.value(USE_MACHINE_IDENTITY).map(|on| on == "true");
    match store_kind {
        _ if has_keys(&spec) || setting == Some(true) => {}
        StoreKind::Azblob => add_azure_keys(&mut spec),
        StoreKind::Gcs => add_google_key(&mut spec)?,
        _ => {}
    }
    // A compatible store may allow anonymous access, and its machine may have no metadata service.
    let has_identity = identity::is_at_provider(&spec)
        || Source::of_machine(store_kind).is_configured
        || spec.value("role_arn").is_some();
    spec.policy.allow_ambient_credentials = setting.unwrap_or(!has_keys(&spec) && has_identity);
    if spec.policy.allow_ambient_credentials && store_kind != StoreKind::S3 {
        set(&mut spec, USE_MACHINE_IDENTITY, Some("true".to_owned()));
    }
    Ok(spec)
}

fn set(spec: &mut StorageSpec, option: &str, value: Option<String>) {
    if let Some(value) = value {
        spec.params.entry(option.to_owned()).or_insert(value);
    }
}

fn add_azure_keys(spec: &mut StorageSpec) {
    let (option, secret) = if let Some(key) = variable(&["AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"]) {
        ("account_key", key)
    } else if let Some(token) = variable(&["AZURE_STORAGE_SAS_TOKEN"]) {
        ("sas_token", token)
    } else if let Some(secret) = variable(&["AZURE_CLIENT_SECRET"]) {
        set(spec, "client_id", variable(&["AZURE_CLIENT_ID"]));
        set(spec, "tenant_id", variable(&["AZURE_TENANT_ID"]));
        set(spec, "authority_host", variable(&["AZURE_AUTHORITY_HOST"]));
        ("client_secret", secret)
    } else {
        return;
    };
    spec.secrets.insert(option.to_owned(), Secret::new(secret));
}

/// Credentials files of other types remain the machine's identity.
fn add_google_key(spec: &mut StorageSpec) -> Result<()> {
    let key = match (variable(&["GOOGLE_SERVICE_ACCOUNT_KEY"]), variable(&["GOOGLE_APPLICATION_CREDENTIALS"]))
    {
        (Some(key), _) if key.trim_start().starts_with('{') => Some(key),
        (Some(_), _) => {
            return Err(Error::invalid("GOOGLE_SERVICE_ACCOUNT_KEY must contain the JSON of a key file"));
        }
        (None, Some(path)) => {
            let failed =
                |e| Error::from(e).context(format!("file '{path}' of GOOGLE_APPLICATION_CREDENTIALS"));
            Some(std::fs::read_to_string(&path).map_err(failed)?)
                .filter(|key| key.contains("\"private_key\""))
        }
        (None, None) => None,
    };
    let encoded = key.map(|key| Secret::new(base64::engine::general_purpose::STANDARD.encode(key)));
    spec.secrets.extend(encoded.map(|key| ("credential".to_owned(), key)));
    Ok(())
}
