//! Audit log entries for statements. Each statement has one, which ends when the statement does.

use futures::StreamExt;
use sha2::{Digest, Sha256};
use stevedore_cluster::security::audit::{AuditLog, Entry};
use stevedore_state::accounts::{Grantee, Identity, Principal};

use crate::execution::Reply;
use crate::session::handle::{NO_SESSION, StatementHandle};

/// The user name for audit records; `None` without accounts, and for tasks that a role owns.
pub fn user_of(who: &Identity) -> Option<&str> {
    match &who.principal {
        Principal::User(name) | Principal::Owner(Grantee::User(name)) => Some(name),
        Principal::Owner(Grantee::Role(_)) | Principal::Nobody => None,
    }
}

/// The session name for audit records.
fn session_of(handle: &StatementHandle) -> Option<String> {
    match &handle.who.principal {
        _ if handle.session == NO_SESSION => None,
        // The id is whatever token or cookie the client presented, so record only a hash.
        Principal::Nobody => {
            let digest = Sha256::digest(&handle.session);
            Some(hex::encode(digest.get(..8).unwrap_or_default()))
        }
        Principal::User(_) | Principal::Owner(_) => Some(handle.session.clone()),
    }
}

/// Begins the entry of a statement that is being requested now.
pub fn begin_entry(audit: &AuditLog, handle: &StatementHandle) -> Entry {
    let mut entry = audit.begin(user_of(&handle.who));
    entry.role(handle.who.roles.current.as_deref());
    if let Some(session) = session_of(handle) {
        entry.session(session);
    }
    entry.text(&handle.sql);
    entry
}

/// Ends the entry of an executed statement, either now or after its last row.
pub fn ended(entry: Entry, reply: Reply, is_read: bool) -> Reply {
    if !is_read {
        entry.done();
        return reply;
    }
    let parts = futures::stream::unfold((reply.parts, Some(entry)), |(mut parts, entry)| async move {
        let part = parts.next().await;
        let entry = match (&part, entry) {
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
        part.map(|part| (part, (parts, entry)))
    });
    Reply { parts: parts.boxed(), ..reply }
}
