//! The URIs of files in Iceberg metadata, which use the schemes that other engines know.

use stevedore_types::storage_type::StorageType;

use crate::StorageSpec;

const AZURE_SCHEMES: [&str; 4] = ["abfss", "abfs", "wasbs", "wasb"];
const AZURE_CLOUDS: [&str; 3] = ["core.windows.net", "core.chinacloudapi.cn", "core.usgovcloudapi.net"];

/// The parts of `abfss://container@account.dfs.core.windows.net/path`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct AzureUri<'a> {
    pub(crate) container: &'a str,
    pub(crate) account: &'a str,
    /// The domain of the cloud.
    pub(crate) cloud: &'a str,
    pub(crate) path: &'a str,
}

impl<'a> AzureUri<'a> {
    pub(crate) fn has_scheme(uri: &str) -> bool {
        uri.split_once("://").is_some_and(|(scheme, _)| AZURE_SCHEMES.contains(&scheme))
    }

    pub(crate) fn parse(uri: &'a str) -> Option<Self> {
        let (_, rest) = uri.split_once("://").filter(|_| Self::has_scheme(uri))?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (container, host) = authority.split_once('@')?;
        let (account, domain) = host.split_once('.')?;
        let cloud = domain.strip_prefix("dfs.").or_else(|| domain.strip_prefix("blob."))?;
        AZURE_CLOUDS.contains(&cloud).then_some(Self { container, account, cloud, path })
    }

    fn uri(&self) -> String {
        format!("abfss://{}@{}.dfs.{}/{}", self.container, self.account, self.cloud, self.path)
    }
}

/// The URI of the top of a bucket or file system, with a trailing slash.
pub(crate) fn of_store(spec: &StorageSpec) -> String {
    if spec.root.storage_type() != StorageType::Azblob {
        return spec.root.store_root().iceberg_uri();
    }
    let [account, endpoint] =
        ["account_name", "endpoint_url"].map(|name| spec.value(name).unwrap_or_default());
    let cloud = AZURE_CLOUDS.into_iter().find(|cloud| endpoint.contains(cloud)).unwrap_or(AZURE_CLOUDS[0]);
    AzureUri { container: spec.root.authority(), account: &account, cloud, path: "" }.uri()
}

/// Rewrites a URI that another engine wrote to the form that [`of_store`] uses.
pub(crate) fn canonical(uri: &str) -> String {
    if let Some(azure) = AzureUri::parse(uri) {
        return azure.uri();
    }
    let aliases = [("s3a://", "s3://"), ("gcs://", "gs://"), ("fs://", "file://")];
    let replaced =
        aliases.iter().find_map(|(alias, scheme)| Some(format!("{scheme}{}", uri.strip_prefix(alias)?)));
    let local =
        || uri.strip_prefix("file:").unwrap_or(uri).strip_prefix('/').filter(|path| !path.starts_with('/'));
    replaced.or_else(|| local().map(|path| format!("file:///{path}"))).unwrap_or_else(|| uri.to_owned())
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
            ("file:///t", "file:///t"),
        ] {
            assert_eq!(canonical(other), ours);
        }
        assert_eq!(AzureUri::parse("abfss://c/t"), None);
    }
}
