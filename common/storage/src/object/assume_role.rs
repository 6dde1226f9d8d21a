//! Obtains temporary credentials for a role from STS.
//!
//! Takes base credentials, a role and an external id. Returns the role's credentials and refreshes them before they expire.
//! Requests to STS are subject to the egress policy and do not follow redirects.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chrono::{DateTime, Utc};
use http::header::CONTENT_TYPE;
use object_store::CredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpError, HttpRequest};
use quick_xml::escape::unescape;
use stevedore_types::error::{Error, Result};
use stevedore_types::secret::Secret;
use tokio::sync::Mutex;
use url::Url;
use url::form_urlencoded::Serializer;

use super::super::egress::{EgressPolicy, PolicyConnector, connection_hint};
use super::super::failure::{known_failure, missing_permission};
use crate::error_chain::{carried, root_cause};
use crate::reply::Reply;
use crate::service::{Service, ServiceError};
use crate::xml::xml_text;

/// Credentials are refreshed when they have less than this left, because a request may be retried for a while.
const MIN_LEFT: Duration = Duration::from_secs(300);

/// The role that a connection names.
#[derive(Debug, Clone)]
pub(super) struct Role {
    pub(super) arn: String,
    pub(super) external_id: Option<Secret<String>>,
    /// A session policy, which restricts the role's permissions.
    pub(super) policy: Option<String>,
}

impl Role {
    /// Returns the form-encoded body of the STS request.
    fn request_body(&self) -> String {
        let mut form = Serializer::new(String::new());
        form.append_pair("Action", "AssumeRole")
            .append_pair("Version", "2011-06-15")
            .append_pair("RoleArn", &self.arn)
            .append_pair("RoleSessionName", "stevedore");
        if let Some(id) = &self.external_id {
            form.append_pair("ExternalId", id.expose());
        }
        if let Some(policy) = &self.policy {
            form.append_pair("Policy", policy);
        }
        form.finish()
    }
}

/// The credentials of a role.
pub(crate) struct AssumedRole {
    client: HttpClient,
    endpoint: Url,
    region: String,
    base: AwsCredentialProvider,
    role: Role,
    current: Mutex<Option<(Arc<AwsCredential>, DateTime<Utc>)>>,
}

impl fmt::Debug for AssumedRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AssumedRole").field("role", &self.role.arn).finish_non_exhaustive()
    }
}

impl AssumedRole {
    pub(super) fn new(
        policy: EgressPolicy,
        endpoint: Url,
        region: &str,
        base: AwsCredentialProvider,
        role: Role,
    ) -> Result<Self> {
        let client = PolicyConnector::new(policy).client()?;
        Ok(Self { client, endpoint, region: region.to_owned(), base, role, current: Mutex::new(None) })
    }

    async fn send(&self) -> Result<Result<Reply, HttpError>> {
        let base = self.base.get_credential().await;
        let base =
            base.map_err(|e| Error::from(e).context(format!("assuming the role '{}'", self.role.arn)))?;
        let mut request: HttpRequest = http::Request::post(self.endpoint.as_str())
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(self.role.request_body().into())
            .map_err(|e| Error::internal(format!("cannot build the STS request: {e}")))?;
        AwsAuthorizer::new(&base, "sts", &self.region).try_authorize(&mut request, None)?;
        Ok(Reply::fetch(&self.client, Service::General, request).await)
    }

    pub(super) async fn assume(&self) -> Result<(Arc<AwsCredential>, DateTime<Utc>)> {
        let place = self.endpoint.as_str().trim_end_matches('/');
        let answer = match Reply::retrying(|| self.send()).await?.map_err(|e| unreachable(place, e))? {
            Reply { error: Some(error), .. } => return Err(rejected(place, &self.role.arn, &error)),
            reply => reply.body,
        };
        let part = |name: &str| {
            xml_text(&answer, name).and_then(|text| unescape(text).ok()).map(Cow::into_owned).ok_or_else(
                || Error::storage(format!("the response from STS at '{place}' is missing {name}")),
            )
        };
        let credential = AwsCredential {
            key_id: part("AccessKeyId")?,
            secret_key: part("SecretAccessKey")?,
            token: Some(part("SessionToken")?),
        };
        let expires = DateTime::parse_from_rfc3339(&part("Expiration")?)
            .map_err(|e| Error::storage(format!("STS at '{place}' returned an invalid timestamp: {e}")))?;
        Ok((Arc::new(credential), expires.to_utc()))
    }

    /// Returns credentials and their expiry time, refreshing them if they expire within `wanted`.
    async fn lasting(&self, wanted: Duration) -> Result<(Arc<AwsCredential>, DateTime<Utc>)> {
        let mut current = self.current.lock().await;
        if let Some((credential, expires)) = &*current
            && *expires > Utc::now() + wanted
        {
            return Ok((Arc::clone(credential), *expires));
        }
        let new = self.assume().await?;
        *current = Some(new.clone());
        Ok(new)
    }

    /// Ensures that a URL signed now stays valid for `wanted`.
    ///
    /// # Errors
    /// Invalid input if `wanted` exceeds the lifetime of the role's credentials; STS errors.
    pub(super) async fn lasts(&self, wanted: Duration) -> Result<()> {
        let (_, expires) = self.lasting(wanted).await?;
        let left = (expires - Utc::now()).to_std().unwrap_or_default();
        // Credentials issued a moment ago count as fresh.
        if left + Duration::from_secs(60) < wanted {
            return Err(Error::invalid(format!(
                "a URL signed with the role '{}' is valid for at most {} seconds, but {} were requested",
                self.role.arn,
                left.as_secs(),
                wanted.as_secs()
            ))
            .hint("set a shorter EXPIRE, or use a connection with its own keys"));
        }
        Ok(())
    }
}

fn unreachable(place: &str, error: HttpError) -> Error {
    let cause = root_cause(&error);
    let error = object_store::Error::Generic { store: "STS", source: Box::new(error) };
    known_failure(&error, &format!("STS at '{place}'")).unwrap_or_else(|| {
        let failed = Error::unavailable(format!("cannot reach STS at '{place}': {cause}"));
        connection_hint(&cause).into_iter().fold(failed, Error::hint)
    })
}

fn rejected(place: &str, role: &str, error: &ServiceError) -> Error {
    let reason = error.summary();
    if error.class.is_transient() {
        return Error::unavailable(format!("STS at '{place}' returned {reason}"));
    }
    let permission = missing_permission(&error.text).unwrap_or("sts:AssumeRole");
    let allow = format!("both the caller's policy and the role's trust policy must allow {permission}");
    let without_tags = "with EKS Pod Identity, set disableSessionTags on the association";
    let hint = match (error.code.as_str(), permission) {
        ("PackedPolicyTooLarge", _) => format!("session tags count towards the limit: {without_tags}"),
        (_, "sts:TagSession") => format!("{allow}; or, {without_tags}"),
        _ => format!("check ROLE_ARN, EXTERNAL_ID and the credentials of the connection; {allow}"),
    };
    Error::denied(format!("STS at '{place}' rejected the request for the role '{role}' ({reason})"))
        .hint(hint)
}

#[async_trait]
impl CredentialProvider for AssumedRole {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (credential, _) = self.lasting(MIN_LEFT).await.map_err(carried)?;
        Ok(credential)
    }
}
