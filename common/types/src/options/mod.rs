//! What is known about each option of a table, a pipe, a file format or a COPY. An option is declared once, in one row.
//!
//! Parsing, errors, completion and the checks of feature levels read these rows. The rows of formats and of COPY also name the
//! field that holds the value, so they are beside their structs: in `file_format/table.rs`, and in the parser's
//! `ast/copy_options.rs`.

pub mod pipe;
pub mod table;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    Bool,
    Number {
        min: u64,
        max: u64,
    },
    /// A number of bytes.
    Size {
        min: u64,
        max: u64,
    },
    /// A number and a unit of time.
    Duration,
    Text,
    /// One of these words, some of which may take arguments.
    Keyword(&'static [&'static str]),
    /// The name of a column. An empty string means none.
    Column,
    /// A file name without a directory. An empty string means none.
    FileName,
    /// The name of a table or of another object.
    Object,
    /// Values or further options in parentheses.
    List,
}

impl ValueType {
    pub(crate) const ANY_NUMBER: Self = Self::Number { min: 0, max: u64::MAX };

    /// The words that a value can start with.
    pub fn keywords(self) -> &'static [&'static str] {
        match self {
            Self::Bool => &["FALSE", "TRUE"],
            Self::Keyword(words) => words,
            _ => &[],
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct OptionSpec {
    /// In upper case.
    pub name: &'static str,
    pub value_type: ValueType,
    /// In SQL. `None` if the option is unset by default, or if its default is computed.
    pub default: Option<&'static str>,
    pub description: &'static str,
}

/// An option without a default.
pub const fn option(name: &'static str, value_type: ValueType, description: &'static str) -> OptionSpec {
    OptionSpec { name, value_type, default: None, description }
}

impl OptionSpec {
    pub const fn default(self, value: &'static str) -> Self {
        Self { default: Some(value), ..self }
    }
}

/// Finds an option by its name, ignoring case.
pub fn find_option<'a>(
    options: impl IntoIterator<Item = &'a OptionSpec>,
    name: &str,
) -> Option<&'a OptionSpec> {
    options.into_iter().find(|option| option.name.eq_ignore_ascii_case(name))
}

pub fn names_of<'a>(options: impl IntoIterator<Item = &'a OptionSpec>) -> Vec<&'static str> {
    options.into_iter().map(|option| option.name).collect()
}
