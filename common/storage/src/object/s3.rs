//! S3, and the S3-compatible stores that use different option names: OSS and COS.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, AwsCredentialProvider, Checksum};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody};
use object_store::signer::Signer;
use object_store::{ClientOptions, StaticCredentialProvider};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::secret::Secret;
use tokio::sync::OnceCell;
use url::{Host, Url};

use super::super::StorageSpec;
use super::super::backend::{Backend, BackendFile, BackendWriter, Presigned};
use super::super::egress::PolicyConnector;
use super::super::failure::{NO_S3_KEYS, StoreLabel};
use super::api::Api;
use super::assume_role::{AssumedRole, Role};
use super::bucket_client::{BucketClient, Header};
use super::s3_region::{RegionFollower, reported_region};
use super::stored_encoding::StoredEncoding;
use super::{ObjectBackend, Signing, endpoint_of, endpoint_url, identity, renewable, retries};
use crate::destination::Destination;
use crate::directory::{DirectoryPage, PageRequest};
use crate::error_chain::carried;
use crate::list_plan::ListPlan;

/// Used for buckets that do not report a region.
pub(super) const DEFAULT_REGION: &str = "us-east-1";
/// The parameter with the value of `x-amz-server-side-encryption`. Workers understand it from feature level 3.
pub const SSE_TYPE: &str = "sse_type";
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
    let endpoint = endpoint_of(spec)?;
    let bucket = spec.root.authority();
    let at = match &endpoint {
        Some(url) => format!("'{}'", url.as_str().trim_end_matches('/')),
        None => check_region(region).map(|()| format!("AWS region '{region}'"))?,
    };
    let (is_machine, options) = (identity::is_used(spec)?, RequestOptions::of(spec));
    let keys = match () {
        () if options.customer_key.is_some() => "MASTER_KEY, the credentials",
        () if is_machine => identity::MACHINE_KEYS,
        () if spec.value("access_key_id").is_none() => NO_S3_KEYS,
        () => S3_KEYS,
    };
    let label =
        StoreLabel { bucket: Some(bucket.to_owned()), place: format!("bucket '{bucket}' at {at}"), keys };
    let (credentials, assumed) = credentials(spec, region, &label)?;
    let in_host = spec.value("enable_virtual_host_style").is_some_and(|v| v.eq_ignore_ascii_case("true"));
    let client = StoredEncoding::wrap(PolicyConnector::new(spec.policy.egress()).client()?);
    let bucket = Bucket {
        name: bucket,
        region,
        endpoint: endpoint.as_ref(),
        place: if in_host { BucketAddressing::Host } else { BucketAddressing::Path },
        client: &client,
        options: &options,
    };
    let client = &RegionFollower::wrap(client.clone(), bucket.url(), region, credentials.clone());
    let mut store = Bucket { client, ..bucket }.store(credentials, label, None)?;
    store.copy_headers = options.copy_headers();
    match &mut store.signing {
        signing if options.customer_key.is_some() => *signing = Signing::CustomerKey,
        Signing::With { role, upload_headers, .. } => {
            *role = assumed;
            upload_headers.take_if(|_| options.kms_key.is_some());
        }
        _ => {}
    }
    Ok(store)
}

/// The credentials of a connection, and the role that they belong to, if it assumes one.
pub(super) fn credentials(
    spec: &StorageSpec,
    region: &str,
    label: &StoreLabel,
) -> Result<(Option<AwsCredentialProvider>, Option<Arc<AssumedRole>>)> {
    let (endpoint, is_machine) = (endpoint_of(spec)?, identity::is_used(spec)?);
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
    let own_sts = if is_machine { configured_sts_endpoint()? } else { None };
    let mut credentials = match keys {
        Some(keys) => {
            Some(renewable::aws(spec).unwrap_or_else(|| Arc::new(StaticCredentialProvider::new(keys))))
        }
        // A web identity token is a bearer token, so it never goes to the connection's endpoint.
        None if is_machine => {
            Some(identity::aws(&own_sts.clone().map_or_else(|| sts_endpoint(None, region), Ok)?, label)?)
        }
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
        let role = Role { arn, external_id: spec.value("external_id").map(Secret::new), policy: None };
        let (endpoint, policy) = match own_sts {
            Some(endpoint) => (endpoint, identity::UNRESTRICTED),
            None => (sts_endpoint(endpoint.as_ref(), region)?, spec.policy.egress()),
        };
        let role = Arc::new(AssumedRole::new(policy, endpoint, region, base, role)?);
        credentials = Some(Arc::clone(&role) as AwsCredentialProvider);
        assumed = Some(role);
    }
    Ok((credentials, assumed))
}

/// The connection options that add headers to requests.
#[derive(Default)]
struct RequestOptions {
    sse_type: Option<String>,
    kms_key: Option<String>,
    customer_key: Option<String>,
    has_checksums: bool,
    requester_pays: bool,
}

impl RequestOptions {
    fn of(spec: &StorageSpec) -> Self {
        let customer_key = spec.value("master_key");
        // Object Lock requires a checksum, and the signature needs the same hash anyway. Some compatible stores reject it.
        let by_default = identity::is_at_provider(spec) && customer_key.is_none();
        Self {
            sse_type: spec.value(SSE_TYPE),
            kms_key: spec.value("sse_kms_key_id"),
            customer_key,
            has_checksums: spec.value("checksum_algorithm").map_or(by_default, |name| name == "sha256"),
            requester_pays: spec.value("requester_pays").is_some_and(|on| on == "true"),
        }
    }

    /// See [`ObjectBackend::copy_headers`].
    fn copy_headers(&self) -> Option<Vec<Header>> {
        if self.customer_key.is_some() {
            return None;
        }
        let mut headers = Vec::new();
        if let Some(sse_type) = self.sse_type.as_deref().or(self.kms_key.as_ref().map(|_| "aws:kms")) {
            headers.push(("x-amz-server-side-encryption", sse_type.to_owned()));
        }
        if let Some(key) = &self.kms_key {
            headers.push(("x-amz-server-side-encryption-aws-kms-key-id", key.clone()));
        }
        Some(headers)
    }

    fn apply(&self, mut builder: AmazonS3Builder) -> object_store::Result<AmazonS3Builder> {
        builder = self.kms_key.iter().fold(builder, AmazonS3Builder::with_sse_kms_encryption);
        if let Some(sse_type) = &self.sse_type {
            builder = builder.with_config("aws_server_side_encryption".parse()?, sse_type);
        }
        builder = self.customer_key.iter().fold(builder, AmazonS3Builder::with_ssec_encryption);
        if self.has_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        Ok(builder.with_request_payer(self.requester_pays))
    }
}

/// The STS endpoint in the server's environment.
pub(super) fn configured_sts_endpoint() -> Result<Option<Url>> {
    const VARIABLE: &str = "AWS_ENDPOINT_URL_STS";
    identity::variable(&[VARIABLE]).map(|url| endpoint_url(VARIABLE, &url)).transpose()
}

/// Returns the AWS STS endpoint, or the store's own endpoint for S3-compatible stores, which serve both APIs there.
pub(super) fn sts_endpoint(endpoint: Option<&Url>, region: &str) -> Result<Url> {
    let aws = |url: &&Url| url.host_str().unwrap_or_default().contains(".amazonaws.");
    match endpoint.filter(|url| !aws(url)) {
        Some(url) => Ok(url.clone()),
        None => {
            check_region(region)?;
            endpoint_url("REGION", &format!("https://sts.{region}.{}", aws_domain(region)))
        }
    }
}

/// A region becomes part of a host name, and must not direct a token or key to another host.
pub(super) fn check_region(region: &str) -> Result<()> {
    match region.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_')) {
        true => Ok(()),
        false => Err(Error::invalid("option REGION must contain only letters, digits and '-'")),
    }
}

pub(super) fn aws_host(region: &str) -> String {
    format!("s3.{region}.{}", aws_domain(region))
}

fn aws_domain(region: &str) -> &'static str {
    match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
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
        bucket: Some(name.to_owned()),
        place: format!("bucket '{name}' at '{}'", address.url.as_str().trim_end_matches('/')),
        keys,
    };
    let (client, options) =
        (&PolicyConnector::new(spec.policy.egress()).client()?, &RequestOptions::default());
    let bucket = Bucket { name, region, endpoint: Some(&address.url), place: address.place, client, options };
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

#[derive(Debug)]
struct ExistingClient(HttpClient);

impl HttpConnector for ExistingClient {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

/// Where a bucket is and how it is addressed.
#[derive(Clone, Copy)]
struct Bucket<'a> {
    name: &'a str,
    region: &'a str,
    endpoint: Option<&'a Url>,
    place: BucketAddressing,
    client: &'a HttpClient,
    options: &'a RequestOptions,
}

impl Bucket<'_> {
    /// The URL of the bucket, without a trailing slash.
    fn url(&self) -> String {
        let of_aws = || format!("https://{}", aws_host(self.region));
        let endpoint = self.endpoint.map_or_else(of_aws, |url| url.as_str().trim_end_matches('/').to_owned());
        let in_host = format!("://{}.", self.name);
        match self.place {
            BucketAddressing::Path => format!("{endpoint}/{}", self.name),
            BucketAddressing::Host if self.endpoint.is_none() || !endpoint.contains(&in_host) => {
                endpoint.replacen("://", &in_host, 1)
            }
            BucketAddressing::Host | BucketAddressing::Nowhere => endpoint,
        }
    }

    fn build(&self, credentials: Option<AwsCredentialProvider>) -> object_store::Result<AmazonS3> {
        // In this mode, the library uses the endpoint as the URL of the bucket.
        let builder = AmazonS3Builder::new()
            .with_virtual_hosted_style_request(true)
            .with_endpoint(self.url())
            .with_bucket_name(self.name)
            .with_region(self.region)
            .with_http_connector(ExistingClient(self.client.clone()))
            .with_retry(retries());
        let builder = self.options.apply(builder)?;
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
        let store = Arc::new(label.ok(self.build(credentials.clone()), "")?);
        let signer = signer.or_else(|| credentials.is_some().then(|| store.clone() as Arc<dyn Signer>));
        let api = Api::S3 {
            credentials,
            region: self.region.to_owned(),
            requester_pays: self.options.requester_pays,
        };
        let bucket = BucketClient { client: self.client.clone(), url: self.url(), api, label };
        Ok(ObjectBackend::new(store, bucket, Signing::with(signer)))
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
                let region = self.label.ok(region_of(&self.spec).await, "")?;
                s3_in(&self.spec, region.as_deref().unwrap_or(DEFAULT_REGION))
            })
            .await
    }
}

/// Asks a bucket for its region. S3 reports it without authentication, even in an error response.
pub(crate) async fn region_of(spec: &StorageSpec) -> object_store::Result<Option<String>> {
    let bucket = spec.root.authority();
    let url = match endpoint_of(spec).map_err(carried)? {
        Some(endpoint) => format!("{}/{bucket}", endpoint.as_str().trim_end_matches('/')),
        None => format!("https://s3.amazonaws.com/{bucket}"),
    };
    let client = PolicyConnector::new(spec.policy.egress()).client().map_err(carried)?;
    let request: HttpRequest = http::Request::head(url).body(HttpRequestBody::empty()).map_err(|e| {
        carried(Error::internal(format!("cannot build the request for the bucket's region: {e}")))
    })?;
    let response = client.execute(request).await;
    let response = response.map_err(|e| object_store::Error::Generic { store: "S3", source: Box::new(e) })?;
    Ok(reported_region(response.headers()))
}

#[async_trait]
impl Backend for S3AnyRegion {
    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        self.list_with(prefix, ListPlan::default())
    }

    fn list_with(&self, prefix: String, plan: ListPlan) -> BoxStream<'static, Result<FileEntry>> {
        let this = self.clone();
        futures::stream::once(async move { Ok::<_, Error>(this.bucket().await?.list_with(prefix, plan)) })
            .try_flatten()
            .boxed()
    }

    async fn list_directory(&self, request: PageRequest) -> Result<DirectoryPage> {
        self.bucket().await?.list_directory(request).await
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        self.bucket().await?.head(path).await
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        self.bucket().await?.open(path, version).await
    }

    async fn read_current(&self, path: &str, limit: u64) -> Result<Option<Bytes>> {
        self.bucket().await?.read_current(path, limit).await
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

    async fn remove_version(
        &self,
        path: &str,
        version: &FileVersion,
        to: Option<&Destination>,
    ) -> Result<bool> {
        self.bucket().await?.remove_version(path, version, to).await
    }

    async fn presign(&self, upload: bool, path: &str, expires: Duration) -> Result<Presigned> {
        self.bucket().await?.presign(upload, path, expires).await
    }
}
