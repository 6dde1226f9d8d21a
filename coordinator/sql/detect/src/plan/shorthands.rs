//! The arguments of a load that only state the table option of their name.

use std::collections::BTreeMap;

use stevedore_types::options::table::{self, EDITION, STRICT};
use stevedore_types::{Error, Result};

/// A table option and its value, as they are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableOption {
    pub name: &'static str,
    pub value: String,
}

impl TableOption {
    pub fn enabled(name: &'static str) -> Self {
        Self { name, value: "true".to_owned() }
    }

    pub fn in_sql(&self) -> String {
        format!("{} = {}", self.name, self.value).to_uppercase()
    }

    /// Whether setting it would change a table that has these options.
    pub fn changes(&self, options: &BTreeMap<String, String>) -> bool {
        let mut changed = options.clone();
        changed.insert(self.name.to_owned(), self.value.clone());
        table::expanded(&changed) != table::expanded(options)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shorthands {
    pub strict: bool,
    pub edition: Option<u64>,
}

impl Shorthands {
    pub fn options(self) -> Vec<TableOption> {
        let options = [
            self.edition.map(|number| TableOption { name: EDITION, value: number.to_string() }),
            self.strict.then(|| TableOption::enabled(STRICT)),
        ];
        options.into_iter().flatten().collect()
    }

    /// # Errors
    /// Invalid input for a value that does not exist, or has been removed.
    pub fn check(self) -> Result<()> {
        if let Some(number) = self.edition.filter(|number| !(1..=2).contains(number)) {
            return Err(Error::invalid(format!("there is no edition {number}")).hint("omit it"));
        }
        self.options().iter().try_for_each(|option| table::refuse_removed(option.name, &option.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_changes_only_a_table_that_lacks_what_it_stands_for() {
        let options = Shorthands { strict: true, edition: Some(2) }.options();
        assert_eq!(Vec::from_iter(options.iter().map(TableOption::in_sql)), ["EDITION = 2", "STRICT = TRUE"]);
        for (stored, expected) in [
            (&[][..], [true, true]),
            (&[(STRICT, "true")], [true, false]),
            (&[(EDITION, "2")], [false, false]),
            (&[(STRICT, "true"), (table::SCHEMA_EVOLUTION, "true")], [false, false]),
        ] {
            let stored = stored.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
            assert_eq!(Vec::from_iter(options.iter().map(|option| option.changes(&stored))), expected);
        }
    }

    #[test]
    fn only_the_second_edition_is_accepted() {
        let is_valid = |edition| Shorthands { strict: false, edition }.check().is_ok();
        assert_eq!([None, Some(1), Some(2), Some(3)].map(is_valid), [true, false, true, false]);
    }
}
