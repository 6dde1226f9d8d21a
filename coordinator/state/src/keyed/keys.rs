//! The keys of keyed tables' records.

use stevedore_types::ids::TableId;

use crate::keys::Key;

pub(super) fn definition(table: TableId) -> Key {
    Key::new(b"Kd").u64(table.0)
}

pub(super) fn status(table: TableId) -> Key {
    Key::new(b"Ks").u64(table.0)
}

/// Keyed tables by their change table.
pub(super) fn all_dependents() -> Key {
    Key::new(b"Kc")
}

pub(super) fn dependents(change_table: TableId) -> Key {
    all_dependents().u64(change_table.0)
}
