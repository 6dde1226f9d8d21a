//! The keys of keyed tables' records.

use stevedore_types::ids::{JobId, TableId};

use crate::keys::Key;

pub fn definitions() -> Key {
    Key::new(b"Kd")
}

pub(super) fn definition(table: TableId) -> Key {
    definitions().u64(table.0)
}

pub(super) fn status(table: TableId) -> Key {
    Key::new(b"Ks").u64(table.0)
}

pub(super) fn base_folders(change_table: TableId) -> Key {
    Key::new(b"Kf").u64(change_table.0)
}

pub(super) fn base_folder(change_table: TableId, store: u32) -> Key {
    base_folders(change_table).u32(store)
}

pub(super) fn all_builds() -> Key {
    Key::new(b"Kb")
}

pub(super) fn build(job: JobId) -> Key {
    all_builds().job(job)
}

/// Keyed tables by their change table.
pub(super) fn all_dependents() -> Key {
    Key::new(b"Kc")
}

pub(super) fn dependents(change_table: TableId) -> Key {
    all_dependents().u64(change_table.0)
}
