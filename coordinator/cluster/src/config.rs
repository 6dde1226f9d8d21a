//! The startup configuration of a coordinator. The command line reads files, flags and the environment into it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use stevedore_server::tls::{ClusterTls, ServerTls};
use stevedore_state::members::{Description, Member};
use stevedore_types::clock::DAY_MS;
use stevedore_types::ids::NodeId;
use stevedore_types::secret::Secret;
use stevedore_types::splitting::MAX_WORK_FACTOR;
use stevedore_types::{Error, Result};

/// Below this a slice is not worth its own data files.
pub const MIN_SLICE_BYTES: u64 = 32 << 20;

/// A voter of the Raft group, which may be this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    /// Empty if it is not known yet.
    pub name: String,
    /// The address of its cluster port: `http://host:8901`.
    pub cluster_address: String,
    /// The address of its client port: `http://host:8900`.
    pub client_address: String,
}

impl Peer {
    /// A peer of which only the id is known.
    pub fn unknown(id: NodeId) -> Self {
        Self { id, name: String::new(), cluster_address: String::new(), client_address: String::new() }
    }

    /// A peer as recorded in the replicated state.
    pub fn of(member: &Member) -> Self {
        let Description { name, incarnation: _, cluster_address, client_address } =
            member.description.clone();
        Self { id: member.id, name, cluster_address, client_address }
    }
}

/// Automatic cluster discovery: the coordinator bootstraps the cluster of its warehouse, or joins it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joining {
    /// Cluster addresses where coordinators may be listening, possibly including this one's.
    pub addresses: Vec<String>,
    /// This coordinator as advertised to the others. The cluster assigns its id.
    pub me: Peer,
}

/// A smaller cache could hardly hold a page.
const MIN_STATE_CACHE: u64 = 4 << 20;

/// Files written for a commit are referenced by the table well within this time.
const MIN_ORPHANS_AFTER_MS: i64 = 3_600_000;

/// A larger portion would keep the worker that writes its rows waiting.
const MAX_PORTION: u64 = 8 << 20;
/// The portions per core that a holder without helpers takes at a time.
const SOLO_PORTIONS: u64 = 16;

/// Limits on client requests.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The maximum size of a gRPC message, in bytes.
    pub message_bytes: usize,
    /// The maximum size of a Flight message, in bytes. Bulk ingestion sends a whole batch in one message.
    pub batch_bytes: usize,
    /// The maximum number of concurrent client sessions.
    pub sessions: usize,
    /// A session that is idle for this many milliseconds is closed.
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

/// How work is split and leased.
#[derive(Debug, Clone)]
pub struct Scheduling {
    /// A worker that is silent for this many milliseconds loses its slices.
    pub lease_ms: i64,
    /// The interval between worker heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// The target input size of a slice of small files, in bytes.
    pub slice_bytes: u64,
    /// The maximum number of files in a slice.
    pub slice_files: usize,
    /// The input size to which small files are grouped, regardless of `slice_bytes`, so that they produce well-sized data
    /// files. 0 means twice `target_file_bytes`, unless `slice_bytes` is smaller than usual.
    pub lane_bytes: u64,
    /// A splittable file is split if it is larger than this many bytes.
    pub split_above_bytes: u64,
    /// The target size of data files, in bytes.
    pub target_file_bytes: u64,
    /// The records of jobs that ended this many days ago are trimmed. The data that prevents loading a file twice is kept.
    pub job_history_days: i64,
    /// Runs of scheduled tasks that ended this many days ago are deleted.
    pub task_history_days: i64,
    /// How long unused data files are kept for other engines that may still be reading them, in milliseconds.
    pub keep_unused_ms: i64,
    /// Files in a table's directory that no version references are considered orphans after this many milliseconds.
    pub orphans_after_ms: i64,
    /// How long tables keep the records of loaded files that a restore needs, in milliseconds. This matches the retention of
    /// backups.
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
    pub fn retry_period_ms(&self) -> i64 {
        self.job_history_days.max(1) * DAY_MS
    }

    /// The input size to which small files are grouped; `None` if slices just follow `slice_bytes`.
    pub fn lane_bytes(&self) -> Option<u64> {
        match self.lane_bytes {
            0 if self.slice_bytes < MIN_SLICE_BYTES => None,
            0 => Some(self.target_file_bytes.saturating_mul(2)),
            bytes => Some(bytes),
        }
    }

    /// The work that the holder of a lane takes at a time while it has no helper. Each portion starts a new read, but helpers
    /// can only take what follows it. A lone worker therefore takes a whole lane of any format.
    pub fn solo_bytes(&self, workers: u32, cores: u32) -> u64 {
        match workers {
            0 | 1 => self.lane_bytes().unwrap_or_default().saturating_mul(2 * MAX_WORK_FACTOR),
            _ => SOLO_PORTIONS * self.portion_bytes() * u64::from(cores),
        }
    }

    /// The least work in a portion of such a slice, which one worker loads for another.
    pub fn portion_bytes(&self) -> u64 {
        self.lane_bytes().map_or(MAX_PORTION, |lane| lane / 32).clamp(1, MAX_PORTION)
    }
}

/// The timing of a graceful shutdown.
#[derive(Debug, Clone)]
pub struct Stopping {
    /// How long the coordinator keeps serving while it reports not ready, so that load balancers notice first.
    pub pause: Duration,
    /// How long open calls get to finish.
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
    /// This node's id. With `join`, the cluster assigns it.
    pub node_id: NodeId,
    /// The cluster's name. Peers of another cluster are rejected.
    pub cluster_id: String,
    /// Where the log and the state are stored.
    pub data_dir: PathBuf,
    /// Client port: Flight SQL, jobs, health, reflection.
    pub listen: SocketAddr,
    /// Cluster port: Raft and worker sessions.
    pub cluster_listen: SocketAddr,
    /// Health, readiness and metrics over HTTP.
    pub http_listen: Option<SocketAddr>,
    /// Whether the HTTP port accepts SQL from Databend's clients; `None` means only on loopback.
    pub http_sql: Option<bool>,
    /// The initial voters. A single one makes a one-node group. Empty with `join`.
    pub peers: Vec<Peer>,
    /// Bootstrap or join the warehouse's cluster without a configured list of peers.
    pub join: Option<Joining>,
    /// Create a new group if the data directory is empty. Without this, an empty directory is an error.
    pub bootstrap: bool,
    /// Allow a new group to take over a warehouse that belonged to another cluster.
    pub takes_over_warehouse: bool,
    /// The URI where table data is stored; `None` means `warehouse/` in the data directory.
    pub warehouse: Option<String>,
    /// Connection keys of the warehouse (`endpoint_url`, `access_key_id`, …).
    pub warehouse_options: Vec<(String, String)>,
    /// Local directories that `fs://` stages may use.
    pub allowed_fs_roots: Vec<PathBuf>,
    /// Whether stages may use loopback and private network addresses.
    pub allow_private_network: bool,
    /// Whether connections may use the identity of the machine (of the coordinator and of workers).
    pub allow_ambient_credentials: bool,
    /// The sealing keys that encrypt secrets (each base64 of 32 bytes), newest first. If `None`, a key is generated and stored
    /// in the data directory, which is allowed only for a one-node group.
    pub sealing_key: Option<String>,
    /// The password of the administrator `admin`, who is created if the cluster has no users. Until then, all callers are
    /// rejected. If `None`, a new cluster generates a password, unless it listens on loopback or is `insecure`.
    pub admin_password: Option<Secret<String>>,
    /// The issuer whose tokens users may present instead of a password.
    pub issuer: Option<IssuerConfig>,
    /// TLS for the client port and the HTTP port.
    pub tls: Option<ServerTls>,
    /// TLS for the cluster port, and for calls to other cluster processes.
    pub cluster_tls: Option<ClusterTls>,
    /// Allow listening on non-loopback addresses without TLS.
    pub insecure: bool,
    /// Whether Flight SQL responses list all coordinators as locations to fetch rows from. Clients then connect to the
    /// `client_address` of peers, which they must be able to reach.
    pub flight_locations: bool,
    /// The cache size for the replicated state, in on-disk bytes (up to four times as much in memory); `None` means 64 MiB.
    pub state_cache_bytes: Option<u64>,
    pub limits: Limits,
    pub scheduling: Scheduling,
    pub stopping: Stopping,
    /// The schedule of automatic backups; `None` disables them.
    pub backups: Option<BackupSchedule>,
    pub audit: AuditConfig,
}

/// Where audit records are written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AuditTarget {
    Off,
    /// To files in the data directory.
    #[default]
    File,
    /// To those files and to standard output.
    Stdout,
}

/// The destination and retention of the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditConfig {
    pub target: AuditTarget,
    /// The maximum total size of the files, in bytes.
    pub keep_bytes: u64,
    /// Files older than this many milliseconds are deleted.
    pub keep_ms: i64,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { target: AuditTarget::default(), keep_bytes: 512 << 20, keep_ms: 90 * DAY_MS }
    }
}

/// An OpenID Connect issuer whose tokens authenticate users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The `iss` of its tokens. The discovery document, which points to its keys, is under this URL.
    pub url: String,
    /// The value that `aud` must be or contain in tokens for this cluster.
    pub audience: String,
    /// The claim that holds the user name: a claim name, or a dotted path.
    pub user_claim: String,
    /// The claim that lists the user's groups, in the same syntax.
    pub roles_claim: String,
    /// The role that each group maps to for the duration of a session. Other groups are ignored.
    pub roles: BTreeMap<String, String>,
    /// A JWKS file to use instead of the keys that the issuer publishes.
    pub jwks_file: Option<PathBuf>,
    /// A PEM file of CAs for the issuer's certificate, in addition to those that the machine trusts.
    pub ca: Option<PathBuf>,
}

/// The schedule and retention of backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupSchedule {
    /// The interval between backups, in milliseconds.
    pub every_ms: i64,
    /// How many of the newest backups are kept.
    pub keep: usize,
    /// Backups older than this many milliseconds are deleted, except the newest one.
    pub keep_ms: i64,
}

impl Default for BackupSchedule {
    fn default() -> Self {
        Self { every_ms: DAY_MS, keep: 7, keep_ms: 30 * DAY_MS }
    }
}

impl CoordinatorConfig {
    /// A port on which other machines can send SQL, if there is one.
    pub(crate) fn sql_port_for_others(&self) -> Option<SocketAddr> {
        let http = self.http_listen.filter(|_| self.http_sql == Some(true));
        [self.listen].into_iter().chain(http).find(|address| !address.ip().is_loopback())
    }

    /// Validates everything that can be checked before anything is opened.
    ///
    /// # Errors
    /// Invalid input that names the option.
    pub fn validate(&self) -> Result<()> {
        if self.join.is_some() {
            if !self.peers.is_empty() {
                return Err(Error::invalid("join and peers are mutually exclusive").hint(
                    "with join, a coordinator discovers the others automatically; remove peers and node_id",
                ));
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
