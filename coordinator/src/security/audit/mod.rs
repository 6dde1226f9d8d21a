//! The audit log: who did what to which object, from where, and whether he was allowed to.
//!
//! Comes in: an [`Entry`] for each thing that somebody asks for, filled in by whoever finds out more, and ended by whoever
//! knows the outcome. Goes out: lines of JSON in the data folder of the coordinator that was asked. One that is dropped
//! without an end was cancelled, so nobody avoids a record by going away.
//!
//! Must never: hold a secret, make a statement wait, or stop a coordinator. Texts are masked by the thread that writes;
//! what it cannot take in time is dropped, counted and told.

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

/// How long whoever reads the log, or stops the coordinator, waits for what is on its way.
const TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// Where the call comes from that is being answered.
    static CLIENT: Option<IpAddr>;
}

/// Answers a call that comes from somewhere: records that begin meanwhile have the address.
pub async fn calling_from<F: Future>(client: Option<IpAddr>, answer: F) -> F::Output {
    CLIENT.scope(client, answer).await
}

struct Shared {
    coordinator: String,
    folder: PathBuf,
    clock: Arc<dyn Clock>,
    /// None: nothing is recorded.
    queue: Option<Queue>,
    sign_ins: SignIns,
}

/// The audit log of this coordinator. A clone is another handle to the same.
#[derive(Clone)]
pub struct AuditLog(Arc<Shared>);

impl AuditLog {
    /// The log of a coordinator of this name, in a folder.
    ///
    /// # Errors
    /// Internal, if the system gives no thread to write with.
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

    /// A record of what somebody asks for now; `user` is none where there are no accounts.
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

    /// Records that somebody has signed in: with each session, and now and then for clients that have none.
    pub fn signed_in(&self, user: &str, from: Option<IpAddr>, begins_session: bool) {
        if begins_session || self.0.sign_ins.is_new(user, from, self.0.clock.now_ms()) {
            self.sign_in(Some(user), from).done();
        }
    }

    /// Records that somebody could not sign in, as long as there are not too many. `user` is one that there is: what else
    /// was typed may be a password.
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

    /// The newest records of this coordinator: those of a user, or all.
    pub async fn newest(&self, user: Option<String>) -> Result<Newest> {
        self.written().await;
        let folder = self.0.folder.clone();
        let read = tokio::task::spawn_blocking(move || files::newest(&folder, user.as_deref())).await;
        let newest = read.map_err(|e| Error::internal(format!("reading the audit log: {e}")))?;
        newest.map_err(|e| Error::from(e).context("the audit log"))
    }

    /// Waits until all that has ended is written, if that does not take long.
    pub async fn written(&self) {
        if let Some(queue) = &self.0.queue {
            queue.written(TIMEOUT).await;
        }
    }
}

/// What somebody asks for, until it is known what became of it. The default is no record at all.
#[derive(Default)]
#[must_use = "if it is dropped before it is finished, the statement is recorded as cancelled"]
pub struct Entry {
    /// None: nothing is to be recorded, or it has been.
    log: Option<Arc<Shared>>,
    record: Record,
    text: Text,
    started: Option<Instant>,
    /// What the client is told is not there, is there.
    is_hidden: bool,
    /// There is a record only if it fails.
    is_only_failure: bool,
}

impl Entry {
    /// The same, recorded only if it fails: a look at what somebody may ask for next.
    pub fn only_failure(mut self) -> Self {
        self.is_only_failure = true;
        self
    }

    /// Whether there may be a record at all, so that it is worth to find out more.
    pub fn is_recorded(&self) -> bool {
        self.log.is_some()
    }

    /// Names what was asked for, as SQL does.
    pub fn action(&mut self, name: &str) {
        self.record.action = Some(name.to_owned());
    }

    /// The session that it belongs to.
    pub fn session(&mut self, id: String) {
        self.record.session = Some(id);
    }

    /// The role that is current.
    pub fn role(&mut self, role: Option<&str>) {
        self.record.role = role.map(str::to_owned);
    }

    /// The text of a statement. None of it shows before it is known to be one.
    pub fn text(&mut self, sql: &str) {
        if self.log.is_some() {
            let sql = sql.trim_start();
            // As much as decides what is shown, and a little more, by which it is seen to be longer.
            let most = sql.floor_char_boundary(MAX_READ + 16);
            self.text = Text::Unreadable(sql.get(..most).unwrap_or_default().to_owned());
        }
    }

    /// Its text was read: what may be a secret in it is known.
    pub fn is_statement(&mut self) {
        if let Text::Unreadable(sql) = std::mem::take(&mut self.text) {
            self.text = Text::Statement(sql);
        }
    }

    /// Notes an object.
    pub fn touch(&mut self, kind: &str, name: &str) {
        if self.log.is_some() {
            self.record.touch(kind, name);
        }
    }

    /// The job that does it.
    pub fn job(&mut self, id: String) {
        self.record.job = Some(id);
    }

    /// An object is there that the client may not see: it is told that there is none.
    pub fn hides(&mut self) {
        self.is_hidden = true;
    }

    /// It is done.
    pub fn done(mut self) {
        if self.is_hidden {
            self.record.outcome = Outcome::Refused;
        }
        if self.is_only_failure {
            self.log = None;
        }
        self.write();
    }

    /// A job does it.
    pub fn submitted(mut self) {
        self.record.outcome = Outcome::Submitted;
        self.write();
    }

    /// It ended with an error.
    pub fn failed(mut self, error: &Error) {
        self.record.fail(error, self.is_hidden && error.kind() == ErrorKind::NotFound);
        self.write();
    }

    /// Nothing was asked for that is worth a record.
    pub fn forget(mut self) {
        self.log = None;
    }

    /// Ends it as a result says, which is handed back.
    ///
    /// # Errors
    /// That of the result.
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
    async fn each_end_is_a_record_and_so_is_none() {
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
        // What cannot be read may hold anything.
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
    async fn a_folder_that_cannot_be_written_stops_nobody_until_it_can() {
        let folder = tempfile::tempdir().unwrap();
        // A file is in the way.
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
    async fn turned_off_it_writes_nothing() {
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
