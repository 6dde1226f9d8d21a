//! Runs the client commands as real processes.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use stevedore::client::Client;
use stevedore_integration_tests::instance::TestInstance;
use stevedore_integration_tests::objectstore::{ACCESS_KEY, S3Server, SECRET_KEY};
use stevedore_integration_tests::web::WebServer;
use stevedore_integration_tests::{files, server};
use stevedore_types::secret::Secret;

/// The result of a command.
#[derive(Debug)]
pub(super) struct Ran {
    pub(super) code: Option<i32>,
    pub(super) out: String,
    pub(super) err: String,
}

impl Ran {
    /// The output of a command that must have succeeded.
    pub(super) fn said(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out + &self.err
    }

    /// The error of a command that must have failed.
    pub(super) fn failed(self) -> String {
        assert_eq!(self.code, Some(1), "{self:?}");
        self.err
    }
}

/// `stevedore load <arguments>` in a directory, against a server.
pub(super) fn command(address: &str, folder: &Path, arguments: &[&str]) -> Command {
    subcommand("load", address, folder, arguments)
}

pub(super) fn subcommand(name: &str, address: &str, folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(server::binary());
    command
        .arg(name)
        .args(arguments)
        .current_dir(folder)
        .env_remove("RUST_LOG")
        .env("STEVEDORE_ADDR", address)
        // A developer's profile would make a load run `aws`, which may sign in elsewhere.
        .env_remove("AWS_PROFILE")
        .env_remove("AWS_DEFAULT_PROFILE")
        .envs([("AWS_CONFIG_FILE", "/dev/null"), ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

pub(super) async fn ran(mut command: Command) -> Ran {
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    Ran { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

pub(super) async fn load(instance: &TestInstance, folder: &Path, arguments: &[&str]) -> Ran {
    ran(command(instance.url(), folder, arguments)).await
}

pub(super) fn environment(s3: &S3Server) -> [(&'static str, String); 3] {
    [
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
        ("AWS_ENDPOINT_URL", s3.endpoint()),
    ]
}

#[track_caller]
pub(super) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no '{part}' in:\n{text}");
    }
}

/// How a file reaches the server.
#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    InPlace,
    /// The same local file, loaded by a user who has privileges only on the table.
    Upload,
    Input,
    Bucket,
    Web,
}

const PASSWORD: &str = "a long password";

/// A table `t (id, name)` and a directory that every route can read.
pub(super) struct Deliveries {
    pub(super) client: Client,
    pub(super) folder: PathBuf,
    instance: TestInstance,
    s3: S3Server,
    web: WebServer,
    versions: AtomicU64,
}

impl Deliveries {
    /// `privileges` are those of the user who uploads.
    pub(super) async fn start(privileges: &str) -> Self {
        let instance = TestInstance::start().await;
        let user = |name, role| {
            format!("CREATE USER {name} IDENTIFIED BY '{PASSWORD}' WITH DEFAULT_ROLE = '{role}'")
        };
        instance.client().await.query(&user("ada", "account_admin")).await.unwrap();
        let client = instance.client().await.sign_in("ada", &Secret::new(PASSWORD.to_owned())).await.unwrap();
        let grant = format!("GRANT {privileges} ON default.t TO ROLE loader");
        for sql in
            ["CREATE TABLE t (id BIGINT, name VARCHAR)", "CREATE ROLE loader", &grant, &user("etl", "loader")]
        {
            client.query(sql).await.unwrap();
        }
        let folder = instance.files().to_owned();
        let (s3, web) = (S3Server::start(&[]).await, WebServer::start(folder.clone()).await);
        std::os::unix::fs::symlink(&folder, s3.root().join("bucket")).unwrap();
        Self { client, folder, instance, s3, web, versions: AtomicU64::new(1_700_000_000) }
    }

    /// Writes a CSV file with these ids, and a modification time that no earlier version has.
    pub(super) fn write(&self, name: &str, ids: &str) {
        let records: String = ids.split_whitespace().map(|id| format!("{id},Ada\n")).collect();
        files::write(&self.folder.join(name), format!("id,name\n{records}"));
        let time = UNIX_EPOCH + Duration::from_secs(self.versions.fetch_add(1, Ordering::Relaxed));
        File::open(self.folder.join(name)).unwrap().set_modified(time).unwrap();
    }

    /// `line` has a subcommand and its arguments.
    pub(super) fn command(&self, line: &str) -> Command {
        let words: Vec<&str> = line.split_whitespace().collect();
        let mut command = subcommand(words[0], self.instance.url(), &self.folder, &words[1..]);
        command.envs(environment(&self.s3)).env("STEVEDORE_USER", "ada").env("STEVEDORE_PASSWORD", PASSWORD);
        command
    }

    pub(super) async fn load(&self, route: Route, name: &str, flags: &str) -> Ran {
        let mut command = self.command(&format!("load --into t {flags}"));
        match route {
            Route::InPlace => command.arg(name),
            Route::Upload => command.arg(name).env("STEVEDORE_USER", "etl"),
            Route::Input => {
                command.args(["-", "--name", name]).stdin(File::open(self.folder.join(name)).unwrap())
            }
            Route::Bucket => command.arg(format!("s3://bucket/{name}")),
            Route::Web => command.arg(format!("{}/{name}", self.web.url())),
        };
        // Shown if the test fails.
        eprintln!("{route:?}: {name} {flags}");
        ran(command).await
    }

    pub(super) async fn ids(&self) -> String {
        super::rows(&self.client, "SELECT id FROM t ORDER BY id").await.join(" ")
    }
}
