//! Summarizes the files of a stage that no pipe selects, in bounded memory. Pure logic.
//!
//! Files whose paths differ only in numbers are one group, so that the daily files of a known table are reported once.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use stevedore_state::problems::StageSurvey;
use stevedore_types::checksum::Checksum;
use stevedore_types::clock::UnixMillis;
use stevedore_types::location::split_directory;

/// Further groups are neither told apart nor counted.
const MAX_GROUPS: usize = 100_000;
/// With more, a new group is recognized only by their number.
const MAX_KNOWN_GROUPS: usize = 1_000;
const MAX_EXAMPLES: usize = 5;
const MAX_EXAMPLE_CHARS: usize = 200;

#[derive(Default)]
pub(crate) struct Unselected {
    files: u64,
    /// The newest file, by the hashes of its masked directory and name.
    newest: HashMap<(u64, u64), (UnixMillis, String)>,
    /// The hashes of the masked directories in which pipes select files.
    used_directories: HashSet<u64>,
}

impl Unselected {
    pub(crate) fn add_selected(&mut self, name: &str) {
        if self.used_directories.len() < MAX_GROUPS {
            self.used_directories.insert(masked_hash(split_directory(name).0));
        }
    }

    pub(crate) fn add(&mut self, name: &str, modified_ms: UnixMillis) {
        self.files += 1;
        let (directory, base) = split_directory(name);
        let key = (masked_hash(directory), masked_hash(base));
        let is_newest =
            self.newest.get(&key).map_or(self.newest.len() < MAX_GROUPS, |(ms, _)| *ms < modified_ms);
        if is_newest {
            self.newest.insert(key, (modified_ms, name.chars().take(MAX_EXAMPLE_CHARS).collect()));
        }
    }

    /// A directory without selected files is one group, whatever its files are called.
    pub(crate) fn into_survey(self) -> StageSurvey {
        let root = masked_hash("");
        let mut groups: HashMap<u64, (UnixMillis, String)> = HashMap::new();
        for ((directory, name), file) in self.newest {
            let is_shared = directory == root || self.used_directories.contains(&directory);
            let group = groups
                .entry(if is_shared { directory.rotate_left(1) ^ name } else { directory })
                .or_default();
            if *group < file {
                *group = file;
            }
        }
        let mut known_groups: Vec<u64> = groups.keys().copied().collect();
        known_groups.sort_unstable();
        known_groups.truncate(MAX_KNOWN_GROUPS);
        let mut newest: Vec<(UnixMillis, String)> = groups.into_values().collect();
        newest.sort_by(|a, b| (Reverse(a.0), &a.1).cmp(&(Reverse(b.0), &b.1)));
        StageSurvey {
            files: self.files,
            groups: newest.len() as u64,
            examples: newest.into_iter().take(MAX_EXAMPLES).map(|(_, name)| name).collect(),
            known_groups,
            ..StageSurvey::default()
        }
    }
}

/// Whether a survey has an error or a group that the earlier one lacked.
pub(crate) fn has_news(earlier: &StageSurvey, survey: &StageSurvey) -> bool {
    let is_complete = earlier.groups <= MAX_KNOWN_GROUPS as u64;
    let is_unknown = |group: &u64| earlier.known_groups.binary_search(group).is_err();
    survey.error.is_some() && earlier.error.is_none()
        || survey.groups > earlier.groups
        || is_complete && survey.known_groups.iter().any(is_unknown)
}

/// Ignores the numbers, dates and ids in a path, and the values of its `name=value` directories.
fn masked_hash(path: &str) -> u64 {
    let mut masked = String::new();
    for segment in path.split_inclusive('/') {
        let name =
            segment.split_once('=').filter(|_| segment.ends_with('/')).map_or(segment, |(name, _)| name);
        for word in name.split_inclusive(|c: char| !c.is_alphanumeric()) {
            let text = word.trim_end_matches(|c: char| !c.is_alphanumeric());
            let digits = text.bytes().filter(u8::is_ascii_digit).count();
            // One digit among letters is part of a name, as in `address2`.
            let is_number = digits > 0 && (digits == text.len() || digits > 1);
            let is_id = digits > 0 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
            if is_id {
                masked.push('#');
            } else if is_number {
                masked.extend(text.chars().filter(|c| !c.is_ascii_digit()));
            } else {
                masked.push_str(text);
            }
            masked.push_str(&word[text.len()..]);
        }
    }
    Checksum::of(masked.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(selected: &str, others: &str) -> StageSurvey {
        let mut unselected = Unselected::default();
        selected.split_whitespace().for_each(|name| unselected.add_selected(name));
        others.split_whitespace().zip(1..).for_each(|(name, ms)| unselected.add(name, ms));
        unselected.into_survey()
    }

    #[test]
    fn only_another_kind_of_file_is_news() {
        for (selected, earlier, added, expected) in [
            ("", "", "refunds/1.csv", true),
            ("", "refunds/1.csv", "refunds/any-name.csv", false),
            ("", "refunds/day=mon/a.csv", "refunds/day=tue/a.csv", false),
            ("", "refunds/1.csv", "returns/1.csv", true),
            ("", "refunds_20260301.csv", "refunds_20260302.csv", false),
            ("", "orders.csv.bak", "orders.csv.gz", true),
            ("", "address1.csv", "address2.csv", true),
            ("2026-03-01/orders.csv", "2026-03-01/refunds.csv", "2026-03-02/refunds.csv", false),
            ("2026-03-01/orders.csv", "2026-03-01/refunds.csv", "2026-03-02/returns.csv", true),
        ] {
            let later = survey(selected, &format!("{earlier} {added}"));
            assert_eq!(has_news(&survey(selected, earlier), &later), expected, "{earlier} {added}");
            assert_eq!(later.examples[0], added);
        }
    }

    #[test]
    fn a_new_table_is_news_among_many_stray_directories() {
        let letters = |n: u32| n.to_string().bytes().map(|digit| char::from(digit + 55)).collect::<String>();
        let strays: String = (0..10_000).map(|n| format!("{}/x ", letters(n))).collect();
        let (earlier, later) = (survey("", &strays), survey("", &format!("{strays} refunds/1.csv")));
        assert!(has_news(&earlier, &later) && !has_news(&later, &earlier));
        assert_eq!((later.files, later.examples.len(), later.known_groups.len()), (10_001, 5, 1_000));
    }
}
