//! The values of copy options that have types of their own.

use std::fmt;

use serde::{Deserialize, Serialize};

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

/// SCHEMA_EVOLUTION, which is accepted as in Databend and has no effect. `None` means AUTO.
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ColumnMatchMode {
    #[default]
    CaseInsensitive,
    CaseSensitive,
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
