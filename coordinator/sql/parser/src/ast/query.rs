//! Queries as a worker runs them, and the relations they read.

use stevedore_types::sql_type::SqlType;

use super::{FileFormatRef, LocationRef, ObjectRef};

/// A query rendered for a worker. [`crate::render`] describes how to run it.
#[derive(Debug, Clone, PartialEq)]
pub struct AnalyzedQuery {
    /// The SQL, which uses generated relation names.
    pub sql: String,
    /// The relations that those names refer to, ordered by number.
    pub relations: Vec<RelationRef>,
    /// The number of `?` parameters. They appear in `sql` as `$1` … `$n`.
    pub parameters: usize,
    /// Whether the query is a bare list of constants (`SELECT 1`, VALUES) that reads nothing.
    pub is_constant: bool,
    /// Whether each output row depends on one row of the query's only relation, so that the query can run on each part of the
    /// relation separately.
    pub is_row_by_row: bool,
}

/// A relation of a query.
#[derive(Debug, Clone, PartialEq)]
pub struct RelationRef {
    /// The generated name, as in the SQL, without quotes: `__rel_0`.
    pub name: String,
    pub target: RelationTarget,
}

/// What a query reads.
#[derive(Debug, Clone, PartialEq)]
pub enum RelationTarget {
    /// A stream or a table, including those in `system` and `information_schema`.
    Table(ObjectRef),
    /// A stream with read options.
    Stream {
        stream: ObjectRef,
        /// The `WITH …` clause after the name.
        options: StreamOptions,
    },
    /// The table that a DELETE, UPDATE or MERGE INTO changes.
    Target(ObjectRef),
    /// An earlier version of a table (time travel).
    TableAt { table: ObjectRef, at: TimeTravel },
    /// Files.
    Stage(StageSource),
    /// A table function that the coordinator evaluates.
    Function(TableFunction),
}

/// The point in a table's history that a query reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TimeTravel {
    /// `AT (SNAPSHOT => '…')`: the id as written.
    Snapshot(String),
    /// `AT (TIMESTAMP => …)`: the rendered expression. It contains only constants, and functions and arithmetic on them.
    Timestamp(String),
}

/// How a query reads a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StreamOptions {
    /// CONSUME: advances the stream's offset once all rows have been returned.
    pub consume: bool,
    /// MAX_BATCH_SIZE: returns only the changes of the earliest commits, up to this many rows, but always at least one commit.
    pub max_batch_size: Option<u64>,
}

/// Files as a relation.
#[derive(Debug, Clone, PartialEq)]
pub struct StageSource {
    pub location: LocationRef,
    /// FILE_FORMAT; `None` uses the stage's format.
    pub file_format: Option<FileFormatRef>,
    /// The validated PATTERN.
    pub pattern: Option<String>,
    pub files: Option<Vec<String>>,
    pub case_sensitive: bool,
    /// HIVE_PARTITIONING; `None` uses the stage's setting.
    pub hive_partitioning: Option<bool>,
    /// The positions `$n` that the query reads from this relation, in ascending order. An unqualified `$n` counts for every
    /// stage relation of the query.
    pub positions: Vec<u32>,
}

/// A call of a table function.
#[derive(Debug, Clone, PartialEq)]
pub struct TableFunction {
    /// Name, in lower case.
    pub name: String,
    /// Arguments in order, with their names in lower case where given.
    pub arguments: Vec<(Option<String>, FunctionArg)>,
}

impl TableFunction {
    /// Returns the argument with the given name.
    pub fn named(&self, name: &str) -> Option<&FunctionArg> {
        self.arguments.iter().find(|(n, _)| n.as_deref() == Some(name)).map(|(_, value)| value)
    }
}

/// A constant argument of a table function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FunctionArg {
    /// A string.
    Text(String),
    /// A number, as written.
    Number(String),
    /// TRUE or FALSE.
    Bool(bool),
    Null,
    /// A rendered timestamp expression that still has to be evaluated.
    Time(String),
}

impl FunctionArg {
    /// The text of a string argument.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The value of a non-negative integer argument.
    pub fn count(&self) -> Option<u64> {
        match self {
            Self::Number(number) => number.parse().ok(),
            _ => None,
        }
    }
}

/// The `(SELECT … FROM location [alias] [WHERE …])` of COPY INTO.
#[derive(Debug, Clone, PartialEq)]
pub struct AnalyzedTransform {
    /// The SQL, which reads a single relation.
    pub sql: String,
    /// The relation's generated name.
    pub relation: String,
    /// The location that the relation reads.
    pub location: LocationRef,
    /// The expressions, of which one may be `*`; `None` means `*` alone.
    pub items: Option<Vec<TransformItem>>,
    /// The condition, rendered, if there is one.
    pub filter: Option<String>,
    /// The positions `$n` that the expressions and the condition read, ascending.
    pub positions: Vec<u32>,
    /// The columns that they read by name, in order of appearance. Unquoted names are lower-cased.
    pub columns: Vec<String>,
    /// The number of `?` parameters.
    pub parameters: usize,
}

impl AnalyzedTransform {
    /// The number of expressions; `None` if one of them is `*`.
    pub fn expression_count(&self) -> Option<usize> {
        self.items.as_ref().filter(|items| !items.iter().any(TransformItem::is_star)).map(Vec::len)
    }

    /// The item that supplies the target column at the 0-based `position`, if the target has `columns` columns.
    pub fn item_for(&self, position: usize, columns: usize) -> Option<&TransformItem> {
        let items = self.items.as_ref()?;
        items.get(match items.iter().position(TransformItem::is_star) {
            Some(star) if position > star => (items.len() + position).saturating_sub(columns).max(star),
            _ => position,
        })
    }
}

/// One expression of a transform.
#[derive(Debug, Clone, PartialEq)]
pub struct TransformItem {
    /// Set if the expression is a plain column or a cast of one.
    pub source: Option<ColumnRef>,
    /// The type that this column is cast to.
    pub cast: Option<SqlType>,
    /// The expression, rendered.
    pub sql: String,
    /// The alias as written, if any.
    pub alias: Option<String>,
}

impl TransformItem {
    /// Whether this is `*` or `alias.*`.
    pub fn is_star(&self) -> bool {
        self.sql.ends_with('*')
    }
}

/// A column of a stage relation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnRef {
    /// By name, as written. Try an exact match first, then a case-insensitive one.
    Name(String),
    /// `$n`, 1-based.
    Position(u32),
}
