//! What Flight SQL clients have set in their sessions, so that any coordinator can run their next statement.
//!
//! The content is encrypted, and opaque here. Beyond a total size, the sessions that were saved longest ago lose their content.
//! Their records stay much longer, so that a returning client gets an error instead of a new session.

use serde::{Deserialize, Serialize};
use stevedore_types::clock::UnixMillis;
use stevedore_types::secret::Sealed;
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::keys::{self, Key};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet, refuse};

/// The maximum size of one session's encrypted content, which must fit into a command.
pub const MAX_CONTENT_BYTES: usize = 60 << 10;
pub(crate) const MAX_TOTAL_BYTES: usize = 16 << 20;
/// The approximate size of a record and its index entry, without the content.
const RECORD_BYTES: usize = 256;
const MAX_WITHOUT_CONTENT: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSession {
    /// Differs for each save.
    pub version: Uuid,
    pub saved_on_ms: UnixMillis,
    /// `None` if it was evicted or too large.
    pub content: Option<Sealed>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionCommand {
    /// Refused as a conflict unless the current version is `replaces`.
    Save {
        session: Uuid,
        replaces: Option<Uuid>,
        version: Uuid,
        content: Option<Sealed>,
    },
    Delete {
        session: Uuid,
    },
}

impl SessionCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Save { .. } => "save_session",
            Self::Delete { .. } => "delete_session",
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Usage {
    /// The size of the sessions that have content.
    bytes: usize,
    without_content: usize,
}

pub fn saved_session(view: &dyn ReadView, session: Uuid) -> Result<Option<SavedSession>> {
    keys::read(view, &keys::saved_session(session))
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &SessionCommand) -> Outcome<CommandResult> {
    let mut usage: Usage = writes.read(&keys::session_usage())?.unwrap_or_default();
    match command {
        SessionCommand::Save { session, replaces, version, content } => {
            let previous = remove(writes, &mut usage, *session)?;
            if previous.map(|record| record.version) != *replaces {
                return refuse(Error::conflict("another call changed the session at the same time"));
            }
            let record =
                SavedSession { version: *version, saved_on_ms: writes.now_ms, content: content.clone() };
            insert(writes, &mut usage, *session, &record)?;
            evict(writes, &mut usage)?;
        }
        SessionCommand::Delete { session } => {
            remove(writes, &mut usage, *session)?;
        }
    }
    writes.put(keys::session_usage(), &usage)?;
    Ok(CommandResult::Done)
}

fn evict(writes: &mut WriteSet<'_>, usage: &mut Usage) -> Result<()> {
    while usage.bytes > MAX_TOTAL_BYTES
        && let Some((session, record)) = remove_oldest(writes, usage, &keys::sessions_with_content())?
    {
        insert(writes, usage, session, &SavedSession { content: None, ..record })?;
    }
    for _ in MAX_WITHOUT_CONTENT..usage.without_content {
        remove_oldest(writes, usage, &keys::sessions_without_content())?;
    }
    Ok(())
}

fn index_key(session: Uuid, record: &SavedSession) -> Key {
    let index = match record.content {
        Some(_) => keys::sessions_with_content(),
        None => keys::sessions_without_content(),
    };
    index.u64(record.saved_on_ms.max(0).unsigned_abs()).uuid(session)
}

fn insert(writes: &mut WriteSet<'_>, usage: &mut Usage, session: Uuid, record: &SavedSession) -> Result<()> {
    match &record.content {
        Some(content) => usage.bytes += RECORD_BYTES + content.data.len(),
        None => usage.without_content += 1,
    }
    writes.put(index_key(session, record), &session)?;
    writes.put(keys::saved_session(session), record)
}

fn remove(writes: &mut WriteSet<'_>, usage: &mut Usage, session: Uuid) -> Result<Option<SavedSession>> {
    let Some(record) = saved_session(writes.view(), session)? else { return Ok(None) };
    match &record.content {
        Some(content) => usage.bytes -= RECORD_BYTES + content.data.len(),
        None => usage.without_content -= 1,
    }
    writes.delete(index_key(session, &record));
    writes.delete(keys::saved_session(session));
    Ok(Some(record))
}

fn remove_oldest(
    writes: &mut WriteSet<'_>,
    usage: &mut Usage,
    index: &Key,
) -> Result<Option<(Uuid, SavedSession)>> {
    let Some((key, value)) = writes.view().scan(index, None, 1)?.pop() else { return Ok(None) };
    let session = keys::decode(&key, &value)?;
    Ok(remove(writes, usage, session)?.map(|record| (session, record)))
}
