//! Configuration files of the servers. Flags and `STEVEDORE_*` variables override what a file says.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use stevedore_types::{Error, Result};

/// Reads a TOML file. Unknown keys are errors that name the key and the line.
///
/// # Errors
/// Not found; invalid input.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = std::fs::read_to_string(path)
        .map_err(|e| Error::from(e).context(format!("configuration file '{}'", path.display())))?;
    toml::from_str(&text).map_err(|e| Error::invalid(format!("configuration file '{}': {e}", path.display())))
}

/// A coordinator of the group, in the file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerFile {
    pub id: u64,
    /// `http://host:8901`.
    pub cluster_address: String,
    /// `http://host:8900`.
    pub client_address: String,
}

/// What secures a server's ports.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsFile {
    /// The certificate, and those between it and its CA: a PEM file.
    pub cert: Option<PathBuf>,
    /// Its private key: a PEM file.
    pub key: Option<PathBuf>,
    /// The CAs of the other processes' certificates: a PEM file.
    pub ca: Option<PathBuf>,
    /// Another certificate for clients and HTTP: a PEM file.
    pub client_cert: Option<PathBuf>,
    /// Its private key: a PEM file.
    pub client_key: Option<PathBuf>,
    /// Take connections without TLS as well.
    pub optional: Option<bool>,
}

/// An issuer whose tokens users may show.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IssuerFile {
    /// Its URL, as its tokens have it.
    pub url: Option<String>,
    /// The audience of tokens for this cluster.
    pub audience: Option<String>,
    /// The claim that is the user's name.
    pub user_claim: Option<String>,
    /// The claim that lists the user's groups.
    pub roles_claim: Option<String>,
    /// The role that each group stands for.
    pub roles: std::collections::BTreeMap<String, String>,
    /// A file with its keys (JWKS).
    pub jwks_file: Option<PathBuf>,
    /// CAs of its certificate: a PEM file.
    pub ca: Option<PathBuf>,
}

/// Where the records of the audit log go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum AuditFile {
    /// Nowhere.
    Off,
    /// To files in the data folder.
    File,
    /// To standard output as well.
    Stdout,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CoordinatorFile {
    /// This node's id, from 1.
    pub node_id: Option<u64>,
    /// The name of this coordinator, unique in the cluster.
    pub name: Option<String>,
    /// Where the others reach its cluster port: `http://host:8901`. With `join`.
    pub cluster_address: Option<String>,
    /// Where clients reach it: `http://host:8900`. With `join`.
    pub client_address: Option<String>,
    /// Cluster addresses where coordinators may answer: this one finds its cluster by itself, without `node_id` and
    /// `peers`.
    pub join: Vec<String>,
    /// The cluster's name.
    pub cluster_id: Option<String>,
    /// The data folder.
    pub data_dir: Option<PathBuf>,
    /// Client port.
    pub listen: Option<String>,
    /// Cluster port.
    pub cluster_listen: Option<String>,
    /// HTTP port.
    pub http: Option<String>,
    /// Whether the HTTP port takes SQL, from Databend's clients; `None`: on loopback only.
    pub http_sql: Option<bool>,
    /// All coordinators of the group.
    pub peers: Vec<PeerFile>,
    /// Where table data lies.
    pub warehouse: Option<String>,
    /// Connection keys of the warehouse.
    pub warehouse_options: std::collections::BTreeMap<String, String>,
    /// Local folders that stages may name.
    pub allow_fs: Vec<PathBuf>,
    /// Whether stages may name private addresses.
    pub allow_private_network: Option<bool>,
    /// Whether S3 connections without keys use the identity of the machine.
    pub allow_ambient_credentials: Option<bool>,
    /// base64 of 32 bytes; several, the newest first, while the key changes.
    pub sealing_key: Option<String>,
    /// A shell command that prints them instead.
    pub sealing_key_command: Option<String>,
    /// A file with the password of the first administrator.
    pub admin_password_file: Option<PathBuf>,
    /// Single sign-on.
    pub issuer: IssuerFile,
    pub tls: TlsFile,
    /// Listen on other addresses than loopback without TLS.
    pub insecure: Option<bool>,
    /// Whether answers of Flight SQL name all coordinators as places to fetch rows from.
    pub flight_locations: Option<bool>,
    /// What of the replicated state is kept in memory, bytes as on disk.
    pub state_cache_bytes: Option<u64>,
    /// A worker that was not heard for this long has lost its slices, milliseconds.
    pub lease_ms: Option<i64>,
    /// Input bytes that a slice is packed to.
    pub slice_bytes: Option<u64>,
    /// Input bytes that small files are gathered to, so that their data files are of a good size.
    pub lane_bytes: Option<u64>,
    /// Size that written data files aim at, bytes.
    pub target_file_bytes: Option<u64>,
    /// The records of jobs that ended this many days ago are trimmed.
    pub job_history_days: Option<u32>,
    /// Runs of scheduled tasks that ended this many days ago are forgotten.
    pub task_history_days: Option<u32>,
    /// Data files that tables no longer need are kept for so many minutes.
    pub keep_unused_minutes: Option<u32>,
    /// Files that no table names are deleted after so many hours.
    pub orphans_after_hours: Option<u32>,
    /// Between two backups of the catalog and the ledger in the warehouse; 0: none are made by themselves.
    pub backup_every_hours: Option<u32>,
    /// So many of them are kept.
    pub backup_keep: Option<usize>,
    /// They are kept for so many days, the newest always.
    pub backup_keep_days: Option<u32>,
    /// Where the records of the audit log go.
    pub audit: Option<AuditFile>,
    /// What its files may take together, MiB.
    pub audit_keep_mib: Option<u32>,
    /// How many days they are kept at most.
    pub audit_keep_days: Option<u32>,
    /// Asked to stop, it goes on for so long, not ready, until nobody sends it calls.
    pub stop_pause_seconds: Option<u32>,
    /// Then open calls get so long to end.
    pub stop_grace_seconds: Option<u32>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkerFile {
    /// Its name, unique in the cluster.
    pub id: Option<String>,
    /// Cluster addresses of the coordinators.
    pub coordinators: Vec<String>,
    /// Where its Flight service listens.
    pub flight_listen: Option<String>,
    /// Under which URL coordinators reach it.
    pub flight_advertise: Option<String>,
    /// Threads that compute.
    pub cores: Option<usize>,
    /// Bytes of memory for slices and queries.
    pub memory_budget: Option<u64>,
    /// The largest record of a text file, bytes.
    pub max_record_bytes: Option<usize>,
    /// The largest page of a Parquet file or block of an Avro file, decompressed, bytes.
    pub max_block_bytes: Option<usize>,
    /// Bytes that a compressed text file may become.
    pub max_decompressed_bytes: Option<u64>,
    /// Bytes that it may become for each of its own.
    pub max_decompression_ratio: Option<u64>,
    /// Slices at a time.
    pub slots: Option<usize>,
    /// A folder of its own, for spills.
    pub data_dir: Option<PathBuf>,
    /// Its group: it gets the work of statements that name it as their warehouse.
    pub group: Option<String>,
    /// HTTP port.
    pub http: Option<String>,
    pub tls: TlsFile,
    /// Asked to stop, it finishes what runs for so long, and gives the rest back.
    pub stop_grace_seconds: Option<u32>,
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
        let guide = std::fs::read_to_string(repository().join("docs/operator/README.md")).unwrap();
        for file in ["coordinator.toml", "worker.toml"] {
            let text = std::fs::read_to_string(folder.join(file)).unwrap();
            // The guide explains around the file, the file begins with a comment of its own.
            let (_, settings) = text.split_once("\n\n").unwrap();
            assert!(guide.contains(settings), "the guide does not show {file} as it is");
        }
    }

    #[test]
    fn a_wrong_key_is_named_with_its_file_and_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("worker.toml");
        std::fs::write(&path, "id = 'a'\nslotz = 3\n").unwrap();
        let error = read::<WorkerFile>(&path).unwrap_err().to_string();
        assert!(
            error.contains("worker.toml") && error.contains("line 2") && error.contains("slotz"),
            "{error}"
        );
    }
}
