//! The options of COPY INTO a table. One row declares an option; see `docs/internals/how-to-add.md`.

use std::fmt;

use serde::{Deserialize, Serialize};
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{LoadRules, OnWarning, SKIP_DELIVERY};
use stevedore_types::options::ValueType::{
    self, Bool, Column, Duration, FileName, Keyword, List, Number, Object, Text,
};
use stevedore_types::options::{OptionSpec, option};
use stevedore_types::quote;

use super::{ColumnMatchMode, ObjectRef, OnError, SchemaSample, duration_text};

/// Defines [`CopyOptions`] and [`ROWS`]. A row has the option's name, its field, its type in SQL, the properties of its
/// [`OptionSpec`], and its description.
macro_rules! copy_options {
    ($(
        $(#[$attribute:meta])* $name:literal => $field:ident: $type:ty, $value_type:expr,
        $($property:ident($value:literal),)* $description:literal;
    )*) => {
        /// The options of COPY INTO a table, as set by a statement or a stage. `None` means not set; the methods with the same
        /// names apply the defaults.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct CopyOptions {
            $(
                #[doc = concat!($name, ". ", $description)]
                $(#[$attribute])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )*
            /// ON_ERROR = SKIP_DELIVERY, for which `on_error` is `SkipFile`.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            pub skips_deliveries: bool,
            /// The options of a stage that are stored with its COPY_OPTIONS. No COPY inherits them.
            #[serde(skip_serializing_if = "FileMonitoring::is_unset")]
            pub monitoring: FileMonitoring,
            /// Set when the statement of a pipe is bound.
            #[serde(skip)]
            pub is_of_pipe: bool,
            /// See [`LoadRules::skips_changes_before_ms`]. Set when the statement is bound.
            #[serde(skip)]
            pub skips_changes_before_ms: Option<i64>,
            /// Notes about options of other systems that the statement set and that have no effect. Not stored.
            #[serde(skip)]
            pub warnings: Vec<String>,
        }

        const ROWS: &[Row] = &[$(Row {
            spec: option($name, $value_type, $description)$(.$property($value))*,
            field: |options| Field::from(&mut options.$field),
            inherit: |options, fallback| {
                if options.$field.is_none() {
                    options.$field.clone_from(&fallback.$field);
                }
            },
        }),*];
    };
}

// SHOW CREATE and the stored digests of pipes follow this order, so new rows go at the end.
copy_options! {
    "ON_ERROR" => on_error: OnError, Keyword(&["ABORT", "CONTINUE", "SKIP_FILE", "SKIP_DELIVERY"]), default("ABORT"),
        "What a bad row does to its file and to the statement.";
    "FORCE" => force: bool, Bool, default("FALSE"), "Loads files again, which duplicates their rows unless ON_CHANGE is REPLACE.";
    "PURGE" => purge: bool, Bool, default("FALSE"), "Deletes the loaded files after the commit.";
    "MAX_FILES" => max_files: u32, Number { min: 1, max: 15_000 }, "Loads at most this many new files.";
    "RETURN_FAILED_ONLY" => return_failed_only: bool, Bool, default("FALSE"), "Returns only files with errors.";
    "COLUMN_MATCH_MODE" => column_match_mode: ColumnMatchMode, Keyword(&["CASE_SENSITIVE", "CASE_INSENSITIVE"]), default("CASE_INSENSITIVE"),
        "Whether the case of column names matters.";
    "DISABLE_VARIANT_CHECK" => disable_variant_check: bool, Bool, default("FALSE"), "Loads invalid JSON into a VARIANT as NULL.";
    "LOSSLESS" => lossless: bool, Bool, default("TRUE"),
        "Rejects values that the column's type would change. If stated, it also rejects `0630` as a number.";
    "SCHEMA_EVOLUTION" => schema_evolution: SchemaSample, List, "Has no effect, because schema evolution examines all records.";
    "HIVE_PARTITIONING" => hive_partitioning: bool, Bool, default("TRUE"),
        "Reads name=value directories as columns.";
    "ON_CHANGE" => on_change: OnChange, Keyword(&["SKIP", "REPLACE", "APPEND", "ERROR"]), default("ERROR"),
        "What to do with a file that has changed since it was loaded.";
    "REJECTS" => rejects: ObjectRef, Object, "The table that keeps the bad rows.";
    "REJECTS_LIMIT" => rejects_limit: u64, Number { min: 1, max: u64::MAX }, default("100000"),
        "The number of bad rows to keep for each file.";
    "MATCH_BY_COLUMN_NAME" => match_by_column_name: ColumnMatchMode, Keyword(&["CASE_SENSITIVE", "CASE_INSENSITIVE", "NONE"]), default("NONE"),
        "Like COLUMN_MATCH_MODE, but files must have column names, and columns that they lack are NULL.";
    "MANIFEST" => manifest: bool, Bool, default("FALSE"), "Loads the files that the selected files list.";
    "SETTLE_TIME" => settle_time_ms: u64, Duration, "Leaves a file for later if it was modified within this time.";
    "MARKER_FILE" => marker_file: String, FileName, default("''"),
        "Loads a directory only if it has a file of this name.";
    "ON_WARNING" => on_warning: OnWarning, Keyword(&["CONTINUE", "SKIP_FILE", "ABORT"]), default("ABORT"),
        "What to do with a file that has a warning.";
    "RESCUED_DATA_COLUMN" => rescued_data_column: String, Column, default("''"),
        "A VARIANT column that keeps the fields that no other column takes.";
    "EMPTY_FILE_COLUMN" => empty_file_column: String, Column, default("''"),
        "A BOOLEAN column that is TRUE in the one row of a file without records.";
    "ALLOW_UNRELATED_FILES" => allow_unrelated_files: bool, Bool, default("FALSE"),
        "Lets schema evolution load a file that has none of the table's columns.";
    "IMPLICIT_DEFAULTS" => implicit_defaults: bool, Bool, default("FALSE"),
        "Lets FIELD_DEFAULT give a NOT NULL column without a DEFAULT the zero of its type.";
    "SINGLE_FILE_SNAPSHOTS" => single_file_snapshots: bool, Bool,
        "Whether each snapshot is one file, so that a second one with its date is held.";
    "PURGE_TO" => purge_to: String, Text, default("''"),
        "Moves the loaded files to this directory after the commit.";
}

/// MONITOR_FILES and IGNORE_PATTERN.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileMonitoring {
    pub is_enabled: Option<bool>,
    pub ignore_pattern: Option<String>,
    /// In ALTER STAGE: the statement sets no COPY_OPTIONS.
    #[serde(skip)]
    pub is_alone: bool,
}

impl FileMonitoring {
    pub(crate) fn is_unset(&self) -> bool {
        self.is_enabled.is_none() && self.ignore_pattern.is_none()
    }

    /// These options, with unset ones taken from `earlier`, and without those that have their defaults.
    #[must_use]
    pub fn or(&self, earlier: &Self) -> Self {
        let pattern = self.ignore_pattern.as_ref().or(earlier.ignore_pattern.as_ref());
        Self {
            is_enabled: self.is_enabled.or(earlier.is_enabled).filter(|is_enabled| *is_enabled),
            ignore_pattern: pattern.filter(|pattern| !pattern.is_empty()).cloned(),
            is_alone: false,
        }
    }
}

/// These are written like options, but are fields of the statement itself, so a stage cannot set them.
#[rustfmt::skip]
const CLAUSES: &[OptionSpec] = &[
    option("FILES", List, "The names of the files, relative to the location."),
    option("PATTERN", Text, "A regular expression that must match the whole path after the location."),
    option("FILE_FORMAT", List, "The format of the files; by default that of the stage."),
    option("CONNECTION", List, "The credentials for a URL."),
    option("VALIDATION_MODE", Keyword(&["RETURN_ERRORS", "RETURN_ALL_ERRORS", "RETURN_REJECTS", "RETURN_ROWS"]),
        "Checks the files without loading them."),
];

struct Row {
    spec: OptionSpec,
    field: fn(&mut CopyOptions) -> Field<'_>,
    /// Takes the value of the second argument, if the first has none.
    inherit: fn(&mut CopyOptions, &CopyOptions),
}

macro_rules! field_types {
    ($($variant:ident($type:ty)),* $(,)?) => {
        /// The field that holds the value of an option.
        pub(crate) enum Field<'a> {
            $($variant(&'a mut Option<$type>)),*
        }

        $(impl<'a> From<&'a mut Option<$type>> for Field<'a> {
            fn from(field: &'a mut Option<$type>) -> Self {
                Self::$variant(field)
            }
        })*
    };
}

field_types! {
    Bool(bool),
    U32(u32),
    U64(u64),
    String(String),
    Table(ObjectRef),
    OnError(OnError),
    OnChange(OnChange),
    OnWarning(OnWarning),
    MatchMode(ColumnMatchMode),
    Sample(SchemaSample),
}

impl Field<'_> {
    /// `None` if the option is not set.
    fn to_sql(&self, value_type: ValueType) -> Option<String> {
        match self {
            Self::Bool(value) => value.map(|value| value.to_string()),
            Self::U32(number) => number.map(|number| number.to_string()),
            Self::U64(ms) if value_type == Duration => ms.map(duration_text),
            Self::U64(number) => number.map(|number| number.to_string()),
            Self::String(Some(name)) if value_type == Column && !name.is_empty() => {
                Some(quote::identifier(name))
            }
            Self::String(text) => text.as_deref().map(crate::quote::literal),
            Self::Table(name) => name.as_ref().map(crate::catalog_names::quoted),
            Self::OnError(mode) => mode.map(|mode| mode.to_string()),
            Self::OnChange(mode) => mode.map(|mode| mode.as_str().to_owned()),
            Self::OnWarning(rule) => rule.as_ref().map(OnWarning::to_string),
            Self::MatchMode(mode) => mode.map(|mode| mode.to_string()),
            Self::Sample(sample) => sample.map(|sample| sample.to_string()),
        }
    }
}

impl CopyOptions {
    /// Everything that COPY INTO a table accepts as `NAME = value`.
    pub fn specs() -> impl Iterator<Item = &'static OptionSpec> {
        CLAUSES.iter().chain(ROWS.iter().map(|row| &row.spec))
    }

    /// `name` is in upper case.
    pub(crate) fn field(&mut self, name: &str) -> Option<(&'static OptionSpec, Field<'_>)> {
        let row = ROWS.iter().find(|row| row.spec.name == name)?;
        Some((&row.spec, (row.field)(self)))
    }

    /// Returns these options, with unset ones taken from `fallback` (a stage's options).
    #[must_use]
    pub fn or(&self, fallback: &Self) -> Self {
        let mut merged = self.clone();
        for row in ROWS {
            (row.inherit)(&mut merged, fallback);
        }
        if self.match_by_column_name.is_some() {
            // It has a mode of its own, which an inherited one would override.
            merged.column_match_mode = self.column_match_mode;
        }
        if self.purge_directory().is_some() {
            // An inherited PURGE = FALSE would turn it off.
            merged.purge = self.purge;
        }
        if self.on_error.is_none() {
            merged.skips_deliveries = fallback.skips_deliveries;
        }
        merged.warnings.extend_from_slice(&fallback.warnings);
        merged
    }

    /// The options that are set, each with its value in SQL.
    fn stated(&self) -> Vec<(&'static OptionSpec, String)> {
        // A field is reached through a mutable reference, which the parser needs.
        let mut options = self.clone();
        let mut stated = Vec::new();
        for row in ROWS {
            let text = match (row.field)(&mut options) {
                Field::OnError(Some(_)) => Some(self.on_error_text()),
                field => field.to_sql(row.spec.value_type),
            };
            if let Some(text) = text {
                stated.push((&row.spec, text));
            }
        }
        stated
    }

    /// Defaults to abort.
    pub fn on_error(&self) -> OnError {
        self.on_error.unwrap_or_default()
    }

    /// The value of ON_ERROR in SQL.
    pub fn on_error_text(&self) -> String {
        match self.on_error() {
            OnError::SkipFile if self.skips_deliveries => SKIP_DELIVERY.to_owned(),
            other => other.to_string(),
        }
    }

    pub fn rules(&self) -> LoadRules {
        LoadRules {
            on_warning: self.on_warning.clone().unwrap_or_default(),
            rescued_data_column: self.rescued_data_column.clone().filter(|name| !name.is_empty()),
            empty_file_column: self.empty_file_column.clone().filter(|name| !name.is_empty()),
            allows_unrelated_files: self.allow_unrelated_files.unwrap_or(false),
            skips_deliveries: self.skips_deliveries,
            only_declared_defaults: self.implicit_defaults != Some(true),
            single_file_snapshots: self.single_file_snapshots,
            is_lossless_by_default: self.lossless.is_none(),
            skips_changes_before_ms: self.skips_changes_before_ms,
            ..LoadRules::default()
        }
    }

    /// Those of [`Self::to_pairs`] that set [`Self::rules`], except for ON_ERROR.
    pub fn rule_pairs(&self) -> impl Iterator<Item = (&'static str, String)> {
        const RULES: [&str; 7] = [
            "ON_WARNING",
            "RESCUED_DATA_COLUMN",
            "EMPTY_FILE_COLUMN",
            "ALLOW_UNRELATED_FILES",
            "IMPLICIT_DEFAULTS",
            "SINGLE_FILE_SNAPSHOTS",
            "PURGE_TO",
        ];
        let rules = self.stated().into_iter().filter(|(spec, _)| RULES.contains(&spec.name));
        rules.map(|(spec, text)| (spec.name, text))
    }

    /// Defaults to false.
    pub fn force(&self) -> bool {
        self.force.unwrap_or(false)
    }

    /// Whether loaded files are deleted or moved. Defaults to false, unless PURGE_TO is set.
    pub fn purge(&self) -> bool {
        self.purge.unwrap_or(self.purge_directory().is_some())
    }

    /// PURGE_TO, unless PURGE = FALSE overrides it.
    pub fn purge_directory(&self) -> Option<&str> {
        self.purge_to.as_deref().filter(|directory| !directory.is_empty() && self.purge != Some(false))
    }

    /// Defaults to false.
    pub fn return_failed_only(&self) -> bool {
        self.return_failed_only.unwrap_or(false)
    }

    /// Defaults to case-insensitive.
    pub fn column_match_mode(&self) -> ColumnMatchMode {
        self.column_match_mode.or(self.match_by_column_name).unwrap_or_default()
    }

    /// Defaults to false.
    pub fn disable_variant_check(&self) -> bool {
        self.disable_variant_check.unwrap_or(false)
    }

    /// Defaults to true.
    pub fn lossless(&self) -> bool {
        self.lossless.unwrap_or(true)
    }

    /// Defaults to false.
    pub fn manifest(&self) -> bool {
        self.manifest.unwrap_or(false)
    }

    /// Whether `name=value` directories become columns. Defaults to true.
    pub fn hive_partitioning(&self) -> bool {
        self.hive_partitioning.unwrap_or(true)
    }

    /// The number of rejected rows to keep for each file. Defaults to 100,000.
    pub fn rejects_limit(&self) -> u64 {
        self.rejects_limit.unwrap_or(100_000)
    }

    /// The options that are set, as `NAME = value` in a fixed order, for `DESC STAGE`.
    pub(crate) fn to_pairs(&self) -> Vec<(&'static str, String)> {
        self.stated().into_iter().map(|(spec, text)| (spec.name, text)).collect()
    }
}

impl fmt::Display for CopyOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (name, value)) in self.to_pairs().into_iter().enumerate() {
            if i > 0 {
                f.write_str(" ")?;
            }
            write!(f, "{name} = {value}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;
    use crate::ast::Statement;

    fn parsed(options: &str) -> CopyOptions {
        let Statement::CopyIntoTable(copy) = crate::parse(&format!("COPY INTO t FROM @s {options}")).unwrap()
        else {
            panic!("{options}")
        };
        copy.options
    }

    fn example(value_type: ValueType) -> &'static str {
        match value_type {
            Bool => "TRUE",
            Keyword(words) => words[0],
            Duration => "3 SECOND",
            FileName => "'_SUCCESS'",
            Column | Object => "bad_rows",
            Text => "'@s/done/'",
            List => "(SAMPLE_FILES = 2)",
            _ => "7",
        }
    }

    #[test]
    fn a_row_makes_an_option_parse_print_and_inherit() {
        for Row { spec, .. } in ROWS {
            let options = parsed(&format!("{} = {}", spec.name, example(spec.value_type)));
            assert_eq!(options.to_pairs().iter().map(|(name, _)| *name).collect::<Vec<_>>(), [spec.name]);
            assert_eq!(parsed(&options.to_string()), options);
            assert_eq!(CopyOptions::default().or(&options), options);
            for word in spec.value_type.keywords() {
                parsed(&format!("{} = {word}", spec.name));
            }
        }
    }

    #[test]
    fn stating_a_default_changes_nothing() {
        let effect = |options: &CopyOptions| {
            let flags = [
                options.force(),
                options.purge(),
                options.return_failed_only(),
                options.disable_variant_check(),
                options.lossless(),
                options.manifest(),
                options.hive_partitioning(),
            ];
            // A stated LOSSLESS also refuses codes, and ON_WARNING gets its default when the statement is bound.
            let rules = LoadRules {
                is_lossless_by_default: true,
                on_warning: OnWarning::default(),
                ..options.rules()
            };
            (flags, options.on_error(), options.column_match_mode(), options.rejects_limit(), rules)
        };
        for Row { spec, .. } in ROWS {
            let Some(default) = spec.default else { continue };
            let options = parsed(&format!("{} = {default}", spec.name));
            assert_eq!(effect(&options), effect(&CopyOptions::default()), "{}", spec.name);
        }
    }

    #[test]
    fn the_statement_decides_between_keeping_deleting_and_moving() {
        for (statement, stage, expected) in [
            ("", "PURGE_TO = '@a'", (true, Some("@a"))),
            ("PURGE = TRUE", "PURGE_TO = '@a'", (true, Some("@a"))),
            ("PURGE = FALSE", "PURGE_TO = '@a'", (false, None)),
            ("PURGE_TO = ''", "PURGE_TO = '@a'", (false, None)),
            ("PURGE_TO = '' PURGE = TRUE", "PURGE_TO = '@a'", (true, None)),
            ("PURGE_TO = '@b'", "PURGE = FALSE", (true, Some("@b"))),
        ] {
            let options = parsed(statement).or(&parsed(stage));
            assert_eq!((options.purge(), options.purge_directory()), expected, "{statement}; {stage}");
        }
    }
}
