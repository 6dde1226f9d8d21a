//! The URIs of files in Iceberg metadata, which use the schemes that other engines know.

pub(crate) use stevedore_types::location::azure::AzureUri;
use stevedore_types::location::azure::CLOUDS;
use stevedore_types::store_kind::StoreKind;

use crate::StorageSpec;

/// The URI of the top of a bucket or file system, with a trailing slash.
pub(crate) fn of_store(spec: &StorageSpec) -> String {
    if spec.root.kind() != StoreKind::Azblob {
        return spec.root.store_root().iceberg_uri();
    }
    let [account, endpoint] =
        ["account_name", "endpoint_url"].map(|name| spec.value(name).unwrap_or_default());
    let cloud = CLOUDS.into_iter().find(|cloud| endpoint.contains(cloud)).unwrap_or(CLOUDS[0]);
    AzureUri { container: spec.root.authority(), account: &account, cloud, path: "" }.uri()
}

/// Rewrites a URI that another engine wrote to the form that Stevedore writes.
pub fn canonical(uri: &str) -> String {
    if let Some(azure) = AzureUri::parse(uri) {
        return azure.uri();
    }
    let aliases = [("s3a://", "s3://"), ("s3n://", "s3://"), ("gcs://", "gs://"), ("fs://", "file://")];
    let replaced =
        aliases.iter().find_map(|(alias, scheme)| Some(format!("{scheme}{}", uri.strip_prefix(alias)?)));
    let local =
        || uri.strip_prefix("file:").unwrap_or(uri).strip_prefix('/').filter(|path| !path.starts_with('/'));
    let uri =
        replaced.or_else(|| local().map(|path| format!("file:///{path}"))).unwrap_or_else(|| uri.to_owned());
    // In a bucket, every slash is part of the name.
    match uri.strip_prefix("file://") {
        Some(path) if path.contains("//") => format!("file://{}", single_slashes(path)),
        _ => uri,
    }
}

pub(crate) fn single_slashes(path: &str) -> String {
    let parts = path.split_inclusive('/').enumerate();
    parts.filter(|(index, part)| *index == 0 || *part != "/").map(|(_, part)| part).collect()
}

/// A URI without its path.
pub(crate) fn top(uri: &str) -> &str {
    uri.match_indices('/').nth(2).map_or(uri, |(slash, _)| &uri[..=slash])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_become_ours() {
        for (other, ours) in [
            ("wasbs://c@a.blob.core.windows.net/t/x@y", "abfss://c@a.dfs.core.windows.net/t/x@y"),
            ("abfs://c@a.dfs.core.chinacloudapi.cn", "abfss://c@a.dfs.core.chinacloudapi.cn/"),
            ("gcs://b/t", "gs://b/t"),
            ("s3a://b/t", "s3://b/t"),
            ("file:/t", "file:///t"),
            ("/t", "file:///t"),
            ("file:/a//t/", "file:///a/t/"),
            ("s3n://b/a//t", "s3://b/a//t"),
            ("file:///t", "file:///t"),
        ] {
            assert_eq!(canonical(other), ours);
        }
        assert_eq!(AzureUri::parse("abfss://c/t"), None);
    }
}
