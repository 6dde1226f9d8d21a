//! CREATE OR REPLACE of a keyed table: it has the old definition with its rows, or the new one with its rows.

use std::collections::BTreeMap;

use stevedore_integration_tests::site::Row;

use super::Oracle;
use crate::model::operations::{Keying, Op};

#[derive(Default)]
pub struct KeyedHistory {
    has_tables: bool,
    /// One of them has a key, with which a correction is compared.
    has_keys: bool,
    /// A second replacement brings the first definition back.
    is_replaced: bool,
    is_definition_unknown: bool,
    /// The change table at the last checked refresh of each keyed table.
    applied_rows: BTreeMap<String, BTreeMap<String, Row>>,
}

impl Oracle {
    /// Sealed loads fix the definition, and the build of an empty table cannot fail.
    pub(super) fn can_replace_keyed(&self) -> bool {
        self.keyed.has_tables && !self.is_sealed && !self.rows.is_empty()
    }

    pub(super) fn track_keyed_definition(&mut self, op: &Op, is_done: bool) {
        match op {
            Op::Key(keying) => {
                self.keyed.has_tables = true;
                self.keyed.has_keys |= !keying.key.is_empty() && !keying.with_ties;
            }
            Op::ReplaceKeyed if is_done => self.keyed.is_replaced = !self.keyed.is_replaced,
            Op::ReplaceKeyed => self.keyed.is_definition_unknown = true,
            _ => {}
        }
    }

    pub(super) fn has_keys(&self) -> bool {
        self.keyed.has_keys
    }

    pub fn is_keyed_replaced(&self) -> bool {
        self.keyed.is_replaced
    }

    pub fn is_keyed_definition_unknown(&self) -> bool {
        self.keyed.is_definition_unknown
    }

    pub fn see_keyed_definition(&mut self, is_replaced: bool) {
        self.keyed.is_replaced = is_replaced;
        self.keyed.is_definition_unknown = false;
    }

    pub fn see_refresh(&mut self, keying: &Keying) {
        self.keyed.applied_rows.insert(keying.table.clone(), self.rows.clone());
    }

    pub fn has_unapplied_changes(&self, keying: &Keying) -> bool {
        self.keyed.applied_rows.get(&keying.table) != Some(&self.rows)
    }
}
