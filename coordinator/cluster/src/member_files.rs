//! Hides the files of workers and of other coordinators from `fs://`, as each process hides its own.
//!
//! Only paths in an allowed directory are recorded in the state, so usually none are.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_state::command::Command;
use stevedore_state::protected_paths::protected_paths;
use stevedore_storage::{enters_allowed_directory, protect_local_path, protected_local_paths};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use tokio::sync::Notify;

use crate::background::{NEVER, Pacer};
use crate::config::CoordinatorConfig;
use crate::replica::Replica;
use crate::supervisor::blocking;

pub struct MemberFiles {
    replica: Replica,
    allowed: Vec<PathBuf>,
    /// What the other coordinators need to learn from this one.
    to_record: Mutex<BTreeSet<String>>,
    added: Notify,
}

impl MemberFiles {
    /// Call this once the coordinator has protected its own files, and before it serves statements.
    pub async fn open(replica: Replica, config: &CoordinatorConfig) -> Result<Arc<Self>> {
        let allowed = config.allowed_fs_roots.clone();
        let files = Arc::new(Self { replica, allowed, to_record: Mutex::default(), added: Notify::new() });
        if config.join.is_some() || config.peers.len() > 1 {
            let this = files.clone();
            blocking(move || this.add(protected_local_paths())).await?;
        }
        files.protect_recorded().await?;
        Ok(files)
    }

    /// Takes the paths with which a worker registers.
    pub async fn add_worker(self: &Arc<Self>, paths: Vec<String>) -> Result<()> {
        let this = self.clone();
        blocking(move || {
            let known = protected_local_paths();
            this.add(paths.into_iter().filter(|path| !known.contains(path)));
        })
        .await
    }

    fn add(&self, paths: impl IntoIterator<Item = String>) {
        for path in paths {
            if enters_allowed_directory(Path::new(&path), &self.allowed) {
                protect_local_path(Path::new(&path));
                self.to_record.lock().insert(path);
                self.added.notify_one();
            }
        }
    }

    /// Runs until it is dropped.
    pub async fn keep_in_sync(self: Arc<Self>) {
        let mut pacer = Pacer::new(&self.replica, "hiding the files of other processes");
        loop {
            tokio::select! {
                () = pacer.run(self.sync()) => {}
                () = self.added.notified() => {}
            }
        }
    }

    async fn sync(&self) -> Result<UnixMillis> {
        let recorded = self.protect_recorded().await?;
        let paths: BTreeSet<String> = self.to_record.lock().difference(&recorded).cloned().collect();
        if !paths.is_empty() {
            self.replica.propose(Command::ProtectPaths { paths }).await?;
        }
        Ok(NEVER)
    }

    async fn protect_recorded(&self) -> Result<BTreeSet<String>> {
        let recorded = protected_paths(&*self.replica.local())?;
        blocking(move || {
            for path in &recorded {
                protect_local_path(Path::new(path));
            }
            recorded
        })
        .await
    }
}
