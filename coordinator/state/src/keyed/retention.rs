//! What the keyed tables of one change table must agree on before superseded changes can be deleted.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use stevedore_types::ids::TableId;
use stevedore_types::{Error, Result};

use super::{KeyedDefinition, ranking_tables_of};
use crate::view::ReadView;

/// The parts of a definition that decide whether one change supersedes another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranking {
    key: BTreeSet<i32>,
    sequence: Vec<i32>,
    with_ties: bool,
    /// Breaks ties between rows whose sources are equal or unknown.
    delete_when: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resync_by: Option<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resync_scope: Option<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unchanged_value: Option<String>,
}

impl Ranking {
    pub fn of(definition: &KeyedDefinition) -> Self {
        Self {
            key: definition.key.iter().copied().collect(),
            sequence: definition.sequence.clone(),
            with_ties: definition.with_ties,
            delete_when: definition.delete_when.as_ref().map(|condition| condition.sql.clone()),
            resync_by: definition.resync_by,
            resync_scope: definition.resync_scope,
            unchanged_value: definition.unchanged_value.clone(),
        }
    }

    /// The ids of the key, sequence and RESYNC BY columns.
    pub fn fields(&self) -> impl Iterator<Item = i32> {
        self.key.iter().chain(&self.sequence).chain(&self.resync_by).chain(&self.resync_scope).copied()
    }
}

/// An error if one keyed table's CHANGE_RETENTION would delete rows that another needs.
pub fn retention_conflict(view: &dyn ReadView, change_table: TableId) -> Result<Option<Error>> {
    let all = ranking_tables_of(view, change_table)?;
    let conflicts = all.iter().any(|keyed| keyed.options.change_retention_ms.is_some())
        && all.windows(2).any(|pair| Ranking::of(&pair[0].definition) != Ranking::of(&pair[1].definition));
    // Errors are stored, so the text for feature level 3 must not change.
    let clauses = if all.iter().any(|keyed| keyed.definition.is_new_in_level_4()) {
        "ON, SEQUENCE BY, WITH TIES, DELETE WHEN, RESYNC BY and UNCHANGED VALUE"
    } else {
        "ON, SEQUENCE BY, WITH TIES and DELETE WHEN"
    };
    Ok(conflicts.then(|| {
        Error::invalid(format!(
            "with CHANGE_RETENTION, all keyed tables of a change table need the same {clauses}"
        ))
        .hint("load the files into a second change table, or do not set CHANGE_RETENTION")
    }))
}
