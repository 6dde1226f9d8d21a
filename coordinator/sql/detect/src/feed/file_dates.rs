//! Dates in the paths of files, read in the same way here and in a pipe's SELECT.

use std::ops::Range;
use std::sync::LazyLock;

use chrono::{NaiveDate, NaiveDateTime};
use regex::Regex;
use stevedore_types::quote::literal;
use stevedore_types::sql_type::SqlType;

use crate::plan::escaped;

/// Each element with its strftime directive and its digits, from the most significant one.
const ELEMENTS: [(&str, &str, usize); 6] = [
    ("YYYY", "%Y", 4),
    ("MM", "%m", 2),
    ("DD", "%d", 2),
    ("HH24", "%H", 2),
    ("MI", "%M", 2),
    ("SS", "%S", 2),
];
const DATE_ELEMENTS: usize = 3;
/// Other numbers are not taken for years.
const YEARS: Range<u32> = 1970..2100;
/// Of daily deliveries, enough to include a weekend.
const RECENT_GAPS: usize = 30;
const MAX_IDLE_HOURS: u64 = 366 * 24;

/// A pattern such as `YYYY-MM-DD`.
#[derive(Debug, Clone)]
pub struct DatePattern {
    pub text: String,
    strftime: String,
    /// Its only group is the date.
    regex: Regex,
    /// For each element in the pattern, its index in [`ELEMENTS`] and its bytes in the date.
    fields: Vec<(usize, Range<usize>)>,
}

/// A path, split at its date.
#[derive(Debug)]
pub struct DatedPath<'p> {
    pub path: &'p str,
    pub before: &'p str,
    pub after: &'p str,
    pub time: NaiveDateTime,
}

impl DatePattern {
    /// `None` unless it has a year and a month, and skips or repeats no element.
    pub fn parse(text: &str) -> Option<Self> {
        let mut strftime = String::new();
        let mut expression = String::new();
        let mut fields = Vec::new();
        let mut offset = 0;
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            if let Some(index) = ELEMENTS.iter().position(|(name, ..)| rest.starts_with(name)) {
                let (name, directive, digits) = ELEMENTS[index];
                strftime += directive;
                expression += &format!("[0-9]{{{digits}}}");
                fields.push((index, offset..offset + digits));
                offset += digits;
                rest = &rest[name.len()..];
            } else {
                let (character, after) = rest.split_at(next.len_utf8());
                strftime += &character.replace('%', "%%");
                expression += &escaped(character).replace(r"\-", "-");
                offset += character.len();
                rest = after;
            }
        }
        let mut indexes: Vec<usize> = fields.iter().map(|(index, _)| *index).collect();
        indexes.sort_unstable();
        if indexes.len() < 2 || !indexes.into_iter().eq(0..fields.len()) {
            return None;
        }
        let regex = Regex::new(&format!("(?:^|[^0-9])({expression})")).ok()?;
        Some(Self { text: text.to_owned(), strftime, regex, fields })
    }

    /// The usual patterns that fit every path and have the most elements. Several mean that the dates are ambiguous.
    pub fn detect(paths: &[&str]) -> Vec<Self> {
        static USUAL: LazyLock<Vec<DatePattern>> = LazyLock::new(usual_patterns);
        let fits = |pattern: &&Self| {
            let is_whole = |dated: DatedPath<'_>| !dated.after.starts_with(|c: char| c.is_ascii_digit());
            paths.iter().all(|path| pattern.split(path).is_some_and(is_whole))
        };
        let fitting: Vec<&Self> = USUAL.iter().filter(fits).collect();
        let most = fitting.iter().map(|pattern| pattern.fields.len()).max();
        fitting.into_iter().filter(|pattern| Some(pattern.fields.len()) == most).cloned().collect()
    }

    /// `None` if the first match is missing, or is not a valid date.
    pub fn split<'p>(&self, path: &'p str) -> Option<DatedPath<'p>> {
        let found = self.regex.captures(path)?.get(1)?;
        let mut values: [u32; 6] = [0, 1, 1, 0, 0, 0];
        for (index, range) in &self.fields {
            values[*index] = found.as_str().get(range.clone())?.parse().ok()?;
        }
        let [year, month, day, hour, minute, second] = values;
        let time = NaiveDate::from_ymd_opt(year as i32, month, day)?.and_hms_opt(hour, minute, second)?;
        YEARS.contains(&year).then(|| DatedPath {
            path,
            before: &path[..found.start()],
            after: &path[found.end()..],
            time,
        })
    }

    pub fn sorts_as_text(&self) -> bool {
        self.fields.is_sorted_by_key(|(index, _)| *index)
    }

    pub fn sql_type(&self) -> SqlType {
        if self.fields.len() > DATE_ELEMENTS { SqlType::Timestamp } else { SqlType::Date }
    }

    /// The expression for a file in `directory` of a stage. Digits in the directory itself do not count.
    pub fn in_sql(&self, directory: &str) -> String {
        let mut path = "metadata$filename".to_owned();
        if directory.contains(|c: char| c.is_ascii_digit()) {
            path = format!("substr({path}, {})", directory.chars().count() + 1);
        }
        let function = self.sql_type().to_string().to_lowercase();
        format!(
            "to_{function}(regexp_extract({path}, {}, 1), {})",
            literal(self.regex.as_str()),
            literal(&self.strftime)
        )
    }
}

/// The hours after which a file is overdue: 1.5 times the longest recent gap between the dates in the paths.
pub(super) fn idle_hours(stated: Option<&DatePattern>, paths: &[&str]) -> Option<u64> {
    let pattern = match stated {
        Some(pattern) => pattern.clone(),
        None => match DatePattern::detect(paths).as_slice() {
            [only] => only.clone(),
            _ => return None,
        },
    };
    let mut times: Vec<_> = paths.iter().filter_map(|path| Some(pattern.split(path)?.time)).collect();
    times.sort_unstable();
    times.dedup();
    let longest = times.windows(2).rev().take(RECENT_GAPS).map(|pair| pair[1] - pair[0]).max()?;
    let seconds = longest.num_seconds().unsigned_abs() * 3 / 2;
    Some(seconds.div_ceil(3_600).min(MAX_IDLE_HOURS))
}

fn usual_patterns() -> Vec<DatePattern> {
    let mut texts = ["YYYY-MM", "YYYY/MM/DD/HH24", "year=YYYY/month=MM/day=DD"].map(str::to_owned).to_vec();
    for separator in ["-", "_", ".", "/", ""] {
        for elements in [["YYYY", "MM", "DD"], ["DD", "MM", "YYYY"], ["MM", "DD", "YYYY"]] {
            texts.push(elements.join(separator));
        }
    }
    // After a separator, four digits are as likely to number the parts of a delivery as to be a time.
    texts.extend(
        ["YYYYMMDDHH24MI", "YYYYMMDDHH24MISS", "YYYYMMDD_HH24MISS", "YYYYMMDD-HH24MISS", "YYYYMMDDTHH24MISS"]
            .map(str::to_owned),
    );
    for time in ["THH24:MI:SS", "THH24-MI-SS", "THH24MISS", "_HH24-MI-SS", "-HH24-MI-SS", "_HH24MISS"] {
        texts.push(format!("YYYY-MM-DD{time}"));
    }
    texts.iter().filter_map(|text| DatePattern::parse(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reading_of_the_dates_is_found() {
        for (paths, expected) in [
            ("a_2026-03-01.csv a_2026-03-02.csv", "YYYY-MM-DD"),
            ("12-31-2025.csv 01-01-2026.csv", "MM-DD-YYYY"),
            ("01.02.2026.csv", "DD.MM.YYYY MM.DD.YYYY"),
            ("20260301_061500.csv", "YYYYMMDD_HH24MISS"),
            ("20260301_0001.csv", "YYYYMMDD"),
            ("year=2026/month=03/day=01/a.csv", "year=YYYY/month=MM/day=DD"),
            ("2026-03-01.csv latest.csv", ""),
            ("00010101.csv", ""),
            ("20260230.csv", ""),
        ] {
            let found = DatePattern::detect(&paths.split(' ').collect::<Vec<_>>());
            assert_eq!(
                found.into_iter().map(|pattern| pattern.text).collect::<Vec<_>>().join(" "),
                expected,
                "{paths}"
            );
        }
    }

    #[test]
    fn the_longest_gap_between_dates_decides_when_a_file_is_overdue() {
        for (paths, expected) in [
            ("2026-03-01/a 2026-03-01/b 2026-03-02/a", Some(36)),
            ("2026-03-05 2026-03-06 2026-03-09", Some(108)),
            ("20260301_061500 20260301_061600", Some(1)),
            ("2026-03-01/a 2026-03-01/b", None),
            ("01-02-2026 01-03-2026", None),
            ("a b", None),
        ] {
            assert_eq!(idle_hours(None, &paths.split(' ').collect::<Vec<_>>()), expected, "{paths}");
        }
    }

    #[test]
    fn a_pattern_skips_and_repeats_no_element() {
        for text in ["", "YYYY", "MM-DD", "YYYY-DD", "YYYY-MM-MM", "yyyy-mm-dd"] {
            assert!(DatePattern::parse(text).is_none(), "{text}");
        }
    }
}
