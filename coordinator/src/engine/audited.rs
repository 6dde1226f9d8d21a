//! Statements as the audit log has them: an entry for each, which ends when the statement does.

use futures::StreamExt;
use sha2::{Digest, Sha256};
use stevedore_state::accounts::{Grantee, Identity, Principal};

use super::core::{Engine, Execution};
use super::session::handle::{NO_SESSION, StatementHandle};
use crate::security::audit::Entry;

/// The user in the records of who asks; none where there are no accounts, and for tasks that a role owns.
pub(super) fn user_of(who: &Identity) -> Option<&str> {
    match &who.principal {
        Principal::User(name) | Principal::Owner(Grantee::User(name)) => Some(name),
        Principal::Owner(Grantee::Role(_)) | Principal::Nobody => None,
    }
}

/// The name of a session in records.
fn session_of(handle: &StatementHandle) -> Option<String> {
    match &handle.who.principal {
        _ if handle.session == NO_SESSION => None,
        // It is whatever token or cookie the client has shown.
        Principal::Nobody => {
            let digest = Sha256::digest(&handle.session);
            Some(hex::encode(digest.get(..8).unwrap_or_default()))
        }
        Principal::User(_) | Principal::Owner(_) => Some(handle.session.clone()),
    }
}

impl Engine {
    /// The entry of a statement that somebody asks for now.
    pub(super) fn entry(&self, handle: &StatementHandle) -> Entry {
        let mut entry = self.audit.begin(user_of(&handle.who));
        entry.role(handle.who.roles.current.as_deref());
        if let Some(session) = session_of(handle) {
            entry.session(session);
        }
        entry.text(&handle.sql);
        entry
    }
}

/// Ends the entry of a statement that was run: now, or with its last row.
pub(super) fn ended(entry: Entry, execution: Execution, is_read: bool) -> Execution {
    if !is_read {
        entry.done();
        return execution;
    }
    let batches =
        futures::stream::unfold((execution.batches, Some(entry)), |(mut batches, entry)| async move {
            let batch = batches.next().await;
            let entry = match (&batch, entry) {
                (None, Some(entry)) => {
                    entry.done();
                    None
                }
                (Some(Err(error)), Some(entry)) => {
                    entry.failed(error);
                    None
                }
                (_, entry) => entry,
            };
            batch.map(|batch| (batch, (batches, entry)))
        });
    Execution { batches: batches.boxed(), ..execution }
}
