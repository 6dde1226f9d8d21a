//! Infers a column's type incrementally from its values.

use stevedore_decode::parse::inference::Numbers;
use stevedore_types::merged_type::merged;
use stevedore_types::sql_type::SqlType;

/// A summary of a column's values so far. Numbers in text are typed only at the end, because the type depends on all of them:
/// 0.5 and 9007199254740993 together need a DECIMAL, though neither does alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ColumnType {
    numbers: Option<Numbers>,
    others: Option<SqlType>,
}

impl ColumnType {
    pub(super) fn add(&mut self, other: Self) {
        self.numbers = self.numbers.into_iter().chain(other.numbers).reduce(Numbers::merge);
        self.others = merged(self.others.take(), other.others);
    }

    /// Whether the type is final: no further CSV field can change it.
    pub(super) fn is_string(&self) -> bool {
        self.others == Some(SqlType::String)
    }

    /// `None` if only NULLs were seen.
    pub(super) fn sql_type(&self) -> Option<SqlType> {
        merged(self.numbers.map(Numbers::sql_type), self.others.clone())
    }
}

impl From<SqlType> for ColumnType {
    fn from(ty: SqlType) -> Self {
        Self { numbers: None, others: Some(ty) }
    }
}

impl From<Numbers> for ColumnType {
    fn from(numbers: Numbers) -> Self {
        Self { numbers: Some(numbers), others: None }
    }
}
