//! JSON: we accept what another parser accepts, with the same meaning, and canonicalization is idempotent.

use arrow::array::{Array, AsArray, StringArray};
use serde_json::Value;
use stevedore_decode::json::paths::{Form, Path, PathSet};
use stevedore_decode::variant::scan::{elements, members, skip_space, skip_value};
use stevedore_decode::variant::{
    MAX_NESTING, PathStep, canonical_into, compare, get_path, parse_json, path_of,
};

/// Paths that are extracted together equal those that are read one by one, and those of the other parser. Each line is a document.
fn check_paths(text: &str) {
    let steps = [PathStep::Field("a".into()), PathStep::Field("b".into()), PathStep::Index(1)];
    let paths = Vec::from_iter(steps.iter().flat_map(|a| steps.clone().map(|b| vec![a.clone(), b])));
    let documents = StringArray::from_iter_values(Vec::from_iter(text.lines().chain(text.lines())));
    let parsed = parse_json(&documents).0;
    let references = Vec::from_iter(text.lines().map(reference_value));
    for form in [Form::AsWritten, Form::Sorted, Form::Parsed] {
        let set = PathSet::new(paths.iter().map(|steps| Path { steps: steps.clone(), form }));
        let columns = set.extract(&documents).unwrap_or_default();
        assert_eq!(columns.len(), paths.len());
        for (column, path) in columns.iter().zip(&paths) {
            let column = column.as_string::<i32>();
            if form != Form::Sorted {
                let source = if form == Form::Parsed { &parsed } else { &documents };
                assert!(column.iter().eq(source.iter().map(|text| path_of(text?, path))));
            }
            for (ours, theirs) in column.iter().zip(references.iter().cycle()) {
                let Some(theirs) = theirs else { continue };
                let theirs = path.iter().try_fold(theirs, |value, step| match step {
                    PathStep::Field(name) => value.get(name),
                    PathStep::Index(index) => value.get(*index),
                });
                assert_eq!(ours.and_then(reference_value).as_ref(), theirs, "{text:?}");
            }
        }
    }
}

fn reference_value(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}

/// Checks one input.
pub fn check(input: &[u8]) {
    // The scanners must be lenient, because they run on unvalidated text.
    let lossy = String::from_utf8_lossy(input);
    let _ = elements(&lossy).count();
    let _ = members(&lossy).count();
    let steps = [PathStep::Field("a".into()), PathStep::Index(0)];
    for length in 0..=steps.len() {
        let _ = get_path(&StringArray::from(vec![&*lossy]), &steps[..length]);
    }
    check_paths(&lossy);
    let _ = compare(&lossy, "{\"a\":[1,2.5,null]}");
    let Ok(text) = std::str::from_utf8(input) else { return };
    let mut canonical = String::new();
    let ours = canonical_into(text, MAX_NESTING, &mut canonical);
    let (array, rejected) = parse_json(&StringArray::from(vec![text]));
    assert_eq!((rejected.is_empty(), ours.is_ok()), (ours.is_ok(), array.null_count() == 0));
    let theirs = serde_json::from_str::<Value>(text);
    if let Err(error) = ours {
        assert!(canonical.is_empty());
        // The other parser's nesting limit differs by one.
        assert!(theirs.is_err() || error.reason.contains("nest"), "{text:?}: {error}");
        return;
    }
    // A raw value is checked only against the grammar.
    assert!(serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok(), "{text:?}");
    assert_eq!(skip_value(input, skip_space(input, 0)), text.trim_end().len());
    let mut again = String::new();
    assert!(canonical_into(&canonical, MAX_NESTING, &mut again).is_ok());
    assert_eq!(again, canonical);
    // The other parser rejects lone surrogates and numbers outside the range of a double.
    if let Ok(theirs) = theirs {
        assert_eq!(serde_json::from_str::<Value>(&canonical).ok(), Some(theirs), "{text:?}");
    }
}
