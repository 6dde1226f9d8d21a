//! Paths that are extracted together equal those that are read one by one from the whole document.

use arrow::array::StringArray;
use prop::collection::vec;
use prop::sample::select;

use super::*;
use crate::json::paths::{Form, Path, PathSet};
use crate::variant::{PathStep, get_path, parse_json, path_of};

const LONG: &str = "a name that is longer than a prediction";
const KEYS: &[&str] = &["a", "a", "b", "b", "c", "A", "", "\\u0061", "é", "\\u00e9", LONG];
const SCALARS: &[&str] = &["7", "-1.50e3", "true", "null", "\"NA\"", "\"N\\u0041\"", "\"}\\\"é\"", "\"\""];
/// `~` becomes a byte that is not UTF-8.
const FAULTS: &[&str] = &[
    "01",
    "1x",
    "",
    "NaN",
    "\"open",
    "\"~\"",
    "\"\\ud800\"",
    "{\"\\ud800\":1}",
    "[1,]",
    "[1 2]",
    "[1,\n2]",
    "1}",
    "{,}",
    "{\"a\":1,}",
    "{\"a\" 1}",
    "{\"a\":1 \"b\":2}",
    "{\"a\":",
    "{a:1}",
];

fn object(value: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    (vec((select(KEYS), value), 0..4), select(&["", "", "", " "][..])).prop_map(|(members, gap)| {
        let members = members.iter().map(|(key, value)| format!("{gap}\"{key}\"{gap}:{gap}{value}{gap}"));
        format!("{{{}}}{gap}", Vec::from_iter(members).join(","))
    })
}

/// Each is repeated, so that its text is predicted.
fn documents() -> impl Strategy<Value = Vec<String>> {
    let scalar = prop_oneof![15 => select(SCALARS), 1 => select(FAULTS)].prop_map(str::to_owned);
    let value = scalar.prop_recursive(3, 16, 3, |value| {
        prop_oneof![
            object(value.clone()),
            vec(value, 0..3).prop_map(|items| format!("[{}]", items.join(", ")))
        ]
    });
    vec(prop_oneof![9 => object(value.clone()), 1 => value], 1..12)
        .prop_map(|documents| documents.into_iter().flat_map(|text| [text.clone(), text]).collect())
}

fn paths() -> impl Strategy<Value = Vec<Vec<PathStep>>> {
    let field = select(KEYS).prop_map(|name| PathStep::Field(name.into()));
    vec(vec(prop_oneof![3 => field, 1 => (0..2usize).prop_map(PathStep::Index)], 1..4), 1..12)
}

fn set_of(paths: &[Vec<PathStep>], form: Form) -> Arc<PathSet> {
    PathSet::new(paths.iter().map(|steps| Path { steps: steps.clone(), form }))
}

fn without_escapes(mut paths: Vec<Vec<PathStep>>) -> Vec<Vec<PathStep>> {
    paths
        .retain(|path| !path.iter().any(|step| matches!(step, PathStep::Field(name) if name.contains('\\'))));
    paths
}

fn one_by_one(documents: &StringArray, paths: &[Vec<PathStep>]) -> Vec<ArrayRef> {
    let column = |path| StringArray::from_iter(documents.iter().map(|document| path_of(document?, path)));
    paths.iter().map(|path| Arc::new(column(path)) as _).collect()
}

fn batches(spec: &DecodeSpec, text: &[u8]) -> Vec<DecodedBatch> {
    let decoder = text_decoder(Arc::new(spec.clone())).unwrap();
    let blocks = blocks_within(spec, text, TextLimits::default(), 1 << 20).unwrap_or_default();
    blocks.into_iter().flat_map(|block| decoder.decode(block).unwrap()).collect()
}

/// Extracts paths from the elements at `a`, and returns the text and the elements of each row.
fn flattened(documents: &StringArray, paths: &[Vec<PathStep>]) -> Vec<ArrayRef> {
    let array = Path { steps: vec![PathStep::Field("a".into())], form: Form::SortedUnlessArray };
    let set = PathSet::with_elements([array], Some(set_of(paths, Form::AsWritten)));
    set.extract(documents).unwrap()[0].as_struct().columns().to_vec()
}

#[test]
fn arrays_that_need_too_many_locations_remain_text() {
    let array = |element: &str, count| format!("{{\"a\":[{}]}}", vec![element; count].join(","));
    let object = r#"{"b":1234}"#;
    let documents = StringArray::from(vec![array("0", 9), array(object, 40_000), array(object, 3)]);
    let columns = flattened(&documents, &[vec![PathStep::Field("b".into())]]);
    assert_eq!(columns[1].as_list::<i32>().value_offsets(), [0, 0, 0, 3]);
    assert_eq!(columns[0].null_count(), 1);
}

/// `None` for text that `serde_json` rejects.
fn reference_value(text: &str) -> Option<serde_json::Value> {
    serde_json::from_str(text).ok()
}

proptest! {
    #[test]
    fn every_reader_agrees_with_serde_json(documents in documents(), paths in paths()) {
        // `serde_json` rejects unpaired surrogates, and does not match names as they are written.
        let documents = StringArray::from(Vec::from_iter(documents.iter().map(|text| text.replace("ud800", "\\"))));
        let paths = without_escapes(paths);
        let parsed = parse_json(&documents).0;
        let columns = [Form::AsWritten, Form::Sorted, Form::Parsed].map(|form| set_of(&paths, form).extract(&documents).unwrap());
        for (row, document) in documents.iter().flatten().enumerate() {
            let expected = reference_value(document);
            prop_assert_eq!(parsed.is_valid(row), expected.is_some());
            prop_assert_eq!(&reference_value(parsed.value(row)), &expected);
            let Some(expected) = expected else { continue };
            for (column, path) in columns.iter().flat_map(|columns| columns.iter().zip(&paths)) {
                let value = path.iter().try_fold(&expected, |value, step| match step {
                    PathStep::Field(name) => value.get(name),
                    PathStep::Index(index) => value.get(*index),
                });
                prop_assert_eq!(reference_value(column.as_string::<i32>().value(row)), value.cloned());
            }
        }
    }

    #[test]
    fn paths_of_text_are_those_of_its_parsed_form(documents in documents(), paths in paths()) {
        let documents = StringArray::from_iter(documents.into_iter().map(Some).chain([None]));
        let paths = without_escapes(paths);
        let parsed = parse_json(&documents).0;
        prop_assert_eq!(set_of(&paths, Form::Parsed).extract(&documents).unwrap(), one_by_one(&parsed, &paths));
        let invalid = set_of(&[Vec::new()], Form::InvalidText).extract(&documents).unwrap();
        let expected = documents.iter().zip(&parsed).map(|(text, parsed)| text.filter(|_| parsed.is_none()));
        prop_assert_eq!(invalid[0].as_string::<i32>(), &StringArray::from_iter(expected));
    }

    #[test]
    fn paths_of_elements_are_those_of_the_text_of_their_array(elements in documents(), paths in paths()) {
        // The spaces allow enough locations.
        let document = |elements: &[String]| format!("{{\"a\":[{:500}{}]}}", "", elements.join(","));
        let documents = StringArray::from(Vec::from_iter(elements.chunks(3).map(document)));
        let columns = flattened(&documents, &paths);
        for (row, document) in documents.iter().flatten().enumerate() {
            let array = path_of(document, &[PathStep::Field("a".into())]).unwrap_or_default();
            let extracted = columns[1].as_list::<i32>().value(row);
            if extracted.is_empty() {
                prop_assert_eq!(columns[0].as_string::<i32>().value(row).is_empty(), array.is_empty());
            } else {
                let elements = StringArray::from(Vec::from_iter(crate::variant::scan::elements(array)));
                prop_assert_eq!(extracted.as_struct().columns(), one_by_one(&elements, &paths));
            }
        }
    }

    #[test]
    fn paths_of_a_column_are_the_same_for_any_text(documents in documents(), paths in paths()) {
        let rows = documents.len();
        let documents = StringArray::from_iter(documents.into_iter().map(Some).chain([None])).slice(1, rows);
        let expected = one_by_one(&documents, &paths);
        prop_assert_eq!(&get_path(&documents, &paths[0]), expected[0].as_string());
        prop_assert_eq!(set_of(&paths, Form::AsWritten).extract(&documents).unwrap(), expected);
    }

    #[test]
    fn paths_of_records_have_the_values_and_errors_of_the_whole_row(
        documents in documents(),
        paths in paths(),
        kind in select(&[FormatKind::Ndjson, FormatKind::Ndjson, FormatKind::Json][..]),
        (columns, null_markers, max_nesting, batch_rows) in (1..3usize, 0..3usize, 2..6usize, 1..30usize),
    ) {
        let text = Vec::from_iter(documents.join("\n").bytes().map(|byte| if byte == b'~' { 0xff } else { byte }));
        let mut spec = DecodeSpec { max_nesting, batch_rows, ..spec(kind, &["$1 VARIANT", "c INT"][..columns]) };
        spec.format.missing_field_as = MissingFieldAs::Null;
        spec.format.null_if = ["NA", "NaN"].map(str::to_owned)[..null_markers].to_vec();
        let whole = batches(&spec, &text);
        spec.row_paths = Some(set_of(&paths, Form::Sorted));
        let extracted = batches(&spec, &text);
        prop_assert_eq!(extracted.len(), whole.len());
        for (extracted, whole) in extracted.into_iter().zip(whole) {
            prop_assert_eq!((extracted.errors, extracted.lines), (whole.errors, whole.lines));
            let expected = one_by_one(whole.batch.column(0).as_string(), &paths);
            prop_assert_eq!(extracted.batch.column(0).as_struct().columns(), expected);
        }
    }
}
