//! Rewrites table metadata that Iceberg's Java library reads into the form that the Rust library requires.

use iceberg::spec::{PartitionSpec, Schema, Transform};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::partitioning;

type Object = Map<String, Value>;

pub(crate) fn normalize(json: &mut Value) {
    let Some(table) = json.as_object_mut() else { return };
    table.retain(|_, value| !value.is_null());
    if let Some(fields) = table.remove("partition-spec") {
        table.entry("partition-specs").or_insert(json!([{"spec-id": 0, "fields": fields}]));
    }
    for spec in objects(table, "partition-specs") {
        for (id, field) in (1000..).zip(objects(spec, "fields")) {
            field.entry("field-id").or_insert(id.into());
            normalize_transform(field);
        }
    }
    for field in objects(table, "sort-orders").flat_map(|order| objects(order, "fields")) {
        normalize_transform(field);
    }
    for schema in objects(table, "schemas") {
        schema.entry("schema-id").or_insert(0.into());
    }
    objects(table, "snapshots").for_each(normalize_snapshot);
    if let Some(specs) = specs_in_memory(json) {
        json["partition-specs"] = specs;
    }
}

fn objects<'a>(parent: &'a mut Object, list: &str) -> impl Iterator<Item = &'a mut Object> + use<'a> {
    parent.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Readers must ignore transforms that they do not know.
fn normalize_transform(field: &mut Object) {
    for key in ["transform", "direction", "null-order"] {
        if let Some(Value::String(word)) = field.get_mut(key) {
            word.make_ascii_lowercase();
        }
    }
    let sources = field.remove("source-ids").unwrap_or_default();
    field.entry("source-id").or_insert(sources[0].clone());
    if let Some(Value::String(name)) = field.get_mut("transform")
        && (name.parse::<Transform>().is_err() || sources.get(1).is_some())
    {
        *name = Transform::Unknown.to_string();
    }
}

/// Snapshots of format version 1 keep their form when the table is upgraded.
fn normalize_snapshot(snapshot: &mut Object) {
    snapshot.retain(|_, value| !value.is_null());
    snapshot.entry("sequence-number").or_insert(0.into());
    if let Some(summary) = snapshot.entry("summary").or_insert(json!({})).as_object_mut() {
        summary.entry("operation").or_insert("overwrite".into());
    }
    if snapshot.contains_key("manifest-list") {
        snapshot.remove("manifests");
    }
}

fn specs_in_memory(table: &Value) -> Option<Value> {
    let mut schemas = table["schemas"].as_array().into_iter().flatten();
    let current = schemas.find(|schema| schema["schema-id"] == table["current-schema-id"]);
    let schema = Schema::deserialize(current.unwrap_or(&table["schema"])).ok()?;
    let specs = Vec::<PartitionSpec>::deserialize(&table["partition-specs"]).ok()?;
    let default_id = i32::deserialize(&table["default-spec-id"]).unwrap_or(0);
    serde_json::to_value(partitioning::in_memory(specs, default_id, &schema).ok()?).ok()
}
