#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{Array, AsArray};
use futures::TryStreamExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, OutputColumn};
use stevedore_storage::Warehouse;
use stevedore_types::file_format::{FileFormat, MissingFieldAs};
use stevedore_types::schema::Column;
use stevedore_types::schema::aliases::Aliases;

use super::super::columns::Merge;
use super::super::json::Objects;
use super::*;
use crate::read::{WorkerResources, read_file};
use crate::test_files::put;

fn format(kind: FormatKind) -> FileFormat {
    FileFormat { flatten_objects: true, missing_field_as: MissingFieldAs::Null, ..FileFormat::defaults(kind) }
}

/// Each file is a list of records, and the `table` is a list of names. `*` marks a VARIANT column.
fn merge(kind: FormatKind, table: &str, files: &[Vec<Value>]) -> Merge {
    let format = format(kind);
    let mut merge = Merge::new(false, false);
    for records in files {
        let blank = Objects::new(Vec::new(), false).bounded().with_times(true).with_format(&format);
        let mut objects = blank.clone();
        for batch in records.chunks(3) {
            let mut later = blank.clone();
            batch.iter().for_each(|record| later.add(&record.to_string()).unwrap());
            objects.merge(later);
        }
        merge.add("file", objects.finish().unwrap());
    }
    let column = |name: &str| match name.strip_suffix('*') {
        Some(name) => Column::new(name, SqlType::Variant),
        None => Column::new(name, SqlType::Int64),
    };
    let columns: Vec<Column> = table.split_whitespace().map(column).collect();
    merge.flatten(&format, &FlatColumns::of_table(&columns, &Aliases::default(), kind));
    merge
}

/// `*` marks a VARIANT, `#` a map, and `?` a field without values.
fn describe(merge: Merge) -> String {
    let mut names = Vec::new();
    for field in merge.profile().fields {
        let mark = match field.ty {
            _ if field.values.is_map => "#",
            Some(SqlType::Variant) => "*",
            Some(_) => "",
            None => "?",
        };
        names.push(field.name + mark);
    }
    names.join(" ")
}

fn object(keys: impl Iterator<Item = String>) -> Value {
    Value::Object(keys.map(|key| (key, json!(1))).collect())
}

fn word(number: usize) -> String {
    number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect()
}

#[test]
fn an_object_is_flattened_unless_that_could_lose_or_scatter_its_values() {
    for (table, records, expected) in [
        ("", json!([{"a": {"b": 1, "c": {"d": 2}}, "e": [{"f": 1}]}]), "a__b a__c__d e*"),
        ("", json!([{"a": null, "z": 1}, {"a": {}}, {"a": {"b": 1}}, {"A": {"c": null}}]), "a__b A__c? z"),
        ("", json!([{"a": {}, "b": {"c": {}}, "d": null}]), "d?"),
        ("", json!([{"a": {"b": 1}}, {"a": 5}]), "a*"),
        ("", json!([{"a": {"b": {"c": 1}, "d": 1}}, {"a": {"b": []}}]), "a__b* a__d"),
        ("", json!([{"a": {"$oid": "5f"}, "b": {"$numberLong": "5"}, "c": {"$ref": "x"}}]), "a* b c__$ref"),
        (
            "",
            json!([{"a": {"2026-01-01": 1, "2026-01-02": 2, "unit": 3}, "b": {"p50": 1, "sha256": 2}}]),
            "a# b__p50 b__sha256",
        ),
        ("", json!([{"a": {"src/x.rs": 1}, "b": {"CVE-2026-1234": 1}, "c": {"@id": 1}}]), "a# b# c__@id"),
        ("", json!([{"a": {"b": 1, "c": 2}, "a__b": 3}]), "a* a__b"),
        ("", json!([{"A": 1, "a": {"b": 1}}]), "A a*"),
        // The table has decided.
        ("a*", json!([{"a": {"b": 1}}]), "a*"),
        ("a* a__b", json!([{"a": {"b": 1, "c": 2}}]), "a* a__b"),
        ("a__b", json!([{"a": {"1": 1, "2": 2}}]), "a__1 a__2"),
        ("a__b", json!([{"a": 5}]), "a*"),
        ("a__b a__c__d", json!([{"a": null}]), "a__b? a__c__d?"),
    ] {
        let records = records.as_array().unwrap();
        let one_file = [records.clone()];
        let many_files: Vec<Vec<Value>> = records.iter().map(|record| vec![record.clone()]).collect();
        for files in [&one_file[..], &many_files] {
            assert_eq!(describe(merge(FormatKind::Ndjson, table, files)), expected, "{files:?}");
        }
    }
}

#[test]
fn an_object_with_many_or_sparse_keys_is_a_map() {
    let describe_start = |table: &str, objects: Vec<Value>| {
        let files: Vec<Vec<Value>> =
            objects.into_iter().map(|object| vec![json!({"a": {"m": object, "z": 1}})]).collect();
        let described = describe(merge(FormatKind::Ndjson, table, &files));
        described.split(' ').next().unwrap().to_owned()
    };
    assert_eq!(describe_start("", vec![object((0..200).map(word))]), "a__m__a");
    assert_eq!(describe_start("", vec![object((0..201).map(word))]), "a__m#");
    assert_eq!(describe_start("", vec![object((0..150).map(word)), object((100..250).map(word))]), "a__m#");
    // Each object has one of so many keys.
    let sparse = |keys: usize| Vec::from_iter((0..2 * keys).map(|n| object([word(n / 2)].into_iter())));
    assert_eq!(describe_start("", sparse(15)), "a__m__a");
    assert_eq!(describe_start("", sparse(16)), "a__m#");
    assert_eq!(describe_start("a__m__a", sparse(16)), "a__m#");
    // Each object has a common key, and two of its own.
    let growing = |objects: usize| {
        Vec::from_iter((0..objects).map(|n| object([0, 2 * n + 1, 2 * n + 2].map(word).into_iter())))
    };
    assert_eq!(describe_start("", growing(4)), "a__m__a");
    assert_eq!(describe_start("", growing(5)), "a__m#");
    let extended = [3, 3, 3, 3, 20].map(|keys| object((0..keys).map(word)));
    assert_eq!(describe_start("", extended.to_vec()), "a__m__a");
    let table: String = (0..200).map(|n| format!("a__m__{} ", word(n))).collect();
    assert_eq!(describe_start(&table, vec![object((0..5).map(word))]), "a__m__a");
    assert_eq!(describe_start(&table, vec![object((200..201).map(word))]), "a__m#");
}

#[test]
fn only_as_much_stays_whole_as_keeps_the_table_at_a_thousand_columns() {
    let parts: Map<String, Value> = (0..7).map(|part| (word(part), object((0..150).map(word)))).collect();
    let described = describe(merge(FormatKind::Ndjson, "", &[vec![json!({"id": 1, "a": parts})]]));
    assert_eq!(described.matches('#').count(), 1, "{described}");
    assert_eq!(described.split(' ').count(), 902);
}

#[test]
fn the_text_of_an_xml_element_keeps_the_name_of_the_element() {
    let records = vec![
        json!({"price": {"_text": "5", "unit": "kg"}, "tags": {"tag": ["a", "b"]}}),
        json!({"price": "6", "tags": ""}),
    ];
    for table in ["", "price"] {
        assert_eq!(
            describe(merge(FormatKind::Xml, table, std::slice::from_ref(&records))),
            "price price__unit tags__tag*"
        );
    }
}

#[test]
fn a_file_whose_object_is_null_does_not_lack_its_fields() {
    let files =
        [json!({"a": {"b": 1}}), json!({"a": null, "c": 1}), json!({"c": 1})].map(|record| vec![record]);
    let layouts = merge(FormatKind::Ndjson, "", &files).profile().layouts;
    assert_eq!(layouts, [vec!["a__b"], vec!["a__b", "c"], vec!["c"]]);
}

/// Every leaf is a number of its own. The few keys make objects recur, change their shape, and collide.
fn random_value(random: &mut StdRng, depth: usize, leaves: &mut u64) -> Value {
    const KEYS: [&str; 10] = ["a", "b", "c", "d", "e", "a__b", "b_", "_c", "é \"", "7"];
    match random.random_range(if depth == 0 { 0..1 } else { 0..12 }) {
        0..6 if depth < 4 => {
            let mut members = Map::new();
            for _ in 0..random.random_range(0..5) {
                let key = KEYS[random.random_range(0..KEYS.len())];
                members.insert(key.to_owned(), random_value(random, depth + 1, leaves));
            }
            Value::Object(members)
        }
        6 => Value::Null,
        7 => json!([random_value(random, depth + 1, leaves)]),
        _ => {
            *leaves += 1;
            json!(*leaves)
        }
    }
}

/// Whether the row has the value under its name, or an object around it whole.
fn has_value(row: &HashMap<String, Value>, name: &str, value: &Value) -> bool {
    match value {
        _ if row.get(name) == Some(value) => true,
        Value::Null => true,
        Value::Object(members) => {
            members.iter().all(|(key, member)| has_value(row, &format!("{name}__{key}"), member))
        }
        _ => false,
    }
}

fn is_at(name: &str, value: &Value, wanted: (&str, &Value)) -> bool {
    let mut members = value.as_object().into_iter().flatten();
    (name, value) == wanted || members.any(|(key, member)| is_at(&format!("{name}__{key}"), member, wanted))
}

#[tokio::test]
async fn every_value_of_a_random_document_is_found_under_its_path_and_nowhere_else() {
    let directory = tempfile::tempdir().unwrap();
    let warehouse =
        Warehouse::open(directory.path().to_str().unwrap(), Default::default(), Default::default()).unwrap();
    let resources = WorkerResources::new(2, 64 << 20).unwrap();
    let mut nested_values = 0;
    for seed in 0..400 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut leaves = 0;
        let mut records = vec![json!({"id": 0})];
        for _ in 0..random.random_range(1..6) {
            records.push(random_value(&mut random, 0, &mut leaves));
        }
        let files: Vec<Vec<Value>> = records.chunks(3).map(<[_]>::to_vec).collect();
        let columns = merge(FormatKind::Ndjson, "", &files).finish().into_iter().map(|column| OutputColumn {
            source: ColumnSource::Name(column.name.clone()),
            name: column.name,
            ty: Some(SqlType::Variant),
            nullable: true,
            has_default: false,
        });
        let mut spec = DecodeSpec::new(format(FormatKind::Ndjson), columns.collect());
        spec.of_table = true;
        spec.format.error_on_unknown_field = true;
        let text: String = records.iter().map(|record| format!("{record}\n")).collect();
        let task = put(warehouse.store(), 0, &format!("{seed}.ndjson"), text.clone()).await;
        let batches: Vec<_> = read_file(task, warehouse.store().clone(), Arc::new(spec), resources.clone())
            .try_collect()
            .await
            .unwrap();
        let decoded = &batches[0];
        assert_eq!(decoded.errors, [], "seed {seed}: {text}");
        for (number, record) in records.iter().enumerate() {
            let mut row = HashMap::new();
            for (field, values) in decoded.batch.schema().fields().iter().zip(decoded.batch.columns()) {
                if values.is_valid(number) {
                    row.insert(
                        field.name().clone(),
                        serde_json::from_str(values.as_string::<i32>().value(number)).unwrap(),
                    );
                }
            }
            let members = record.as_object().unwrap();
            assert!(
                members.iter().all(|(key, value)| has_value(&row, key, value)),
                "seed {seed}: {record} became {row:?}"
            );
            for (name, value) in &row {
                assert!(
                    members.iter().any(|(key, own)| is_at(key, own, (name, value))),
                    "seed {seed}: {name} of {record}"
                );
                nested_values += usize::from(!members.contains_key(name));
            }
        }
    }
    assert!(nested_values > 500, "{nested_values}");
}
