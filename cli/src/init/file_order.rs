//! Which of a table's files are the newer ones, judged by their paths. Does no I/O.
//!
//! Paths are sorted, and relative to the table's directory.

use std::collections::HashSet;

use stevedore_detect::feed::{DatePattern, DatedPath};
use stevedore_types::location::split_directory;
use stevedore_types::quote::shell_word;
use stevedore_types::{Error, Result};

use super::choices::{Answer, Proposal};
use super::flags::{FileOrder, Kind};

/// How a keyed table follows a [`FileOrder`].
#[derive(Debug)]
pub(super) enum Sequence {
    /// A snapshot is one file. Never used instead of a date: a later file may share its date, or have none.
    Path,
    /// The column of `name=date` directories.
    Partition(String),
    /// A column that the pipe computes. Its SELECT makes loads slower, so this is the last choice.
    Computed(DatePattern),
}

#[derive(Debug)]
pub(super) struct OrderedFiles<'p> {
    pub(super) sequence: Sequence,
    /// The files of each date, or each file alone, from the oldest.
    pub(super) deliveries: Vec<Vec<&'p str>>,
}

impl FileOrder {
    pub(super) fn propose(paths: &[&str], kind: Kind) -> Result<Proposal> {
        let (order, reason) = match DatePattern::detect(paths).as_slice() {
            [] if kind == Kind::Snapshots => {
                (Self::Name, "each file may be a whole snapshot, ordered by name")
            }
            [] => (Self::Name, "without --sequence-by, the names may order the changes"),
            [pattern] => (Self::Date(pattern.clone()), "every path has a date, which may order the files"),
            [first, second, ..] => {
                return Err(Error::invalid(format!(
                    "the date in '{}' has several readings",
                    paths.first().unwrap_or(&"")
                ))
                .hint(format!(
                    "add --file-order {} or --file-order {}",
                    shell_word(&first.text),
                    shell_word(&second.text)
                )));
            }
        };
        let evidence = format!("{reason} ({})", order.apply(paths, kind)?.describe());
        Ok(Proposal { evidence, answer: Answer::FileOrder(order) })
    }

    /// Fails if the present files contradict the order.
    pub(super) fn apply<'p>(&self, paths: &[&'p str], kind: Kind) -> Result<OrderedFiles<'p>> {
        let Self::Date(pattern) = self else {
            check_names(paths, kind)?;
            return Ok(OrderedFiles {
                sequence: Sequence::Path,
                deliveries: paths.iter().map(|path| vec![*path]).collect(),
            });
        };
        let mut dated = Vec::new();
        for path in paths {
            dated.push(pattern.split(path).ok_or_else(|| {
                Error::invalid(format!("'{path}' has no date of the form {}", pattern.text))
                    .hint("correct --file-order, or select only the dated files")
            })?);
        }
        dated.sort_by_key(|file| file.time);
        let deliveries = dated.chunk_by(|a, b| a.time == b.time);
        Ok(OrderedFiles {
            sequence: choose_sequence(pattern, &dated),
            deliveries: deliveries.map(|files| files.iter().map(|file| file.path).collect()).collect(),
        })
    }
}

impl OrderedFiles<'_> {
    /// Whether a date has one file. Where it has more, their names differ in more than numbers, as if it was sent again.
    pub(super) fn has_single_files(&self) -> bool {
        let are_resent = |files: &Vec<&str>| {
            let shapes: HashSet<String> = files.iter().map(|path| without_digits(path)).collect();
            shapes.len() == files.len() && (files.len() == 1 || !files.iter().any(|path| is_part(path)))
        };
        self.deliveries.iter().any(|files| files.len() == 1) && self.deliveries.iter().all(are_resent)
    }

    pub(super) fn describe(&self) -> String {
        match self.deliveries.concat().as_slice() {
            [oldest, .., newest] => format!("'{oldest}' is the oldest, and '{newest}' the newest"),
            only => format!("the only file is '{}'", only.concat()),
        }
    }
}

fn choose_sequence(pattern: &DatePattern, files: &[DatedPath<'_>]) -> Sequence {
    // Other forms can make the column VARCHAR, in which `day=latest` would beat every date.
    if matches!(pattern.text.as_str(), "YYYY-MM-DD" | "YYYYMMDD")
        && let Some(column) = files.first().and_then(partition_column)
        && files.iter().all(|file| partition_column(file) == Some(column))
    {
        return Sequence::Partition(column.to_owned());
    }
    Sequence::Computed(pattern.clone())
}

fn partition_column<'p>(file: &DatedPath<'p>) -> Option<&'p str> {
    split_directory(file.before).1.strip_suffix('=').filter(|_| file.after.starts_with('/'))
}

fn check_names(paths: &[&str], kind: Kind) -> Result<()> {
    let patterns = DatePattern::detect(paths);
    let hint = match patterns.first() {
        Some(pattern) => {
            format!("state the form of the dates, as in --file-order {}", shell_word(&pattern.text))
        }
        None => "put a date in the paths, or order the rows by a column with --sequence-by".to_owned(),
    };
    if !patterns.is_empty() && !patterns.iter().any(DatePattern::sorts_as_text) {
        return Err(Error::invalid(
            "the dates in the names do not begin with the year, so they do not sort by time",
        )
        .hint(hint));
    }
    if let Some([first, second]) = paths.windows(2).find(|pair| has_longer_number(pair[0], pair[1])) {
        return Err(Error::invalid(format!(
            "'{first}' sorts before '{second}', so the names do not sort by time"
        ))
        .hint(hint));
    }
    match paths.iter().find(|path| is_part(path)) {
        Some(path) if kind == Kind::Snapshots => Err(Error::invalid(format!(
            "'{path}' seems to be part of a snapshot, but would replace all other files"
        ))
        .hint(hint)),
        _ => Ok(()),
    }
}

/// Whether a file is named as Spark, Hive and DuckDB name the parts of their output.
pub(super) fn is_part(path: &str) -> bool {
    ["part-", "part_", "data_0."].iter().any(|start| split_directory(path).1.starts_with(start))
}

fn without_digits(path: &str) -> String {
    path.replace(|c: char| c.is_ascii_digit(), "")
}

/// Whether the paths differ only in a number, and the first has more digits.
fn has_longer_number(first: &str, second: &str) -> bool {
    let common = first.bytes().zip(second.bytes()).take_while(|(a, b)| a == b).count();
    let count_digits = |path: &str| path.bytes().skip(common).take_while(u8::is_ascii_digit).count();
    count_digits(first) > count_digits(second) && without_digits(first) == without_digits(second)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_paths_decide_the_sequence() {
        use Kind::{Changes, Snapshots};
        for (order, kind, paths, expected) in [
            ("YYYY-MM-DD", Snapshots, "a_2026-03-01.csv a_2026-03-02.csv", "Computed"),
            ("YYYY-MM-DD", Changes, "2026-03-01/part-0.csv", "Computed"),
            ("YYYY-MM", Snapshots, "month=2026-03/a.csv", "Computed"),
            ("YYYY-MM-DD", Snapshots, "day=2026-03-01/part-0.csv", "Partition(\"day\")"),
            ("MM-DD-YYYY", Changes, "03-01-2026.csv", "Computed"),
            ("YYYYMMDD", Changes, "20260301.csv latest.csv", "'latest.csv' has no date"),
            ("name", Changes, "e_09.csv e_10.csv", "Path"),
            ("name", Changes, "e_10.csv e_9.csv", "'e_10.csv' sorts before"),
            ("name", Changes, "12-30-2025.csv 12-31-2025.csv", "the dates in the names do not"),
            ("name", Snapshots, "part-0.csv part-1.csv", "'part-0.csv' seems to be part"),
        ] {
            let paths: Vec<&str> = paths.split(' ').collect();
            let found = match FileOrder::parse(order).unwrap().apply(&paths, kind) {
                Ok(files) => format!("{:?}", files.sequence),
                Err(error) => error.message().to_owned(),
            };
            assert!(found.starts_with(expected), "{paths:?}: {found}");
        }
    }

    #[test]
    fn a_file_that_was_sent_again_is_not_taken_for_a_part() {
        for (paths, expected) in [
            ("a_20260301.csv a_20260302.csv", true),
            ("a_20260301.csv a_20260302.csv a_20260302_v2.csv", true),
            ("a_20260301_1.csv a_20260302_1.csv a_20260302_2.csv", false),
            ("20260301/east.csv 20260301/west.csv", false),
            ("20260301/part-0-af.csv 20260302/part-0-be.csv 20260302/part-1-cd.csv", false),
        ] {
            let paths: Vec<&str> = paths.split(' ').collect();
            let files = FileOrder::parse("YYYYMMDD").unwrap().apply(&paths, Kind::Snapshots).unwrap();
            assert_eq!(files.has_single_files(), expected, "{paths:?}");
        }
    }

    #[test]
    fn only_an_unambiguous_order_is_proposed() {
        let proposal = FileOrder::propose(&["01-01-2026", "12-31-2025"], Kind::Snapshots).unwrap();
        assert_eq!(proposal.flag("t"), "--file-order MM-DD-YYYY");
        assert!(proposal.evidence.contains("'01-01-2026' the newest"), "{proposal:?}");
        assert!(FileOrder::propose(&["01-02-2026"], Kind::Snapshots).is_err());
    }
}
