//! Validates the URL of a queue.

use stevedore_types::queue_kind::QueueKind;
use stevedore_types::{Error, Result};
use url::Url;

use crate::StorageSpec;
use crate::object::endpoint_url;

const MAX_URL_BYTES: usize = 1024;

/// Errors never quote the URL, which may have been pasted with a SAS token.
pub(super) fn parse(kind: QueueKind, text: &str) -> Result<Url> {
    let is_valid = |url: &Url| {
        let segments: Vec<&str> = url.path().split('/').skip(1).collect();
        let is_subscription = matches!(segments[..], [.., "v1", "projects", _, "subscriptions", _]);
        !segments.contains(&"")
            && is_subscription == (kind == QueueKind::PubSub)
            && url.query().or(url.fragment()).is_none()
            && url.as_str().len() <= MAX_URL_BYTES
    };
    endpoint_url("url", text.trim_end_matches('/')).ok().filter(is_valid).ok_or_else(|| {
        let form = match kind {
            QueueKind::Sqs => "url = 'https://sqs.<region>.amazonaws.com/<account>/<queue>'",
            QueueKind::AzureQueue => "url = 'https://<account>.queue.core.windows.net/<queue>'",
            QueueKind::PubSub => "subscription = 'projects/<project>/subscriptions/<name>'",
        };
        Error::invalid(format!("invalid queue address in {}", kind.as_str()))
            .hint(format!("use the form {form}"))
    })
}

/// Whoever receives a bearer or SAS token can use it, so the right to use a connection must not allow sending it anywhere.
pub(super) fn check_allowed(kind: QueueKind, url: &Url, spec: &StorageSpec) -> Result<()> {
    spec.policy.egress().check_url(url)?;
    spec.check_untrusted()?;
    let domains: &[&str] = match kind {
        // An AWS signature is valid only for the host that receives it.
        QueueKind::Sqs => return Ok(()),
        QueueKind::AzureQueue => {
            &[".queue.core.windows.net", ".queue.core.chinacloudapi.cn", ".queue.core.usgovcloudapi.net"]
        }
        QueueKind::PubSub => &[".googleapis.com"],
    };
    let host = url.host_str().unwrap_or_default();
    let endpoint = spec.value("endpoint_url").and_then(|text| endpoint_url("ENDPOINT_URL", &text).ok());
    if url.scheme() == "https" && domains.iter().any(|domain| host.ends_with(domain))
        || endpoint.is_some_and(|endpoint| (endpoint.scheme(), endpoint.host()) == (url.scheme(), url.host()))
    {
        return Ok(());
    }
    Err(Error::denied(format!("the credentials of the connection cannot be sent to '{host}'")).hint(
        "use the provider's HTTPS endpoint, or a connection whose ENDPOINT_URL has the same scheme and host",
    ))
}

/// The region in the host name of an SQS queue, which may differ from that of the bucket.
pub(super) fn aws_region(url: &Url) -> Option<&str> {
    let labels: Vec<&str> = url.domain()?.split('.').collect();
    labels.windows(3).find_map(|labels| match *labels {
        ["sqs" | "sqs-fips", region, "amazonaws" | "vpce" | "api"] | [region, "queue", "amazonaws"] => {
            Some(region)
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::StoragePolicy;

    #[test]
    fn the_region_is_taken_from_aws_host_names() -> Result<()> {
        for (host, region) in [
            ("sqs.eu-west-2.amazonaws.com", Some("eu-west-2")),
            ("sqs.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("vpce-1.sqs.us-east-2.vpce.amazonaws.com", Some("us-east-2")),
            ("eu-west-1.queue.amazonaws.com", Some("eu-west-1")),
            ("sqs.example.test", None),
        ] {
            assert_eq!(aws_region(&parse(QueueKind::Sqs, &format!("https://{host}/1/q"))?), region);
        }
        Ok(())
    }

    #[test]
    fn tokens_go_only_to_the_provider_or_the_host_of_the_connection() -> Result<()> {
        let params = BTreeMap::from([("endpoint_url".to_owned(), "https://store.test:1".to_owned())]);
        let spec =
            StorageSpec::from_parts("azblob://lake/", params, BTreeMap::new(), StoragePolicy::default())?;
        for (url, is_allowed) in [
            ("https://a.queue.core.windows.net/q", true),
            ("https://store.test:2/q", true),
            ("http://store.test:2/q", false),
            ("http://a.queue.core.windows.net/q", false),
            ("https://a.queue.core.windows.net.other.test/q", false),
        ] {
            let kind = QueueKind::AzureQueue;
            assert_eq!(check_allowed(kind, &parse(kind, url)?, &spec).is_ok(), is_allowed, "{url}");
        }
        Ok(())
    }
}
