//! The command line: subcommands and their flags.

mod account;
mod apply;
mod audit;
mod backup;
mod certs;
mod coordinator;
mod doctor;
mod fix;
mod flag_hints;
mod help;
mod init;
mod issuer;
mod limits;
mod load;
mod local;
mod login;
mod member;
mod network;
mod restore;
mod seal;
mod sealing_key;
mod server;
mod sql;
mod status;
mod tls;
mod transfer;
mod vending;
mod verify;
mod worker;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
pub(crate) use init::parse as parse_init;
use stevedore_server::http_port::Metrics;
use stevedore_server::telemetry::{LogFormat, Telemetry, TelemetryConfig};
use stevedore_server::{process_metrics, telemetry};
use stevedore_types::{Error, Result};
use tokio::runtime::Runtime;

/// Loads files from object storage into open tables, exactly once.
#[derive(Debug, Parser)]
#[command(name = "stevedore", version, about)]
pub struct Cli {
    #[command(flatten)]
    log: LogArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a single-process server on a data directory.
    Local(local::LocalArgs),
    /// Run a cluster coordinator.
    Coordinator(coordinator::CoordinatorArgs),
    /// Run a cluster worker.
    Worker(worker::WorkerArgs),
    /// Check a configuration before the first start: warehouse permissions, clock, certificates and other members.
    Doctor(doctor::DoctorArgs),
    /// List or change the coordinators of a cluster.
    Member(member::MemberArgs),
    /// Back up the catalog and ledger of a cluster.
    Backup(backup::BackupArgs),
    /// Restore a lost cluster from a backup.
    Restore(restore::RestoreArgs),
    /// Show or rotate the sealing key, which encrypts the cluster's secrets.
    Seal(seal::SealArgs),
    /// Sign in to a server and save an access token for later commands.
    Login(login::LoginArgs),
    /// Revoke this machine's access token and delete its profile.
    Logout(login::LogoutArgs),
    /// Run SQL statements or open the SQL shell.
    Sql(sql::SqlArgs),
    /// Load files into a table, creating the table if needed.
    Load(load::LoadArgs),
    /// Sample files, and write the SQL files that load them continuously.
    Init(init::InitArgs),
    /// Deploy SQL files that define a pipeline, changing only what differs.
    Apply(apply::ApplyArgs),
    /// Answer the questions about held files, and copy the changes into the scripts.
    Fix(fix::FixArgs),
    /// Compare a table with the files at a location, and exit with 1 on a discrepancy.
    Verify(verify::VerifyArgs),
    /// Upload local files to a stage.
    Put(transfer::PutArgs),
    /// Download files from a stage to a local directory.
    Get(transfer::GetArgs),
    /// Create or revoke TLS certificates.
    Certs(certs::CertsArgs),
    /// Show cluster health: problems, coordinators, workers and jobs.
    Status(status::StatusArgs),
    /// Watch sample files become tables, a changed file be held and fixed, and a bad one be reverted.
    Quickstart {
        /// The directory for the sample files, tables and catalog. Each run starts clean.
        #[arg(long, default_value = "./stevedore-quickstart")]
        data_dir: PathBuf,
    },
    /// Print a script that completes commands and flags in a shell.
    Completion { shell: clap_complete::Shell },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum LogFormatArg {
    Text,
    Json,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Logging")]
struct LogArgs {
    /// The log filter, in RUST_LOG syntax.
    #[arg(long, global = true, env = "STEVEDORE_LOG")]
    log: Option<String>,
    /// The format of log lines.
    #[arg(long, global = true, env = "STEVEDORE_LOG_FORMAT", value_enum, default_value = "text")]
    log_format: LogFormatArg,
    /// Export traces to the OTLP collector at this gRPC endpoint.
    #[arg(long, global = true, env = "STEVEDORE_OTLP_ENDPOINT")]
    otlp_endpoint: Option<String>,
}

impl LogArgs {
    fn init(&self, service: &str, instance: &str, default: &str) -> Result<Telemetry> {
        let from_rust_log = std::env::var_os("RUST_LOG").is_some();
        telemetry::init(&TelemetryConfig {
            service: service.to_owned(),
            instance: instance.to_owned(),
            filter: self.log.clone().or_else(|| (!from_rust_log).then(|| default.to_owned())),
            format: match self.log_format {
                LogFormatArg::Text => LogFormat::Text,
                LogFormatArg::Json => LogFormat::Json,
            },
            otlp_endpoint: self.otlp_endpoint.clone(),
        })
    }
}

impl Cli {
    /// Parses the arguments of the process. It exits after `--help` or a usage error.
    pub fn from_arguments() -> Self {
        let arguments: Vec<_> = std::env::args_os().collect();
        flag_hints::parse_with_hints(help::arrange(Self::command()), &arguments)
            .and_then(|matches| Self::from_arg_matches(&matches))
            .unwrap_or_else(|error| error.exit())
    }

    /// Runs the command. The caller prints any error for the user.
    pub fn run(self) -> Result<()> {
        if matches!(self.command, Command::Local(_) | Command::Worker(_)) {
            stevedore_files::spare_memory::set_up_allocator();
        }
        let runtime = runtime()?;
        let (service, default) = match &self.command {
            Command::Local(_) => ("stevedore-local", "info"),
            Command::Coordinator(_) => ("stevedore-coordinator", "info"),
            Command::Worker(_) => ("stevedore-worker", "info"),
            // Clients log only errors, to keep their own output readable.
            Command::Doctor(_)
            | Command::Member(_)
            | Command::Backup(_)
            | Command::Restore(_)
            | Command::Seal(_)
            | Command::Login(_)
            | Command::Logout(_)
            | Command::Sql(_)
            | Command::Load(_)
            | Command::Init(_)
            | Command::Apply(_)
            | Command::Fix(_)
            | Command::Verify(_)
            | Command::Put(_)
            | Command::Get(_)
            | Command::Certs(_)
            | Command::Status(_)
            | Command::Completion { .. }
            | Command::Quickstart { .. } => ("stevedore-sql", "error"),
        };
        let telemetry =
            runtime.block_on(async { self.log.init(service, &std::process::id().to_string(), default) })?;
        let result = runtime.block_on(async {
            match self.command {
                Command::Local(args) => local::run(args).await,
                Command::Coordinator(args) => coordinator::run(args).await,
                Command::Worker(args) => worker::run(args).await,
                Command::Doctor(args) => doctor::run(args).await,
                Command::Member(args) => member::run(args).await,
                Command::Backup(args) => backup::run(args).await,
                Command::Restore(args) => restore::run(args).await,
                Command::Seal(args) => seal::run(args).await,
                Command::Login(args) => login::login(args).await,
                Command::Logout(args) => login::logout(args).await,
                Command::Sql(args) => sql::run(args).await,
                Command::Load(args) => load::run(args).await,
                Command::Init(args) => init::run(args).await,
                Command::Apply(args) => apply::run(args).await,
                Command::Fix(args) => fix::run(args).await,
                Command::Verify(args) => verify::run(args).await,
                Command::Put(args) => transfer::put(args).await,
                Command::Get(args) => transfer::get(args).await,
                Command::Certs(args) => certs::run(args),
                Command::Status(args) => status::run(args).await,
                Command::Completion { shell } => help::print_completion(shell, Self::command()),
                Command::Quickstart { data_dir } => crate::quickstart::run(data_dir).await,
            }
        });
        telemetry.shutdown();
        runtime.shutdown_timeout(Duration::from_secs(5));
        result
    }
}

fn runtime() -> Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .thread_stack_size(stevedore_files::THREAD_STACK_BYTES)
        .enable_all()
        .build()
        .map_err(|e| Error::internal(format!("starting the runtime: {e}")))
}

/// Installs the process's metrics recorder and starts its periodic maintenance.
fn metrics() -> Result<Metrics> {
    let handle = telemetry::init_metrics()?;
    let upkeep = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            upkeep.run_upkeep();
        }
    });
    process_metrics::started_at();
    Ok(Arc::new(move || handle.render() + &process_metrics::render()))
}

/// Completes on SIGINT or SIGTERM.
async fn asked_to_stop() {
    let interrupt = tokio::signal::ctrl_c();
    match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
        Ok(mut terminate) => {
            tokio::select! {
                _ = interrupt => {}
                _ = terminate.recv() => {}
            }
        }
        Err(_) => drop(interrupt.await),
    }
}

/// The default time that a server keeps serving after it is asked to stop. On Kubernetes, other components need that time to
/// learn that it is no longer ready.
fn stop_pause() -> Duration {
    let is_on_kubernetes = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    if is_on_kubernetes { Duration::from_secs(5) } else { Duration::ZERO }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

fn address(option: &str, text: &str) -> Result<SocketAddr> {
    text.parse().map_err(|_| {
        Error::invalid(format!(
            "{option} is '{text}'; expected an IP address and a port, such as 127.0.0.1:8900"
        ))
    })
}

fn required<T>(value: Option<T>, option: &str) -> Result<T> {
    value.ok_or_else(|| {
        Error::invalid(format!("{option} is not set"))
            .hint("set it in the configuration file, or with a flag or environment variable")
    })
}
