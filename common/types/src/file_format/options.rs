//! Builds a format from the options of a statement.

use super::{FileFormat, FormatKind, OptionValue, snowflake, table};
use crate::error::{Error, Result};
use crate::option_names;

impl FileFormat {
    /// Builds a format from a statement's options, which must include `TYPE`.
    ///
    /// # Errors
    /// Invalid input that names the option and lists the allowed values.
    pub fn from_options(options: &[(String, OptionValue)]) -> Result<Self> {
        let mut kind = None;
        for (name, value) in options {
            if name.eq_ignore_ascii_case("TYPE") {
                kind = Some(FormatKind::parse("TYPE", value.as_text("TYPE")?)?);
            }
        }
        let kind = kind.ok_or_else(|| {
            let kinds: Vec<&str> = FormatKind::ALL.iter().map(|kind| kind.as_str()).collect();
            Error::invalid("a file format needs TYPE = …")
                .hint(format!("it inherits no options from a stage's format; allowed: {}", kinds.join(", ")))
        })?;
        let mut format = Self::defaults(kind);
        let mut given: Vec<(String, OptionValue)> = Vec::new();
        for (name, value) in options {
            let option = name.to_ascii_uppercase();
            if given.iter().any(|(seen, _)| *seen == option) {
                return Err(Error::invalid(format!("option {option} is given twice")));
            }
            given.push((option, value.clone()));
        }
        given.retain(|(option, _)| option != "TYPE");
        for (option, value) in snowflake::translate(kind, &given, &mut format.warnings)? {
            format.set(&option, &value)?;
        }
        let locates_header = !format.header_prefix.is_empty() || !format.header_pattern.is_empty();
        format.parse_header |= locates_header && !format.is_explicit("PARSE_HEADER");
        format.apply_change_format()?;
        format.check()?;
        Ok(format)
    }

    /// The options that a format type accepts.
    pub fn allowed_options(kind: FormatKind) -> &'static [&'static str] {
        kind.traits().options
    }

    /// Whether any type accepts an option of this name, given in upper case.
    pub fn is_option(name: &str) -> bool {
        name == "TYPE"
            || FormatKind::ALL.iter().any(|kind| {
                Self::allowed_options(*kind).contains(&name) || snowflake::names(*kind).contains(&name)
            })
    }

    fn set(&mut self, option: &str, value: &OptionValue) -> Result<()> {
        let allowed = Self::allowed_options(self.kind);
        let Some(row) = table::find_row(option).filter(|row| allowed.contains(&row.spec.name)) else {
            let hint =
                option_names::hint(option, &[&["TYPE"], allowed].concat(), &snowflake::names(self.kind));
            return Err(Error::invalid(format!("{} files have no option {option}", self.kind)).hint(hint));
        };
        if option == "QUOTE" && value.is_word("NONE") {
            self.quoting_disabled = true;
        } else {
            (row.set)(self, value)?;
        }
        self.explicit.push(option.to_owned());
        Ok(())
    }
}
