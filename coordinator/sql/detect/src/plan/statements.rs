//! A finished plan, and its statements.

use serde::{Deserialize, Serialize};
use stevedore_parser::ast::CopyOptions;
use stevedore_parser::quote::{self, literal};
use stevedore_types::Result;
use stevedore_types::diagnostic::Note;
use stevedore_types::load_rules::OnWarning;

use super::Files;
use crate::{Column, FormatOptions, options};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    OneLine,
    /// A line for each clause, column and option.
    Lines,
}

impl Layout {
    fn clauses(self, clauses: &[String]) -> String {
        clauses.join(if self == Self::Lines { "\n" } else { " " })
    }

    fn list(self, items: impl Iterator<Item = String>, separator: &str) -> String {
        let items: Vec<String> = items.collect();
        match self {
            Self::OneLine => format!("({})", items.join(&format!("{separator} "))),
            Self::Lines => format!("(\n  {}\n)", items.join(&format!("{separator}\n  "))),
        }
    }
}

/// Clients of other releases read this as JSON, so fields are never removed, and new ones need a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// A SQL name.
    pub table: String,
    /// `None` if the table exists.
    pub new_columns: Option<Vec<Column>>,
    /// The clauses that follow the columns.
    pub(super) table_options: Vec<String>,
    /// Whether later records may not fit `new_columns`.
    pub is_sampled: bool,
    pub format: FormatOptions,
    /// Whether the format was detected from the files' text.
    pub is_detected: bool,
    /// Whether a JSON field that the sample lacks is an error, like a value of another type.
    pub rejects_late_fields: bool,
    /// Whether a number like 1.250 is an error, because the decimal separator is only assumed.
    #[serde(default)]
    pub(super) rejects_ambiguous_numbers: bool,
    /// The copy options that decide which rows are rejected.
    pub(super) row_options: Vec<String>,
    pub(super) other_options: Vec<String>,
    pub(super) force: Option<bool>,
    /// The statement that saves the format for later loads, to run after this one.
    pub save_format: Option<String>,
    /// Whether an examined file is named like a Redshift manifest.
    pub may_have_manifest: bool,
    pub notes: Vec<Note>,
    /// That of the stage, unless [`Self::with_rules`] overrides it.
    #[serde(default)]
    pub(super) on_warning: Option<OnWarning>,
}

impl Plan {
    /// Adds the options of [`CopyOptions::rule_pairs`]. A new table gets the RESCUED_DATA_COLUMN.
    #[must_use]
    pub fn with_rules(mut self, options: &CopyOptions) -> Self {
        self.row_options.extend(options.rule_pairs().map(|(name, value)| format!("{name} = {value}")));
        self.on_warning = options.on_warning.clone().or(self.on_warning);
        if let (Some(columns), Some(name)) = (&mut self.new_columns, &options.rescued_data_column) {
            columns.push(Column { name: name.clone(), ty: "VARIANT".to_owned() });
            self.rejects_late_fields = false;
        }
        self
    }

    /// Applies ON_WARNING to the notes of detection. They are about the format of all files, so SKIP_FILE also stops the load.
    #[doc(hidden)]
    pub fn check_warnings(&self) -> Result<()> {
        let Some(on_warning) = &self.on_warning else { return Ok(()) };
        let Some(note) = on_warning.first_of(&self.notes) else { return Ok(()) };
        Err(on_warning
            .abort_error(note)
            .hint("nothing was loaded; state the format, or list only the codes that matter in ON_WARNING"))
    }

    /// Has no IF NOT EXISTS, which would silently ignore a type that the user corrects after a failed load.
    pub fn create_table(&self, layout: Layout) -> Option<String> {
        let columns = self
            .new_columns
            .as_ref()?
            .iter()
            .map(|column| format!("{} {}", quote::name(&column.name), column.ty));
        let mut clauses = vec![format!("CREATE TABLE {} {}", self.table, layout.list(columns, ","))];
        clauses.extend_from_slice(&self.table_options);
        Some(layout.clauses(&clauses))
    }

    /// The start of [`Self::copy`], which only the table and the files determine.
    pub fn copy_head(&self, files: &Files, layout: Layout) -> String {
        layout.clauses(&[
            format!("COPY INTO {}", self.table),
            layout.clauses(&files.clauses()),
            "FILE_FORMAT".to_owned(),
        ])
    }

    pub fn copy(&self, files: &Files, layout: Layout) -> String {
        let force = self.force.map(|force| format!("FORCE = {force}").to_uppercase());
        self.copy_with(files, &[&self.other_options, force.as_slice()].concat(), layout)
    }

    /// A pipe takes no FORCE.
    pub fn copy_for_pipe(&self, files: &Files, layout: Layout) -> String {
        self.copy_with(files, &self.other_options, layout)
    }

    /// A COPY that reads and rejects the same rows, with other options.
    pub fn copy_with(&self, files: &Files, other_options: &[String], layout: Layout) -> String {
        let format = match self.rejects_late_fields {
            true => self.format.clone().or("ERROR_ON_UNKNOWN_FIELD", "TRUE").in_sql(),
            false if self.rejects_ambiguous_numbers => {
                self.format.clone().or("ERROR_ON_AMBIGUOUS_NUMBER", "TRUE").in_sql()
            }
            false => self.format.in_sql(),
        };
        let format =
            options(&format).unwrap_or_default().into_iter().map(|(name, value)| format!("{name} = {value}"));
        let head = format!("{} = {}", self.copy_head(files, layout), layout.list(format, ""));
        layout.clauses(&[&[head], self.row_options.as_slice(), other_options].concat())
    }
}

pub(super) fn on_error_clause(mode: &str) -> String {
    let word = ["ABORT", "CONTINUE", "SKIP_FILE"].into_iter().find(|word| mode.eq_ignore_ascii_case(word));
    format!("ON_ERROR = {}", word.map_or_else(|| literal(mode), str::to_owned))
}
