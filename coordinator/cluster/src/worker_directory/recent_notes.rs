//! Holds the notes that end a query's result until the protocol that has relayed its rows takes them.

use std::collections::VecDeque;

use parking_lot::Mutex;
use stevedore_types::diagnostic::Note;
use uuid::Uuid;

/// Nobody takes the notes of internal queries, so the oldest make room.
const MAX_QUERIES: usize = 1024;

/// A statement's id and user.
pub(super) type Asker = (Uuid, String);

#[derive(Default)]
pub(super) struct RecentNotes(Mutex<VecDeque<(Asker, Vec<Note>)>>);

impl RecentNotes {
    pub(super) fn put(&self, asker: &Asker, notes: Vec<Note>) {
        let mut queries = self.0.lock();
        if queries.len() == MAX_QUERIES {
            queries.pop_front();
        }
        queries.push_back((asker.clone(), notes));
    }

    pub(super) fn take(&self, id: Uuid, user: &str) -> Option<Vec<Note>> {
        let mut queries = self.0.lock();
        let position = queries.iter().rposition(|(asker, _)| asker.0 == id && asker.1 == user)?;
        queries.remove(position).map(|(_, notes)| notes)
    }
}
