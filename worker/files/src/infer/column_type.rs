//! Infers a column's type incrementally from its values.

use stevedore_decode::parse::inference::Numbers;
use stevedore_types::merged_type::merged;
use stevedore_types::sql_type::SqlType;

use super::postgres_arrays::Arrays;

/// A summary of a column's values so far. Numbers in text are typed only at the end, because the type depends on all of them:
/// 0.5 and 9007199254740993 together need a DECIMAL, though neither does alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ColumnType {
    numbers: Option<Numbers>,
    others: Option<SqlType>,
    /// Whether `f` and `t` were seen. One of them alone is more likely a code than a boolean.
    letters: [bool; 2],
    arrays: Option<Box<Arrays>>,
}

impl ColumnType {
    /// PostgreSQL's `t` or `f`.
    pub(super) fn boolean_letter(value: bool) -> Self {
        Self { letters: [!value, value], ..Self::default() }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.numbers = self.numbers.into_iter().chain(other.numbers).reduce(Numbers::merge);
        self.others = merged(self.others.take(), other.others);
        self.letters = [self.letters[0] || other.letters[0], self.letters[1] || other.letters[1]];
        match (&mut self.arrays, other.arrays) {
            (Some(arrays), Some(other)) => arrays.add(*other),
            (arrays @ None, other) => *arrays = other,
            (Some(_), None) => {}
        }
    }

    /// Whether the type is final: no further CSV field can change it.
    pub(super) fn is_string(&self) -> bool {
        self.others == Some(SqlType::String)
    }

    /// `None` if only NULLs were seen.
    pub(super) fn sql_type(&self) -> Option<SqlType> {
        let letters = match self.letters {
            [false, false] => None,
            [true, true] => Some(SqlType::Boolean),
            _ => Some(SqlType::String),
        };
        match (
            merged(merged(self.numbers.map(Numbers::sql_type), self.others.clone()), letters),
            &self.arrays,
        ) {
            (ty, None) => ty,
            (None, Some(arrays)) => Some(arrays.sql_type()),
            (Some(SqlType::Variant), Some(_)) => Some(SqlType::Variant),
            (Some(_), Some(_)) => Some(SqlType::String),
        }
    }
}

impl From<SqlType> for ColumnType {
    fn from(ty: SqlType) -> Self {
        Self { others: Some(ty), ..Self::default() }
    }
}

impl From<Numbers> for ColumnType {
    fn from(numbers: Numbers) -> Self {
        Self { numbers: Some(numbers), ..Self::default() }
    }
}

impl From<Arrays> for ColumnType {
    fn from(arrays: Arrays) -> Self {
        Self { arrays: Some(Box::new(arrays)), ..Self::default() }
    }
}
