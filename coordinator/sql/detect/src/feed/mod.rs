//! A table and the pipe that loads it unattended, as `stevedore init` and the web console define them. Does no I/O.

mod columns;
mod file_dates;
mod markers;
mod reserved_names;
mod statements;

pub use columns::{Columns, Refinement, profiled_records};
pub use file_dates::{DatePattern, DatedPath};
pub use markers::{MARKER, Markers};
pub use reserved_names::rename_reserved;
pub(crate) use statements::column_list;
pub use statements::{alert_statement, comment, pattern_clause};
use stevedore_types::quote::literal;
use stevedore_types::schema::Column;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result, flattening};

use crate::FormatOptions;
use crate::plan::{Files, Shorthands};
use crate::remembered::{MISSING_FIELDS, legacy_encoding};

/// The content of a table's definitions.
pub struct Feed {
    pub files: Files,
    pub format: String,
    pub columns: Vec<Column>,
    /// The names of the columns that are NOT NULL.
    pub required: Vec<String>,
    /// The names of the columns that have DEFAULT NULL.
    pub optional: Vec<String>,
    pub attributes: FieldOptions,
    pub shorthands: Shorthands,
    /// The format options that every load into the table must have.
    pub load_format: Option<String>,
    /// What follows FROM CHANGES and its table.
    pub keyed_clauses: String,
    /// The expression that the pipe selects before the fields.
    pub computed: Option<String>,
    /// The columns that take the fields, unless those are all columns or have names.
    pub target_columns: Vec<String>,
    pub copy_options: Vec<String>,
    pub idle_hours: Option<u64>,
    /// The key that a task checks for duplicates. Empty if there is no such task.
    pub checked_key: Vec<String>,
    pub keyed_comments: Vec<String>,
    pub pipe_comments: Vec<String>,
    /// What the reviewer should check.
    pub notes: Vec<String>,
}

impl Feed {
    pub fn new(files: Files, format: String, columns: Columns) -> Self {
        Self {
            files,
            format,
            columns: columns.list,
            required: Vec::new(),
            optional: columns.optional,
            attributes: columns.attributes,
            shorthands: Shorthands::default(),
            load_format: None,
            keyed_clauses: String::new(),
            computed: None,
            target_columns: Vec::new(),
            copy_options: Vec::new(),
            idle_hours: None,
            checked_key: Vec::new(),
            keyed_comments: Vec::new(),
            pipe_comments: Vec::new(),
            notes: columns.notes,
        }
    }

    /// Gives every route the options that decide which columns get the values, and how text is read.
    #[must_use]
    pub fn remembering(self, format: &FormatOptions) -> Self {
        let mut options = vec![flattening::OPTION, "CHANGE_TIME_FIELD"];
        if format.has_header() {
            options.push("PARSE_HEADER");
        }
        if format.kind.is_json() {
            options.push(MISSING_FIELDS);
        }
        Self { load_format: Some(format.only(&options).or_all(&legacy_encoding(format)).shown()), ..self }
    }

    pub fn add_rule(&mut self, option: &str, comment: &str) {
        self.copy_options.push(option.to_owned());
        self.pipe_comments.push(comment.to_owned());
    }

    pub fn skip_other_arrays(&mut self) {
        self.add_rule(
            "ON_WARNING = SKIP_FILE EXCEPT (similar_records)",
            "Only the array at RECORD_PATH loads, even if others have the same fields.",
        );
    }

    /// As the first column, it keeps its place in the SELECT when columns are added.
    pub fn add_computed_column(&mut self, name: &str, ty: SqlType, expression: String) -> Result<()> {
        self.add_column(name, ty)?;
        self.columns.rotate_right(1);
        self.computed = Some(expression);
        if !self.target_columns.is_empty() {
            self.target_columns.insert(0, name.to_owned());
        }
        Ok(())
    }

    pub fn add_column(&mut self, name: &str, ty: SqlType) -> Result<()> {
        if self.columns.iter().any(|column| column.has_name(name)) {
            return Err(Error::invalid(format!(
                "the files have a column '{name}', but the script needs that name"
            )));
        }
        self.columns.push(Column::new(name, ty));
        Ok(())
    }

    pub fn append_files(&mut self) {
        self.add_rule(
            "ON_CHANGE = ERROR",
            "Each file adds its rows once. A copy of another file, or new content under a loaded name, is held.",
        );
    }

    /// `paths` are those of the data files, relative to `root`.
    pub fn wait_for_markers(&mut self, markers: &Markers, root: &str, paths: &[&str]) {
        let mut unmarked = paths.to_vec();
        unmarked.retain(|path| markers.delivery_of(root, path).is_none());
        if unmarked.len() == paths.len() {
            return;
        }
        self.add_rule(
            &format!("MARKER_FILE = {}", literal(MARKER)),
            "The files of a directory load together, after its marker is written.",
        );
        if let Some(path) = unmarked.first() {
            let files = counted(unmarked.len() as u64, "file");
            self.notes.push(format!("{files} will wait for a {MARKER}, such as '{path}'"));
        }
    }

    /// A pipe ignores the files that it does not select, so only their absence shows that the names have changed.
    pub fn alert_when_idle(&mut self, dates: Option<&DatePattern>, paths: &[&str]) {
        self.idle_hours = file_dates::idle_hours(dates, paths);
        let comment = match self.idle_hours {
            Some(_) => "IDLE_ALERT_AFTER is estimated from the dates in the paths.",
            None => {
                "To be alerted if files stop arriving or get other names, add IDLE_ALERT_AFTER = 26 HOUR before AS."
            }
        };
        self.pipe_comments.push(comment.to_owned());
    }
}
