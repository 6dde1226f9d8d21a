//! An embedded instance with its own temporary directories: the fastest server to test against.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stevedore::client::Client;
use stevedore::instance::{Instance, InstanceConfig, no_metrics};
use stevedore_server::timer::TestClock;
use tempfile::TempDir;

/// A running embedded instance.
pub struct TestInstance {
    instance: Option<Instance>,
    clock: TestClock,
    url: String,
    http_address: Option<SocketAddr>,
    data: PathBuf,
    files: PathBuf,
    // Declared last, so that the directories outlive everything that writes to them.
    _root: TempDir,
}

impl TestInstance {
    /// Starts an instance with default sizes and timeouts. It may read `fs://` paths under [`TestInstance::files`] and servers
    /// on loopback.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Like [`Self::start`], with a modified configuration.
    pub async fn start_with(change: impl FnOnce(&mut InstanceConfig)) -> Self {
        let root = tempfile::tempdir().unwrap();
        // Listings show canonical paths.
        let base = root.path().canonicalize().unwrap();
        let (data, files) = (base.join("data"), base.join("files"));
        std::fs::create_dir_all(&files).unwrap();
        let mut config = InstanceConfig::new(data.clone());
        config.allowed_fs_roots = vec![files.clone()];
        config.allow_private_network = true;
        change(&mut config);
        let clock = TestClock::default();
        let instance =
            Instance::launch(config, Vec::new(), Default::default(), Arc::new(clock.clone()), no_metrics())
                .await
                .unwrap();
        let http_address = instance.http_address;
        Self { url: instance.url(), http_address, instance: Some(instance), clock, data, files, _root: root }
    }

    /// A client with its own session.
    pub async fn client(&self) -> Client {
        Client::connect(&self.url).await.unwrap()
    }

    /// The coordinator's clock. It shows real time until it is advanced.
    pub fn clock(&self) -> &TestClock {
        &self.clock
    }

    /// The client port as a URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The HTTP address, if HTTP is enabled.
    pub fn http_address(&self) -> SocketAddr {
        self.http_address.unwrap()
    }

    /// The directory that stages may refer to.
    pub fn files(&self) -> &Path {
        &self.files
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Shuts the instance down gracefully.
    pub async fn stop(mut self) {
        if let Some(instance) = self.instance.take() {
            instance.stop().await.unwrap();
        }
    }
}
