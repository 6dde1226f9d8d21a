//! How a server reaches object stores: its proxy, CAs and private endpoints, and the options of the warehouse.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, Parser};
use stevedore_storage::egress::Network;
use stevedore_storage::protect_local_path;
use stevedore_types::error::ResultExt;
use stevedore_types::{Error, Result};

/// The settings that an embedded instance takes from the environment, because its command has no such flags.
#[derive(Debug, Parser)]
pub(super) struct ProcessArgs {
    #[command(flatten)]
    pub(super) network: NetworkArgs,
    #[command(flatten)]
    pub(super) warehouse_options: WarehouseOptionArgs,
    #[arg(long, env = "STEVEDORE_MEMORY_BUDGET", value_name = "SIZE", value_parser = crate::size::parse_memory_budget)]
    pub(super) memory_budget: Option<u64>,
}

impl ProcessArgs {
    pub(super) fn of_environment() -> Result<Self> {
        Self::try_parse_from(["stevedore"]).map_err(|e| Error::invalid(e.to_string()))
    }
}

#[derive(Debug, Default, Args)]
pub(super) struct NetworkArgs {
    /// The HTTP proxy for stores, token services and webhooks: http://[user:password@]host:port
    #[arg(long, env = "STEVEDORE_PROXY", hide_env_values = true, value_name = "URL")]
    pub(super) proxy: Option<String>,
    /// Hosts, domains and CIDR ranges to reach without the proxy, separated by commas.
    #[arg(long, env = "STEVEDORE_NO_PROXY", value_delimiter = ',', value_name = "HOSTS")]
    pub(super) no_proxy: Vec<String>,
    /// A PEM file with CAs to trust for stores, token services and webhooks, in addition to the system's.
    #[arg(long, env = "STEVEDORE_CA_BUNDLE", value_name = "FILE")]
    pub(super) ca_bundle: Option<PathBuf>,
    /// Private hosts, domains and CIDR ranges that stages, catalogs, queues and webhooks may reach, separated by commas.
    #[arg(long, env = "STEVEDORE_PRIVATE_ENDPOINTS", value_delimiter = ',', value_name = "HOSTS")]
    pub(super) private_endpoints: Vec<String>,
}

impl NetworkArgs {
    /// Applies the settings to this process. They take precedence over those from the configuration file.
    pub(super) fn install(self, of_file: Self) -> Result<()> {
        let no_proxy = if self.no_proxy.is_empty() { of_file.no_proxy } else { self.no_proxy };
        let endpoints = if self.private_endpoints.is_empty() {
            of_file.private_endpoints
        } else {
            self.private_endpoints
        };
        let mut network = Network::default().with_private_endpoints(&endpoints)?;
        if let Some(proxy) = self.proxy.or(of_file.proxy).filter(|proxy| !proxy.is_empty()) {
            network = network.with_proxy(&proxy, &no_proxy)?;
        }
        if let Some(path) = self.ca_bundle.or(of_file.ca_bundle) {
            protect_local_path(&path);
            let pem = std::fs::read(&path).map_err(Error::from);
            network = pem
                .and_then(|pem| network.with_authorities(&pem))
                .context(|| format!("ca_bundle '{}'", path.display()))?;
        }
        network.install();
        Ok(())
    }
}

#[derive(Debug, Args)]
pub(super) struct WarehouseOptionArgs {
    /// A connection option of the warehouse, such as region=eu-west-1. May be repeated.
    #[arg(
        long,
        env = "STEVEDORE_WAREHOUSE_OPTION",
        hide_env_values = true,
        value_delimiter = ',',
        value_name = "KEY=VALUE"
    )]
    warehouse_option: Vec<String>,
}

impl WarehouseOptionArgs {
    /// Adds the options to those from the configuration file, replacing any of the same name.
    pub(super) fn over(self, mut of_file: BTreeMap<String, String>) -> Result<Vec<(String, String)>> {
        for option in self.warehouse_option {
            // The text may be a secret, so the error does not quote it.
            let (key, value) =
                option.split_once('=').ok_or_else(|| Error::invalid("--warehouse-option takes KEY=VALUE"))?;
            of_file.retain(|known, _| !known.eq_ignore_ascii_case(key));
            of_file.insert(key.to_owned(), value.to_owned());
        }
        Ok(of_file.into_iter().collect())
    }
}
