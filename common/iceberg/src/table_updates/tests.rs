#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::*;
use crate::table_metadata;

fn column(id: i32, name: &str, ty: &str) -> Value {
    json!({"id": id, "name": name, "type": ty, "required": true})
}

fn schema(identifiers: &[i32]) -> Value {
    let fields = [column(1, "id", "long"), column(2, "at", "timestamp"), column(3, "c", "string")];
    json!({"type": "struct", "fields": fields, "identifier-field-ids": identifiers})
}

fn spec(fields: &[(i32, &str, &str)]) -> Value {
    let fields = fields
        .iter()
        .map(|(source, name, transform)| json!({"source-id": source, "name": name, "transform": transform}));
    json!({"fields": fields.collect::<Value>()})
}

fn table(fields: &[(i32, &str, &str)]) -> Result<TableMetadata> {
    let table = TableCreation::builder()
        .name("t".into())
        .location("/t".to_owned())
        .schema(serde_json::from_value(schema(&[]))?);
    create(TableCreation { partition_spec: serde_json::from_value(spec(fields))?, ..table.build() })
}

fn updated(base: &TableMetadata, updates: Value) -> Result<TableMetadata> {
    let updates: Vec<TableUpdate> = serde_json::from_value(updates)?;
    Ok(apply(base, base.clone().into_builder(None), &updates)?.metadata)
}

fn with_spec(base: &TableMetadata, fields: &[(i32, &str, &str)]) -> Result<TableMetadata> {
    updated(
        base,
        json!([{"action": "add-spec", "spec": spec(fields)}, {"action": "set-default-spec", "spec-id": -1}]),
    )
}

fn with_schema(base: &TableMetadata, schema: Value) -> Result<TableMetadata> {
    updated(
        base,
        json!([{"action": "add-schema", "schema": schema}, {"action": "set-current-schema", "schema-id": -1}]),
    )
}

#[test]
fn specs_and_their_fields_keep_their_ids() {
    let (day, hour) = ((2, "at_day", "day"), (2, "at_hour", "hour"));
    let both = with_spec(&table(&[day]).unwrap(), &[hour, day]).unwrap();
    let ids: Vec<_> = both.default_partition_spec().fields().iter().map(|field| field.field_id).collect();
    assert_eq!(
        (both.default_partition_spec_id(), ids, both.last_partition_id()),
        (1, vec![1001, 1000], 1001)
    );
    let back = with_spec(&both, &[day]).unwrap();
    assert_eq!((back.default_partition_spec_id(), back.partition_specs_iter().len()), (0, 2));
    let removal = |id: i32| updated(&back, json!([{"action": "remove-partition-specs", "spec-ids": [id]}]));
    assert_eq!(removal(1).unwrap().partition_specs_iter().len(), 1);
    assert!(removal(0).is_err());
}

#[test]
fn invalid_specs_are_refused_in_new_and_existing_tables() {
    for (fields, expected) in [
        (vec![(1, "p", "bucket[0]")], "bucket[0] of 'p'"),
        (vec![(1, "p", "truncate[2147483648]")], "truncate[2147483648] of 'p'"),
        (vec![(1, "p", "unknown")], "unknown transform of 'p'"),
        (vec![(1, "p", "day")], "invalid for the type long"),
        (vec![(9, "p", "identity")], "does not exist"),
        (vec![(1, "c", "identity")], "not its source"),
        (vec![(1, "p", "identity"), (2, "p", "day")], "of its own"),
        (vec![(2, "p", "day"), (2, "q", "day")], "duplicate"),
    ] {
        for result in [table(&fields), with_spec(&table(&[]).unwrap(), &fields)] {
            let error = result.unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }
}

#[test]
fn only_a_void_field_may_lose_its_source_and_is_stored_unchanged() {
    let narrow = json!({"type": "struct", "fields": [column(1, "id", "long")]});
    assert!(with_schema(&table(&[(3, "c", "identity")]).unwrap(), narrow.clone()).is_err());
    let base = table(&[(3, "c", "void")]).unwrap();
    let dropped = updated(&with_schema(&base, narrow).unwrap(), json!([])).unwrap();
    let (read, bytes) = table_metadata::encode(&dropped).unwrap();
    assert_eq!(read, dropped);
    let stored: Value = serde_json::from_slice(&bytes).unwrap();
    assert_eq!(stored["partition-specs"], json!([**base.default_partition_spec()]));
}

#[test]
fn a_schema_with_a_composite_key_is_added_once() {
    let again = |table, _| with_schema(&table, schema(&[1, 2, 3])).unwrap();
    assert_eq!((0..10).fold(table(&[]).unwrap(), again).schemas_iter().len(), 2);
}

#[test]
fn upgraded_snapshots_and_unknown_transforms_are_readable() {
    let mut json = table_metadata::to_json(&table(&[(1, "p", "identity")]).unwrap()).unwrap();
    json["partition-specs"][0]["fields"][0]["transform"] = "zorder".into();
    json["snapshots"] = json!([{"snapshot-id": 7, "timestamp-ms": 1, "manifest-list": "/t/list"}]);
    (json["format-version"], json["next-row-id"]) = (3.into(), 0.into());
    let read = table_metadata::parse(json.to_string().as_bytes(), "").unwrap();
    assert_eq!(read.snapshot_by_id(7).unwrap().sequence_number(), 0);
    assert!(partitioning::check_transforms(&read).is_err());
}
