//! Google Cloud Storage.

use std::sync::Arc;

use base64::Engine as _;
use object_store::StaticCredentialProvider;
use object_store::gcp::{GcpCredential, GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::signer::Signer;
use stevedore_types::error::{Error, Result};

use super::super::StorageSpec;
use super::super::egress::PolicyConnector;
use super::super::failure::StoreLabel;
use super::api::Api;
use super::bucket_client::BucketClient;
use super::{ObjectBackend, Signing, endpoint_of, identity, renewable, retries};

pub(super) const ENDPOINT: &str = "https://storage.googleapis.com";

/// Builds the store for a bucket. Without credentials, access is anonymous.
pub(crate) fn gcs(spec: &StorageSpec) -> Result<ObjectBackend> {
    let bucket = spec.root.authority();
    let at =
        endpoint_of(spec)?.map_or(ENDPOINT.to_owned(), |url| url.as_str().trim_end_matches('/').to_owned());
    let has_key = spec.value("credential").is_some();
    let keys = match (has_key, identity::is_used(spec)?) {
        (true, _) => "CREDENTIAL",
        (false, true) => identity::MACHINE_KEYS,
        (false, false) => "CREDENTIAL or USE_MACHINE_IDENTITY",
    };
    let label =
        StoreLabel { bucket: Some(bucket.to_owned()), place: format!("bucket '{bucket}' at '{at}'"), keys };
    let connector = PolicyConnector::new(spec.policy.egress()).with_gzip();
    let (store, api) = build(spec, &at, &connector, &label)?;
    let signing = match at == ENDPOINT {
        true => Signing::with(has_key.then(|| store.clone() as Arc<dyn Signer>)),
        false => Signing::OnlyFor("storage.googleapis.com"),
    };
    let bucket = BucketClient { client: connector.client()?, url: format!("{at}/{bucket}"), api, label };
    Ok(ObjectBackend::new(store, bucket, signing))
}

pub(super) fn build(
    spec: &StorageSpec,
    endpoint: &str,
    connector: &PolicyConnector,
    label: &StoreLabel,
) -> Result<(Arc<GoogleCloudStorage>, Api)> {
    let key = spec.value("credential").map(|text| service_account(&text)).transpose()?;
    let (has_key, is_machine) = (key.is_some(), identity::is_used(spec)?);
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(spec.root.authority())
        .with_base_url(endpoint)
        .with_http_connector(connector.clone())
        .with_retry(retries());
    let token = renewable::google(spec);
    let has_credentials = has_key || is_machine || token.is_some();
    let builder = match (key, token) {
        (Some(key), _) => builder.with_service_account_key(key),
        (None, Some(token)) => builder.with_credentials(token),
        (None, None) if is_machine => builder.with_credentials(identity::google(label)?),
        // The credentials are never used, but without them the library would look up this machine's identity.
        (None, None) => builder
            .with_credentials(Arc::new(StaticCredentialProvider::new(GcpCredential {
                bearer: String::new(),
            })))
            .with_skip_signature(true),
    };
    // The library's error message may contain the key.
    let store = Arc::new(builder.build().map_err(|_| {
        Error::invalid(format!(
            "the private key in CREDENTIAL of the connection to {} is not usable",
            label.place
        ))
        .hint("provide the unmodified JSON key file of a service account, encoded in base64")
    })?);
    let api = Api::Google { credentials: has_credentials.then(|| Arc::clone(store.credentials())) };
    Ok((store, api))
}

/// Decodes the base64 key file in CREDENTIAL. Error messages never quote it.
fn service_account(text: &str) -> Result<String> {
    let wrong = |what: &str| {
        Error::invalid(format!("option CREDENTIAL {what}"))
            .hint("provide the JSON key file of a service account, encoded in base64")
    };
    let compact: String = text.split_ascii_whitespace().collect();
    let decoded =
        base64::engine::general_purpose::STANDARD.decode(compact).map_err(|_| wrong("is not base64"))?;
    let key: serde_json::Value =
        serde_json::from_slice(&decoded).map_err(|_| wrong("does not contain valid JSON"))?;
    match key.get("type").and_then(|kind| kind.as_str()) {
        Some("service_account") | None => {}
        Some(kind) => {
            let kind: String =
                kind.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '_').take(40).collect();
            return Err(wrong(&format!("contains credentials of type '{kind}', which are not supported")));
        }
    }
    for field in ["private_key", "private_key_id", "client_email"] {
        if key.get(field).and_then(|value| value.as_str()).is_none_or(str::is_empty) {
            return Err(wrong(&format!("is missing the field {field}")));
        }
    }
    // Keep only the required fields, so that a key file cannot redirect requests or disable signing.
    let kept = serde_json::json!({
        "private_key": key["private_key"],
        "private_key_id": key["private_key_id"],
        "client_email": key["client_email"],
    });
    Ok(kept.to_string())
}
