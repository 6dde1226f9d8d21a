//! The symbols of a text that could be its delimiter, quote or line ending.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::TRIED_RECORDS;
use crate::sniff::long_delimiters::MAX_CHARS;

const MAX_CANDIDATES: usize = 24;
/// These come in pairs.
const BRACKETS: &str = "()[]{}<>\"'“”„‘’«»";
/// What programs put before the line break, so that values can contain line breaks.
const ENDING_SYMBOLS: &str = "|~^&*#@!$;+";
const MAX_ENDING_BYTES: usize = 8;

/// The symbols that are in many lines, and the sequences of those from which long delimiters are made.
pub(super) fn frequent_symbols(text: &str) -> Vec<String> {
    let is_symbol =
        |c: char| !c.is_alphanumeric() && (c == '\t' || !c.is_whitespace()) && !BRACKETS.contains(c);
    // The number of lines with each candidate, and the last of them.
    let mut found: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    let mut lines = 0;
    for line in text.split(['\n', '\r']).filter(|line| !line.is_empty()) {
        lines += 1;
        for (start, symbol) in line.match_indices(is_symbol) {
            let run = line[start..]
                .bytes()
                .take(MAX_CHARS)
                .take_while(|byte| ENDING_SYMBOLS.as_bytes().contains(byte) && *byte != b';');
            let sequences = (2..=run.count()).map(|length| &line[start..start + length]);
            let colons = line[start..].starts_with("::").then_some("::");
            for candidate in std::iter::once(symbol).chain(sequences).chain(colons) {
                let (count, last) = found.entry(candidate).or_default();
                *count += usize::from(*last != lines);
                *last = lines;
            }
        }
    }
    let mut frequent =
        Vec::from_iter(found.into_iter().filter(|(_, (count, _))| *count > 1 && 3 * count >= lines));
    frequent.sort_by_key(|(_, (count, _))| Reverse(*count));
    frequent.into_iter().take(MAX_CANDIDATES).map(|(candidate, _)| candidate.to_owned()).collect()
}

/// Whether `quote` could both open and close some fields.
pub(super) fn surrounds_fields(text: &str, delimiter: &str, quote: char) -> bool {
    !delimiter.is_empty()
        && !delimiter.contains(quote)
        && text.contains(&format!("{delimiter}{quote}"))
        && text.contains(&format!("{quote}{delimiter}"))
}

/// Whether the lines without this ending have as many of its only symbol as those with it, whose last fields are then empty.
pub(super) fn is_run_of_delimiters(ending: &str, text: &str) -> bool {
    let symbol = &ending[..1];
    let count = |line: &&str| line.matches(symbol).count();
    let (ended, others): (Vec<&str>, Vec<&str>) =
        text.lines().take(TRIED_RECORDS).partition(|line| line.ends_with(ending));
    let alike = others.iter().filter(|line| Some(count(line)) == ended.first().map(count)).count();
    ending.trim_start_matches(symbol).is_empty() && 2 * alike > others.len()
}

/// The commonest end of two or more symbols, and the number of its lines, if there are several.
pub(super) fn common_ending(text: &str) -> Option<(&str, usize)> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for line in text.lines() {
        let symbols = &line[line.trim_end_matches(|c| ENDING_SYMBOLS.contains(c)).len()..];
        for start in symbols.len().saturating_sub(MAX_ENDING_BYTES)..symbols.len().saturating_sub(1) {
            *counts.entry(&symbols[start..]).or_default() += 1;
        }
    }
    counts.into_iter().filter(|(_, count)| *count > 1).max_by_key(|(ending, count)| (*count, ending.len()))
}
