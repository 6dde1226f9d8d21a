//! `stevedore doctor`: checks the configuration of a coordinator or worker without starting it.
//!
//! Prints one line per check. It is safe beside a running server: it binds none of its ports, and writes only temporary files.

mod warehouse;

use std::path::Path;
use std::time::Duration;

use chrono::{DateTime, Utc};
use clap::{Args, Subcommand};
use stevedore_cluster::config::CoordinatorConfig;
use stevedore_coordinator::node::StartOptions;
use stevedore_server::tls::{ClusterTls, Role, SecuredListener, ServerTls};
use stevedore_status::Dialer;
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, ErrorKind, Result};
use tokio::net::TcpListener;

use super::coordinator::{self, CoordinatorArgs};
use super::worker::{self, WorkerArgs};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A certificate that expires within this many days gets a warning.
const RENEW_DAYS: i64 = 14;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct DoctorArgs {
    #[command(subcommand)]
    worker: Option<WorkerCommand>,
    #[command(flatten)]
    coordinator: CoordinatorArgs,
}

#[derive(Debug, Subcommand)]
enum WorkerCommand {
    /// Check the configuration of a worker instead of a coordinator.
    Worker(Box<WorkerArgs>),
}

#[derive(Debug, Default)]
struct Report {
    failed: usize,
}

impl Report {
    fn line(status: &str, check: &str, detail: impl std::fmt::Display) {
        println!("{}", format!("{status:<8} {check:<18} {detail}").trim_end());
    }

    fn warn(&self, check: &str, detail: impl std::fmt::Display) {
        Self::line("warning", check, detail);
    }

    /// Returns whether the check passed.
    fn record(&mut self, check: &str, result: Result<String>) -> bool {
        match &result {
            Ok(detail) => Self::line("ok", check, detail),
            Err(error) => Self::line("FAILED", check, error),
        }
        self.failed += usize::from(result.is_err());
        result.is_ok()
    }
}

pub(super) async fn run(args: DoctorArgs) -> Result<()> {
    let mut report = Report::default();
    match args.worker {
        Some(WorkerCommand::Worker(args)) => {
            let (config, _, tls) = worker::assemble(*args)?;
            report.record("configuration", config.check().map(|()| String::new()));
            report.record("data directory", writable(&config.data_dir));
            certificates(&mut report, config.tls.as_ref(), tls.as_ref(), Role::Worker).await;
            coordinators(&mut report, config.tls.as_ref(), config.coordinators.iter()).await?;
        }
        None => {
            let scratch = tempfile::tempdir();
            let scratch = scratch.as_ref().ok().map(|folder| folder.path().to_owned());
            let options = coordinator::start_options(&args.coordinator)?;
            let config = coordinator::assemble_or(args.coordinator, scratch.clone()).await?;
            check_coordinator(&mut report, &config, &options, Some(&config.data_dir) != scratch.as_ref())
                .await?;
        }
    }
    match report.failed {
        0 => Ok(()),
        1 => Err(Error::invalid("1 check failed")),
        failed => Err(Error::invalid(format!("{failed} checks failed"))),
    }
}

async fn check_coordinator(
    report: &mut Report,
    config: &CoordinatorConfig,
    options: &StartOptions,
    has_data_dir: bool,
) -> Result<()> {
    report.record("configuration", config.validate().map(|()| format!("cluster '{}'", config.cluster_id)));
    if has_data_dir {
        report.record("data directory", writable(&config.data_dir));
    } else {
        report.warn("data directory", "data_dir is not set");
    }
    if let Some(keys) = &config.sealing_key {
        report.record("sealing key", SealingKey::all_from_text(keys).map(|_| String::new()));
    }
    if has_data_dir || config.warehouse.is_some() {
        warehouse::check(report, config, options).await;
    }
    certificates(report, config.cluster_tls.as_ref(), config.tls.as_ref(), Role::Coordinator).await;
    let peers =
        config.peers.iter().filter(|peer| peer.id != config.node_id).map(|peer| &peer.cluster_address);
    let others = config.join.iter().flat_map(|join| &join.addresses).chain(peers);
    coordinators(report, config.cluster_tls.as_ref(), others).await
}

/// A missing directory will be created, so its nearest parent must be writable.
fn writable(folder: &Path) -> Result<String> {
    let folder = std::path::absolute(folder)?;
    let existing = folder.ancestors().find(|folder| folder.exists()).unwrap_or(&folder);
    tempfile::tempfile_in(existing)
        .map_err(|e| Error::from(e).context(format!("writing to '{}'", existing.display())))?;
    Ok(folder.display().to_string())
}

async fn certificates(
    report: &mut Report,
    cluster: Option<&ClusterTls>,
    clients: Option<&ServerTls>,
    role: Role,
) {
    let Some(cluster) = cluster else { return report.warn("certificate", "TLS is off") };
    let checked = async {
        // A handshake with itself proves that the CA has signed the certificate, and that it is not revoked.
        let (server, listener) = (cluster.server()?, TcpListener::bind("127.0.0.1:0").await?);
        let mut listener = SecuredListener::new(listener, Some(&server), b"h2")?;
        let (dialer, address) = (Dialer::new(Some(cluster))?, listener.address().to_string());
        let accept = async {
            let _open = listener.next().await;
            std::future::pending().await
        };
        tokio::select! {
            reached = dialer.probe(role, &address) => reached?,
            () = accept => {}
        }
        let expires_at = clients.into_iter().chain([&server]).map(ServerTls::expires_at).min();
        let expires_at = expires_at.and_then(|at| DateTime::from_timestamp(at.try_into().ok()?, 0));
        Ok(expires_at.unwrap_or(DateTime::<Utc>::MAX_UTC))
    };
    match checked.await {
        Ok(at) if (at - Utc::now()).num_days() < RENEW_DAYS => {
            report.warn("certificate", format!("expires on {at}"))
        }
        checked => _ = report.record("certificate", checked.map(|at| format!("valid until {at}"))),
    }
}

/// Coordinators may not be running yet, so only a wrong address or certificate is a failure.
async fn coordinators(
    report: &mut Report,
    tls: Option<&ClusterTls>,
    addresses: impl Iterator<Item = &String>,
) -> Result<()> {
    let dialer = &Dialer::new(tls)?;
    let probes = addresses.map(|address| async move {
        let reached = tokio::time::timeout(CONNECT_TIMEOUT, dialer.probe(Role::Coordinator, address)).await;
        let late = || Error::unavailable(format!("no response from {address}"));
        reached.unwrap_or_else(|_| Err(late())).map(|()| address.clone())
    });
    for reached in futures::future::join_all(probes).await {
        match reached {
            Err(error) if error.kind() == ErrorKind::Unavailable => report.warn("coordinator", error),
            reached => _ = report.record("coordinator", reached),
        }
    }
    Ok(())
}
