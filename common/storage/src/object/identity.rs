//! The machine's identity at each cloud: finds its source in the environment, and explains why it gave no credentials.
//!
//! `object_store` fetches, caches and refreshes the credentials. Their services are at private addresses that the operator
//! chose, so the egress policy does not apply. Messages quote a service's error, without the request's secrets.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider};
use object_store::azure::{AzureCredentialProvider, MicrosoftAzureBuilder};
use object_store::client::HttpError;
use object_store::gcp::{GcpCredentialProvider, GoogleCloudStorageBuilder};
use stevedore_types::connection_options::{USE_MACHINE_IDENTITY, wants_machine_identity};
use stevedore_types::error::{Error, Result};
use stevedore_types::store_kind::StoreKind;
use url::Url;

use super::token_client::TokenConnector;
use super::{endpoint_url, retries};
use crate::StorageSpec;
use crate::egress::{EgressPolicy, StillBusy, connection_hint};
use crate::error_chain::{carried, find_source, root_cause};
use crate::failure::{StoreLabel, known_failure, response_of};
use crate::service::Service;

pub(super) const UNRESTRICTED: EgressPolicy = EgressPolicy { allow_private_network: true };
/// For the hints of [`StoreLabel`].
pub(super) const MACHINE_KEYS: &str = "the roles of the machine's identity";
/// The library requires a bucket even if it only provides credentials.
const NO_BUCKET: &str = "credentials-only";

/// Returns the first of these environment variables that is set and not empty.
pub(crate) fn variable(names: &[&str]) -> Option<String> {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// Whether a store signs in as the machine.
///
/// # Errors
/// Permission denied if the connection asks for it and the operator does not allow it.
pub(crate) fn is_used(spec: &StorageSpec) -> Result<bool> {
    let is_wanted = wants_machine_identity(spec.root.kind(), &|option| spec.value(option));
    if is_wanted && !spec.policy.allow_ambient_credentials && spec.value(USE_MACHINE_IDENTITY).is_some() {
        return Err(Error::denied("option USE_MACHINE_IDENTITY is not allowed on this server")
            .hint("an operator can allow it with --allow-ambient-credentials"));
    }
    Ok(is_wanted && spec.policy.allow_ambient_credentials)
}

/// The endpoint that the environment sets for this type of store.
pub(crate) fn configured_endpoint(store_kind: StoreKind) -> Option<String> {
    variable(match store_kind {
        StoreKind::Azblob => &["AZURE_STORAGE_ENDPOINT"],
        StoreKind::Gcs => &["STORAGE_EMULATOR_HOST"],
        _ => &[],
    })
}

/// Whether a store is at its cloud provider, and not at a compatible service.
pub(crate) fn is_at_provider(spec: &StorageSpec) -> bool {
    let domains: &[&str] = match spec.root.kind() {
        StoreKind::S3 => &[".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu"],
        StoreKind::Azblob => {
            &[".blob.core.windows.net", ".blob.core.chinacloudapi.cn", ".blob.core.usgovcloudapi.net"]
        }
        StoreKind::Gcs => &[".googleapis.com"],
        _ => return false,
    };
    let Some(endpoint) = spec.value("endpoint_url") else { return true };
    let is_provider = |url: Url| {
        let host = url.host_str().unwrap_or_default();
        // Customers' servers and load balancers have names under amazonaws.com too.
        let is_storage = spec.root.kind() != StoreKind::S3
            || host.split('.').any(|label| label == "s3" || label.starts_with("s3-"));
        url.scheme() == "https" && is_storage && domains.iter().any(|domain| host.ends_with(domain))
    };
    endpoint_url("ENDPOINT_URL", &endpoint).is_ok_and(is_provider)
}

/// Azure and Google Cloud requests carry a bearer token, which any server that receives it can use.
///
/// # Errors
/// Permission denied if the machine's token would go to an endpoint of the user's choice.
pub(crate) fn check_token_endpoint(spec: &StorageSpec) -> Result<()> {
    let store_kind = spec.root.kind();
    let parsed = |text: Option<String>| endpoint_url("ENDPOINT_URL", &text?).ok();
    let is_configured = parsed(configured_endpoint(store_kind))
        .is_some_and(|configured| parsed(spec.value("endpoint_url")) == Some(configured));
    if store_kind == StoreKind::S3 || !is_used(spec)? || is_at_provider(spec) || is_configured {
        return Ok(());
    }
    Err(Error::denied("the machine's identity is sent only to the cloud provider's own HTTPS endpoints")
        .hint("remove ENDPOINT_URL, or use a connection with its own credentials"))
}

/// Where credentials come from.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) name: String,
    pub(crate) hint: &'static str,
    /// Whether the environment names it. Otherwise it is the cloud's metadata service, which may not exist.
    pub(crate) is_configured: bool,
}

impl Source {
    pub(super) fn new(name: impl Into<String>, hint: &'static str) -> Self {
        Self { name: name.into(), hint, is_configured: true }
    }

    /// The source that `object_store` selects for the machine, which tries them in this order.
    pub(crate) fn of_machine(store_kind: StoreKind) -> Self {
        let one = |name| variable(&[name]);
        let metadata = |name: &str, endpoints: &[&str], hint| Self {
            is_configured: variable(endpoints).is_some(),
            ..Self::new(name, hint)
        };
        match store_kind {
            StoreKind::Azblob => match (one("AZURE_CLIENT_ID"), one("AZURE_TENANT_ID")) {
                (Some(id), Some(_)) if let Some(file) = one("AZURE_FEDERATED_TOKEN_FILE") => Self::new(
                    format!("the workload identity '{id}' (token file '{file}')"),
                    "check the token file, and the identity's federated credential for this service account",
                ),
                (Some(id), Some(_)) if one("AZURE_CLIENT_SECRET").is_some() => {
                    Self::new(format!("the service principal '{id}'"), "check AZURE_CLIENT_SECRET")
                }
                _ => metadata(
                    MANAGED_IDENTITY,
                    &AZURE_METADATA,
                    "assign a managed identity; on AKS, label the pod azure.workload.identity/use: \"true\"",
                ),
            },
            StoreKind::Gcs => match one("GOOGLE_APPLICATION_CREDENTIALS") {
                Some(file) => Self::new(
                    format!("the credentials file '{file}'"),
                    "it must contain the credentials of a service account or of a user",
                ),
                None => metadata(
                    "the Google Cloud metadata server",
                    &GOOGLE_METADATA,
                    "on GKE, enable Workload Identity; impersonating a service account needs \
                     roles/iam.workloadIdentityUser",
                ),
            },
            _ if one("AWS_ACCESS_KEY_ID").is_some() => {
                Self::new("the AWS_ACCESS_KEY_ID variable", "set AWS_SECRET_ACCESS_KEY too")
            }
            _ if let (Some(file), Some(role)) = (one("AWS_WEB_IDENTITY_TOKEN_FILE"), one("AWS_ROLE_ARN")) => {
                Self::new(
                    format!("the web identity of role '{role}' (token file '{file}')"),
                    "check the token file, and that the role's trust policy allows \
                     sts:AssumeRoleWithWebIdentity for this service account",
                )
            }
            _ if one("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").is_some() => {
                Self::new("the ECS task role", "check the task definition")
            }
            _ if let (Some(_), Some(file)) = (
                one("AWS_CONTAINER_CREDENTIALS_FULL_URI"),
                one("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
            ) =>
            {
                Self::new(
                    format!("EKS Pod Identity (token file '{file}')"),
                    "check the token file and the association; the role's trust policy must allow \
                     sts:AssumeRole and sts:TagSession for pods.eks.amazonaws.com",
                )
            }
            _ => metadata(
                INSTANCE_PROFILE,
                &AWS_METADATA,
                "attach a role to the instance or the service account, or set access keys",
            ),
        }
    }

    /// Wraps a provider so that its errors name this source.
    pub(super) fn explaining<C: fmt::Debug + Send + Sync + 'static>(
        self,
        provider: &Provider<C>,
        label: &StoreLabel,
    ) -> Provider<C> {
        Arc::new(Explaining { provider: Arc::clone(provider), source: self, place: label.place.clone() })
    }

    fn failed(&self, place: &str, cause: &str) -> String {
        format!("cannot get credentials for {place} from {}: {cause}", self.name)
    }

    fn explain(&self, place: &str, error: &object_store::Error) -> Error {
        if let Some(known) = known_failure(error, &self.name) {
            return known;
        }
        let cause = root_cause(error);
        let service = if self.name == MANAGED_IDENTITY { Service::ManagedIdentity } else { Service::General };
        match response_of(service, error) {
            Some(response)
                if response.status == 407
                    && let Some(hint) = connection_hint(&cause) =>
            {
                Error::denied(self.failed(place, "the proxy requires authentication")).hint(hint)
            }
            Some(response) if response.class.is_transient() => {
                let error =
                    Error::unavailable(self.failed(place, &format!("it returned {}", response.summary())));
                // The metadata services of other clouds have the same address, and return 404 too.
                if response.status == 404 { error.hint(self.hint) } else { error }
            }
            Some(response) => {
                let cause = format!("{} ({})", meaning_of(&response.code), response.summary());
                Error::denied(self.failed(place, &cause)).hint(self.hint)
            }
            None if find_source::<StillBusy>(error).is_some() => {
                Error::unavailable(self.failed(place, &format!("it {cause}")))
            }
            None if find_source::<HttpError>(error).is_some() => {
                Error::unavailable(self.failed(place, &cause))
                    .hint(connection_hint(&cause).unwrap_or_else(|| self.hint.to_owned()))
            }
            None => Error::denied(self.failed(place, cause.trim_end())).hint(self.hint),
        }
    }
}

const MANAGED_IDENTITY: &str = "the managed identity";
const INSTANCE_PROFILE: &str = "the instance profile";
const AWS_METADATA: [&str; 2] = ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"];
const AZURE_METADATA: [&str; 2] = ["IDENTITY_ENDPOINT", "AZURE_MSI_ENDPOINT"];
pub(super) const GOOGLE_METADATA: [&str; 2] = ["GCE_METADATA_HOST", "GCE_METADATA_ROOT"];

/// Explains an error code of STS, the Pod Identity agent or Microsoft Entra ID.
fn meaning_of(code: &str) -> &'static str {
    match code {
        "ExpiredToken" | "ExpiredTokenException" | "AADSTS700024" => "the token has expired",
        "AADSTS7000222" => "the client secret has expired",
        "AADSTS7000215" => "wrong client secret",
        "AADSTS70021" | "AADSTS700213" => "no federated credential matches",
        _ => "the request was rejected",
    }
}

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

struct Explaining<C> {
    provider: Provider<C>,
    source: Source,
    place: String,
}

impl<C> fmt::Debug for Explaining<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.source.name)
    }
}

#[async_trait]
impl<C: fmt::Debug + Send + Sync> CredentialProvider for Explaining<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        self.provider.get_credential().await.map_err(|e| carried(self.source.explain(&self.place, &e)))
    }
}

/// The library would skip a workload identity that lacks a variable, and sign in as the node.
fn require_companions(name: &str, companions: &[&str]) -> Result<()> {
    match companions.iter().find(|companion| variable(&[companion]).is_none()) {
        Some(missing) if variable(&[name]).is_some() => {
            Err(Error::invalid(format!("{name} is set, but {missing} is not")))
        }
        _ => Ok(()),
    }
}

/// `sts` is the endpoint for web identity tokens.
pub(super) fn aws(sts: &Url, label: &StoreLabel) -> Result<AwsCredentialProvider> {
    let source = Source::of_machine(StoreKind::S3);
    let denied = |cause: &str| Error::denied(source.failed(&label.place, cause)).hint(source.hint);
    let is_disabled =
        variable(&["AWS_EC2_METADATA_DISABLED"]).is_some_and(|on| on.eq_ignore_ascii_case("true"));
    if source.name == INSTANCE_PROFILE && is_disabled {
        return Err(denied("AWS_EC2_METADATA_DISABLED is set"));
    }
    require_companions("AWS_WEB_IDENTITY_TOKEN_FILE", &["AWS_ROLE_ARN"])?;
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(NO_BUCKET)
        .with_config(AmazonS3ConfigKey::StsEndpoint, sts.as_str())
        .with_http_connector(TokenConnector(UNRESTRICTED))
        .with_retry(retries());
    if let Some(endpoint) = variable(&AWS_METADATA) {
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    let store = builder.build().map_err(|e| denied(&root_cause(&e)))?;
    Ok(source.explaining(store.credentials(), label))
}

pub(super) fn azure(label: &StoreLabel) -> Result<AzureCredentialProvider> {
    require_companions("AZURE_FEDERATED_TOKEN_FILE", &["AZURE_CLIENT_ID", "AZURE_TENANT_ID"])?;
    type Setter = fn(MicrosoftAzureBuilder, String) -> MicrosoftAzureBuilder;
    let settings: [(&[&str], Setter); 6] = [
        (&["AZURE_CLIENT_ID"], MicrosoftAzureBuilder::with_client_id),
        (&["AZURE_TENANT_ID"], MicrosoftAzureBuilder::with_tenant_id),
        (&["AZURE_CLIENT_SECRET"], MicrosoftAzureBuilder::with_client_secret),
        (&["AZURE_FEDERATED_TOKEN_FILE"], MicrosoftAzureBuilder::with_federated_token_file),
        (&["AZURE_AUTHORITY_HOST"], |builder, host| builder.with_authority_host(host.trim_end_matches('/'))),
        (&AZURE_METADATA, MicrosoftAzureBuilder::with_msi_endpoint),
    ];
    let mut builder = MicrosoftAzureBuilder::new();
    for (names, set) in settings {
        builder = variable(names).into_iter().fold(builder, set);
    }
    azure_provider(builder, Source::of_machine(StoreKind::Azblob), UNRESTRICTED, label)
}

/// The provider that a builder's credential settings select.
pub(super) fn azure_provider(
    builder: MicrosoftAzureBuilder,
    source: Source,
    policy: EgressPolicy,
    label: &StoreLabel,
) -> Result<AzureCredentialProvider> {
    let builder = builder.with_account(NO_BUCKET).with_container_name(NO_BUCKET).with_retry(retries());
    // The library's error message may contain the key.
    let store = builder.with_http_connector(TokenConnector(policy)).build().map_err(|_| {
        Error::invalid(format!("{} of the connection to {} is malformed", source.name, label.place))
            .hint(source.hint)
    })?;
    Ok(source.explaining(store.credentials(), label))
}

pub(super) fn google(label: &StoreLabel) -> Result<GcpCredentialProvider> {
    let source = Source::of_machine(StoreKind::Gcs);
    let builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(NO_BUCKET)
        .with_http_connector(TokenConnector(UNRESTRICTED))
        .with_retry(retries());
    let file = variable(&["GOOGLE_APPLICATION_CREDENTIALS"]);
    let builder = file.into_iter().fold(builder, GoogleCloudStorageBuilder::with_application_credentials);
    // The library's error message may contain the key.
    let store = builder.build().map_err(|_| {
        Error::denied(source.failed(&label.place, "the file is missing or has an unsupported type"))
            .hint(source.hint)
    })?;
    Ok(source.explaining(store.credentials(), label))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::location::Location;

    use super::*;
    use crate::StoragePolicy;

    fn spec(root: &str, endpoint: &str) -> StorageSpec {
        let policy = StoragePolicy { allow_ambient_credentials: true, ..StoragePolicy::default() };
        let params = [("endpoint_url", endpoint), (USE_MACHINE_IDENTITY, "true")];
        let params = params.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        StorageSpec { params, ..StorageSpec::new(Location::parse(root).unwrap(), policy) }
    }

    #[test]
    fn a_bearer_token_goes_only_to_its_provider() {
        for (root, endpoint, is_allowed) in [
            ("gcs://b/", "", true),
            ("gcs://b/", "https://storage.europe-west3.rep.googleapis.com", true),
            ("gcs://b/", "http://storage.googleapis.com", false),
            ("gcs://b/", "https://storage.googleapis.com.example.com", false),
            ("azblob://c/", "https://a.privatelink.blob.core.windows.net", true),
            ("azblob://c/", "https://example.com/a.blob.core.windows.net", false),
        ] {
            assert_eq!(check_token_endpoint(&spec(root, endpoint)).is_ok(), is_allowed, "{endpoint}");
        }
    }

    #[test]
    fn a_load_balancer_at_aws_is_not_s3() {
        assert!(is_at_provider(&spec("s3://b/", "https://bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com")));
        assert!(!is_at_provider(&spec("s3://b/", "https://minio-1.eu-west-1.elb.amazonaws.com")));
    }
}
