//! Finds delimiters of several characters, such as `+|` and `~|~`, whose middle character alone also splits every record.

use stevedore_types::diagnostic::Note;
use stevedore_types::file_format::FileFormat;
use stevedore_types::remedy;

use super::guesses::guess;
use super::option_text;
use super::records::{Record, records};

/// The characters of such delimiters. Others, such as `%` and `-`, begin or end ordinary values.
pub(super) const SYMBOLS: &str = "|~^+&*#@!";
pub(super) const MAX_CHARS: usize = 5;
const TRIED_RECORDS: usize = 200;
/// One could be chance: a column of blood types before the delimiter.
const MIN_PER_RECORD: usize = 2;

/// Returns a longer delimiter than the detected one, if every record has the same characters beside it.
pub(super) fn detect(
    format: &FileFormat,
    text: &str,
    is_whole: bool,
    notes: &mut Vec<Note>,
) -> Option<String> {
    let short = format.field_delimiter.clone();
    if short.len() != 1 || !SYMBOLS.contains(&short) {
        return None;
    }
    let found = records(format, text, is_whole, TRIED_RECORDS).records;
    let first = found.first()?;
    let ending = common_ending(&found, &short);
    let fits = |long: &&str| {
        let count = first.text.matches(*long).count();
        let is_split = |record: &&Record<'_>| {
            let line = record.text.strip_suffix(ending).unwrap_or(record.text);
            line.matches(*long).count() == count && !line.replace(*long, "").contains(&short)
        };
        // A value may contain the short delimiter, which is why the writer has chosen a long one.
        let marks = count * (long.len() - 1) + usize::from(!ending.is_empty());
        marks >= MIN_PER_RECORD && 10 * found.iter().filter(is_split).count() >= 9 * found.len()
    };
    let mut candidates =
        candidates(first.text, &short).into_iter().filter(|long| !long.contains(format.quote));
    let long = candidates.find(fits)?;
    let option = option_text(format, "FIELD_DELIMITER");
    notes.push(guess(remedy!(
        "the delimiter is assumed to be '{}'; use `{}` if the rest belongs to the values",
        long,
        option
    )));
    Some(long.to_owned())
}

/// The parts of the symbols around the first `short` that contain it, from the longest.
fn candidates<'a>(line: &'a str, short: &str) -> Vec<&'a str> {
    let is_symbol = |c: char| SYMBOLS.contains(c);
    let Some(at) = line.find(short) else { return Vec::new() };
    let start = line[..at].trim_end_matches(is_symbol).len();
    let end = line.len() - line[at..].trim_start_matches(is_symbol).len();
    let mut parts = Vec::new();
    for length in (2..=MAX_CHARS).rev() {
        let starts = start.max((at + 1).saturating_sub(length))..=at;
        parts.extend(starts.filter(|from| from + length <= end).map(|from| &line[from..from + length]));
    }
    // Empty fields repeat the short delimiter.
    parts.retain(|part| !part.replace(short, "").is_empty());
    parts
}

/// The two symbols with which all records end, if `short` is one of them.
fn common_ending<'a>(found: &[Record<'a>], short: &str) -> &'a str {
    let line = found.first().map_or("", |first| first.text);
    let ending = line.get(line.len().saturating_sub(2)..).unwrap_or_default();
    let is_mark = ending.contains(short) && ending.chars().all(|c| SYMBOLS.contains(c));
    if is_mark && found.iter().all(|record| record.text.ends_with(ending)) { ending } else { "" }
}
