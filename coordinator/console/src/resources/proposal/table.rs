//! The default name of a proposed table.

use stevedore_detect::plan::extension;

const MAX_NAME_CHARS: usize = 48;

/// The last segment of the path that names a subject, so that the next file of a series gets the same table.
pub(super) fn default_name(stage: &str, path: &str) -> String {
    let stem = path.strip_suffix(extension(path)).unwrap_or(path);
    let subject = stem.rsplit('/').filter(|segment| !segment.contains('=')).find_map(subject);
    match subject.unwrap_or_else(|| words(stage).join("_")).chars().take(MAX_NAME_CHARS).collect::<String>() {
        name if name.is_empty() => "uploads".to_owned(),
        name if is_numbered(&name) => format!("t_{name}"),
        name => name,
    }
}

/// The words of a segment without its dates, counters and part numbers.
fn subject(segment: &str) -> Option<String> {
    let mut words = words(segment);
    let part = words.windows(2).position(|pair| pair[0] == "part" && is_numbered(&pair[1]));
    words.truncate(part.unwrap_or(words.len()));
    let first = words.iter().position(|word| !word.chars().all(|c| c.is_ascii_digit()))?;
    let last = words.iter().rposition(|word| !is_numbered(word))?;
    Some(words[first..=last].join("_"))
}

pub(super) fn words(text: &str) -> Vec<String> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

fn is_numbered(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit())
}
