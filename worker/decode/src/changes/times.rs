//! Formats the times of day that producers send as numbers.

use std::fmt::Write as _;

/// MySQL's times can be negative, and exceed a day.
pub(crate) fn write_time(units: i64, units_per_second: i64, out: &mut String) {
    let sign = if units < 0 { "-" } else { "" };
    let seconds = (units / units_per_second).abs();
    let fraction = (units % units_per_second).abs();
    let _ = write!(out, "{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    if fraction > 0 {
        let _ = write!(out, ".{fraction:0width$}", width = units_per_second.ilog10() as usize);
        out.truncate(out.trim_end_matches('0').len());
    }
}
