//! Azure Blob Storage, with or without a hierarchical namespace (ADLS Gen2).

use std::sync::Arc;

use object_store::azure::{AzureAccessKey, AzureConfigKey, AzureCredentialProvider, MicrosoftAzureBuilder};
use object_store::signer::Signer;
use stevedore_types::error::{Error, Result};

use super::super::StorageSpec;
use super::super::egress::PolicyConnector;
use super::super::failure::StoreLabel;
use super::api::Api;
use super::bucket_client::BucketClient;
use super::identity::{self, Source};
use super::{ObjectBackend, Signing, endpoint_of, endpoint_url, renewable, retries};

/// Builds the store for a container. Without credentials, access is anonymous.
pub(crate) fn azblob(spec: &StorageSpec) -> Result<ObjectBackend> {
    let container = spec.root.authority();
    let account = account(spec, &format!("the container '{container}'"))?;
    let at = endpoint_of(spec)?.map_or_else(
        || format!("https://{account}.blob.core.windows.net"),
        |url| url.as_str().trim_end_matches('/').to_owned(),
    );
    let has = |option| spec.value(option).is_some();
    let keys = match () {
        () if has("account_key") => "ACCOUNT_NAME, ACCOUNT_KEY",
        () if has("sas_token") => "the expiry and scope of SAS_TOKEN",
        () if has("client_secret") => "the role assignments of CLIENT_ID",
        () if identity::is_used(spec)? => identity::MACHINE_KEYS,
        () => "ACCOUNT_KEY, SAS_TOKEN, CLIENT_SECRET or USE_MACHINE_IDENTITY",
    };
    let label = StoreLabel {
        bucket: Some(container.to_owned()),
        place: format!("container '{container}' at '{at}'"),
        keys,
    };
    let (connector, credentials) = (PolicyConnector::new(spec.policy.egress()), credentials(spec, &label)?);
    let builder = MicrosoftAzureBuilder::new()
        .with_account(&account)
        .with_container_name(container)
        .with_endpoint(at.clone())
        .with_http_connector(connector.clone())
        .with_retry(retries());
    let builder = match &credentials {
        Some(credentials) => builder.with_credentials(Arc::clone(credentials)),
        None => builder.with_skip_signature(true),
    };
    let store = Arc::new(label.ok(builder.build(), "")?);
    let signing = match has("account_key") {
        // Azure requires an upload to state its blob type.
        true => Signing::With {
            signer: store.clone() as Arc<dyn Signer>,
            upload_headers: Some(&[("x-ms-blob-type", "BlockBlob")]),
            role: None,
        },
        false => Signing::NoKey,
    };
    let (url, api) = (format!("{at}/{container}"), Api::Azure { credentials, account });
    let bucket = BucketClient { client: connector.client()?, url, api, label };
    Ok(ObjectBackend { hides_prefix: true, copies_later: true, ..ObjectBackend::new(store, bucket, signing) })
}

pub(super) fn account(spec: &StorageSpec, place: &str) -> Result<String> {
    let Some(account) = spec.value("account_name") else {
        return Err(Error::invalid(format!("{place} requires an account name"))
            .hint("set ACCOUNT_NAME of the connection"));
    };
    if !is_plain(&account, &['-']) {
        return Err(Error::invalid("option ACCOUNT_NAME must contain only letters and digits"));
    }
    Ok(account)
}

fn is_plain(text: &str, also: &[char]) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || also.contains(&c))
}

pub(super) fn credentials(spec: &StorageSpec, label: &StoreLabel) -> Result<Option<AzureCredentialProvider>> {
    if let Some(token) = renewable::azure(spec) {
        return Ok(Some(token));
    }
    let (builder, copy) = (MicrosoftAzureBuilder::new(), "copy it exactly as the Azure portal shows it");
    let (builder, source) = if let Some(key) = spec.value("account_key") {
        if AzureAccessKey::try_new(&key).is_err() {
            return Err(Error::invalid(format!(
                "ACCOUNT_KEY of the connection to {} is not base64",
                label.place
            ))
            .hint(copy));
        }
        (builder.with_access_key(key), Source::new("ACCOUNT_KEY", copy))
    } else if let Some(token) = spec.value("sas_token") {
        (builder.with_config(AzureConfigKey::SasKey, token), Source::new("SAS_TOKEN", copy))
    } else if let [Some(id), Some(secret), Some(tenant)] =
        ["client_id", "client_secret", "tenant_id"].map(|option| spec.value(option))
    {
        if !is_plain(&tenant, &['-', '.']) {
            return Err(Error::invalid("option TENANT_ID must be a GUID or a domain name"));
        }
        let name = format!("the service principal '{id}'");
        let mut builder = builder.with_client_secret_authorization(id, secret, tenant);
        if let Some(host) = spec.value("authority_host") {
            let host = endpoint_url("AUTHORITY_HOST", &host)?;
            builder = builder.with_authority_host(host.as_str().trim_end_matches('/'));
        }
        (builder, Source::new(name, "check TENANT_ID, CLIENT_ID and CLIENT_SECRET"))
    } else {
        return identity::is_used(spec)?.then(|| identity::azure(label)).transpose();
    };
    identity::azure_provider(builder, source, spec.policy.egress(), label).map(Some)
}
