//! COPY INTO a table: the source, file selection and options.

use std::fmt;

use serde::{Deserialize, Serialize};
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{LoadRules, OnWarning, SKIP_DELIVERY};
use stevedore_types::quote;

use super::{AnalyzedTransform, FileFormatRef, LocationRef, ObjectRef};

/// COPY INTO a table.
#[derive(Debug, Clone, PartialEq)]
pub struct CopyInto {
    /// The target.
    pub table: ObjectRef,
    /// The target columns as written; `None` means all columns.
    pub columns: Option<Vec<String>>,
    pub source: CopySource,
    /// FILES: paths relative to the location.
    pub files: Option<Vec<String>>,
    /// PATTERN: a validated regular expression that must match the whole path relative to the location.
    pub pattern: Option<String>,
    /// FILE_FORMAT; `None` uses the stage's format.
    pub file_format: Option<FileFormatRef>,
    /// The options that the statement sets.
    pub options: CopyOptions,
    /// VALIDATION_MODE: nothing is loaded.
    pub validation: Option<ValidationMode>,
    /// The statement was written as `INSERT INTO t FROM @stage`. It returns a row count and requires at least one file.
    pub is_insert: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ValidationMode {
    /// RETURN_ERRORS: returns the rows that would be rejected from the files that would be loaded.
    ReturnErrors,
    /// RETURN_ALL_ERRORS: also covers files that were loaded before.
    ReturnAllErrors,
    /// RETURN_n_ROWS: the first rows as they would be loaded, or the first error; RETURN_ROWS: all rows.
    ReturnRows(Option<u64>),
    /// RETURN_REJECTS: like RETURN_ERRORS, with the columns of a rejects table except `job` and `time`.
    ReturnRejects,
}

impl CopyInto {
    /// The location that files are read from.
    pub fn location(&self) -> &LocationRef {
        match &self.source {
            CopySource::Location(location) => location,
            CopySource::Transform(transform) => &transform.location,
        }
    }
}

/// What COPY INTO reads.
#[derive(Debug, Clone, PartialEq)]
pub enum CopySource {
    /// Files, whose columns match the table's by name or position.
    Location(LocationRef),
    /// `(SELECT … FROM location [WHERE …])`.
    Transform(Box<AnalyzedTransform>),
}

/// The options of COPY INTO a table, as set by a statement or a stage. `None` means not set; the methods with the same names
/// apply the defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_error: Option<OnError>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purge: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_files: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub return_failed_only: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column_match_mode: Option<ColumnMatchMode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disable_variant_check: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lossless: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_evolution: Option<SchemaSample>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hive_partitioning: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_change: Option<OnChange>,
    /// The table that receives rejected rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejects: Option<ObjectRef>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejects_limit: Option<u64>,
    /// SETTLE_TIME: files that were modified more recently are not loaded yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settle_time_ms: Option<u64>,
    /// MARKER_FILE: files are not loaded until a file of this name marks their directory as complete. Empty means none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marker_file: Option<String>,
    /// MATCH_BY_COLUMN_NAME: like COLUMN_MATCH_MODE, but files must have column names, and columns that they lack are NULL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub match_by_column_name: Option<ColumnMatchMode>,
    /// MANIFEST: the selected files list the files to load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest: Option<bool>,
    /// ON_ERROR = SKIP_DELIVERY, for which `on_error` is `SkipFile`.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_deliveries: bool,
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_warning: Option<OnWarning>,
    /// The column's name as written. Empty means none.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rescued_data_column: Option<String>,
    /// The column's name as written. Empty means none.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty_file_column: Option<String>,
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_unrelated_files: Option<bool>,
    /// IMPLICIT_DEFAULTS: FIELD_DEFAULT gives a NOT NULL column without a DEFAULT the zero of its type.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub implicit_defaults: Option<bool>,
    /// Set when the statement of a pipe is bound.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_of_pipe: bool,
    /// Notes about options of other systems that the statement set and that have no effect. Not stored.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

impl CopyOptions {
    /// Returns these options, with unset ones taken from `fallback` (a stage's options).
    #[must_use]
    pub fn or(&self, fallback: &Self) -> Self {
        let Self {
            on_error,
            force,
            purge,
            max_files,
            return_failed_only,
            column_match_mode,
            disable_variant_check,
            lossless,
            schema_evolution,
            hive_partitioning,
            on_change,
            rejects,
            rejects_limit,
            settle_time_ms,
            marker_file,
            match_by_column_name,
            manifest,
            skips_deliveries,
            on_warning,
            rescued_data_column,
            empty_file_column,
            allow_unrelated_files,
            implicit_defaults,
            is_of_pipe,
            warnings,
        } = self;
        Self {
            on_error: on_error.or(fallback.on_error),
            force: force.or(fallback.force),
            purge: purge.or(fallback.purge),
            max_files: max_files.or(fallback.max_files),
            return_failed_only: return_failed_only.or(fallback.return_failed_only),
            column_match_mode: column_match_mode
                .or(fallback.column_match_mode.filter(|_| match_by_column_name.is_none())),
            disable_variant_check: disable_variant_check.or(fallback.disable_variant_check),
            lossless: lossless.or(fallback.lossless),
            schema_evolution: schema_evolution.or(fallback.schema_evolution),
            hive_partitioning: hive_partitioning.or(fallback.hive_partitioning),
            on_change: on_change.or(fallback.on_change),
            rejects: rejects.as_ref().or(fallback.rejects.as_ref()).cloned(),
            rejects_limit: rejects_limit.or(fallback.rejects_limit),
            settle_time_ms: settle_time_ms.or(fallback.settle_time_ms),
            marker_file: marker_file.as_ref().or(fallback.marker_file.as_ref()).cloned(),
            match_by_column_name: match_by_column_name.or(fallback.match_by_column_name),
            manifest: manifest.or(fallback.manifest),
            skips_deliveries: if on_error.is_some() { *skips_deliveries } else { fallback.skips_deliveries },
            on_warning: on_warning.as_ref().or(fallback.on_warning.as_ref()).cloned(),
            rescued_data_column: rescued_data_column
                .as_ref()
                .or(fallback.rescued_data_column.as_ref())
                .cloned(),
            empty_file_column: empty_file_column.as_ref().or(fallback.empty_file_column.as_ref()).cloned(),
            allow_unrelated_files: allow_unrelated_files.or(fallback.allow_unrelated_files),
            implicit_defaults: implicit_defaults.or(fallback.implicit_defaults),
            is_of_pipe: *is_of_pipe,
            warnings: warnings.iter().chain(&fallback.warnings).cloned().collect(),
        }
    }

    /// Defaults to abort.
    pub fn on_error(&self) -> OnError {
        self.on_error.unwrap_or_default()
    }

    /// The value of ON_ERROR in SQL.
    #[doc(hidden)]
    pub fn on_error_text(&self) -> String {
        match self.on_error() {
            OnError::SkipFile if self.skips_deliveries => SKIP_DELIVERY.to_owned(),
            other => other.to_string(),
        }
    }

    #[doc(hidden)]
    pub fn rules(&self) -> LoadRules {
        LoadRules {
            on_warning: self.on_warning.clone().unwrap_or_default(),
            rescued_data_column: self.rescued_data_column.clone().filter(|name| !name.is_empty()),
            empty_file_column: self.empty_file_column.clone().filter(|name| !name.is_empty()),
            allows_unrelated_files: self.allow_unrelated_files.unwrap_or(false),
            skips_deliveries: self.skips_deliveries,
            only_declared_defaults: self.implicit_defaults == Some(false),
            ..LoadRules::default()
        }
    }

    /// Those of [`Self::to_pairs`] that set [`Self::rules`], except for ON_ERROR.
    #[doc(hidden)]
    pub fn rule_pairs(&self) -> impl Iterator<Item = (&'static str, String)> {
        let column = |name: &str| if name.is_empty() { "''".to_owned() } else { quote::identifier(name) };
        [
            ("ON_WARNING", self.on_warning.as_ref().map(OnWarning::to_string)),
            ("RESCUED_DATA_COLUMN", self.rescued_data_column.as_deref().map(column)),
            ("EMPTY_FILE_COLUMN", self.empty_file_column.as_deref().map(column)),
            ("ALLOW_UNRELATED_FILES", self.allow_unrelated_files.map(|v| v.to_string())),
            ("IMPLICIT_DEFAULTS", self.implicit_defaults.map(|v| v.to_string())),
        ]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
    }

    /// Defaults to false.
    pub fn force(&self) -> bool {
        self.force.unwrap_or(false)
    }

    /// Defaults to false.
    pub fn purge(&self) -> bool {
        self.purge.unwrap_or(false)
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

    /// Defaults to false.
    pub fn lossless(&self) -> bool {
        self.lossless.unwrap_or(false)
    }

    /// Defaults to false.
    pub fn manifest(&self) -> bool {
        self.manifest.unwrap_or(false)
    }

    /// Each sample size defaults to AUTO.
    pub fn schema_evolution(&self) -> SchemaSample {
        self.schema_evolution.unwrap_or_default()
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
    pub fn to_pairs(&self) -> Vec<(&'static str, String)> {
        let mut pairs = Vec::new();
        let mut push = |name, value: Option<String>| pairs.extend(value.map(|value| (name, value)));
        push("ON_ERROR", self.on_error.map(|_| self.on_error_text()));
        push("FORCE", self.force.map(|v| v.to_string()));
        push("PURGE", self.purge.map(|v| v.to_string()));
        push("MAX_FILES", self.max_files.map(|v| v.to_string()));
        push("RETURN_FAILED_ONLY", self.return_failed_only.map(|v| v.to_string()));
        push("COLUMN_MATCH_MODE", self.column_match_mode.map(|v| v.to_string()));
        push("DISABLE_VARIANT_CHECK", self.disable_variant_check.map(|v| v.to_string()));
        push("LOSSLESS", self.lossless.map(|v| v.to_string()));
        push("SCHEMA_EVOLUTION", self.schema_evolution.map(|v| v.to_string()));
        push("HIVE_PARTITIONING", self.hive_partitioning.map(|v| v.to_string()));
        push("ON_CHANGE", self.on_change.map(|v| v.as_str().to_owned()));
        push("REJECTS", self.rejects.as_ref().map(crate::catalog_names::quoted));
        push("REJECTS_LIMIT", self.rejects_limit.map(|v| v.to_string()));
        push("MATCH_BY_COLUMN_NAME", self.match_by_column_name.map(|v| v.to_string()));
        push("MANIFEST", self.manifest.map(|v| v.to_string()));
        push("SETTLE_TIME", self.settle_time_ms.map(duration_text));
        push("MARKER_FILE", self.marker_file.as_deref().map(crate::quote::literal));
        pairs.extend(self.rule_pairs());
        pairs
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnError {
    /// The first bad row fails the statement.
    #[default]
    Abort,
    /// `abort_N`, N ≥ 1: the N-th error fails the statement. Earlier bad rows are dropped.
    AbortAfter(u64),
    /// Bad rows are dropped and counted.
    Continue,
    /// A file with a bad row is skipped.
    SkipFile,
    /// `skip_file_N`, N ≥ 1: a file with N bad rows is skipped.
    SkipFileCount(u64),
    /// `skip_file_N%`, N from 0 to 100: a file is skipped if N% of its rows are bad.
    SkipFilePercent(u8),
}

impl fmt::Display for OnError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Abort => f.write_str("abort"),
            Self::AbortAfter(n) => write!(f, "abort_{n}"),
            Self::Continue => f.write_str("continue"),
            Self::SkipFile => f.write_str("skip_file"),
            Self::SkipFileCount(n) => write!(f, "skip_file_{n}"),
            Self::SkipFilePercent(n) => write!(f, "skip_file_{n}%"),
        }
    }
}

/// SCHEMA_EVOLUTION: how much of the NDJSON and JSON files is sampled to find new columns. `None` means AUTO.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct SchemaSample {
    /// SAMPLE_FILES.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<u32>,
    /// SAMPLE_RECORDS_PER_FILE.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records_per_file: Option<u64>,
    /// SAMPLE_TOTAL_RECORDS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_records: Option<u64>,
}

impl SchemaSample {
    /// The number of files. Defaults to 64.
    pub fn files(&self) -> u32 {
        self.files.unwrap_or(64)
    }

    /// The number of records per file. Defaults to 1,000.
    pub fn records_per_file(&self) -> u64 {
        self.records_per_file.unwrap_or(1_000)
    }

    /// The number of records across all files. Defaults to 10,000.
    pub fn total_records(&self) -> u64 {
        self.total_records.unwrap_or(10_000)
    }
}

impl fmt::Display for SchemaSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |n: Option<u64>| n.map_or("AUTO".to_owned(), |n| n.to_string());
        write!(
            f,
            "(SAMPLE_FILES = {}, SAMPLE_RECORDS_PER_FILE = {}, SAMPLE_TOTAL_RECORDS = {})",
            number(self.files.map(u64::from)),
            number(self.records_per_file),
            number(self.total_records)
        )
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ColumnMatchMode {
    #[default]
    CaseInsensitive,
    CaseSensitive,
}

impl fmt::Display for ColumnMatchMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CaseInsensitive => "case_insensitive",
            Self::CaseSensitive => "case_sensitive",
        })
    }
}

/// The units of durations in milliseconds, longest first.
pub(crate) const DURATION_UNITS: [(&str, u64); 5] =
    [("DAY", 86_400_000), ("HOUR", 3_600_000), ("MINUTE", 60_000), ("SECOND", 1_000), ("MILLISECOND", 1)];

/// Formats a duration as SQL, in the longest unit that divides it: `90 SECOND`.
pub fn duration_text(ms: u64) -> String {
    match DURATION_UNITS.iter().find(|(_, unit)| ms > 0 && ms.is_multiple_of(*unit)) {
        Some((name, unit)) => format!("{} {name}", ms / unit),
        None => "0 SECOND".to_owned(),
    }
}
