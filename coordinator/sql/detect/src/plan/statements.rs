//! A finished plan, and its statements.

use serde::{Deserialize, Serialize};
use stevedore_parser::ast::CopyOptions;
use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::drift::SampleProfile;
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::schema::Column;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;

use super::Files;
use crate::feed::{Columns, Feed, column_list};
use crate::{FormatOptions, dialect, options, remembered};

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

/// The ON_WARNING that decides which notes of detection stop a load.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WarningRule {
    #[serde(flatten)]
    pub(super) rule: OnWarning,
    /// Whether neither the user nor the stage has stated it.
    #[serde(default, rename = "is_strict")]
    pub(super) is_default: bool,
}

/// Clients of the previous release read this as JSON, so fields keep their serialized names, and new ones need a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// A SQL name.
    pub table: String,
    /// `None` if the table exists.
    pub new_columns: Option<Vec<Column>>,
    /// The attributes of `new_columns`.
    #[serde(default)]
    pub field_options: FieldOptions,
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
    /// That of the stage or the default, unless [`Self::with_rules`] overrides it.
    #[serde(default)]
    pub(super) on_warning: Option<WarningRule>,
    /// False only from a server of 0.7.0, if the COPY would drop fields and invent values by default.
    #[serde(default, rename = "is_strict")]
    pub has_safe_defaults: bool,
    /// Whether a new table gets the columns of all its first files, so that a missing one is only a warning.
    #[serde(default)]
    pub(super) unites_columns: bool,
    /// Whether the user has stated RECORD_PATH, and so leaves out the other arrays on purpose.
    #[serde(default)]
    pub has_chosen_records: bool,
    /// Whether the format allows more fields only because a delimiter ends each line. A value after it must stop its file.
    #[serde(default)]
    pub has_open_end: bool,
    /// For `init`: what the files show when they are read in `format`, so that they are not profiled again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<SampleProfile>,
    /// The number of fields in the first record of delimited text, and otherwise 0.
    #[serde(default)]
    pub field_count: usize,
    /// The names in the header, in lower case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub header_names: Vec<String>,
    /// The columns that take the fields of files without a header, unless those are all columns in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub target_columns: Vec<String>,
}

impl Plan {
    /// Adds the options of [`CopyOptions::rule_pairs`]. A new table gets the RESCUED_DATA_COLUMN.
    #[must_use]
    pub fn with_rules(mut self, options: &CopyOptions) -> Self {
        for (name, value) in options.rule_pairs() {
            let start = format!("{name} = ");
            self.row_options.retain(|option| !option.starts_with(&start));
            self.row_options.push(format!("{start}{value}"));
        }
        match (options.on_warning.clone(), &mut self.on_warning) {
            // An exception must not stop a load that the default accepts.
            (Some(OnWarning { except, .. }), Some(current)) if current.is_default && !except.is_empty() => {
                current.rule.except = except;
            }
            (Some(rule), current) => *current = Some(WarningRule { rule, is_default: false }),
            (None, _) => {}
        }
        if let (Some(columns), Some(name)) = (&mut self.new_columns, &options.rescued_data_column) {
            columns.push(Column::new(name, SqlType::Variant));
            self.rejects_late_fields = false;
        }
        self
    }

    /// Makes a new table remember how its export writes values, because a later file may not show it.
    pub fn remember_dialect(&mut self) {
        if !dialect::is_dialect(&self.format) {
            return;
        }
        let notation = remembered::updated(None, &self.format, &[]);
        let layout = remembered::with_layout(Some(self.format.only(dialect::VALUE_OPTIONS)), &self.format);
        let format = notation
            .iter()
            .fold(layout, FormatOptions::or_all)
            .or_all(&remembered::legacy_encoding(&self.format));
        self.save_format = Some(format!(
            "ALTER TABLE {} SET OPTIONS (LOAD_FORMAT = {})",
            self.table,
            literal(&format.shown())
        ));
    }

    /// `None` if the table exists.
    pub fn column_definitions(&self) -> Option<Vec<String>> {
        let columns = self.new_columns.as_ref()?.iter();
        Some(columns.map(|column| column.definition() + &self.field_options.clauses(&column.name)).collect())
    }

    /// Has no IF NOT EXISTS, which would silently ignore a type that the user corrects after a failed load.
    pub fn create_table(&self, layout: Layout) -> Option<String> {
        let columns = self.column_definitions()?.into_iter();
        let mut clauses = vec![format!("CREATE TABLE {} {}", self.table, layout.list(columns, ","))];
        clauses.extend_from_slice(&self.table_options);
        Some(layout.clauses(&clauses))
    }

    pub fn copy(&self, files: &Files, layout: Layout) -> String {
        let force = self.force.map(|force| format!("FORCE = {force}").to_uppercase());
        self.copy_with(files, &[&self.other_options, force.as_slice()].concat(), layout)
    }

    /// A pipe with the options of [`Self::copy`], except FORCE.
    pub fn feed(&self, files: &Files) -> Feed {
        let (format, row_options) = self.format_and_row_options();
        let copy_options = [row_options.as_slice(), &self.other_options].concat();
        Feed {
            copy_options,
            target_columns: self.target_columns.clone(),
            ..Feed::new(files.clone(), format, Columns::default())
        }
    }

    /// A COPY that reads and rejects the same rows, with other options.
    pub fn copy_with(&self, files: &Files, other_options: &[String], layout: Layout) -> String {
        let (format, row_options) = self.format_and_row_options();
        let format =
            options(&format).unwrap_or_default().into_iter().map(|(name, value)| format!("{name} = {value}"));
        let mut clauses = vec![format!("COPY INTO {}{}", self.table, column_list(&self.target_columns))];
        clauses.extend(files.clauses());
        clauses.push(format!("FILE_FORMAT = {}", layout.list(format, "")));
        layout.clauses(&[clauses.as_slice(), &row_options, other_options].concat())
    }

    fn format_and_row_options(&self) -> (String, Vec<String>) {
        let format = match self.rejects_late_fields {
            true => self.format.clone().or("ERROR_ON_UNKNOWN_FIELD", "TRUE"),
            false if self.rejects_ambiguous_numbers => {
                self.format.clone().or("ERROR_ON_AMBIGUOUS_NUMBER", "TRUE")
            }
            false => self.format.clone(),
        };
        let mut row_options = self.row_options.clone();
        let has_default_rule =
            self.on_warning.as_ref().is_some_and(|own| own.is_default && own.rule.except.is_empty());
        let skips_files = row_options.iter().any(|option| option.to_uppercase().contains("SKIP_FILE"));
        let action = if skips_files { WarningAction::SkipFile } else { WarningAction::Abort };
        let accepted = [
            (Code::MISSING_COLUMNS, self.unites_columns),
            (Code::EXTRA_FIELDS, self.unites_columns && self.format.allows_ragged_rows()),
            (Code::SHORT_ROWS, self.unites_columns && self.format.allows_ragged_rows()),
            (Code::SIMILAR_RECORDS, self.has_chosen_records),
        ];
        let except: Vec<Code> =
            accepted.into_iter().filter_map(|(code, is_so)| is_so.then_some(code)).collect();
        if has_default_rule && (self.has_open_end || !except.is_empty()) {
            row_options
                .push(format!("ON_WARNING = {}", OnWarning { action, except, ..OnWarning::default() }));
        }
        if self.has_safe_defaults {
            return (format.shown(), row_options);
        }
        row_options.push("IMPLICIT_DEFAULTS = FALSE".to_owned());
        (format.in_sql(), row_options)
    }
}

pub(super) fn on_error_clause(mode: &str) -> String {
    let word = ["ABORT", "CONTINUE", "SKIP_FILE"].into_iter().find(|word| mode.eq_ignore_ascii_case(word));
    format!("ON_ERROR = {}", word.map_or_else(|| literal(mode), str::to_owned))
}
