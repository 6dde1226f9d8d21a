//! S3: the credentials of a role, restricted by a session policy.

use object_store::aws::AwsCredentialProvider;
use serde_json::{Value, json};
use stevedore_types::error::Result;

use super::{Scope, VendedCredentials};
use crate::StorageSpec;
use crate::object::assume_role::{AssumedRole, Role};
use crate::object::s3::{SSE_TYPE, configured_sts_endpoint, sts_endpoint};
use crate::object::{endpoint_of, identity};

pub(super) async fn vend(
    spec: &StorageSpec,
    own: &AwsCredentialProvider,
    (role_arn, region): (&str, &str),
    scope: &Scope,
) -> Result<VendedCredentials> {
    let endpoint = endpoint_of(spec)?;
    let sts = match configured_sts_endpoint()? {
        Some(url) => url,
        None => sts_endpoint(endpoint.as_ref(), region)?,
    };
    let partition = role_arn.split(':').nth(1).unwrap_or("aws");
    let policy = policy(
        &format!("arn:{partition}:s3:::{}", spec.root.authority()),
        scope,
        identity::is_at_provider(spec),
    );
    let role = Role { arn: role_arn.to_owned(), external_id: None, policy: Some(policy.to_string()) };
    let (keys, expires) =
        AssumedRole::new(identity::UNRESTRICTED, sts, region, own.clone(), role)?.assume().await?;
    let mut properties = vec![
        ("s3.access-key-id", keys.key_id.clone()),
        ("s3.secret-access-key", keys.secret_key.clone()),
        ("s3.session-token", keys.token.clone().unwrap_or_default()),
        ("s3.session-token-expires-at-ms", expires.timestamp_millis().to_string()),
        ("s3.region", region.to_owned()),
        ("client.region", region.to_owned()),
    ];
    if let Some(endpoint) = endpoint {
        let is_path_style = spec.value("enable_virtual_host_style").is_none_or(|on| on != "true");
        properties.push(("s3.endpoint", endpoint.as_str().trim_end_matches('/').to_owned()));
        properties.push(("s3.path-style-access", is_path_style.to_string()));
    }
    if let Some(key) = spec.value("sse_kms_key_id") {
        properties.extend([("s3.sse.type", "kms".to_owned()), ("s3.sse.key", key)]);
    } else if spec.value(SSE_TYPE).is_some() {
        properties.push(("s3.sse.type", "s3".to_owned()));
    }
    Ok(VendedCredentials::new(properties, expires, "client.refresh-credentials-endpoint"))
}

fn policy(bucket: &str, Scope { directory, may_write }: &Scope, is_aws: bool) -> Value {
    let writes =
        ["s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts"];
    let actions: Vec<&str> =
        ["s3:GetObject"].into_iter().chain(writes.into_iter().filter(|_| *may_write)).collect();
    let mut statements = vec![
        json!({"Effect": "Allow", "Action": actions, "Resource": format!("{bucket}/{directory}/*")}),
        json!({
            "Effect": "Allow",
            "Action": "s3:ListBucket",
            "Resource": bucket,
            "Condition": {"StringLike": {"s3:prefix": format!("{directory}/*")}},
        }),
    ];
    if *may_write {
        // A restore needs the load records, which other engines would take for orphan files.
        let records = format!("{bucket}/{directory}/loads/*");
        statements.push(
            json!({"Effect": "Deny", "Action": ["s3:PutObject", "s3:DeleteObject"], "Resource": records}),
        );
    }
    if is_aws {
        // The bucket's default encryption may use a KMS key. The role's own policy decides which.
        statements.push(json!({
            "Effect": "Allow",
            "Action": ["kms:Decrypt", "kms:GenerateDataKey"],
            "Resource": "*",
            "Condition": {"StringLike": {"kms:ViaService": "s3.*"}},
        }));
    }
    json!({"Version": "2012-10-17", "Statement": statements})
}
