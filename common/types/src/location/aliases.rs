//! Endpoints that are known to lead to the same store.
//!
//! [`Location::identity`](super::Location::identity) is stored in the ledger, so its spelling never changes. This module
//! decides whether two identities refer to the same store, and its rules may improve between releases.

use url::{Host, Url};

use crate::file_identity::StoreIdentity;
use crate::sftp;

/// The connection option that lists further endpoints of the same store, separated by commas.
pub const ENDPOINT_ALIASES: &str = "endpoint_aliases";

/// Whether two identities differ at most in scheme, default port, the name of the loopback address, or the regional,
/// dual-stack or private endpoint of one cloud provider.
pub fn is_same_store(a: &StoreIdentity, b: &StoreIdentity) -> bool {
    kinds_like(&a.kind).contains(&b.kind.as_str()) && a.container == b.container && service(a) == service(b)
}

/// The identity kinds that can refer to the same store as this kind.
pub fn kinds_like(kind: &str) -> Vec<&str> {
    match kind {
        "http" | "https" => vec!["http", "https"],
        kind => vec![kind],
    }
}

/// Identifies the service at an endpoint. Empty for the provider's default service.
fn service(store: &StoreIdentity) -> String {
    let Ok(url) = Url::parse(&store.endpoint) else { return store.endpoint.clone() };
    let host = match url.host() {
        Some(Host::Ipv4(address)) if address == std::net::Ipv4Addr::LOCALHOST => "localhost".to_owned(),
        Some(Host::Ipv6(address)) if address.is_loopback() => "localhost".to_owned(),
        Some(host) => host.to_string(),
        None => return store.endpoint.clone(),
    };
    let host = host.trim_end_matches('.');
    if store.kind == sftp::SCHEME {
        return format!("{host}:{}", url.port().unwrap_or(sftp::DEFAULT_PORT));
    }
    if let Some(provider) = provider_service(&store.kind, host) {
        return provider;
    }
    // With virtual-hosted addressing the endpoint may contain the bucket.
    let host = host.strip_prefix(&format!("{}.", store.container)).unwrap_or(host);
    let port = url.port().filter(|port| !matches!(port, 80 | 443));
    format!("{host}:{}{}", port.unwrap_or_default(), url.path().trim_end_matches('/'))
}

/// The name of a cloud provider's service, within which a bucket's name is unique.
fn provider_service(kind: &str, host: &str) -> Option<String> {
    let has_label = |name: &str| {
        host.split('.').any(|label| {
            label.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        })
    };
    // Load balancers and EC2 instances have names in the same domain, and may serve any S3-compatible store.
    let is_s3 = has_label("s3") && !["elb", "compute", "execute-api"].into_iter().any(has_label);
    let service = if is_s3 && host.ends_with(".amazonaws.com") {
        ""
    } else if is_s3 && host.ends_with(".amazonaws.com.cn") {
        "aws-cn"
    } else if has_label("storage") && host.ends_with(".googleapis.com") {
        if kind == "gcs" { "" } else { "gcs" }
    } else if has_label("oss") && host.ends_with(".aliyuncs.com") {
        "oss"
    } else if has_label("cos") && (host.ends_with(".myqcloud.com") || host.ends_with(".tencentcos.cn")) {
        "cos"
    } else if host.ends_with(".core.windows.net") {
        return host.split('.').next().map(|account| format!("azure {account}"));
    } else {
        return None;
    };
    Some(service.to_owned())
}

/// Whether two stores differ at most in their endpoint, or in the revision of a repository.
pub fn is_same_bucket(a: &StoreIdentity, b: &StoreIdentity) -> bool {
    // The container is a user name, which may be an email address.
    if a.kind == sftp::SCHEME {
        return a.container == b.container;
    }
    a.container.split('@').next() == b.container.split('@').next()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::super::Location;
    use super::*;

    fn same(url: &str, a: &str, b: &str) -> bool {
        let identity = |endpoint: &str| {
            let params = [("endpoint_url", endpoint), ("account_name", "acct")];
            Location::parse(url).unwrap().identity(&params.map(|(k, v)| (k.to_owned(), v.to_owned())).into())
        };
        is_same_store(&identity(a), &identity(b))
    }

    #[test]
    fn known_aliases_are_one_store() {
        for (url, a, b) in [
            ("s3://b/", "http://minio.example", "https://minio.example:443/"),
            ("s3://b/", "http://minio.example:9000", "https://MINIO.example.:9000"),
            ("s3://b/", "https://b.minio.example", "https://minio.example"),
            ("s3://b/", "http://127.0.0.1:9000", "http://localhost:9000"),
            ("s3://b/", "http://[::1]:9000", "http://localhost:9000"),
            ("s3://b/", "", "https://s3.dualstack.eu-west-1.amazonaws.com"),
            ("s3://b/", "", "https://b.s3.eu-west-1.amazonaws.com"),
            ("s3://b/", "", "https://bucket.vpce-1a2b-3c4d.s3.us-east-1.vpce.amazonaws.com"),
            ("s3://b/", "s3.cn-north-1.amazonaws.com.cn", "s3.dualstack.cn-north-1.amazonaws.com.cn"),
            ("gcs://b/", "", "https://storage-private.p.googleapis.com"),
            ("azblob://b/", "", "https://acct.privatelink.blob.core.windows.net"),
            ("oss://b/", "oss-cn-hangzhou.aliyuncs.com", "oss-accelerate.aliyuncs.com"),
            ("cos://b/", "cos.ap-beijing.myqcloud.com", "cos-internal.ap-beijing.tencentcos.cn"),
        ] {
            assert!(same(url, a, b), "{a} and {b}");
        }
    }

    #[test]
    fn other_endpoints_are_other_stores() {
        for (url, a, b) in [
            ("s3://b/", "http://localhost:9000", "http://localhost:9001"),
            ("s3://b/", "https://a.example", "https://b.example"),
            ("s3://b/", "https://gateway.example/one", "https://gateway.example/two"),
            ("s3://b/", "", "https://storage.googleapis.com"),
            ("s3://b/", "", "https://s3.cn-north-1.amazonaws.com.cn"),
            ("s3://b/", "", "https://minio.s3-lb-1.eu-west-1.elb.amazonaws.com"),
            ("azblob://b/", "", "https://other.blob.core.windows.net"),
        ] {
            assert!(!same(url, a, b), "{a} and {b}");
        }
    }

    #[test]
    fn a_web_server_is_one_store_under_both_schemes() {
        let identity = |url: &str| Location::parse(url).unwrap().identity(&Default::default());
        assert!(is_same_store(&identity("http://host/a"), &identity("https://host/a")));
        assert!(!is_same_store(&identity("http://host/a"), &identity("s3://host/a")));
    }
}
