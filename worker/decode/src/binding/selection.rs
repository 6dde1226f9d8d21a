//! What the SELECT of a COPY takes from a file.

use std::fmt;

use stevedore_types::diagnostic::{Code, Note};

use crate::errors::cut;
use crate::names::NameIndex;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    pub reads: Vec<Read>,
    /// The table columns that take a field by its position, which starts at 0.
    pub positions: Vec<(String, usize)>,
    /// Warnings that hold for every file that is read this way.
    pub notes: Vec<Note>,
    /// Whether the statement must be edited before it can load a new column.
    pub has_fixed_columns: bool,
    /// The directory keys that the load reads. They count as fields of every file.
    pub read_keys: Vec<String>,
    /// The same for those that no column takes, if the table evolves.
    pub unread_keys: Vec<String>,
}

/// A field, or a path within a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    pub path: Vec<Step>,
    /// Whether the first step is a decoded column, which ignores case and has aliases. Otherwise it is a key of `$1`.
    pub is_column: bool,
    /// Whether no function or option of a FLATTEN reshapes a value on the way.
    pub is_direct: bool,
    /// The table column that it feeds; `None` in a WHERE.
    pub target: Option<String>,
    /// A file needs one of the reads with the same number, such as the arguments of `coalesce`. `None` if it may lack this one.
    pub group: Option<usize>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Field(String),
    /// Any element of an array.
    Element,
}

impl Read {
    /// Its name, if it is a whole decoded column.
    pub(super) fn as_column(&self) -> Option<&str> {
        match self.path.as_slice() {
            [Step::Field(name)] if self.is_column => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.iter().enumerate().try_for_each(|(depth, step)| match step {
            Step::Field(name) if depth == 0 => write!(f, "{name}"),
            Step::Field(name) => write!(f, ".{name}"),
            Step::Element => write!(f, "[]"),
        })
    }
}

impl Selection {
    /// The warning for a file with these names, if a column takes another field than the one of its own name.
    pub(crate) fn misplaced_field(&self, fields: &[&str]) -> Option<Note> {
        if self.positions.is_empty() {
            return None;
        }
        let index = NameIndex::new(fields.iter().copied());
        self.positions.iter().find_map(|(column, position)| {
            let namesakes = index.in_any_case(column);
            let taken = fields.get(*position).filter(|_| !namesakes.is_empty() && !namesakes.contains(position))?;
            let text = format!(
                "column '{column}' takes the field '{}' by position, although the file has a field '{column}'; select the fields by name",
                cut(taken)
            );
            Some(Note::new(Code::MISPLACED_FIELDS, text))
        })
    }
}
