//! Counts and lists in messages.

use std::fmt::Display;

/// `file` for a count of one, and otherwise `files`. Only for nouns whose plural adds an `s`.
pub fn plural(count: u64, noun: &str) -> String {
    if count == 1 { noun.to_owned() } else { format!("{noun}s") }
}

/// `1 file`, `2 files`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {}", plural(count, noun))
}

/// The end of a list that omits items: the separator and `and 3 more`. Empty if the list is complete.
pub fn and_more(separator: &str, omitted: u64) -> String {
    if omitted == 0 { String::new() } else { format!("{separator}and {omitted} more") }
}

/// `'a', 'b' and 3 more`, with at most `limit` names.
pub fn first_quoted(names: impl ExactSizeIterator<Item = impl Display>, limit: usize) -> String {
    let omitted = names.len().saturating_sub(limit);
    let quoted: Vec<String> = names.take(limit).map(|name| format!("'{name}'")).collect();
    quoted.join(", ") + &and_more(" ", omitted as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 2].map(|count| counted(count, "file")), ["0 files", "1 file", "2 files"]);
    }

    #[test]
    fn a_list_counts_the_names_that_it_omits() {
        let lists = [1, 2, 3].map(|limit| first_quoted(["a", "b"].iter(), limit));
        assert_eq!(lists, ["'a' and 1 more", "'a', 'b'", "'a', 'b'"]);
    }
}
