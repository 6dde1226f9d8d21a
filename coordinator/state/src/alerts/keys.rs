//! The keys of alerts, under the tag `N`.

use super::Sender;
use crate::keys::Key;

fn of_sender(prefix: Key, sender: &Sender) -> Key {
    match sender {
        Sender::Pipe(name) => prefix.u8(b'p').text(name),
        Sender::Task(name) => prefix.u8(b't').text(name),
        Sender::KeyedTable(table) => prefix.u8(b'k').u64(table.0),
    }
}

pub(super) fn options(integration: &str) -> Key {
    Key::new(b"Ni").text(integration)
}

/// The prefixes of all the following keys.
pub(super) fn queues() -> [Key; 4] {
    [b"Nn", b"Nd", b"No", b"Nw"].map(|tag| Key::new(tag))
}

pub(super) fn last_group() -> Key {
    Key::new(b"Nn")
}

pub(super) fn details(group: u64) -> Key {
    Key::new(b"Nd").u64(group)
}

pub(super) fn outbox(sender: &Sender) -> Key {
    of_sender(Key::new(b"No"), sender)
}

/// Exists while the sender's outbox has groups.
pub(super) fn waiting(sender: &Sender) -> Key {
    of_sender(Key::new(b"Nw"), sender)
}
