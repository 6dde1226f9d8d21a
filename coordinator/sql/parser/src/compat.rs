//! Items of released versions, kept so that programs which name them still compile.

use std::collections::BTreeMap;

use stevedore_types::Result;
use stevedore_types::secret::Secret;
use stevedore_types::storage_type::StorageType;
use stevedore_types::store_kind::StoreKind;

use crate::ast::{CreateMode, Statement};
use crate::connection::{StoreOptions, masked_params};
use crate::query::RelationFilter;

/// A connection's storage type and validated options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionOptions {
    pub storage_type: StorageType,
    /// Options that may be displayed, by canonical lower-case key.
    pub params: BTreeMap<String, String>,
    /// Options that must not be displayed, by canonical lower-case key.
    pub secrets: BTreeMap<String, Secret<String>>,
}

impl ConnectionOptions {
    /// Validates options against a storage type. Keys are case-insensitive and may be aliases.
    pub fn from_pairs(
        kind: impl Into<StoreKind>,
        pairs: impl IntoIterator<Item = (String, Secret<String>)>,
    ) -> Result<Self> {
        StoreOptions::from_pairs(kind.into(), pairs).map(Self::from)
    }

    /// Validates each key separately, without checking dependencies between keys.
    pub fn of_keys(
        kind: impl Into<StoreKind>,
        pairs: impl IntoIterator<Item = (String, Secret<String>)>,
    ) -> Result<Self> {
        StoreOptions::of_keys(kind.into(), pairs).map(Self::from)
    }

    /// These options for a kind of store that is known from elsewhere, such as a URL.
    #[doc(hidden)]
    pub fn with_kind(&self, kind: impl Into<StoreKind>) -> StoreOptions {
        StoreOptions { kind: kind.into(), params: self.params.clone(), secrets: self.secrets.clone() }
    }

    /// Whether the connection signs in as the machine if the operator allows that.
    pub fn wants_machine_identity(&self) -> bool {
        self.with_kind(self.storage_type).wants_machine_identity()
    }

    /// Applies ALTER CONNECTION. The names in `unset` are in upper case.
    pub fn altered(self, set: Vec<(String, Secret<String>)>, unset: &[String]) -> Result<Self> {
        self.with_kind(self.storage_type).altered(set, unset).map(Self::from)
    }

    /// Whether there are no options besides the type.
    pub fn is_empty(&self) -> bool {
        self.params.is_empty() && self.secrets.is_empty()
    }

    /// Formats all options in order as `key = 'value'`, with secrets masked. This is `storage_params` in SHOW and DESC.
    pub fn masked(&self) -> String {
        masked_params(&self.params, self.secrets.keys())
    }
}

impl From<StoreOptions> for ConnectionOptions {
    fn from(options: StoreOptions) -> Self {
        Self { storage_type: options.kind.into(), params: options.params, secrets: options.secrets }
    }
}

impl Statement {
    /// CREATE CONNECTION, as the released variant unless that would lose the kind of store.
    pub(crate) fn create_connection(name: String, mode: CreateMode, options: StoreOptions) -> Self {
        if StoreKind::from(StorageType::from(options.kind)) == options.kind {
            Self::CreateConnection { name, mode, options: options.into() }
        } else {
            Self::CreateStoreConnection { name, mode, options }
        }
    }
}

/// Which rows of a relation a query can use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanFilter {
    /// A query that returns those rows of any part of the relation, with all columns; `None`: no row can be ruled out.
    pub sql: Option<String>,
    /// The maximum number of rows that the query uses.
    pub limit: Option<u64>,
    /// Whether an ORDER BY determines which rows are within the limit; `sql` then applies both. Otherwise any rows will do.
    pub is_top_k: bool,
    /// Conditions `column = 'value'` that all rows must meet.
    pub equalities: Vec<(String, String)>,
}

impl ScanFilter {
    /// The filter of a relation in a rendered query. It is empty unless exactly one SELECT reads the relation, without a
    /// join.
    pub fn of(sql: &str, relation: &str) -> Self {
        let filter = RelationFilter::analyze(sql, relation, None, &[]);
        Self {
            sql: filter.clauses().map(|clauses| format!("SELECT * FROM \"{relation}\" {clauses}")),
            limit: filter.limit,
            is_top_k: filter.ranking.is_some(),
            equalities: filter.values.into_equalities(),
        }
    }
}

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_ast {
    #[deprecated(since = "0.3.0", note = "use `GrantsFilter`")]
    pub use crate::ast::GrantsFilter as GrantsShown;
}

pub mod in_script {
    #[deprecated(since = "0.3.0", note = "use `position_of_name`")]
    pub use crate::script::position_of_name as place_of_name;
    #[deprecated(since = "0.3.0", note = "use `split_script_with_positions`")]
    pub use crate::script::split_script_with_positions as split_script_with_places;
}
