//! The audit log: who did what to which object, from where, and whether they were allowed to.
//!
//! Each request gets an [`Entry`]. The code that handles the request adds details, and finishes the entry with the outcome.
//! Entries are written as lines of JSON to the data directory of the coordinator that received the request. An entry that is
//! dropped unfinished is recorded as cancelled, so a client cannot avoid a record by disconnecting.
//!
//! The log never contains a secret, delays a statement, or stops a coordinator. The writer thread masks statement text.
//! Records that it cannot accept in time are dropped, counted and reported.

mod files;
mod record;
mod sign_ins;
mod writer;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use stevedore_types::clock::Clock;
use stevedore_types::{Error, ErrorKind, Result};

pub use self::files::Newest;
use self::record::MAX_READ;
pub use self::record::{Outcome, Record, Touched};
use self::sign_ins::SignIns;
use self::writer::{DROPPED, Queue, Text};
use crate::config::{AuditConfig, AuditTarget};

/// How long reading the log, or stopping the coordinator, waits for queued records to be written.
const TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The client address of the request that is being handled.
    static CLIENT: Option<IpAddr>;
}

/// Handles a request from `client`. Records that begin during the request get that address.
pub async fn calling_from<F: Future>(client: Option<IpAddr>, response: F) -> F::Output {
    CLIENT.scope(client, response).await
}

struct Shared {
    coordinator: String,
    folder: PathBuf,
    clock: Arc<dyn Clock>,
    /// `None` if auditing is disabled.
    queue: Option<Queue>,
    sign_ins: SignIns,
}

/// This coordinator's audit log. Clones share the same log.
#[derive(Clone)]
pub struct AuditLog(Arc<Shared>);

impl AuditLog {
    /// Opens the named coordinator's log in a directory.
    ///
    /// # Errors
    /// Internal if the writer thread cannot be spawned.
    pub fn open(
        config: AuditConfig,
        coordinator: String,
        folder: PathBuf,
        clock: Arc<dyn Clock>,
    ) -> Result<Self> {
        let queue = match config.target {
            AuditTarget::Off => None,
            AuditTarget::File | AuditTarget::Stdout => {
                Some(Queue::start(config, folder.clone(), clock.clone())?)
            }
        };
        Ok(Self(Arc::new(Shared { coordinator, folder, clock, queue, sign_ins: SignIns::default() })))
    }

    /// Begins the record of a request. `user` is `None` if the cluster has no accounts.
    pub fn begin(&self, user: Option<&str>) -> Entry {
        if self.0.queue.is_none() {
            return Entry::default();
        }
        let client = CLIENT.try_with(|client| *client).ok().flatten();
        let mut entry = Entry::default();
        entry.record = Record {
            time: self.0.clock.now_ms(),
            coordinator: self.0.coordinator.clone(),
            user: user.map(str::to_owned),
            client: client.map(|address| address.to_canonical().to_string()),
            ..Record::default()
        };
        entry.log = Some(self.0.clone());
        entry.started = Some(Instant::now());
        entry
    }

    /// Records a sign-in: once per session, and periodically for clients without a session.
    pub fn signed_in(&self, user: &str, from: Option<IpAddr>, begins_session: bool) {
        if begins_session || self.0.sign_ins.is_new(user, from, self.0.clock.now_ms()) {
            self.sign_in(Some(user), from).done();
        }
    }

    /// Records a failed sign-in, subject to a rate limit. `user` must be an existing user, because any other input may be a
    /// password.
    pub fn sign_in_failed(&self, user: Option<&str>, from: Option<IpAddr>, error: &Error) {
        if self.0.queue.is_none() {
            return;
        }
        match self.0.sign_ins.take_failure(from, self.0.clock.now_ms()) {
            Some(left_out) => {
                let mut entry = self.sign_in(user, from);
                entry.record.left_out = left_out;
                entry.failed(error);
            }
            None => metrics::counter!(DROPPED).increment(1),
        }
    }

    fn sign_in(&self, user: Option<&str>, from: Option<IpAddr>) -> Entry {
        let mut entry = self.begin(user);
        entry.record.client = from.map(|address| address.to_canonical().to_string());
        entry.action("SIGN IN");
        entry
    }

    /// This coordinator's newest records, for one user or for all.
    pub async fn newest(&self, user: Option<String>) -> Result<Newest> {
        self.written().await;
        let folder = self.0.folder.clone();
        let read = tokio::task::spawn_blocking(move || files::newest(&folder, user.as_deref())).await;
        let newest = read.map_err(|e| Error::internal(format!("reading the audit log: {e}")))?;
        newest.map_err(|e| Error::from(e).context("the audit log"))
    }

    /// Waits a short time for all finished entries to be written.
    pub async fn written(&self) {
        if let Some(queue) = &self.0.queue {
            queue.written(TIMEOUT).await;
        }
    }
}

/// The record of a request whose outcome is not known yet. The default entry records nothing.
#[derive(Default)]
#[must_use = "if it is dropped before it is finished, the statement is recorded as cancelled"]
pub struct Entry {
    /// `None` if there is nothing to record, or the entry is already recorded.
    log: Option<Arc<Shared>>,
    record: Record,
    text: Text,
    started: Option<Instant>,
    /// The client gets a not-found error for an object that does exist.
    is_hidden: bool,
    /// Record the request only if it fails.
    is_only_failure: bool,
}

impl Entry {
    /// Records the entry only if it fails. Used for checks that precede the actual request.
    pub fn only_failure(mut self) -> Self {
        self.is_only_failure = true;
        self
    }

    /// Whether the entry may be recorded at all, so that collecting details is worthwhile.
    pub fn is_recorded(&self) -> bool {
        self.log.is_some()
    }

    /// Sets the action, by its SQL name.
    pub fn action(&mut self, name: &str) {
        self.record.action = Some(name.to_owned());
    }

    pub fn session(&mut self, id: String) {
        self.record.session = Some(id);
    }

    /// Sets the current role.
    pub fn role(&mut self, role: Option<&str>) {
        self.record.role = role.map(str::to_owned);
    }

    /// Sets the statement's text. None of it is logged until it is known to be a valid statement.
    pub fn text(&mut self, sql: &str) {
        if self.log.is_some() {
            let sql = sql.trim_start();
            // Keep the part that determines what is logged, plus a little more to show that the text is longer.
            let max = sql.floor_char_boundary(MAX_READ + 16);
            self.text = Text::Unreadable(sql.get(..max).unwrap_or_default().to_owned());
        }
    }

    /// Marks the text as parsed, so the positions of possible secrets in it are known.
    pub fn is_statement(&mut self) {
        if let Text::Unreadable(sql) = std::mem::take(&mut self.text) {
            self.text = Text::Statement(sql);
        }
    }

    /// Records an object that the request accesses.
    pub fn touch(&mut self, kind: &str, name: &str) {
        if self.log.is_some() {
            self.record.touch(kind, name);
        }
    }

    /// Sets the job that executes the request.
    pub fn job(&mut self, id: String) {
        self.record.job = Some(id);
    }

    /// Marks that an object exists but is hidden from the client, which gets a not-found error.
    pub fn hides(&mut self) {
        self.is_hidden = true;
    }

    /// Finishes the entry as successful.
    pub fn done(mut self) {
        if self.is_hidden {
            self.record.outcome = Outcome::Refused;
        }
        if self.is_only_failure {
            self.log = None;
        }
        self.write();
    }

    /// Finishes the entry as submitted to a job.
    pub fn submitted(mut self) {
        self.record.outcome = Outcome::Submitted;
        self.write();
    }

    /// Finishes the entry with an error.
    pub fn failed(mut self, error: &Error) {
        self.record.fail(error, self.is_hidden && error.kind() == ErrorKind::NotFound);
        self.write();
    }

    /// Discards the entry, because the request is not worth recording.
    pub fn forget(mut self) {
        self.log = None;
    }

    /// Finishes the entry according to `result`, and returns `result` unchanged.
    pub fn end<T>(self, result: Result<T>) -> Result<T> {
        match &result {
            Ok(_) => self.done(),
            Err(error) => self.failed(error),
        }
        result
    }

    fn write(&mut self) {
        let Some(log) = self.log.take() else { return };
        let Some(queue) = &log.queue else { return };
        let mut record = std::mem::take(&mut self.record);
        record.cut_names();
        let took = self.started.map_or(Duration::ZERO, |started| started.elapsed());
        record.duration_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        queue.push(Box::new(record), std::mem::take(&mut self.text));
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if self.log.is_some() && !self.is_only_failure {
            self.record.fail(&Error::cancelled("the client disconnected"), false);
            self.write();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::clock::ManualClock;

    use super::*;

    fn open(folder: &std::path::Path, target: AuditTarget) -> AuditLog {
        let config = AuditConfig { target, ..AuditConfig::default() };
        AuditLog::open(config, "c1".into(), folder.join("audit"), Arc::new(ManualClock::at(0))).unwrap()
    }

    async fn records(log: &AuditLog) -> Vec<Record> {
        let lines = log.newest(None).await.unwrap().lines;
        lines.iter().rev().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    #[tokio::test]
    async fn every_outcome_is_recorded_including_abandonment() {
        let folder = tempfile::tempdir().unwrap();
        let log = open(folder.path(), AuditTarget::File);
        let begin = |sql: &str| {
            let mut entry = log.begin(Some("ada"));
            entry.text(sql);
            entry
        };
        let from = Some(IpAddr::from([10, 0, 0, 7]));
        let mut entry = calling_from(from, async { begin("CREATE USER bob IDENTIFIED BY 'hush'") }).await;
        entry.action("CREATE USER");
        entry.is_statement();
        entry.touch("user", "bob");
        entry.done();
        // Text that cannot be parsed may contain anything.
        begin("CREATE USR bob IDENTIFED BY 'hush'").failed(&Error::invalid("hush"));
        begin("SELECT 1").only_failure().done();
        drop(begin("SELECT 1").only_failure());
        drop(begin("SELECT 1"));
        let found = records(&log).await;
        let brief = |record: &Record| {
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            let Record { client, action, outcome, error, statement, .. } = record;
            [text(client), text(action), outcome.as_str().into(), text(error), text(statement)].join(" | ")
        };
        assert_eq!(
            found.iter().map(brief).collect::<Vec<_>>(),
            [
                "10.0.0.7 | CREATE USER | done |  | CREATE USER bob IDENTIFIED BY '******'",
                " | CREATE | failed | invalid_input | ",
                " | SELECT | failed | cancelled | ",
            ]
        );
        assert_eq!(found[0].objects, [Touched { kind: "user".into(), name: "bob".into() }]);
    }

    #[tokio::test]
    async fn unwritable_directory_does_not_block_callers() {
        let folder = tempfile::tempdir().unwrap();
        // A file occupies the directory's path.
        std::fs::write(folder.path().join("audit"), "").unwrap();
        let log = open(folder.path(), AuditTarget::File);
        log.begin(None).done();
        log.written().await;
        std::fs::remove_file(folder.path().join("audit")).unwrap();
        let mut entry = log.begin(None);
        entry.action("SELECT");
        entry.done();
        assert_eq!(records(&log).await.len(), 1);
    }

    #[tokio::test]
    async fn disabled_audit_log_writes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let log = open(folder.path(), AuditTarget::Off);
        log.begin(None).done();
        log.signed_in("ada", None, true);
        log.sign_in_failed(None, None, &Error::unauthenticated("no"));
        assert!(records(&log).await.is_empty());
        assert!(!folder.path().join("audit").exists());
    }

    #[tokio::test]
    async fn long_names_are_cut() {
        let folder = tempfile::tempdir().unwrap();
        let log = open(folder.path(), AuditTarget::File);
        let long = "é".repeat(5_000);
        let mut entry = log.begin(Some(&long));
        entry.role(Some(&long));
        entry.session(long);
        entry.done();
        let lines = log.newest(None).await.unwrap().lines;
        assert!(lines[0].len() < 1_024, "{}", lines[0]);
    }
}
