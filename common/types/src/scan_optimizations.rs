//! The session setting that turns off pruning, pushdown, dynamic filters, results from statistics and the copying of Parquet
//! columns.

pub const SETTING: &str = "enable_scan_optimizations";

/// The allowed values, which are case-insensitive.
pub const VALUES: [&str; 4] = ["1", "0", "true", "false"];

/// Whether a session with this value of the setting uses the optimizations. They are on by default.
pub fn are_enabled(value: Option<&String>) -> bool {
    !value.is_some_and(|value| value == "0" || value.eq_ignore_ascii_case("false"))
}
