//! Where `*` has the key of a join with USING or NATURAL, which changed in 0.4.0.

use datafusion::sql::sqlparser::ast::{Select, SelectItem};

use super::scope::{Column, Role};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum KeyPosition {
    Left,
    /// In the table whose name sorts first, as in 0.3.0.
    FirstByName,
}

impl KeyPosition {
    pub(super) fn for_select(select: &Select) -> Self {
        let has_star = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
        if has_star && select.optimizer_hint.is_some() { Self::FirstByName } else { Self::Left }
    }

    /// Makes one column of two keys. `first_table` is the leftmost table that has the key, and `source` the one with its value.
    pub(super) fn merge(self, left: &mut Column, right: &mut Column, first_table: &str, source: String) {
        left.role = Role::Key(source);
        right.role = Role::Merged;
        match self {
            _ if first_table <= right.table.as_str() => {}
            Self::Left => {}
            Self::FirstByName if left.table == first_table => std::mem::swap(&mut left.role, &mut right.role),
            Self::FirstByName => right.role = Role::Repeated,
        }
    }
}
