//! Azure: a shared access signature (SAS) for a directory, which needs an account with a hierarchical namespace.
//!
//! It is signed with the account key, or else with a user delegation key.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use stevedore_types::error::{Error, Result};
use url::form_urlencoded::Serializer;

use super::{Scope, VendedCredentials};
use crate::StorageSpec;
use crate::failure::status_error;
use crate::object::bucket_client::BucketClient;
use crate::table_uri::{self, AzureUri};
use crate::xml::xml_text;

/// The string to sign depends on this version.
const VERSION: &str = "2020-12-06";
const LIFETIME: TimeDelta = TimeDelta::hours(1);
const CLOCK_SKEW: TimeDelta = TimeDelta::minutes(5);
/// The parameters that describe a user delegation key, in the order in which they are signed, and their elements in the response.
const KEY_FIELDS: [(&str, &str); 6] = [
    ("skoid", "SignedOid"),
    ("sktid", "SignedTid"),
    ("skt", "SignedStart"),
    ("ske", "SignedExpiry"),
    ("sks", "SignedService"),
    ("skv", "SignedVersion"),
];

struct SigningKey {
    base64: String,
    /// Empty for an account key.
    fields: Vec<(&'static str, String)>,
}

pub(super) async fn vend(
    spec: &StorageSpec,
    bucket: &BucketClient,
    account: &str,
    scope: &Scope,
) -> Result<VendedCredentials> {
    let now = Utc::now();
    let (start, expires) = (now - CLOCK_SKEW, now + LIFETIME);
    let key = match spec.value("account_key") {
        Some(base64) => SigningKey { base64, fields: Vec::new() },
        None => delegation_key(bucket, start, expires).await?,
    };
    let token = sign(&key, &format!("{account}/{}", spec.root.authority()), scope, expires)?;
    let root = table_uri::of_store(spec);
    let host = format!("{account}.dfs.{}", AzureUri::parse(&root).map_or("", |uri| uri.cloud));
    let properties = vec![
        (format!("adls.sas-token.{host}"), token),
        (format!("adls.sas-token-expires-at-ms.{host}"), expires.timestamp_millis().to_string()),
    ];
    Ok(VendedCredentials::new(properties, expires, "adls.refresh-credentials-endpoint"))
}

fn time(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Secs, true)
}

async fn delegation_key(
    bucket: &BucketClient,
    start: DateTime<Utc>,
    end: DateTime<Utc>,
) -> Result<SigningKey> {
    let service = bucket.url.rsplit_once('/').map_or("", |(service, _)| service);
    let request = http::Request::post(format!("{service}/?restype=service&comp=userdelegationkey"));
    let body = format!(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?><KeyInfo><Start>{}</Start><Expiry>{}</Expiry></KeyInfo>",
        time(start),
        time(end)
    );
    let reply = bucket.post(request, body, true).await?;
    if let Some(rejection) = &reply.error {
        let error = bucket.label.explain(status_error(reply.status, &reply.body), "the user delegation key");
        return Err(match rejection.class.is_transient() {
            true => error,
            false => error.hint("the identity needs the role Storage Blob Delegator on the account"),
        });
    }
    let text = |name: &str| {
        let found = xml_text(&reply.body, name).map(str::to_owned);
        found.ok_or_else(|| Error::storage(format!("the user delegation key has no {name}")))
    };
    let fields = KEY_FIELDS.iter().map(|(parameter, element)| Ok((*parameter, text(element)?)));
    Ok(SigningKey { fields: fields.collect::<Result<_>>()?, base64: text("Value")? })
}

/// `container` is `<account>/<container>`.
fn sign(key: &SigningKey, container: &str, scope: &Scope, expires: DateTime<Utc>) -> Result<String> {
    let (permissions, expires) = (if scope.may_write { "racwdl" } else { "rl" }, time(expires));
    let resource = format!("/blob/{container}/{}", scope.directory);
    let mut lines = vec![permissions, "", &expires, &resource];
    lines.extend(key.fields.iter().map(|(_, value)| value.as_str()));
    // Unused: a stored access policy, or else two object ids and a correlation id.
    lines.extend(std::iter::repeat_n("", if key.fields.is_empty() { 1 } else { 3 }));
    // Unused: addresses and protocol, then the snapshot, the encryption scope and five response headers.
    lines.extend(["", "", VERSION, "d"].into_iter().chain([""; 7]));
    let secret = BASE64.decode(&key.base64).map_err(|_| Error::invalid("the signing key is not base64"))?;
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), lines.join("\n").as_bytes());
    let depth = scope.directory.split('/').count().to_string();
    Ok(Serializer::new(String::new())
        .extend_pairs([("sv", VERSION), ("sr", "d"), ("sdd", &depth), ("sp", permissions), ("se", &expires)])
        .extend_pairs(&key.fields)
        .append_pair("sig", &BASE64.encode(signature))
        .finish())
}
