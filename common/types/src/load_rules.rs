//! The options of a COPY from feature level 3 on, as its plan has them in its [`PlanOptions`](crate::plan_options::PlanOptions).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::diagnostic::Code;
pub use crate::diagnostic::warnings::{OnWarning, WarningAction};
use crate::drift;
use crate::file_identity::{FileEntry, FileVersion, OnChange};
use crate::schema::aliases::Aliases;
use crate::schema::field_options::NullMarkers;

/// The value of ON_ERROR.
pub const SKIP_DELIVERY: &str = "skip_delivery";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadRules {
    pub on_warning: OnWarning,
    /// The column that receives the fields that match no other column, as written.
    pub rescued_data_column: Option<String>,
    /// The column that is TRUE in the one row of a file without records, as written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty_file_column: Option<String>,
    /// Schema evolution also accepts a file that shares no column with the table.
    pub allows_unrelated_files: bool,
    /// ON_ERROR = SKIP_DELIVERY. The plan's error mode is SKIP_FILE.
    pub skips_deliveries: bool,
    /// IMPLICIT_DEFAULTS = FALSE.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_declared_defaults: bool,
    #[serde(skip_serializing_if = "Aliases::is_empty")]
    pub aliases: Aliases,
    #[serde(skip_serializing_if = "NullMarkers::is_empty")]
    pub null_markers: NullMarkers,
    /// The PROVISIONAL columns, in lower case.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub provisional: BTreeSet<String>,
    /// SINGLE_FILE_SNAPSHOTS, if it is stated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub single_file_snapshots: Option<bool>,
    /// ALTER PIPE … RELOAD: the job loads the files that the statement has selected, instead of those of a listing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reload: bool,
    /// In a reload: the field ids of the columns that order changes and whose DEFAULT reads the clock. No row may take it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused_defaults: Vec<i32>,
    /// The table's earlier files had no spaces beside their delimiters, so a file that has them loses them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removes_padding: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub correction: Option<Correction>,
    /// The load is lossless although nothing states LOSSLESS, and `0630` is then a number. The plan's own flag is for the stated
    /// option.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lossless_by_default: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_column_list: bool,
    /// The table would evolve if its files were known to have a header. The first such file that needs a column tells it so.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_header: bool,
    /// A changed file that was modified before this time is skipped instead of held, as it was before the upgrade to 0.8.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skips_changes_before_ms: Option<i64>,
    /// The time zone of the table or of its pipe, if the load has another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usual_timezone: Option<String>,
    /// ALTER PIPE … ACCEPT FILES, by the paths of the files whose accepted versions the job loads.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub accepted: BTreeMap<String, drift::Acceptance>,
}

/// ALTER PIPE … REPLACE FILES: the job loads these files instead of those of a listing, and reverts others in the same commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Correction {
    pub files: Vec<FileEntry>,
    /// Names, as REVERT FILE takes them.
    pub replaced: Vec<String>,
}

impl LoadRules {
    /// What a load with this ON_CHANGE does about one changed file. `None` skips it with a warning.
    pub fn on_change_for(&self, on_change: Option<OnChange>, version: &FileVersion) -> Option<OnChange> {
        let is_skipped =
            self.skips_changes_before_ms.is_some_and(|upgrade_ms| version.last_modified_ms < upgrade_ms);
        if is_skipped { None } else { on_change }
    }

    /// Whether the second file of a snapshot is stopped. That takes SINGLE_FILE_SNAPSHOTS, or its code in ON_WARNING.
    pub fn holds_repeated_snapshots(&self) -> bool {
        let code = Code::REPEATED_SNAPSHOT;
        self.on_warning.applies_to(&code)
            && self.single_file_snapshots.unwrap_or(self.on_warning.codes.contains(&code))
    }
}
