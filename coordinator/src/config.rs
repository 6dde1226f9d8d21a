//! What a coordinator is told at start. Reading files, flags and the environment is the command's work.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use stevedore_server::tls::{ClusterTls, ServerTls};
use stevedore_state::members::{Description, Member};
use stevedore_types::ids::NodeId;
use stevedore_types::secret::Secret;
use stevedore_types::{Error, Result};

/// Below this a slice is not worth its own data files.
pub const MIN_SLICE_BYTES: u64 = 32 << 20;

/// A day, in milliseconds.
pub(crate) const DAY_MS: i64 = 24 * 3600 * 1000;

/// A voter of the group, this node included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    /// Its name; empty where it is not known yet.
    pub name: String,
    /// Where its cluster port answers: `http://host:8901`.
    pub cluster_address: String,
    /// Where its client port answers: `http://host:8900`.
    pub client_address: String,
}

impl Peer {
    /// A peer of which nothing but the id is known.
    pub fn unknown(id: NodeId) -> Self {
        Self { id, name: String::new(), cluster_address: String::new(), client_address: String::new() }
    }

    /// A peer as the replicated state knows it.
    pub fn of(member: &Member) -> Self {
        let Description { name, incarnation: _, cluster_address, client_address } =
            member.description.clone();
        Self { id: member.id, name, cluster_address, client_address }
    }
}

/// How a coordinator finds its cluster by itself: it founds the cluster of its warehouse, or joins it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joining {
    /// Cluster addresses where coordinators may answer, perhaps its own among them.
    pub addresses: Vec<String>,
    /// What others are told of it; its id is given out by the cluster.
    pub me: Peer,
}

/// Below it hardly a page stays in the cache.
const MIN_STATE_CACHE: u64 = 4 << 20;

/// What is written for a commit is named by the table long before.
const MIN_ORPHANS_AFTER_MS: i64 = 3_600_000;

/// A larger portion makes whoever writes its rows wait for them.
const MAX_PORTION: u64 = 8 << 20;

/// Limits on what clients may ask for.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Largest gRPC message, bytes.
    pub message_bytes: usize,
    /// Largest Flight message, bytes: bulk ingestion sends a whole batch in one.
    pub batch_bytes: usize,
    /// Most client sessions at a time.
    pub sessions: usize,
    /// A session that was not used for this long is closed, milliseconds.
    pub session_idle_ms: i64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes: 16 << 20,
            batch_bytes: 160 << 20,
            sessions: 10_000,
            session_idle_ms: 24 * 3600 * 1000,
        }
    }
}

/// How work is cut and leased.
#[derive(Debug, Clone)]
pub struct Scheduling {
    /// A worker that was not heard for this long has lost its slices, milliseconds.
    pub lease_ms: i64,
    /// How often workers send heartbeats, milliseconds.
    pub heartbeat_ms: u64,
    /// Input bytes that a slice of small files is packed to.
    pub slice_bytes: u64,
    /// Most files of a slice.
    pub slice_files: usize,
    /// Input bytes that small files are gathered to, whatever `slice_bytes` says, so that they end in data files of a
    /// good size. 0: twice `target_file_bytes`, where `slice_bytes` is no smaller than usual.
    pub lane_bytes: u64,
    /// A file that can be split is, above this size, bytes.
    pub split_above_bytes: u64,
    /// Size that written data files aim at, bytes.
    pub target_file_bytes: u64,
    /// The records of jobs that ended this many days ago are trimmed. What stops a second load of a file
    /// is kept.
    pub job_history_days: i64,
    /// Runs of scheduled tasks that ended this many days ago are forgotten.
    pub task_history_days: i64,
    /// Data files that tables no longer need are kept for so long, for other engines that may be reading them,
    /// milliseconds.
    pub keep_unused_ms: i64,
    /// Files in a table's folder that no version names are taken for lost after so long, milliseconds.
    pub orphans_after_ms: i64,
    /// What tables say of loaded files, for whoever restores a backup, is kept so long: as a backup is, milliseconds.
    pub keep_load_records_ms: i64,
}

impl Default for Scheduling {
    fn default() -> Self {
        Self {
            lease_ms: 10_000,
            heartbeat_ms: 1_000,
            slice_bytes: 128 << 20,
            slice_files: 1_000,
            lane_bytes: 0,
            split_above_bytes: 512 << 20,
            target_file_bytes: 256 << 20,
            job_history_days: 30,
            keep_unused_ms: 3_600_000,
            orphans_after_ms: 3 * 24 * 3_600_000,
            keep_load_records_ms: 30 * DAY_MS,
            task_history_days: 7,
        }
    }
}

impl Scheduling {
    /// How long a statement can be retried without running twice, in milliseconds.
    pub(crate) fn retry_period_ms(&self) -> i64 {
        self.job_history_days.max(1) * DAY_MS
    }

    /// What small files are gathered to; `None`: slices are what `slice_bytes` says.
    pub fn lane_bytes(&self) -> Option<u64> {
        match self.lane_bytes {
            0 if self.slice_bytes < MIN_SLICE_BYTES => None,
            0 => Some(self.target_file_bytes.saturating_mul(2)),
            bytes => Some(bytes),
        }
    }

    /// Input bytes of a portion of such a slice, which a worker reads for another.
    pub fn portion_bytes(&self) -> u64 {
        self.lane_bytes().map_or(MAX_PORTION, |lane| lane / 32).clamp(1, MAX_PORTION)
    }
}

/// How a coordinator stops once it is asked to.
#[derive(Debug, Clone)]
pub struct Stopping {
    /// It says that it is not ready and goes on, so that whoever sends it calls learns of that first.
    pub pause: Duration,
    /// Open calls get so long to end.
    pub grace: Duration,
}

impl Default for Stopping {
    fn default() -> Self {
        Self { pause: Duration::ZERO, grace: Duration::from_secs(5) }
    }
}

/// A coordinator's configuration.
#[derive(Debug, Clone)]
pub struct CoordinatorConfig {
    /// This node; with `join` the cluster gives it out.
    pub node_id: NodeId,
    /// The cluster's name; peers of another one are refused.
    pub cluster_id: String,
    /// Where the log and the state lie.
    pub data_dir: PathBuf,
    /// Client port: Flight SQL, jobs, health, reflection.
    pub listen: SocketAddr,
    /// Cluster port: Raft and worker sessions.
    pub cluster_listen: SocketAddr,
    /// Health, readiness and metrics over HTTP.
    pub http_listen: Option<SocketAddr>,
    /// Whether the HTTP port takes SQL, from Databend's clients; `None`: on loopback only.
    pub http_sql: Option<bool>,
    /// The founding voters. One: a group of one node. None with `join`.
    pub peers: Vec<Peer>,
    /// Found or join the cluster of the warehouse, without being told who else takes part.
    pub join: Option<Joining>,
    /// Make a new group where the data folder is empty. Without it an empty folder is an error.
    pub bootstrap: bool,
    /// A new group may take over a warehouse that another cluster has had.
    pub takes_over_warehouse: bool,
    /// Where table data lies (URI); `None`: `warehouse/` in the data folder.
    pub warehouse: Option<String>,
    /// Connection keys of the warehouse (`endpoint_url`, `access_key_id`, …).
    pub warehouse_options: Vec<(String, String)>,
    /// Local folders that `fs://` stages may name.
    pub allowed_fs_roots: Vec<PathBuf>,
    /// Whether stages may name loopback and private network addresses.
    pub allow_private_network: bool,
    /// Whether S3 connections without keys use the identity of the machine (of the coordinator and of workers).
    pub allow_ambient_credentials: bool,
    /// The keys that seal secrets (each base64 of 32 bytes), the newest first; `None`: made and kept in the data folder,
    /// which only a group of one node may do.
    pub sealing_key: Option<String>,
    /// The password of the administrator `admin`, who is created as long as the cluster has no users. Until then nobody
    /// is let in. `None`: a new cluster makes one up, unless it listens on loopback or is `insecure`.
    pub admin_password: Option<Secret<String>>,
    /// Whose tokens users may show in place of a password.
    pub issuer: Option<IssuerConfig>,
    /// What secures the client port and HTTP.
    pub tls: Option<ServerTls>,
    /// What secures the cluster port, and calls to other processes of the cluster.
    pub cluster_tls: Option<ClusterTls>,
    /// Listen on addresses that are not loopback without TLS.
    pub insecure: bool,
    /// Whether answers of Flight SQL name all coordinators as places to fetch rows from. Clients then connect to the
    /// `client_address` of peers, which they must be able to reach.
    pub flight_locations: bool,
    /// What of the replicated state is kept in memory, bytes as on disk (in memory up to four times as many);
    /// `None`: 64 MiB.
    pub state_cache_bytes: Option<u64>,
    pub limits: Limits,
    pub scheduling: Scheduling,
    /// Its end.
    pub stopping: Stopping,
    /// Backups that are made by themselves; `None`: none are.
    pub backups: Option<BackupSchedule>,
    /// The audit log.
    pub audit: AuditConfig,
}

/// Where the records of the audit log go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AuditTarget {
    /// Nowhere.
    Off,
    /// To files in the data folder.
    #[default]
    File,
    /// There, and to standard output.
    Stdout,
}

/// What is kept of who did what.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditConfig {
    /// Where records go.
    pub target: AuditTarget,
    /// What all files may take together, bytes.
    pub keep_bytes: u64,
    /// Older files go, milliseconds.
    pub keep_ms: i64,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { target: AuditTarget::default(), keep_bytes: 512 << 20, keep_ms: 90 * DAY_MS }
    }
}

/// An issuer of tokens (OpenID Connect), whose users are let in by their tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    /// What its tokens have as `iss`. Its discovery document lies below, and says where its keys are.
    pub url: String,
    /// What tokens for this cluster have as `aud`, or among it.
    pub audience: String,
    /// The claim that is the user's name: its own name, or a path with dots.
    pub user_claim: String,
    /// The claim that lists the user's groups, written in the same way.
    pub roles_claim: String,
    /// The role that each group stands for, as long as a session lasts. Other groups are none.
    pub roles: BTreeMap<String, String>,
    /// Keys from a file (JWKS) in place of those that the issuer publishes.
    pub jwks_file: Option<PathBuf>,
    /// CAs that the issuer's certificate may be of, besides those that the machine trusts (PEM).
    pub ca: Option<PathBuf>,
}

/// When backups are made, and which are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupSchedule {
    /// Between two of them, milliseconds.
    pub every_ms: i64,
    /// So many of the newest are kept.
    pub keep: usize,
    /// None that is older is, but the newest always stays; milliseconds.
    pub keep_ms: i64,
}

impl Default for BackupSchedule {
    fn default() -> Self {
        Self { every_ms: DAY_MS, keep: 7, keep_ms: 30 * DAY_MS }
    }
}

impl CoordinatorConfig {
    /// A port on which other machines can send SQL, if there is one.
    pub fn sql_port_for_others(&self) -> Option<SocketAddr> {
        let http = self.http_listen.filter(|_| self.http_sql == Some(true));
        [self.listen].into_iter().chain(http).find(|address| !address.ip().is_loopback())
    }

    /// Checks what can be checked before anything is opened.
    ///
    /// # Errors
    /// Invalid input that names the option.
    pub fn validate(&self) -> Result<()> {
        if self.join.is_some() {
            if !self.peers.is_empty() {
                return Err(Error::invalid("join and peers are mutually exclusive")
                    .hint("with join, a coordinator discovers the others automatically; remove peers and node_id"));
            }
        } else if !matches!(self.peers.len(), 1 | 3 | 5) {
            return Err(Error::invalid(format!(
                "a group must have 1, 3 or 5 coordinators, but {} are given",
                self.peers.len()
            )));
        }
        if self.join.is_none() && !self.peers.iter().any(|peer| peer.id == self.node_id) {
            return Err(Error::invalid(format!("node_id {} is not among the peers", self.node_id)));
        }
        let of_several = self.peers.len() > 1 || self.join.is_some();
        if of_several && self.sealing_key.is_none() {
            return Err(Error::invalid("a group of several coordinators needs the same sealing key on each")
                .hint("set sealing_key, or STEVEDORE_SEALING_KEY, to base64 of 32 random bytes"));
        }
        if of_several && self.warehouse.is_none() {
            return Err(Error::invalid(
                "a group of several coordinators needs a warehouse that all can reach",
            )
            .hint("set warehouse to s3://bucket/path/ or a shared directory"));
        }
        if self.http_sql == Some(true) && self.http_listen.is_none() {
            return Err(Error::invalid("http_sql is set, but there is no HTTP port").hint("set http too"));
        }
        if self.state_cache_bytes.is_some_and(|bytes| bytes < MIN_STATE_CACHE) {
            return Err(Error::invalid(format!("state_cache_bytes must be at least {MIN_STATE_CACHE}")));
        }
        if self.scheduling.orphans_after_ms < MIN_ORPHANS_AFTER_MS {
            return Err(Error::invalid(
                "orphans_after_hours must be at least 1: newer files may belong to a commit in progress",
            ));
        }
        if let Some(tls) = self.cluster_tls.as_ref().filter(|tls| tls.cluster() != self.cluster_id) {
            return Err(Error::invalid(format!(
                "the certificate is for cluster '{}', but cluster_id is '{}'",
                tls.cluster(),
                self.cluster_id
            )));
        }
        if !self.insecure {
            let has_tls = self.tls.as_ref().is_some_and(|tls| !tls.is_optional);
            let of_cluster = self.cluster_tls.as_ref().is_some_and(|tls| !tls.is_optional());
            for (option, address, is_secured) in [
                ("listen", Some(self.listen), has_tls),
                ("cluster_listen", Some(self.cluster_listen), of_cluster),
                ("http", self.http_listen, has_tls),
            ] {
                if let Some(address) = address.filter(|address| !is_secured && !address.ip().is_loopback()) {
                    return Err(Error::denied(format!(
                        "{option} is {address}, which is reachable from other machines without TLS"
                    ))
                    .hint("give it a certificate, listen on 127.0.0.1, or allow it with --insecure"));
                }
            }
        }
        Ok(())
    }
}
