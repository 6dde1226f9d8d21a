//! The type of a column, as its values are seen one by one.

use stevedore_decode::parse::inference::Numbers;
use stevedore_types::merged_type::merged;
use stevedore_types::sql_type::SqlType;

/// The values of a column so far. Numbers in text get their type only at the end, since it depends on all of them: 0.5
/// and 9007199254740993 need a DECIMAL together, though neither does alone.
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

    /// Whether no field of CSV can change the type any more.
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
