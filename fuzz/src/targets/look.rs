//! Format detection on any file: a result or an error, and options that the user set are kept.

use stevedore_decode::sniff::{Head, sniff};

const NAMES: [&str; 8] =
    ["a.csv", "a.tsv", "a.csv.gz", "a.json", "a.ndjson", "a.txt.zst", "a.parquet", "no extension"];

/// Checks one input.
pub fn check(input: &[u8]) {
    let [choice, bytes @ ..] = input else { return };
    let (name, is_whole) = (NAMES[usize::from(choice & 7)], choice & 8 == 0);
    let head = Head { name, bytes, is_whole };
    let Ok(found) = sniff(head, None) else { return };
    let again = sniff(head, Some(&found.format)).expect("what could be read still can");
    let (first, second) = (found.format.to_string(), again.format.to_string());
    assert!(second.starts_with(&first), "{first}\n{second}");
}
