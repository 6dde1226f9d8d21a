//! A whole installation in this process: an instance on a test clock, an S3 server for its warehouse and its source files, and a
//! receiver of alerts. It can crash, and be restored from a backup.
//!
//! It starts with the table `t (id INT, v VARCHAR)`, the CSV stage `s` on `s3://lake/in/`, that stage's connection `lake`, the
//! webhook `alerts` and the event source `events`.

mod pipe;
mod server;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use axum::Router;
use stevedore::client::Client;
use stevedore_cluster::config::Scheduling;
use stevedore_coordinator::node::StartOptions;
use stevedore_proto::v1;
use stevedore_server::timer::TestClock;
use stevedore_types::Result;
use tempfile::TempDir;
use tokio::task::JoinHandle;

pub use self::pipe::{LIST_INTERVAL, create_pipe};
use self::server::Server;
use crate::memory_store::MemoryStore;
use crate::objectstore::{ACCESS_KEY, S3Server, SECRET_KEY, listen};
use crate::{show, wait};

/// The bucket and directory of the stage `s`.
pub const STAGE: &str = "lake/in/";
/// A directory for PURGE_TO.
pub const ARCHIVE: &str = "lake/done/";
const EVENT_TOKEN: &str = "a-token-for-events";

/// The values of a result row by column name, as [`show::rows`] formats them.
pub type Row = BTreeMap<String, String>;

pub struct Site {
    pub s3: S3Server,
    pub store: MemoryStore,
    pub clock: TestClock,
    server: Mutex<Option<Server>>,
    data: PathBuf,
    scheduling: Scheduling,
    options: StartOptions,
    alerts: Arc<Mutex<Vec<String>>>,
    webhook: JoinHandle<()>,
    root: TempDir,
}

/// The options of a connection to an endpoint of the S3 server.
pub fn connection(endpoint: &str) -> String {
    format!(
        "ENDPOINT_URL = '{endpoint}' ACCESS_KEY_ID = '{ACCESS_KEY}' SECRET_ACCESS_KEY = '{SECRET_KEY}' REGION = 'us-east-1'"
    )
}

impl Site {
    pub async fn start() -> Self {
        Self::with_scheduling(Scheduling::default()).await
    }

    pub async fn with_scheduling(scheduling: Scheduling) -> Self {
        Self::with_options(scheduling, StartOptions::default()).await
    }

    pub async fn with_options(scheduling: Scheduling, options: StartOptions) -> Self {
        // Writes to the Raft log are much faster in memory.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let (store, clock, data) = (MemoryStore::default(), TestClock::default(), root.path().join("data"));
        let s3 = S3Server::in_memory(&store).await;
        let alerts = Arc::new(Mutex::new(Vec::new()));
        let received = alerts.clone();
        let receive = move |body: String| async move { received.lock().unwrap().push(body) };
        let (address, webhook) = listen(Router::new().fallback(receive)).await;
        let site = Self {
            s3,
            store,
            clock,
            server: Mutex::default(),
            data,
            scheduling,
            options,
            alerts,
            webhook,
            root,
        };
        site.start_server().await;
        let integration = "CREATE NOTIFICATION INTEGRATION";
        for sql in [
            format!("CREATE CONNECTION lake STORAGE_TYPE = 's3' {}", connection(&site.s3.endpoint())),
            format!(
                "CREATE STAGE s URL = 's3://{STAGE}' CONNECTION = (CONNECTION_NAME = 'lake') FILE_FORMAT = (TYPE = CSV)"
            ),
            format!(
                "{integration} alerts TYPE = WEBHOOK ENABLED = TRUE WEBHOOK = (URL = 'http://{address}/')"
            ),
            format!("{integration} events TYPE = HTTP ENABLED = TRUE HTTP = (TOKEN = '{EVENT_TOKEN}')"),
            "CREATE TABLE t (id INT, v VARCHAR)".to_owned(),
        ] {
            site.run(&sql).await;
        }
        site
    }

    fn with_server<T>(&self, read: impl FnOnce(&Server) -> T) -> T {
        read(self.server.lock().unwrap().as_ref().expect("the server is running"))
    }

    /// Valid until the next restart or restore.
    pub fn client(&self) -> Client {
        self.with_server(|server| server.client.clone())
    }

    /// The client port as a URL.
    pub fn url(&self) -> String {
        self.with_server(|server| server.url.clone())
    }

    /// A local directory that the server may not read, so that the CLI uploads its files.
    pub fn directory(&self) -> &Path {
        self.root.path()
    }

    pub async fn try_run(&self, sql: &str) -> Result<Vec<Row>> {
        let batches = self.client().query(sql).await?;
        let names = || batches[0].schema_ref().fields().iter().map(|field| field.name().clone());
        Ok(show::rows(&batches).into_iter().map(|values| names().zip(values).collect()).collect())
    }

    /// Runs a statement that must succeed.
    pub async fn run(&self, sql: &str) -> Vec<Row> {
        self.try_run(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}"))
    }

    /// The ids in `t`, sorted.
    pub async fn ids(&self) -> Vec<u32> {
        self.run("SELECT id FROM t ORDER BY id").await.iter().map(|row| row["id"].parse().unwrap()).collect()
    }

    /// `<file>: <status>` for each row of VERIFY.
    pub async fn verify(&self) -> Vec<String> {
        let rows = self.run("VERIFY t FROM @s").await;
        rows.iter().map(|row| format!("{}: {}", row["file"], row["status"])).collect()
    }

    /// Writes a file to the stage, and returns its version in [`Self::store`].
    pub fn put(&self, name: &str, content: impl AsRef<[u8]>) -> usize {
        self.store.put(&format!("{STAGE}{name}"), content)
    }

    /// Writes a CSV file with a row for each id.
    pub fn deliver(&self, name: &str, ids: impl IntoIterator<Item = u32>) {
        self.put(name, ids.into_iter().map(|id| format!("{id},x\n")).collect::<String>());
    }

    pub fn has_file(&self, name: &str) -> bool {
        self.store.contains(&format!("{STAGE}{name}"))
    }

    /// The JSON bodies that the webhook has received, oldest first.
    pub fn alerts(&self) -> Vec<String> {
        self.alerts.lock().unwrap().clone()
    }

    /// Without the alerts about overdue files, listings and runs, which a slow machine causes while a test advances the clock.
    pub fn alerts_without_delays(&self) -> Vec<String> {
        let delays: Vec<String> = self
            .alerts()
            .iter()
            .filter(|body| {
                ["has waited for", "listing_overdue", "task_overdue"].iter().any(|text| body.contains(text))
            })
            .filter_map(|body| {
                Some(serde_json::from_str::<serde_json::Value>(body).ok()?["incidentKey"].to_string())
            })
            .collect();
        self.alerts()
            .into_iter()
            .filter(|body| !delays.iter().any(|incident| body.contains(incident)))
            .collect()
    }

    /// Crashes the server and starts it on the same data.
    pub async fn restart(&self) {
        self.crash();
        self.start_server().await;
    }

    pub async fn back_up(&self) {
        let request = v1::CreateBackupRequest { download: false };
        let mut parts = self.client().admin().create_backup(request).await.unwrap().into_inner();
        while parts.message().await.unwrap().is_some() {}
    }

    /// Loses the server with its data, and restores the newest backup with `--accept-gaps`. Returns the warnings.
    pub async fn restore(&self) -> Vec<String> {
        wait::until("the cluster writes checkpoints", async || {
            self.store.contains("warehouse/w/_stevedore/cluster.json")
        })
        .await;
        // DDL just before the loss may revert. A change to a stream waits until the checkpoint includes it.
        self.run("CREATE TABLE IF NOT EXISTS checkpointed (n INT)").await;
        self.run("CREATE OR REPLACE STREAM checkpoints ON TABLE checkpointed").await;
        self.crash();
        std::fs::remove_dir_all(&self.data).unwrap();
        let warnings = Box::pin(server::restore(&self.data, &self.s3)).await;
        self.start_server().await;
        warnings
    }

    fn crash(&self) {
        *self.server.lock().unwrap() = None;
    }

    async fn start_server(&self) {
        let server = Box::pin(Server::start(
            &self.data,
            &self.s3,
            &self.clock,
            &self.scheduling,
            self.options.clone(),
        ))
        .await;
        *self.server.lock().unwrap() = Some(server);
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.webhook.abort();
    }
}
