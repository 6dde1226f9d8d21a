//! Prints a format as SQL options that parse to the same format.

use std::fmt;

use super::{FileFormat, table};

impl FileFormat {
    /// The value of an option as SHOW FILE FORMATS prints it.
    pub fn option_text(&self, option: &str) -> String {
        if option == "QUOTE" && self.quoting_disabled {
            return "NONE".to_owned();
        }
        table::find_row(option).map_or_else(String::new, |row| (row.to_sql)(self))
    }
}

impl fmt::Display for FileFormat {
    /// `TYPE = CSV SKIP_HEADER = 1`: the type and the options that were set.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TYPE = {}", self.kind)?;
        for option in &self.explicit {
            write!(f, " {option} = {}", self.option_text(option))?;
        }
        Ok(())
    }
}
