//! Hadoop's URLs for Azure Storage, which name the account: `abfss://container@account.dfs.core.windows.net/path`.

use std::collections::BTreeMap;

use crate::{Error, Result};

pub(crate) const SCHEMES: &[&str] = &["abfss", "abfs", "wasbs", "wasb"];
/// The first is the public cloud.
pub const CLOUDS: [&str; 3] = ["core.windows.net", "core.chinacloudapi.cn", "core.usgovcloudapi.net"];
#[derive(Debug, PartialEq, Eq)]
pub struct AzureUri<'a> {
    pub container: &'a str,
    pub account: &'a str,
    /// The domain of the cloud.
    pub cloud: &'a str,
    pub path: &'a str,
}

impl<'a> AzureUri<'a> {
    pub fn has_scheme(uri: &str) -> bool {
        uri.split_once("://")
            .is_some_and(|(scheme, _)| SCHEMES.iter().any(|known| known.eq_ignore_ascii_case(scheme)))
    }

    pub fn parse(uri: &'a str) -> Option<Self> {
        let (_, rest) = uri.split_once("://").filter(|_| Self::has_scheme(uri))?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (container, host) =
            authority.split_once('@').filter(|_| !authority.contains([':', '?', '#', '\\']))?;
        let (account, domain) = host.split_once('.')?;
        let cloud = domain.strip_prefix("dfs.").or_else(|| domain.strip_prefix("blob."))?;
        CLOUDS.contains(&cloud).then_some(Self { container, account, cloud, path })
    }

    pub fn uri(&self) -> String {
        format!("abfss://{}@{}.dfs.{}/{}", self.container, self.account, self.cloud, self.path)
    }

    /// Adds the account to the options of a connection. A URL never redirects a connection's secrets.
    ///
    /// # Errors
    /// Invalid input if the connection is for another account or cloud.
    pub fn complete(&self, params: &mut BTreeMap<String, String>) -> Result<()> {
        let Self { account, cloud, .. } = self;
        let of_connection = params.entry("account_name".to_owned()).or_insert_with(|| (*account).to_owned());
        if !of_connection.eq_ignore_ascii_case(account) {
            return Err(Error::invalid(format!(
                "the URL names the account '{account}', but ACCOUNT_NAME is '{of_connection}'"
            ))
            .hint("use a connection to the account of the URL"));
        }
        let endpoint = params.get("endpoint_url").map_or(CLOUDS[0], String::as_str);
        if CLOUDS.iter().any(|other| other != cloud && endpoint.contains(other)) {
            return Err(Error::invalid(format!(
                "the URL is in the cloud '{cloud}', but the connection is not"
            ))
            .hint(format!("set ENDPOINT_URL of the connection to https://{account}.blob.{cloud}")));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::location::Location;

    #[test]
    fn every_spelling_is_the_same_location() {
        for url in
            ["abfss://box@acme.dfs.core.windows.net/in/a@b", "WASBS://box@acme.blob.core.windows.net/in/a@b"]
        {
            assert_eq!(Location::parse(url).unwrap().to_string(), "azblob://box/in/a@b");
        }
        for url in [
            "abfss://box/in/",
            "abfss://box@acme.example.com/",
            "abfss://box:hush@acme.dfs.core.windows.net/",
        ] {
            let error = Location::parse(url).unwrap_err().to_string();
            assert!(error.contains("container@account") && !error.contains("hush"), "{error}");
        }
    }

    #[test]
    fn the_connection_must_agree_with_the_url() {
        let mut params = BTreeMap::new();
        let mut complete =
            |host: &str| AzureUri::parse(&format!("abfss://box@{host}/")).unwrap().complete(&mut params);
        complete("acme.dfs.core.windows.net").unwrap();
        assert!(complete("other.dfs.core.windows.net").unwrap_err().message().contains("is 'acme'"));
        assert!(complete("acme.dfs.core.chinacloudapi.cn").unwrap_err().message().contains("cloud"));
    }
}
