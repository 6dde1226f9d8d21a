//! What a mutation has in place of a query when it compares changes by key. Feature level 3.

use serde::{Deserialize, Serialize};
use stevedore_proto::v1;
use stevedore_tables::committer::Following;
use stevedore_types::plan_options::PlanOptions;

/// The names of the relations.
pub(crate) const CHANGES: &str = "__changes";
pub(crate) const STREAM: &str = "__stream";
pub(crate) const TARGET: &str = "__keyed";

/// See `KeyedWork` in `worker.proto`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedPlan {
    pub mode: KeyedMode,
    pub(crate) keys: Vec<i32>,
    pub(crate) sequence: Vec<i32>,
    pub(crate) delete_when: Option<String>,
    pub(crate) with_ties: bool,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unchanged_value: Option<String>,
    /// The columns that the rebuild of an external table commits together with its rows. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) new_columns: Option<Following>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyedMode {
    Apply,
    Rebuild,
    /// Gives a follower the rows that were inserted after this data sequence number, without reading it. Feature level 5.
    Append {
        after: i64,
    },
    DropBeaten {
        sealed: String,
    },
    Verify,
}

impl KeyedPlan {
    pub(crate) fn follows_all_rows(&self) -> bool {
        self.keys.is_empty() && !self.with_ties
    }

    pub(crate) fn add_to(&self, query: &mut v1::QuerySpec) {
        query.keyed = Some(self.message());
        query.unchanged_value = self.unchanged_value.clone().unwrap_or_default();
        let KeyedMode::Append { after } = self.mode else { return };
        // To a worker, this is the rebuild of an empty table from some of the rows.
        PlanOptions { appended_after: Some(after), ..PlanOptions::default() }.add_to(&mut query.settings);
        for relation in query.relations.iter_mut().filter(|relation| relation.name == TARGET) {
            if let Some(v1::relation::Relation::Table(scan)) = &mut relation.relation {
                scan.empty = true;
            }
        }
    }

    fn message(&self) -> v1::KeyedWork {
        let (mode, filter) = match &self.mode {
            KeyedMode::Apply => (v1::KeyedMode::Apply, ""),
            KeyedMode::Rebuild | KeyedMode::Append { .. } => (v1::KeyedMode::Rebuild, ""),
            KeyedMode::DropBeaten { sealed } => (v1::KeyedMode::DropBeaten, sealed.as_str()),
            KeyedMode::Verify => (v1::KeyedMode::Verify, ""),
        };
        v1::KeyedWork {
            mode: mode.into(),
            changes: CHANGES.to_owned(),
            stream: STREAM.to_owned(),
            target: TARGET.to_owned(),
            keys: self.keys.clone(),
            sequence: self.sequence.clone(),
            delete_when: self.delete_when.clone().unwrap_or_default(),
            with_ties: self.with_ties,
            filter: filter.to_owned(),
        }
    }
}
