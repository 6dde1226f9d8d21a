//! What DELETE, UPDATE or MERGE INTO does with a row. The coordinator writes the number into the statement's query, and the
//! worker reads it from the result. Plans are stored, so the numbers never change.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowAction {
    /// No clause of a MERGE applies.
    Keep = 0,
    Update = 1,
    Delete = 2,
    Insert = 3,
}

impl RowAction {
    pub fn from_number(number: i64) -> Option<Self> {
        [Self::Keep, Self::Update, Self::Delete, Self::Insert]
            .into_iter()
            .find(|action| *action as i64 == number)
    }
}

/// Formats the action as a SQL literal.
impl fmt::Display for RowAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", *self as u8)
    }
}
