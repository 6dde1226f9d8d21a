//! Follows S3 to the region of a bucket, as the AWS CLI does. A configured region is often that of the user, not of the bucket.
//!
//! `object_store` signs for the configured region, so each request to another one is signed again.

use std::sync::OnceLock;

use async_trait::async_trait;
use http::{HeaderMap, StatusCode, Uri};
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use stevedore_types::Error;
use tokio::sync::OnceCell;

use super::s3::{aws_host, check_region};

#[derive(Debug)]
pub(super) struct RegionFollower {
    inner: HttpClient,
    bucket_url: String,
    configured: String,
    /// `None` for anonymous access.
    credentials: Option<AwsCredentialProvider>,
    /// Set once another region has accepted a request.
    found: OnceLock<String>,
    /// What the bucket has said when it was asked for its region.
    stated: OnceCell<Option<String>>,
}

impl RegionFollower {
    pub(super) fn wrap(
        inner: HttpClient,
        bucket_url: String,
        region: &str,
        credentials: Option<AwsCredentialProvider>,
    ) -> HttpClient {
        let (found, stated) = Default::default();
        HttpClient::new(Self { inner, bucket_url, configured: region.to_owned(), credentials, found, stated })
    }

    /// The refusal of a region that an account must opt in to does not name it, but the answer to a HEAD of the bucket does.
    async fn stated_region(&self) -> Option<String> {
        let ask = || async {
            let request =
                http::Request::head(&self.bucket_url).body(HttpRequestBody::empty()).map_err(drop)?;
            Ok::<_, ()>(reported_region(self.inner.execute(request).await.map_err(drop)?.headers()))
        };
        self.stated.get_or_try_init(ask).await.ok()?.clone()
    }

    async fn send_to(&self, region: &str, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(uri) = uri_in_region(request.uri(), &self.configured, region) {
            *request.uri_mut() = uri;
        }
        if let Some(credentials) = &self.credentials {
            let keys =
                credentials.get_credential().await.map_err(|e| HttpError::new(HttpErrorKind::Unknown, e))?;
            let digest =
                request.headers().get("x-amz-content-sha256").and_then(|text| hex::decode(text).ok());
            AwsAuthorizer::new(&keys, "s3", region)
                .with_sign_payload(digest.is_some())
                .try_authorize(&mut request, digest.as_deref())
                .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        self.inner.execute(request).await
    }
}

#[async_trait]
impl HttpService for RegionFollower {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(region) = self.found.get() {
            return self.send_to(region, request).await;
        }
        let first = self.inner.execute(request.clone()).await?;
        if !may_be_misdirected(first.status()) {
            return Ok(first);
        }
        let region = match reported_region(first.headers()) {
            None => self.stated_region().await,
            region => region,
        };
        let Some(region) = region.filter(|region| *region != self.configured) else { return Ok(first) };
        let second = self.send_to(&region, request).await?;
        if !may_be_misdirected(second.status()) {
            self.found.get_or_init(|| region);
        } else if first.status() == StatusCode::MOVED_PERMANENTLY {
            let error = Error::invalid(format!("the bucket is in region '{region}'"))
                .hint("remove ENDPOINT_URL of the connection, or use the endpoint of that region");
            return Err(HttpError::new(HttpErrorKind::Unknown, error));
        }
        Ok(second)
    }
}

/// S3 returns 301 at another region's host, and 400 for another region's signature.
fn may_be_misdirected(status: StatusCode) -> bool {
    matches!(status, StatusCode::MOVED_PERMANENTLY | StatusCode::BAD_REQUEST)
}

pub(super) fn reported_region(headers: &HeaderMap) -> Option<String> {
    let region = headers.get("x-amz-bucket-region")?.to_str().ok()?;
    (!region.is_empty() && check_region(region).is_ok()).then(|| region.to_owned())
}

/// `None` unless the host is that of AWS for the region `from`.
fn uri_in_region(uri: &Uri, from: &str, to: &str) -> Option<Uri> {
    let bucket = uri.authority()?.as_str().strip_suffix(&aws_host(from))?;
    if !bucket.is_empty() && !bucket.ends_with('.') {
        return None;
    }
    format!("{}://{bucket}{}{}", uri.scheme()?, aws_host(to), uri.path_and_query()?).parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn only_the_regional_host_of_aws_changes() {
        for (uri, expected) in [
            (
                "https://s3.us-west-2.amazonaws.com/b/a%20b?x=1",
                Some("https://s3.eu-north-1.amazonaws.com/b/a%20b?x=1"),
            ),
            ("https://b.s3.us-west-2.amazonaws.com/a", Some("https://b.s3.eu-north-1.amazonaws.com/a")),
            ("https://my-s3.us-west-2.amazonaws.com/b/a", None),
            ("http://minio:9000/s3.us-west-2.amazonaws.com", None),
        ] {
            let moved = uri_in_region(&uri.parse().unwrap(), "us-west-2", "eu-north-1");
            assert_eq!(moved.map(|uri| uri.to_string()).as_deref(), expected, "{uri}");
        }
    }

    #[test]
    fn a_reported_region_cannot_name_a_host() {
        let headers =
            HeaderMap::from_iter([("x-amz-bucket-region".parse().unwrap(), "a.example/".parse().unwrap())]);
        assert_eq!(reported_region(&headers), None);
    }
}
