//! Gives the tables of earlier releases the rules that all tables follow since 0.8.0.
//!
//! The migration changes only options: no row, column or history. It also records its time, because a few things that are older
//! keep their meaning.

use std::collections::BTreeMap;

use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::TableId;
use stevedore_types::options::table::{self, EDITION, EVOLUTION_REWRITE_LIMIT, SCHEMA_EVOLUTION, STRICT};

use crate::catalog::Table;
use crate::keys;
use crate::view::ReadView;

pub const LEVEL: u32 = 7;

/// When the state reached [`LEVEL`]. Until it has, everything counts as older.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RulesUpgrade {
    pub time_ms: UnixMillis,
}

impl RulesUpgrade {
    pub fn read(view: &dyn ReadView) -> Result<Self> {
        Ok(Self { time_ms: keys::read(view, &keys::rules_upgrade())?.unwrap_or(UnixMillis::MAX) })
    }

    /// Whether an object that was created at this time is from an earlier release.
    pub fn follows(self, created_on_ms: UnixMillis) -> bool {
        created_on_ms <= self.time_ms
    }

    /// Whether an earlier release may have loaded into a table. An external one has id 0 until its first load.
    pub fn follows_table(self, table: &Table) -> bool {
        self.follows(if table.id == TableId(0) { UnixMillis::MAX } else { table.created_on_ms })
    }

    /// Whether earlier loads into a table skipped changed files, and COPY ignored its LOAD_FORMAT.
    pub fn was_lenient(self, table: &Table) -> bool {
        self.follows_table(table) && !table::is_enabled(&table.options, STRICT)
    }

    /// A table's options, also while the migration is still to come.
    pub fn options_of(self, table: &Table) -> BTreeMap<String, String> {
        if self.time_ms == UnixMillis::MAX { migrated(&table.options) } else { table.options.clone() }
    }
}

pub(crate) fn migrated(stored: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut options = stored.clone();
    let has_edition_2 = options.get(EDITION).is_some_and(|number| number == "2");
    if table::is_enabled(stored, SCHEMA_EVOLUTION) && !has_edition_2 {
        options.entry(EVOLUTION_REWRITE_LIMIT.to_owned()).or_insert_with(|| "0".to_owned());
    }
    // Without its exception, the shorthand would make the table strict.
    if has_edition_2 && !table::is_enabled(stored, STRICT) {
        return table::expanded(&options);
    }
    options.retain(|name, value| !table::is_removed(name, value));
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn an_external_table_is_old_only_if_it_was_loaded_before_the_upgrade() {
        let upgrade = RulesUpgrade { time_ms: 100 };
        let is_old = |id, created_on_ms| {
            upgrade.was_lenient(&Table::external(TableId(id), uuid::Uuid::nil(), created_on_ms))
        };
        assert_eq!([is_old(0, 0), is_old(1, 50), is_old(1, 150)], [false, true, false]);
    }

    #[test]
    fn a_table_evolves_only_if_it_did_before_and_within_its_old_limit() {
        const EVOLVES: &str = "enable_schema_evolution=true";
        for (stored, expected) in [
            (String::new(), String::new()),
            ("edition=1 strict=false recompress=false".to_owned(), "recompress=false".to_owned()),
            ("strict=true".to_owned(), "strict=true".to_owned()),
            ("edition=2".to_owned(), "edition=2".to_owned()),
            (EVOLVES.to_owned(), format!("{EVOLVES} evolution_rewrite_limit=0")),
            (format!("{EVOLVES} evolution_rewrite_limit=5"), format!("{EVOLVES} evolution_rewrite_limit=5")),
            (format!("{EVOLVES} strict=true"), format!("{EVOLVES} strict=true evolution_rewrite_limit=0")),
            ("edition=2 strict=false".to_owned(), EVOLVES.to_owned()),
        ] {
            assert_eq!(migrated(&options(&stored)), options(&expected), "{stored}");
        }
    }
}
