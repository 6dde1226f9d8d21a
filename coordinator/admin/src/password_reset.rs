//! Resets an administrator's password when a coordinator starts. Running a coordinator with the cluster's sealing key is the
//! operator's proof of authority, so no port offers this.

use std::time::Duration;

use stevedore_cluster::replica::Replica;
use stevedore_cluster::security::audit::{AuditLog, Entry};
use stevedore_cluster::security::key_ring::{KeyRing, MISSING_KEY};
use stevedore_state::accounts::{self, AccountCommand, PasswordHash, UserChange};
use stevedore_state::command::Command;
use stevedore_state::sealing::sealing_keys;
use stevedore_types::{Error, ErrorKind, Result};

use crate::sealing;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub struct PasswordReset {
    user: String,
    password: PasswordHash,
}

impl PasswordReset {
    pub fn new(user: String, password: Option<PasswordHash>) -> Result<Self> {
        let password = password.ok_or_else(|| {
            Error::invalid("--reset-password needs the new password").hint("add --admin-password-file")
        })?;
        Ok(Self { user, password })
    }

    fn audit_entry(&self, audit: &AuditLog) -> Entry {
        let mut entry = audit.begin(None);
        entry.action("RESET PASSWORD");
        entry.touch("user", &self.user);
        entry
    }

    /// Call this before background work starts, because a single coordinator replaces a lost key with its own.
    pub async fn check_key(&self, replica: &Replica, keys: &KeyRing, audit: &AuditLog) -> Result<()> {
        if sealing_keys(&*replica.local())?.is_none_or(|known| keys.get(&known.key_id).is_some()) {
            return Ok(());
        }
        let error = Error::invalid("this coordinator lacks the cluster's sealing key").hint(MISSING_KEY);
        self.audit_entry(audit).failed(&error);
        audit.written().await;
        Err(error.context("--reset-password"))
    }

    /// Waits for a leader, then sets the password and enables the user.
    ///
    /// # Errors
    /// Invalid input, if the user is not an administrator or this coordinator lacks a sealing key.
    pub async fn run(&self, replica: &Replica, keys: &KeyRing, audit: &AuditLog) -> Result<()> {
        let entry = self.audit_entry(audit);
        let result = loop {
            match self.attempt(replica, keys).await {
                Err(error) if error.kind() != ErrorKind::InvalidInput => {
                    tracing::debug!(%error, "the password has not been reset yet");
                }
                result => break entry.end(result),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        };
        audit.written().await;
        result.map_err(|e| e.context("--reset-password"))?;
        tracing::warn!(
            user = self.user,
            "the password was reset; remove --reset-password, or every start resets it again"
        );
        Ok(())
    }

    async fn attempt(&self, replica: &Replica, keys: &KeyRing) -> Result<()> {
        if !sealing::agrees(replica.peers(), keys).await? {
            return Err(Error::unavailable("too few coordinators have confirmed the sealing key"));
        }
        let view = replica.read().await?;
        let mut administrators = Vec::new();
        for user in accounts::users(&*view)? {
            if accounts::is_administrator(&*view, &user)? {
                administrators.push(user.name);
            }
        }
        drop(view);
        if administrators.is_empty() {
            return Err(Error::unavailable("the first administrator is being created"));
        }
        if !administrators.contains(&self.user) {
            return Err(Error::invalid(format!("there is no administrator '{}'", self.user))
                .hint(format!("the administrators are: {}", administrators.join(", "))));
        }
        let changes = vec![UserChange::Password(self.password.clone()), UserChange::Disabled(false)];
        let command = AccountCommand::AlterUser { name: self.user.clone(), if_exists: false, changes };
        replica.propose(Command::Account(command)).await.map(drop)
    }
}
