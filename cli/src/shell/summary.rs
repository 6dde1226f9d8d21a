//! The footer below a statement's rows.

use std::time::Duration;

use indicatif::HumanCount;
use stevedore_types::wording::counted;

use super::output::screen::Seen;

/// Maximum number of column names listed. The rest are only counted.
const NAMES: usize = 5;

/// The last line of a table, or the only output of a statement without rows.
pub(crate) fn footer(rows: Option<u64>, elapsed: Duration, timing: bool) -> String {
    let time = duration(elapsed);
    match (rows, timing) {
        (None, true) => format!("ok ({time})"),
        (None, false) => "ok".to_owned(),
        (Some(1), true) => format!("(1 row, {time})"),
        (Some(1), false) => "(1 row)".to_owned(),
        (Some(rows), true) => format!("({rows} rows, {time})"),
        (Some(rows), false) => format!("({rows} rows)"),
    }
}

/// Formats a duration for display.
pub(crate) fn duration(elapsed: Duration) -> String {
    if elapsed < Duration::from_secs(10) {
        format!("{} ms", elapsed.as_millis())
    } else {
        format!("{:.1} s", elapsed.as_secs_f64())
    }
}

/// The last line of a result that the shell may have shown only in part.
pub(super) fn summary(seen: &Seen, elapsed: Duration, timing: bool) -> String {
    if seen.rows == seen.shown && !seen.more {
        return footer(Some(seen.rows), elapsed, timing);
    }
    let count = HumanCount(seen.rows);
    let count = if seen.more { format!("more than {count}") } else { count.to_string() };
    let time = if timing { format!(", {}", duration(elapsed)) } else { String::new() };
    format!("({} of {count} rows shown{time}; use \\rows all to show all)", seen.shown)
}

/// Lists the columns that were hidden or truncated to fit the terminal, if any.
pub(super) fn lost(seen: &Seen) -> Option<String> {
    let parts = [("not shown", &seen.left_out), ("truncated", &seen.cut)];
    let parts: Vec<String> = parts
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(what, names)| format!("{what}: {}", listed(names)))
        .collect();
    (!parts.is_empty()).then(|| format!("({}; use \\x to show everything)", parts.join("; ")))
}

fn listed(names: &[String]) -> String {
    let told = names.iter().take(NAMES).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMES) {
        0 => told,
        others => format!("{told} and {}", counted(others as u64, "more column")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_footer_counts_and_times() {
        assert_eq!(footer(None, Duration::from_millis(3), true), "ok (3 ms)");
        assert_eq!(footer(Some(1), Duration::from_millis(12), true), "(1 row, 12 ms)");
        assert_eq!(footer(Some(20), Duration::from_millis(12_340), true), "(20 rows, 12.3 s)");
        assert_eq!(footer(Some(0), Duration::ZERO, false), "(0 rows)");
    }

    #[test]
    fn what_is_not_shown_is_told() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let mut seen = Seen { rows: 12_345, shown: 40, ..Seen::default() };
        let told = |seen: &Seen| summary(seen, Duration::from_millis(12), true);
        assert_eq!(told(&seen), "(40 of 12,345 rows shown, 12 ms; use \\rows all to show all)");
        assert_eq!(lost(&seen), None);
        seen.more = true;
        assert!(told(&seen).contains("40 of more than 12,345 rows"));
        seen.cut = names(&["url"]);
        seen.left_out = names(&["a", "b", "c", "d", "e", "f", "g"]);
        let expected =
            "(not shown: a, b, c, d, e and 2 more columns; truncated: url; use \\x to show everything)";
        assert_eq!(lost(&seen).as_deref(), Some(expected));
    }
}
