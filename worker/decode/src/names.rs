//! Finds file columns by name, and names those that have no name, or no meaningful one.

use std::collections::{HashMap, HashSet};

/// The positions of a file's columns by name.
#[derive(Debug, Default)]
pub struct NameIndex<'a> {
    exact: HashMap<&'a str, Vec<usize>>,
    folded: HashMap<String, Vec<usize>>,
}

impl<'a> NameIndex<'a> {
    pub fn new(names: impl Iterator<Item = &'a str>) -> Self {
        let mut index = Self::default();
        for (place, name) in names.enumerate() {
            index.exact.entry(name).or_default().push(place);
            index.folded.entry(name.to_lowercase()).or_default().push(place);
        }
        index
    }

    /// Adds an exact name for a position, unless the name is taken.
    pub(crate) fn add_spelling(&mut self, name: &'a str, place: usize) {
        self.exact.entry(name).or_insert_with(|| vec![place]);
    }

    /// Exact matches take precedence over those in another case.
    pub fn find(&self, name: &str, case_sensitive: bool) -> &[usize] {
        match self.exact.get(name) {
            Some(places) => places,
            None if case_sensitive => &[],
            None => self.in_any_case(name),
        }
    }

    pub fn in_any_case(&self, name: &str) -> &[usize] {
        self.folded.get(&name.to_lowercase()).map_or(&[], Vec::as_slice)
    }
}

/// Gives each unnamed column a unique name, such as `c1` for the first column, as in CSV without a header.
pub(crate) fn name_unnamed<'a>(names: impl Iterator<Item = &'a mut String>) {
    let (unnamed, named): (Vec<_>, Vec<_>) = names.enumerate().partition(|(_, name)| name.is_empty());
    if unnamed.is_empty() {
        return;
    }
    let taken: HashSet<String> = named.iter().map(|(_, name)| name.to_ascii_lowercase()).collect();
    for (place, name) in unnamed {
        let plain = format!("c{}", place + 1);
        let numbered = (2..).map(|n| format!("{plain}_{n}"));
        let free = std::iter::once(plain.clone()).chain(numbered).find(|name| !taken.contains(name));
        *name = free.unwrap_or(plain);
    }
}

/// Whether an ORC file has the placeholder names that old Hive versions wrote instead of the table's: `_col0`, `_col1`, ….
pub(crate) fn are_of_old_hive<'a>(names: impl IntoIterator<Item = &'a str>) -> bool {
    let mut names = names.into_iter().enumerate().peekable();
    names.peek().is_some()
        && names.all(|(place, name)| name.strip_prefix("_col").is_some_and(|n| n == place.to_string()))
}

/// Candidate names for an unnamed JSON field. They are fixed because JSON fields have no position.
pub(crate) const UNNAMED_FIELD: [&str; 2] = ["c1", "c1_2"];

/// Like [`name_unnamed`], for the fields of JSON records.
pub fn name_unnamed_field<'a>(names: impl Iterator<Item = &'a mut String>) {
    let mut names: Vec<&mut String> = names.collect();
    let Some(place) = names.iter().position(|name| name.is_empty()) else { return };
    let taken = |name: &str| names.iter().any(|other| other.eq_ignore_ascii_case(name));
    if let Some(free) = UNNAMED_FIELD.into_iter().find(|name| !taken(name)) {
        *names[place] = free.to_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_without_a_name_get_one_that_is_free() {
        let named = |names: &[&str]| {
            let mut names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            name_unnamed(names.iter_mut());
            names.join(" ")
        };
        assert_eq!(named(&["", "a", ""]), "c1 a c3");
        assert_eq!(named(&["", "C1", "c1_2"]), "c1_3 C1 c1_2");
        assert_eq!(named(&["a", " "]), "a  ");
    }

    #[test]
    fn the_field_without_a_name_is_found_by_the_one_it_was_given() {
        let mut names = ["a".to_owned(), String::new()];
        name_unnamed_field(names.iter_mut());
        assert_eq!(names, ["a", "c1"]);
        let mut names = ["c1".to_owned(), String::new()];
        name_unnamed_field(names.iter_mut());
        assert_eq!(names, ["c1", "c1_2"]);
    }

    #[test]
    fn names_of_old_hive_are_numbered_from_zero() {
        assert!(are_of_old_hive(["_col0", "_col1"]));
        for others in [&[][..], &["_col1"], &["_col0", "name"], &["_col0", "_col2"], &["_col00"]] {
            assert!(!are_of_old_hive(others.iter().copied()), "{others:?}");
        }
    }
}
