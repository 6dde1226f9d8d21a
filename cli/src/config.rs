//! Server configuration files. Flags and `STEVEDORE_*` variables override their values.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use stevedore_storage::protect_local_path;
use stevedore_types::{Error, Result};

/// Reads the file of a coordinator or worker, if it has one, and hides it from `fs://`.
pub(crate) fn read_server<T: DeserializeOwned + Default>(path: Option<&Path>) -> Result<T> {
    let Some(path) = path else { return Ok(T::default()) };
    protect_local_path(path);
    read(path)
}

/// The error for an unknown key names the key and its line.
fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = std::fs::read_to_string(path)
        .map_err(|e| Error::from(e).context(format!("configuration file '{}'", path.display())))?;
    // The library's own message quotes the line, which may contain a secret.
    toml::from_str(&text).map_err(|e| {
        let before = e.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let (above, line) =
            before.rsplit_once('\n').map_or((0, before), |(above, line)| (above.split('\n').count(), line));
        let key = line.split_once('=').map(|(key, _)| format!(", key {}", key.trim())).unwrap_or_default();
        Error::invalid(format!(
            "configuration file '{}', line {}{key}: {}",
            path.display(),
            above + 1,
            e.message()
        ))
    })
}

/// Also accepts `true` and `false` without quotes.
fn options<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    let text = |(key, value)| match value {
        toml::Value::String(text) => Ok((key, text)),
        toml::Value::Boolean(on) => Ok((key, on.to_string())),
        _ => Err(serde::de::Error::custom(format!("the option {key} must be a string, true or false"))),
    };
    BTreeMap::<String, toml::Value>::deserialize(deserializer)?.into_iter().map(text).collect()
}

/// A `[[peers]]` entry: one coordinator of the group.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerFile {
    pub id: u64,
    /// `http://host:8901`.
    pub cluster_address: String,
    /// `http://host:8900`.
    pub client_address: String,
}

/// The `[tls]` section.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsFile {
    /// The certificate chain (PEM).
    pub cert: Option<PathBuf>,
    /// The certificate's private key (PEM).
    pub key: Option<PathBuf>,
    /// The CAs of the other processes' certificates (PEM).
    pub ca: Option<PathBuf>,
    /// A separate certificate for the client and HTTP ports (PEM).
    pub client_cert: Option<PathBuf>,
    /// The private key for `client_cert` (PEM).
    pub client_key: Option<PathBuf>,
    /// Also accept plaintext connections.
    pub optional: Option<bool>,
}

/// The `[issuer]` section: the OpenID Connect issuer whose tokens are accepted.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IssuerFile {
    /// The issuer's URL, as it appears in its tokens.
    pub url: Option<String>,
    /// The audience of tokens for this cluster.
    pub audience: Option<String>,
    /// The claim that contains the user name.
    pub user_claim: Option<String>,
    /// The claim that lists the user's groups.
    pub roles_claim: Option<String>,
    /// Maps groups to roles.
    pub roles: std::collections::BTreeMap<String, String>,
    /// A file with the issuer's signing keys (JWKS).
    pub jwks_file: Option<PathBuf>,
    /// CAs of the issuer's certificate (PEM).
    pub ca: Option<PathBuf>,
}

/// Where the audit log is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum AuditFile {
    /// Disable the audit log.
    Off,
    /// Write to files in the data directory.
    File,
    /// Write to both files and standard output.
    Stdout,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CoordinatorFile {
    /// This node's id, starting at 1.
    pub node_id: Option<u64>,
    /// The name of this coordinator, unique in the cluster.
    pub name: Option<String>,
    /// The advertised URL of the cluster port, such as `http://host:8901`. Requires `join`.
    pub cluster_address: Option<String>,
    /// The advertised URL of the client port, such as `http://host:8900`. Requires `join`.
    pub client_address: Option<String>,
    /// Cluster addresses at which to look for coordinators. This coordinator then joins automatically, without `node_id` and
    /// `peers`.
    pub join: Vec<String>,
    /// The cluster's name.
    pub cluster_id: Option<String>,
    pub data_dir: Option<PathBuf>,
    /// Client port.
    pub listen: Option<String>,
    /// Cluster port.
    pub cluster_listen: Option<String>,
    /// HTTP port.
    pub http: Option<String>,
    /// Whether the HTTP port accepts SQL from Databend clients. `None` means only on loopback.
    pub http_sql: Option<bool>,
    /// All coordinators of the group.
    pub peers: Vec<PeerFile>,
    /// The location of table data.
    pub warehouse: Option<String>,
    /// Connection parameters of the warehouse.
    #[serde(deserialize_with = "options")]
    pub warehouse_options: BTreeMap<String, String>,
    /// Local directories that stages may access.
    pub allow_fs: Vec<PathBuf>,
    /// Whether stages may access private addresses.
    pub allow_private_network: Option<bool>,
    /// Whether connections may use the identity of the machine.
    pub allow_ambient_credentials: Option<bool>,
    /// The HTTP proxy for stores, token services and webhooks.
    pub proxy: Option<String>,
    /// Hosts, domains and CIDR ranges to reach without the proxy.
    pub no_proxy: Vec<String>,
    /// Additional CAs for stores, token services and webhooks (PEM).
    pub ca_bundle: Option<PathBuf>,
    /// Whether the Iceberg REST catalog gives clients temporary credentials.
    pub vend_credentials: Option<bool>,
    /// The role that is assumed for them on S3.
    pub vending_role_arn: Option<String>,
    /// 32 bytes in base64. During a rotation, several keys, newest first.
    pub sealing_key: Option<String>,
    /// A shell command that prints the keys, instead of `sealing_key`.
    pub sealing_key_command: Option<String>,
    /// A file with the password of the first administrator.
    pub admin_password_file: Option<PathBuf>,
    /// Single sign-on.
    pub issuer: IssuerFile,
    pub tls: TlsFile,
    /// Allow listening on non-loopback addresses without TLS, and admit other accounts of this machine.
    pub insecure: Option<bool>,
    /// Whether Flight SQL responses list all coordinators as locations to fetch rows from.
    pub flight_locations: Option<bool>,
    /// Size of the in-memory cache of the replicated state, in bytes as measured on disk.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub state_cache_bytes: Option<u64>,
    /// A worker that is silent for this many milliseconds loses its slices.
    pub lease_ms: Option<i64>,
    /// Target input size of a slice, in bytes.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub slice_bytes: Option<u64>,
    /// Target input size of a lane, in bytes. A lane combines small files so that its data files are large enough.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub lane_bytes: Option<u64>,
    /// Target size of data files, in bytes.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub target_file_bytes: Option<u64>,
    /// Job records are trimmed this many days after the job ends.
    pub job_history_days: Option<u32>,
    /// Runs of scheduled tasks are deleted this many days after they end.
    pub task_history_days: Option<u32>,
    /// How many minutes to keep data files that tables no longer need.
    pub keep_unused_minutes: Option<u32>,
    /// Files that no table references are deleted after this many hours.
    pub orphans_after_hours: Option<u32>,
    /// Interval between automatic backups of the catalog and ledger to the warehouse. 0 disables them.
    pub backup_every_hours: Option<u32>,
    /// Number of backups to keep.
    pub backup_keep: Option<usize>,
    /// Maximum age of backups. The newest is always kept.
    pub backup_keep_days: Option<u32>,
    pub audit: Option<AuditFile>,
    /// Maximum total size of the audit log files.
    pub audit_keep_mib: Option<u32>,
    /// Maximum age of the audit log files.
    pub audit_keep_days: Option<u32>,
    /// On shutdown, how long to keep serving while reporting not ready, so that traffic can drain.
    pub stop_pause_seconds: Option<u32>,
    /// After the pause, how long to wait for open calls to finish.
    pub stop_grace_seconds: Option<u32>,
    /// Private hosts, domains and CIDR ranges that the egress policy allows.
    pub private_endpoints: Vec<String>,
    /// Replaces the names of pipes in metrics.
    pub hide_pipe_names: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkerFile {
    /// The worker's name, unique in the cluster.
    pub id: Option<String>,
    /// Cluster addresses of the coordinators.
    pub coordinators: Vec<String>,
    /// Listen address of the Flight service.
    pub flight_listen: Option<String>,
    /// The URL at which coordinators reach the Flight service.
    pub flight_advertise: Option<String>,
    /// Number of compute threads.
    pub cores: Option<usize>,
    /// Memory for slices and queries, in bytes.
    #[serde(deserialize_with = "crate::size::deserialize_memory_budget")]
    pub memory_budget: Option<u64>,
    /// Maximum size of a record in a text file.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub max_record_bytes: Option<usize>,
    /// Maximum decompressed size of a Parquet page or Avro block.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub max_block_bytes: Option<usize>,
    /// Maximum decompressed size of a text file.
    #[serde(deserialize_with = "crate::size::deserialize")]
    pub max_decompressed_bytes: Option<u64>,
    /// Maximum number of decompressed bytes per compressed byte.
    pub max_decompression_ratio: Option<u64>,
    /// Number of concurrent slices.
    pub slots: Option<usize>,
    /// A directory for spill files, used by this worker only.
    pub data_dir: Option<PathBuf>,
    /// The worker group. The worker runs the statements whose warehouse is this group.
    pub group: Option<String>,
    /// HTTP port.
    pub http: Option<String>,
    pub tls: TlsFile,
    /// The HTTP proxy for stores, token services and webhooks.
    pub proxy: Option<String>,
    /// Hosts, domains and CIDR ranges to reach without the proxy.
    pub no_proxy: Vec<String>,
    /// Additional CAs for stores, token services and webhooks (PEM).
    pub ca_bundle: Option<PathBuf>,
    /// On shutdown, how long to wait for running work before handing the rest back.
    pub stop_grace_seconds: Option<u32>,
    /// Private hosts, domains and CIDR ranges that the egress policy allows.
    pub private_endpoints: Vec<String>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    fn repository() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_path_buf()
    }

    #[test]
    fn the_example_configurations_are_read_and_stand_in_the_operators_guide() {
        let folder = repository().join("deploy/config");
        let coordinator: CoordinatorFile = read(&folder.join("coordinator.toml")).unwrap();
        assert_eq!(coordinator.join.len(), 3);
        let worker: WorkerFile = read(&folder.join("worker.toml")).unwrap();
        assert_eq!(worker.coordinators.len(), 3);
        let guide = std::fs::read_to_string(repository().join("docs/operator/cluster.md")).unwrap();
        for file in ["coordinator.toml", "worker.toml"] {
            let text = std::fs::read_to_string(folder.join(file)).unwrap();
            // Only the file starts with a comment. The guide explains the settings in its surrounding text.
            let (_, settings) = text.split_once("\n\n").unwrap();
            assert!(guide.contains(settings), "the guide does not show {file} as it is");
        }
    }

    #[test]
    fn a_wrong_key_is_named_with_its_file_and_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("worker.toml");
        std::fs::write(&path, "id = 'a'\nslotz = 3\n").unwrap();
        let error = read_server::<WorkerFile>(Some(&path)).unwrap_err().to_string();
        assert!(
            error.contains("worker.toml") && error.contains("line 2") && error.contains("slotz"),
            "{error}"
        );
    }
}
