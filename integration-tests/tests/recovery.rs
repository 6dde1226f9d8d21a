//! Disaster recovery: restores after a total loss, and outages of the warehouse.

mod loads;
mod outages;
mod random;
mod restore;

use std::process::Command;

use stevedore::client::Client;
use stevedore_integration_tests::cluster::{Cluster, ClusterConfig};
use stevedore_integration_tests::objectstore::{Operation, S3Error, S3Server};
use stevedore_integration_tests::{files, server, show, wait};
use stevedore_proto::v1;

const COPY: &str = "COPY INTO src FROM @landing";
const ROWS: usize = 2;
const BROKEN: S3Error = S3Error { status: 500, code: "InternalError", retry_after: None };
const DENIED: S3Error = S3Error { status: 403, code: "InvalidAccessKeyId", retry_after: None };

/// A cluster with one worker and its warehouse in S3. Table `src` is loaded from the local stage `landing`.
struct Site {
    cluster: Cluster,
    s3: S3Server,
    client: Client,
    files: usize,
}

impl Site {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(change: impl FnOnce(&mut ClusterConfig)) -> Self {
        let s3 = S3Server::start(&["lake"]).await;
        let warehouse = Some(("s3://lake/wh/".to_owned(), s3.connection().to_vec()));
        let mut config =
            ClusterConfig { warehouse, coordinators: 1, workers: 1, join: true, ..Default::default() };
        change(&mut config);
        let cluster = Cluster::start(config).await;
        let client = cluster.client(0).await;
        let site = Self { cluster, s3, client, files: 0 };
        let landing = site.cluster.files().display();
        site.run(&format!("CREATE STAGE landing URL = 'fs://{landing}/' FILE_FORMAT = (TYPE = CSV)")).await;
        site.run("CREATE TABLE src (file INT, row INT, payload STRING)").await;
        let checkpoints = site.s3.folder("lake/wh/_stevedore/checkpoints");
        wait::until("the first checkpoint is written", async || checkpoints.exists()).await;
        site
    }

    async fn try_run(&self, sql: &str) -> Result<Vec<String>, String> {
        let batches = self.client.query(sql).await.map_err(|error| error.to_string())?;
        Ok(show::rows(&batches).into_iter().map(|row| row.join(" ")).collect())
    }

    /// Runs statements that are separated by semicolons, and returns the rows of the last.
    async fn run(&self, script: &str) -> Vec<String> {
        let mut rows = Vec::new();
        for sql in script.split(';') {
            rows = self.try_run(sql).await.unwrap_or_else(|error| panic!("{error}\n{sql}"));
        }
        rows
    }

    fn add_file(&mut self) {
        let path = self.cluster.files().join(format!("{}.csv", self.files));
        files::write(&path, files::numbered_csv(self.files, ROWS));
        self.files += 1;
    }

    async fn load_file(&mut self) {
        self.add_file();
        self.run(COPY).await;
    }

    /// Runs a statement until a metadata file has reached the store, whose response is then held back.
    async fn start_commit(&self, sql: &str) -> tokio::task::JoinHandle<bool> {
        self.s3.hold_answers(Operation::Write, ".metadata.json", 0);
        let (client, sql) = (self.cluster.client(0).await, sql.to_owned());
        let statement = tokio::spawn(async move { client.query(&sql).await.is_ok() });
        self.s3.wait_until_held(1).await;
        statement
    }

    /// Cancels all jobs in the middle of a commit, whose files then cannot be deleted. Returns whether `sql` succeeded.
    async fn interrupt_commit(&self, sql: &str) -> bool {
        let statement = self.start_commit(sql).await;
        self.s3.refuse(Operation::Delete, "/lake", 0, usize::MAX, DENIED);
        let request = v1::ListJobsRequest { only_live: true, ..Default::default() };
        for job in self.client.jobs().list_jobs(request).await.unwrap().into_inner().jobs {
            // A task's job may have ended meanwhile.
            let _ = self.client.jobs().cancel_job(v1::CancelJobRequest { job_id: job.job_id }).await;
        }
        self.s3.release();
        statement.await.unwrap()
    }

    /// `stevedore …` as a client of the first coordinator.
    fn operate(&self, arguments: &[&str]) -> String {
        let address = self.cluster.url(0).replace("http", "grpc");
        stevedore(&[arguments, &["--addr", &address]].concat()).unwrap()
    }

    /// Kills all processes and deletes the first coordinator's disk.
    fn lose(&mut self) {
        self.cluster.kill_all();
        self.cluster.lose_coordinator(0);
        self.s3.release();
        self.s3.forgive();
    }

    fn restore(&self, flags: &[&str]) -> Result<String, String> {
        let config = self.cluster.coordinator_folder(0).with_extension("toml");
        stevedore(&[&["restore", "--config", config.to_str().unwrap()], flags].concat())
    }

    async fn restart(&mut self) {
        self.cluster.restart_all();
        self.cluster.ready().await;
        self.client = self.cluster.client(0).await;
    }
}

/// Everything that the command printed; `Err` if it failed.
fn stevedore(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(server::binary()).args(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}
