//! The columns that a part of a query can see, and the lookup of a name among them.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};

use datafusion::sql::sqlparser::ast::{Expr, TableAlias};

use crate::planning::relational::syntax::quoted;

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Visibility {
    #[default]
    Visible,
    /// A column such as `source$file`, which `*` and NATURAL ignore.
    Hidden,
    /// A select item whose name DataFusion generates.
    Unnamed,
}

#[derive(Clone, Default, PartialEq)]
pub(super) enum Role {
    #[default]
    Plain,
    /// The left key of a join. Its unqualified name and its place in `*` stand for the column of the named table.
    Key(String),
    /// The right key of a join, which only a qualified name refers to.
    Merged,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Origin {
    /// A table, stream, stage or FLATTEN.
    Relation,
    Subquery,
    /// Computed by a subquery without an alias. DataFusion cannot tell such a column from a select alias.
    #[default]
    Unqualified,
}

#[derive(Clone, Default)]
pub(super) struct Column {
    pub(super) table: String,
    /// The name in the plan, or the text of an unnamed item. Only [`Self::rename`] may change it.
    pub(super) name: String,
    /// See [`folded_hash`].
    pub(super) name_hash: u64,
    pub(super) visibility: Visibility,
    pub(super) role: Role,
    pub(super) origin: Origin,
}

impl Column {
    pub(super) fn new(name: impl Into<String>, origin: Origin) -> Self {
        let name = name.into();
        Self { name_hash: folded_hash(&name), name, origin, ..Self::default() }
    }

    pub(super) fn rename(&mut self, name: String) {
        self.name_hash = folded_hash(&name);
        self.name = name;
    }

    /// The table that provides the value for the unqualified name.
    pub(super) fn source(&self) -> &str {
        if let Role::Key(table) = &self.role { table } else { &self.table }
    }

    pub(super) fn value(&self) -> Expr {
        Expr::CompoundIdentifier(vec![quoted(self.source()), quoted(&self.name)])
    }

    pub(super) fn has_name(&self) -> bool {
        self.visibility != Visibility::Unnamed
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.visibility == Visibility::Hidden
    }

    /// This column as a subquery returns it.
    pub(super) fn selected(&self) -> Self {
        let origin = if self.origin == Origin::Relation { Origin::Subquery } else { self.origin };
        let visibility = if self.is_hidden() { Visibility::Visible } else { self.visibility };
        Self { visibility, ..Self::new(&self.name, origin) }
    }
}

pub(super) fn is_same_name(a: &str, b: &str) -> bool {
    if a.is_ascii() && b.is_ascii() {
        a.eq_ignore_ascii_case(b)
    } else {
        a.to_lowercase() == b.to_lowercase()
    }
}

/// Is equal for [the same names](is_same_name), and much cheaper to compare: a wide statement compares millions of them.
fn folded_hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(name.to_lowercase().as_bytes());
    hasher.finish()
}

/// The positions of the columns that a name refers to. A visible column takes precedence, and then an exact spelling.
pub(super) fn find_columns(scope: &[Column], table: Option<&str>, name: &str) -> Vec<usize> {
    let is_reachable = |column: &Column| match table {
        Some(table) => is_same_name(&column.table, table),
        None => column.role != Role::Merged,
    };
    let matches =
        |column: &Column| is_same_name(&column.name, name) && column.has_name() && is_reachable(column);
    let name_hash = folded_hash(name);
    let candidates = scope.iter().enumerate().filter(|(_, column)| column.name_hash == name_hash);
    let mut found: Vec<_> =
        candidates.filter(|(_, column)| matches(column)).map(|(index, _)| index).collect();
    let rank = |index: &usize| (scope[*index].is_hidden(), scope[*index].name != name);
    let best = found.iter().map(rank).min();
    found.retain(|index| Some(rank(index)) == best);
    found
}

pub(super) fn has_column(scope: &[Column], name: &str) -> bool {
    !find_columns(scope, None, name).is_empty()
}

/// Makes columns those of one table. DataFusion renames the repetitions of `a` to `a:1`, `a:2`, ….
pub(super) fn in_table(mut columns: Vec<Column>, table: &str) -> Vec<Column> {
    let mut counts = HashMap::new();
    for column in &mut columns {
        table.clone_into(&mut column.table);
        let repetitions =
            *counts.entry(column.name.clone()).and_modify(|count| *count += 1).or_insert(0usize);
        if repetitions > 0 && column.is_hidden() {
            column.rename(format!("{}:{repetitions}", column.name));
        } else if repetitions > 0 {
            column.visibility = Visibility::Unnamed;
        }
    }
    columns
}

/// Applies `AS t (a, b)`.
pub(super) fn with_alias(mut columns: Vec<Column>, alias: &TableAlias) -> Vec<Column> {
    columns.resize(columns.len().max(alias.columns.len()), Column::default());
    for (column, given) in columns.iter_mut().zip(&alias.columns) {
        *column = Column::new(&given.name.value, column.origin);
    }
    for column in columns.iter_mut().filter(|column| column.origin == Origin::Unqualified) {
        column.origin = Origin::Subquery;
    }
    in_table(columns, &alias.name.value)
}
