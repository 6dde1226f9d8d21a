//! Google Cloud Storage: an access token that a credential access boundary downscopes.

use std::time::Duration;

use chrono::Utc;
use http::header::CONTENT_TYPE;
use object_store::gcp::GcpCredentialProvider;
use serde_json::{Value, json};
use stevedore_types::error::{Error, Result};
use url::form_urlencoded::Serializer;

use super::{Scope, VendedCredentials};
use crate::StorageSpec;
use crate::object::bucket_client::BucketClient;
use crate::object::{endpoint_of, identity};
use crate::service::AccessToken;

const STS: &str = "https://sts.googleapis.com";
const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";
/// The response has no lifetime if the token is a user's. The library renews its own token when it has this much left.
const MIN_LIFETIME: Duration = Duration::from_secs(240);

pub(super) async fn vend(
    spec: &StorageSpec,
    bucket: &BucketClient,
    own: &GcpCredentialProvider,
    scope: &Scope,
) -> Result<VendedCredentials> {
    let emulator = endpoint_of(spec)?.filter(|_| !identity::is_at_provider(spec));
    let emulator = emulator.as_ref().map(|url| url.as_str().trim_end_matches('/'));
    let own = bucket.label.ok(own.get_credential().await, "")?;
    let body = Serializer::new(String::new())
        .append_pair("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
        .append_pair("subject_token_type", ACCESS_TOKEN)
        .append_pair("requested_token_type", ACCESS_TOKEN)
        .append_pair("subject_token", &own.bearer)
        .append_pair("options", &boundary(spec.root.authority(), scope).to_string())
        .finish();
    let request = http::Request::post(format!("{}/v1/token", emulator.unwrap_or(STS)))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let reply = bucket.post(request, body, false).await?;
    if let Some(error) = reply.error {
        let message = format!("Google's token service returned {}", error.summary());
        return Err(if error.class.is_transient() {
            Error::unavailable(message)
        } else {
            Error::denied(message)
        });
    }
    let token = AccessToken::parse(reply.body.as_bytes());
    let token = token.ok_or_else(|| Error::unavailable("Google's token service returned no token"))?;
    let expires = Utc::now() + token.lifetime.unwrap_or(MIN_LIFETIME);
    let mut properties = vec![
        ("gcs.oauth2.token", token.value.expose().clone()),
        ("gcs.oauth2.token-expires-at", expires.timestamp_millis().to_string()),
    ];
    properties.extend(emulator.map(|url| ("gcs.service.host", url.to_owned())));
    Ok(VendedCredentials::new(properties, expires, "gcs.oauth2.refresh-credentials-endpoint"))
}

fn boundary(bucket: &str, Scope { directory, may_write }: &Scope) -> Value {
    // A JSON string is also a string literal of the condition language.
    let (objects, prefix) =
        (json!(format!("projects/_/buckets/{bucket}/objects/{directory}/")), json!(format!("{directory}/")));
    let expression = format!(
        "resource.name.startsWith({objects}) || \
         api.getAttribute('storage.googleapis.com/objectListPrefix', '').startsWith({prefix})"
    );
    let role = if *may_write { "objectUser" } else { "objectViewer" };
    json!({"accessBoundary": {"accessBoundaryRules": [{
        "availableResource": format!("//storage.googleapis.com/projects/_/buckets/{bucket}"),
        "availablePermissions": [format!("inRole:roles/storage.{role}")],
        "availabilityCondition": {"expression": expression},
    }]}})
}
