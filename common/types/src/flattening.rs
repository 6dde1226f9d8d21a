//! FLATTEN_OBJECTS: the names of nested fields, and what the columns of a table say about them.
//!
//! A field's name is its path, joined by [`SEPARATOR`]. A table records nothing else: a column with an object's name takes it whole,
//! and columns below that name mean that it is flattened.

use std::collections::{BTreeMap, HashSet};

use crate::file_format::FormatKind;
use crate::schema::Column;
use crate::schema::aliases::Aliases;
use crate::sql_type::SqlType;

pub const OPTION: &str = "FLATTEN_OBJECTS";
pub const SEPARATOR: &str = "__";
/// The key of an XML element's text beside its attributes. Its field has the name of the element itself.
pub const XML_TEXT_KEY: &str = "_text";
/// Inference keeps an object whole if this many others are around it.
pub const MAX_DEPTH: usize = 16;

/// The keys that a name seems to consist of. Further underscores belong to the later key, as in `user____typename`.
pub(crate) fn keys_of(name: &str) -> Vec<&str> {
    let mut keys = Vec::new();
    let mut rest = name;
    loop {
        let underscores = rest.len() - rest.trim_start_matches('_').len();
        let Some(offset) = rest[underscores..].find(SEPARATOR) else { break };
        keys.push(&rest[..underscores + offset]);
        rest = &rest[underscores + offset + SEPARATOR.len()..];
    }
    keys.push(rest);
    keys
}

/// The name of the object that has this field, unless that is the record, and the field's own key.
pub fn split_name(name: &str) -> (Option<&str>, &str) {
    let key = keys_of(name).pop().unwrap_or(name);
    (name[..name.len() - key.len()].strip_suffix(SEPARATOR), key)
}

/// The name of every object that could contain this field, from the outermost. Keys may have underscores of their own.
pub fn enclosing_objects(name: &str) -> impl Iterator<Item = &str> {
    let starts = name.match_indices('_').map(|(start, _)| start);
    starts.filter(|start| name[*start..].starts_with(SEPARATOR)).map(|start| &name[..start])
}

/// Ignores case.
pub fn is_within(name: &str, object: &str) -> bool {
    let object = object.to_lowercase();
    enclosing_objects(&name.to_lowercase()).any(|enclosing| enclosing == object)
}

/// If two names differ in exactly one key, as after a rename, returns both up to the end of that key.
pub fn renamed_paths<'a>(old: &'a str, new: &'a str) -> Option<(&'a str, &'a str)> {
    let old_keys = keys_of(old);
    let new_keys = keys_of(new);
    let mut differing = (0..old_keys.len())
        .filter(|index| new_keys.get(*index).is_none_or(|key| !key.eq_ignore_ascii_case(old_keys[*index])));
    let index = differing.next()?;
    if old_keys.len() != new_keys.len() || differing.next().is_some() {
        return None;
    }
    Some((&old[..joined_length(&old_keys[..=index])], &new[..joined_length(&new_keys[..=index])]))
}

fn joined_length(keys: &[&str]) -> usize {
    keys.iter().map(|key| key.len() + SEPARATOR.len()).sum::<usize>() - SEPARATOR.len()
}

/// The names under which a table takes fields. Its methods ignore case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FlatColumns {
    /// The column of each name and alias.
    columns: BTreeMap<String, String>,
    whole: HashSet<String>,
    flattened: HashSet<String>,
}

impl FlatColumns {
    pub fn of_table<'a>(
        columns: impl IntoIterator<Item = &'a Column>,
        aliases: &Aliases,
        kind: FormatKind,
    ) -> Self {
        let mut flat = Self::default();
        for column in columns {
            flat.add(&column.name, &column.ty, aliases, kind);
        }
        flat
    }

    /// A scalar column takes only the text of an XML element, so its attributes and children are fields of their own.
    pub fn add(&mut self, column: &str, ty: &SqlType, aliases: &Aliases, kind: FormatKind) {
        let takes_text = kind == FormatKind::Xml && *ty != SqlType::Variant && !ty.to_arrow().is_nested();
        for name in aliases.names_of(column).map(str::to_lowercase) {
            self.add_objects_around(&name);
            if takes_text {
                self.flattened.insert(name.clone());
            } else {
                self.whole.insert(name.clone());
            }
            self.columns.insert(name, column.to_owned());
        }
    }

    /// For a field that is read without being a column.
    pub fn add_objects_around(&mut self, name: &str) {
        self.flattened.extend(enclosing_objects(&name.to_lowercase()).map(str::to_owned));
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.columns.contains_key(&name.to_lowercase())
    }

    pub fn takes_whole(&self, object: &str) -> bool {
        self.whole.contains(&object.to_lowercase())
    }

    /// It may also be taken whole.
    pub fn has_columns_within(&self, object: &str) -> bool {
        self.flattened.contains(&object.to_lowercase())
    }

    /// The columns that take a field of this object, or of one within it. A column recurs for each such name.
    pub fn columns_within(&self, object: &str) -> impl Iterator<Item = &str> {
        let prefix = object.to_lowercase() + SEPARATOR;
        let following = self.columns.range(prefix.clone()..);
        following.take_while(move |(name, _)| name.starts_with(&prefix)).map(|(_, column)| column.as_str())
    }

    pub fn column_count(&self) -> usize {
        self.columns.values().collect::<HashSet<_>>().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_splits_at_its_last_separator() {
        for (name, object, key) in [
            ("id", None, "id"),
            ("user__geo__lat", Some("user__geo"), "lat"),
            ("__typename", None, "__typename"),
            ("user____typename", Some("user"), "__typename"),
            ("_links___self", Some("_links"), "_self"),
            ("größe__", Some("größe"), ""),
        ] {
            assert_eq!(split_name(name), (object, key), "{name}");
        }
        assert_eq!(Vec::from_iter(enclosing_objects("a___b__c")), ["a", "a_", "a___b"]);
    }

    #[test]
    fn a_rename_changes_one_key() {
        for (old, new, expected) in [
            ("town", "place", Some(("town", "place"))),
            ("user__town", "User__place", Some(("user__town", "User__place"))),
            ("a__user__id", "a__author__id", Some(("a__user", "a__author"))),
            ("user__town", "shop__place", None),
            ("town", "user__town", None),
            ("user__town", "user", None),
        ] {
            assert_eq!(renamed_paths(old, new), expected, "{old} to {new}");
        }
    }
}
