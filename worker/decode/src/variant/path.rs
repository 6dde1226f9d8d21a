//! Evaluates paths such as `v:a.b[0]` by scanning the JSON text.

use arrow::array::{Array, StringArray, StringBuilder};

use super::scan;
use crate::json::paths::{Form, Location, Path, PathScanner, PathSet};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PathStep {
    /// An object member, matched case-sensitively.
    Field(String),
    /// A 0-based array index.
    Index(usize),
}

/// Returns the text of the value at `path`, or `None` if there is none. The empty path selects the value itself.
pub fn path_of<'a>(json: &'a str, path: &[PathStep]) -> Option<&'a str> {
    let mut value = json.trim_matches([' ', '\t', '\n', '\r']);
    for step in path {
        value = match step {
            // The last duplicate key wins, as in canonical text.
            PathStep::Field(name) => {
                scan::members(value).filter(|(key, _)| key_is(key, name)).last().map(|(_, value)| value)?
            }
            PathStep::Index(index) => scan::elements(value).nth(*index)?,
        };
    }
    Some(value)
}

fn key_is(raw: &str, name: &str) -> bool {
    raw == name || raw.contains('\\') && scan::unescape(raw) == name
}

/// Returns the value at `path` for each row as VARIANT, or NULL if there is none. An explicit JSON `null` stays `null`.
pub fn get_path(array: &StringArray, path: &[PathStep]) -> StringArray {
    if path.is_empty() {
        return array.clone();
    }
    let mut builder = StringBuilder::with_capacity(array.len(), array.value_data().len() / 4);
    let set = PathSet::new([Path { steps: path.to_vec(), form: Form::AsWritten }]);
    let mut scanner = PathScanner::for_variants(&set);
    let mut locations = vec![Location::default(); scanner.width()];
    for (document, start) in array.iter().zip(array.value_offsets()) {
        builder.append_option(document.and_then(|document| {
            locations.fill(Location::default());
            match scanner.scan(&array.value_data()[*start as usize..], 0..document.len(), &mut locations) {
                Some(_) => document.get(locations.last()?.range()?),
                None => path_of(document, path),
            }
        }));
    }
    builder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_reach_members_and_elements() {
        let json = r#"{"a":{"b":[10,{"c":"x"}]}, "A":1, "q\"":true, "n":null, "d":1, "d":2}"#;
        let field = |name: &str| PathStep::Field(name.into());
        for (path, expected) in [
            (vec![field("a"), field("b"), PathStep::Index(0)], Some("10")),
            (vec![field("a"), field("b"), PathStep::Index(1), field("c")], Some("\"x\"")),
            (vec![field("a"), field("b"), PathStep::Index(2)], None),
            (vec![field("A")], Some("1")),
            (vec![field("q\"")], Some("true")),
            (vec![field("n")], Some("null")),
            (vec![field("d")], Some("2")),
            (vec![field("missing")], None),
            (vec![PathStep::Index(0)], None),
            (vec![field("A"), field("x")], None),
        ] {
            assert_eq!(path_of(json, &path), expected, "{path:?}");
        }
    }

    #[test]
    fn rows_without_the_path_are_null() {
        let array = StringArray::from(vec![Some(r#"{"a":1}"#), None, Some("[1]"), Some("not json")]);
        let found = get_path(&array, &[PathStep::Field("a".into())]);
        assert_eq!(found, StringArray::from(vec![Some("1"), None, None, None]));
    }
}
