//! `duplicate_content`: a copy of a file is a duplicate exactly while that file is loaded or reverted.

use stevedore_integration_tests::site::Row;

use super::delivery::{Delivery, State};
use super::{Check, Oracle, Rule};

impl Oracle {
    /// The staged deliveries, each with the name of a copy in the same partition.
    pub fn copies(&self) -> impl Iterator<Item = (String, &Delivery)> {
        let staged = self.deliveries.iter().filter(|file| file.version.is_some());
        staged.map(|file| (format!("{}.{}.csv", file.name, file.number), file))
    }

    pub fn check_copies(&self, errors: &[Row]) -> Check {
        for (name, file) in self.copies() {
            let is_duplicate = errors
                .iter()
                .any(|row| row["file"].ends_with(&name) && row["reason"].contains("duplicate_content"));
            match file.state {
                State::Loaded if !is_duplicate && !self.has_unread_files => {
                    return Rule::RowsDoubled.broken(format!("a copy of {file} would load"));
                }
                State::Removed if file.may_be_reverted => {}
                State::New | State::Removed if is_duplicate => {
                    return Rule::WronglyHeldBack.broken(format!("a copy of {file} is a duplicate"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
