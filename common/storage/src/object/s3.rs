//! S3, and the S3-compatible stores that use different option names: OSS and COS.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::client::{HttpConnector as _, HttpRequest, HttpRequestBody};
use object_store::signer::Signer;
use object_store::{ClientOptions, StaticCredentialProvider};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::secret::Secret;
use tokio::sync::OnceCell;
use url::{Host, Url};

use super::super::StorageSpec;
use super::super::backend::{Backend, BackendFile, BackendWriter, Presigned};
use super::super::egress::{EgressPolicy, PolicyConnector};
use super::super::failure::StoreLabel;
use super::assume_role::{AssumedRole, Role};
use super::{ObjectBackend, Signing, endpoint_of, endpoint_url, retries};

/// Used for buckets that do not report a region.
const DEFAULT_REGION: &str = "us-east-1";
const S3_KEYS: &str = "ACCESS_KEY_ID, SECRET_ACCESS_KEY, SESSION_TOKEN";

/// Builds the store for an S3 bucket in the configured REGION.
pub(crate) fn s3(spec: &StorageSpec) -> Result<ObjectBackend> {
    s3_in(spec, &spec.value("region").unwrap_or_else(|| DEFAULT_REGION.to_owned()))
}

/// Builds the store for an S3 bucket whose region is detected on first use.
pub(crate) fn s3_of_any_region(spec: &StorageSpec) -> Result<Arc<dyn Backend>> {
    // Report an invalid spec immediately.
    let label = s3_in(spec, DEFAULT_REGION)?.label;
    Ok(Arc::new(S3AnyRegion { spec: Arc::new(spec.clone()), label, found: Arc::new(OnceCell::new()) }))
}

fn s3_in(spec: &StorageSpec, region: &str) -> Result<ObjectBackend> {
    if spec.value("master_key").is_some() {
        return Err(Error::not_supported("MASTER_KEY of an S3 connection: client-side encrypted files")
            .hint("server-side encryption needs no key in the connection"));
    }
    let endpoint = endpoint_of(spec)?;
    let bucket = spec.root.authority();
    let at = match &endpoint {
        Some(url) => format!("'{}'", url.as_str().trim_end_matches('/')),
        None => format!("AWS region '{region}'"),
    };
    let label = StoreLabel { place: format!("bucket '{bucket}' at {at}"), keys: S3_KEYS };
    let keys = match (spec.value("access_key_id"), spec.value("secret_access_key")) {
        (Some(key_id), Some(secret_key)) => {
            Some(AwsCredential { key_id, secret_key, token: spec.value("session_token") })
        }
        (None, None) => None,
        _ => {
            return Err(Error::invalid(
                "an S3 connection needs both ACCESS_KEY_ID and SECRET_ACCESS_KEY, or neither",
            ));
        }
    };
    let role = spec.value("role_arn");
    if role.is_none() && spec.value("external_id").is_some() {
        return Err(Error::invalid("option EXTERNAL_ID requires ROLE_ARN"));
    }
    let mut credentials = match keys {
        Some(keys) => Some(Arc::new(StaticCredentialProvider::new(keys)) as AwsCredentialProvider),
        None if spec.policy.allow_ambient_credentials => Some(ambient_credentials(region, &label)?),
        None if role.is_some() => {
            return Err(Error::denied(
                "option ROLE_ARN without ACCESS_KEY_ID would use the identity of this machine, which is not allowed",
            )
            .hint("set ACCESS_KEY_ID and SECRET_ACCESS_KEY; an operator can allow the machine's identity with \
                 --allow-ambient-credentials"));
        }
        // Use anonymous access, never the machine's identity.
        None => None,
    };
    let mut assumed = None;
    if let (Some(arn), Some(base)) = (role, credentials.take_if(|_| spec.value("role_arn").is_some())) {
        let role = Role { arn, external_id: spec.value("external_id").map(Secret::new) };
        let endpoint = sts_endpoint(endpoint.as_ref(), region)?;
        let role = Arc::new(AssumedRole::new(spec.policy.egress(), endpoint, region, base, role)?);
        credentials = Some(Arc::clone(&role) as AwsCredentialProvider);
        assumed = Some(role);
    }
    let in_host = spec.value("enable_virtual_host_style").is_some_and(|v| v.eq_ignore_ascii_case("true"));
    let bucket = Bucket {
        name: bucket,
        region,
        endpoint: endpoint.as_ref(),
        place: if in_host { BucketAddressing::Host } else { BucketAddressing::Path },
        policy: spec.policy.egress(),
    };
    let mut store = bucket.store(credentials, label, None)?;
    if let Signing::With { role, .. } = &mut store.signing {
        *role = assumed;
    }
    Ok(store)
}

/// Returns the machine's credentials: web identity, container or instance credentials, or keys in the environment. Their
/// services are at private addresses that stages may not reach, so this client allows private addresses.
fn ambient_credentials(region: &str, label: &StoreLabel) -> Result<AwsCredentialProvider> {
    let store = AmazonS3Builder::from_env()
        .with_bucket_name("credentials-only")
        .with_region(region)
        .with_http_connector(PolicyConnector::new(EgressPolicy { allow_private_network: true }))
        .with_retry(retries())
        .build();
    Ok(Arc::clone(label.ok(store, "")?.credentials()))
}

/// Returns the AWS STS endpoint, or the store's own endpoint for S3-compatible stores, which serve both APIs there.
fn sts_endpoint(endpoint: Option<&Url>, region: &str) -> Result<Url> {
    let aws = |url: &&Url| url.host_str().unwrap_or_default().contains(".amazonaws.com");
    match endpoint.filter(|url| !aws(url)) {
        Some(url) => Ok(url.clone()),
        None => {
            let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
            endpoint_url("REGION", &format!("https://sts.{region}.{domain}"))
        }
    }
}

/// Builds the store for an Alibaba Cloud OSS bucket, using its S3-compatible endpoint.
pub(crate) fn oss(spec: &StorageSpec) -> Result<ObjectBackend> {
    let endpoint = required_endpoint(spec, "https://oss-cn-hangzhou.aliyuncs.com")?;
    let url = |option: &str| {
        let text = spec.value(&option.to_ascii_lowercase());
        text.map(|text| endpoint_url(option, &text)).transpose()
    };
    let presign = url("PRESIGN_ENDPOINT_URL")?.map(Address::of_service);
    let own = url("CUSTOM_DOMAIN")?.map(|url| Address { url, place: BucketAddressing::Nowhere });
    // `oss-cn-hangzhou-internal.aliyuncs.com`, `s3.oss-cn-hangzhou.aliyuncs.com`.
    let region = endpoint
        .host_str()
        .into_iter()
        .flat_map(|host| host.split('.'))
        .find_map(|label| label.starts_with("oss-").then(|| label.trim_end_matches("-internal")))
        .unwrap_or("oss")
        .to_owned();
    // With an internal endpoint, requests stay on the internal network and only presigned URLs use the public domain.
    let is_within = endpoint.host_str().is_some_and(|host| host.contains("-internal."));
    let (address, presign) = match own {
        Some(own) if is_within => (Address::of_service(endpoint), presign.or(Some(own))),
        Some(own) => (own, presign),
        None => (Address::of_service(endpoint), presign),
    };
    let host = address.url.host_str().unwrap_or_default();
    spec.policy.egress().check_host(host)?;
    compatible(
        spec,
        &address,
        presign.as_ref(),
        &region,
        ("access_key_id", "access_key_secret"),
        "ACCESS_KEY_ID, ACCESS_KEY_SECRET",
    )
}

/// Builds the store for a Tencent Cloud COS bucket, using its S3-compatible endpoint.
pub(crate) fn cos(spec: &StorageSpec) -> Result<ObjectBackend> {
    let endpoint = required_endpoint(spec, "https://cos.ap-guangzhou.myqcloud.com")?;
    // `cos.ap-guangzhou.myqcloud.com`, `cos-internal.ap-guangzhou.tencentcos.cn`.
    let region = endpoint
        .host_str()
        .and_then(|host| host.strip_prefix("cos.").or_else(|| host.strip_prefix("cos-internal.")))
        .and_then(|rest| rest.split('.').next())
        .unwrap_or(DEFAULT_REGION)
        .to_owned();
    compatible(
        spec,
        &Address::of_service(endpoint),
        None,
        &region,
        ("secret_id", "secret_key"),
        "SECRET_ID, SECRET_KEY",
    )
}

fn required_endpoint(spec: &StorageSpec, example: &str) -> Result<Url> {
    endpoint_of(spec)?.ok_or_else(|| {
        Error::invalid(format!("the bucket '{}' needs the endpoint of its region", spec.root.authority()))
            .hint(format!("set ENDPOINT_URL of the connection, as in {example}"))
    })
}

fn compatible(
    spec: &StorageSpec,
    address: &Address,
    presign: Option<&Address>,
    region: &str,
    (id, secret): (&str, &str),
    keys: &'static str,
) -> Result<ObjectBackend> {
    let credentials = match (spec.value(id), spec.value(secret)) {
        (Some(key_id), Some(secret_key)) => {
            let keys = AwsCredential { key_id, secret_key, token: None };
            Some(Arc::new(StaticCredentialProvider::new(keys)) as AwsCredentialProvider)
        }
        (None, None) => None,
        _ => return Err(Error::invalid(format!("the connection needs all of {keys}, or none of them"))),
    };
    let name = spec.root.authority();
    let label = StoreLabel {
        place: format!("bucket '{name}' at '{}'", address.url.as_str().trim_end_matches('/')),
        keys,
    };
    let policy = spec.policy.egress();
    let bucket = Bucket { name, region, endpoint: Some(&address.url), place: address.place, policy };
    let signer = match (presign, &credentials) {
        (Some(presign), Some(credentials)) => {
            let bucket = Bucket { endpoint: Some(&presign.url), place: presign.place, ..bucket };
            Some(Arc::new(label.ok(bucket.build(Some(Arc::clone(credentials))), "")?) as Arc<dyn Signer>)
        }
        _ => None,
    };
    bucket.store(credentials, label, signer)
}

/// Where the bucket name appears in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BucketAddressing {
    Path,
    Host,
    /// The domain belongs to a single bucket.
    Nowhere,
}

/// An endpoint of OSS or COS.
struct Address {
    url: Url,
    place: BucketAddressing,
}

impl Address {
    /// These services expect the bucket in the host name, which is impossible with an IP address or a name without dots.
    fn of_service(url: Url) -> Self {
        let is_domain = matches!(url.host(), Some(Host::Domain(host)) if host.contains('.'));
        Self { url, place: if is_domain { BucketAddressing::Host } else { BucketAddressing::Path } }
    }
}

/// Where a bucket is and how it is addressed.
#[derive(Clone, Copy)]
struct Bucket<'a> {
    name: &'a str,
    region: &'a str,
    endpoint: Option<&'a Url>,
    place: BucketAddressing,
    policy: EgressPolicy,
}

impl Bucket<'_> {
    fn build(&self, credentials: Option<AwsCredentialProvider>) -> object_store::Result<AmazonS3> {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(self.name)
            .with_region(self.region)
            .with_virtual_hosted_style_request(self.place != BucketAddressing::Path)
            .with_http_connector(PolicyConnector::new(self.policy))
            .with_retry(retries());
        if let Some(endpoint) = self.endpoint {
            let text = endpoint.as_str().trim_end_matches('/').to_owned();
            // For virtual-hosted requests, the library expects the endpoint's host to include the bucket.
            let text = match (self.place, endpoint.host_str()) {
                (BucketAddressing::Host, Some(host)) if !host.starts_with(&format!("{}.", self.name)) => {
                    text.replacen(host, &format!("{}.{host}", self.name), 1)
                }
                _ => text,
            };
            builder = builder.with_allow_http(endpoint.scheme() == "http").with_endpoint(text);
        }
        match credentials {
            Some(credentials) => builder.with_credentials(credentials),
            None => builder.with_skip_signature(true),
        }
        .build()
    }

    fn store(
        &self,
        credentials: Option<AwsCredentialProvider>,
        label: StoreLabel,
        signer: Option<Arc<dyn Signer>>,
    ) -> Result<ObjectBackend> {
        let signs = credentials.is_some();
        let store = Arc::new(label.ok(self.build(credentials), "")?);
        let signer = signer.or_else(|| signs.then(|| store.clone() as Arc<dyn Signer>));
        Ok(ObjectBackend {
            pages: Some(store.clone()),
            hides_prefix: false,
            copies_later: false,
            store,
            signing: Signing::with(signer),
            label,
        })
    }
}

/// A bucket whose region is detected once, before the first request.
#[derive(Debug, Clone)]
struct S3AnyRegion {
    spec: Arc<StorageSpec>,
    label: StoreLabel,
    found: Arc<OnceCell<ObjectBackend>>,
}

impl S3AnyRegion {
    async fn bucket(&self) -> Result<&ObjectBackend> {
        self.found
            .get_or_try_init(|| async {
                let region = self.ask().await?.unwrap_or_else(|| DEFAULT_REGION.to_owned());
                s3_in(&self.spec, &region)
            })
            .await
    }

    /// Asks the bucket for its region. S3 reports it without authentication, even in an error response.
    async fn ask(&self) -> Result<Option<String>> {
        let policy = self.spec.policy.egress();
        let bucket = self.spec.root.authority();
        let url = match endpoint_of(&self.spec)? {
            Some(endpoint) => format!("{}/{bucket}", endpoint.as_str().trim_end_matches('/')),
            None => format!("https://s3.amazonaws.com/{bucket}"),
        };
        let client = self.label.ok(PolicyConnector::new(policy).connect(&ClientOptions::new()), "")?;
        let request: HttpRequest = http::Request::head(url)
            .body(HttpRequestBody::empty())
            .map_err(|e| Error::internal(format!("cannot build the request for the bucket's region: {e}")))?;
        match client.execute(request).await {
            Ok(response) => Ok(response
                .headers()
                .get("x-amz-bucket-region")
                .and_then(|region| region.to_str().ok())
                .filter(|region| {
                    !region.is_empty() && region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
                })
                .map(str::to_owned)),
            Err(e) => {
                Err(self.label.explain(object_store::Error::Generic { store: "S3", source: Box::new(e) }, ""))
            }
        }
    }
}

#[async_trait]
impl Backend for S3AnyRegion {
    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        let this = self.clone();
        futures::stream::once(async move { Ok::<_, Error>(this.bucket().await?.list(prefix)) })
            .try_flatten()
            .boxed()
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        self.bucket().await?.head(path).await
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        self.bucket().await?.open(path, version).await
    }

    async fn put(&self, path: &str, bytes: Bytes, new: bool) -> Result<()> {
        self.bucket().await?.put(path, bytes, new).await
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn BackendWriter>> {
        self.bucket().await?.writer(path).await
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.bucket().await?.rename(from, to).await
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.bucket().await?.delete(path).await
    }

    async fn presign(&self, upload: bool, path: &str, expires: Duration) -> Result<Presigned> {
        self.bucket().await?.presign(upload, path, expires).await
    }
}
