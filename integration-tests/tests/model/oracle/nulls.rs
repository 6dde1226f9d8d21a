//! SET NOT NULL fails exactly if the column `note` has a NULL, and afterwards none gets into the table.

use stevedore_integration_tests::site::Row;

use super::{Check, Oracle, Rule};
use crate::model::operations::Op;

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub enum Nulls {
    #[default]
    Allowed,
    Forbidden,
    /// A statement that changes it is running, or was interrupted.
    Unknown,
}

impl Oracle {
    /// An operation that begins may drop the constraint before it returns, or before one of its statements fails.
    pub(super) fn doubt_not_null(&mut self, op: &Op) {
        if self.nulls == Nulls::Forbidden {
            self.track_nulls(op, false);
        }
    }

    pub(super) fn track_nulls(&mut self, op: &Op, is_done: bool) {
        let target = match op {
            Op::SetNotNull { .. } => Nulls::Forbidden,
            Op::DropNotNull | Op::Rebuild | Op::Swap | Op::SwapWith | Op::Recreate => Nulls::Allowed,
            _ => return,
        };
        if self.nulls != target {
            self.nulls = if is_done { target } else { Nulls::Unknown };
        }
    }

    /// The pipe may load a file at any moment.
    pub(super) fn may_have_nulls(&self) -> bool {
        let may_load = self.running_pipe().is_some_and(|pipe| self.unloaded(&pipe).next().is_some());
        may_load || self.rows.values().any(|row| row["note"] == "NULL")
    }

    /// A NULL must not simply read as another value once the column is NOT NULL.
    pub(super) fn check_note(&self, row: &Row, before: Option<&Row>) -> Check {
        if self.nulls == Nulls::Forbidden && row["note"] == "NULL" {
            return Rule::WrongNulls.broken(format!("a NOT NULL column is NULL in {row:?}"));
        }
        let old = before.map_or(&row["note"], |before| &before["note"]);
        if *old != row["note"] && row["note"] != "filled" {
            return Rule::WrongValue.broken(format!("{row:?} had the note '{old}'"));
        }
        Ok(())
    }

    /// With the errors of a file that has a NULL.
    pub fn check_null_file(&self, errors: &[Row]) -> Check {
        let is_rejected = errors.iter().any(|error| error["column"] == "note");
        let wrong_state = if is_rejected { Nulls::Allowed } else { Nulls::Forbidden };
        if self.nulls == wrong_state {
            return Rule::WrongNulls
                .broken(format!("NULL is {wrong_state:?}, but its errors are {errors:?}"));
        }
        Ok(())
    }
}
