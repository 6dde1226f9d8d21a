//! Items of released versions, kept so that programs which name them still compile.

use crate::query::RelationFilter;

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
