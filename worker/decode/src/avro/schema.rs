//! Simplifies a file's schema for the library: inlines named types and keeps only the attributes that determine types.
//!
//! This avoids input that the library rejects or mishandles: references in projections, invalid logical types, and invalid
//! UUIDs, which would fail the file instead of the row. It also avoids lists of zero-size items, on which the library would
//! never terminate. Arrow has no recursive types, so these are inlined to a fixed depth.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value, json};
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::{ChangeFormat, FileFormat};

use super::Conversion;
use crate::cast::{MAX_WIDE_DIGITS, WIDE_DECIMAL_SCALE};

/// The attribute that marks a 16-byte fixed type as a UUID.
pub(super) const UUID_MARK: &str = "stevedore.uuid";
/// The maximum number of types in a schema after named types are inlined.
const MAX_TYPES: usize = 20_000;
const MAX_DEPTH: usize = 100;
/// The levels of a recursive record. Datastream needs seven for the six dimensions that a PostgreSQL array can have.
pub(super) const MAX_RECURSION: usize = 8;

/// A simplified schema.
#[derive(Debug, Clone)]
pub(super) struct PlainSchema {
    pub(super) json: Value,
    /// The size of the largest fixed type, in bytes.
    pub(super) largest_fixed: u64,
    pub(super) is_recursive: bool,
}

/// Simplifies a schema. Drops logical types unless USE_LOGIC_TYPE is set.
///
/// # Errors
/// Bad data if it is not a valid record schema.
pub(super) fn plain(schema: &Value, format: &FileFormat) -> Result<PlainSchema> {
    let mut walk = Walk {
        logical: format.use_logic_type,
        is_datastream: format.change_format == Some(ChangeFormat::Datastream),
        has_old_change_notations: format.has_old_change_notations(),
        ..Walk::default()
    };
    let root = walk.visit(schema, "", 0)?;
    if root.json.get("type").and_then(Value::as_str) != Some("record") {
        return Err(Error::bad_data("the values of the Avro file are not records, so they have no columns"));
    }
    Ok(PlainSchema {
        json: root.json,
        largest_fixed: walk.largest_fixed,
        is_recursive: !walk.recursive.is_empty(),
    })
}

/// A simplified type.
#[derive(Clone)]
struct Plain {
    json: Value,
    /// Whether a value can be encoded in zero bytes.
    may_be_empty: bool,
}

impl Plain {
    fn of(json: Value) -> Self {
        Self { json, may_be_empty: false }
    }
}

/// A named type and its enclosing namespace.
type Definition<'a> = (&'a Map<String, Value>, String);

#[derive(Default)]
struct Walk<'a> {
    logical: bool,
    is_datastream: bool,
    has_old_change_notations: bool,
    /// Definitions by full name.
    named: HashMap<String, Definition<'a>>,
    /// The full names of the records that are being visited, outermost first.
    enclosing: Vec<String>,
    recursive: HashSet<String>,
    /// Whether the type being visited is a branch of a union, or an item. Only there can a recursion end.
    is_optional: bool,
    types: usize,
    largest_fixed: u64,
}

fn invalid(what: &str) -> Error {
    Error::bad_data(format!("the schema of the Avro file is not valid: {what}"))
}

fn text<'a>(object: &'a Map<String, Value>, key: &str) -> Result<&'a str> {
    object.get(key).and_then(Value::as_str).ok_or_else(|| invalid(&format!("a type has no {key}")))
}

impl<'a> Walk<'a> {
    fn visit(&mut self, schema: &'a Value, namespace: &str, depth: usize) -> Result<Plain> {
        self.types += 1;
        if self.types > MAX_TYPES || depth > MAX_DEPTH {
            return Err(Error::not_supported("Avro schemas this large or this deeply nested"));
        }
        match schema {
            Value::String(name) => self.by_name(name, namespace, depth),
            Value::Array(branches) => {
                let branches =
                    branches.iter().map(|branch| Ok(self.visit_optional(branch, namespace, depth + 1)?.json));
                Ok(Plain::of(Value::Array(branches.collect::<Result<_>>()?)))
            }
            Value::Object(object) => match object.get("type") {
                Some(Value::String(kind)) => self.object(kind, object, namespace, depth),
                Some(inner) => self.visit(inner, namespace, depth + 1),
                None => Err(invalid("an object has no type")),
            },
            other => Err(invalid(&format!("expected a type, found {other}"))),
        }
    }

    fn visit_optional(&mut self, schema: &'a Value, namespace: &str, depth: usize) -> Result<Plain> {
        self.is_optional = true;
        self.visit(schema, namespace, depth)
    }

    fn by_name(&mut self, name: &str, namespace: &str, depth: usize) -> Result<Plain> {
        if name == "null" {
            return Ok(Plain { json: json!("null"), may_be_empty: true });
        }
        if is_primitive(name) {
            return Ok(Plain::of(json!(name)));
        }
        let within = if name.contains('.') { name.to_owned() } else { full_name(name, namespace) };
        let found = self.named.get_key_value(&within).or_else(|| self.named.get_key_value(name));
        match found {
            Some((key, (definition, around))) => {
                let (key, definition, around) = (key.clone(), *definition, around.clone());
                let kind = text(definition, "type")?;
                self.define(&key, kind, definition, &around, depth)
            }
            None => Err(invalid(&format!("unknown type '{}'", crate::errors::cut(name)))),
        }
    }

    fn object(
        &mut self,
        kind: &'a str,
        object: &'a Map<String, Value>,
        namespace: &str,
        depth: usize,
    ) -> Result<Plain> {
        match kind {
            "record" | "error" | "enum" | "fixed" => {
                let name = text(object, "name")?;
                let around = match (name.rsplit_once('.'), object.get("namespace").and_then(Value::as_str)) {
                    (Some((namespace, _)), _) => namespace,
                    (None, Some(namespace)) => namespace,
                    (None, None) => namespace,
                };
                let simple = name.rsplit_once('.').map_or(name, |(_, simple)| simple);
                self.define(&full_name(simple, around), kind, object, around, depth)
            }
            "array" | "map" => {
                let key = if kind == "array" { "items" } else { "values" };
                let inner =
                    object.get(key).ok_or_else(|| invalid(&format!("a type of kind {kind} has no {key}")))?;
                let inner = self.visit_optional(inner, namespace, depth + 1)?;
                if inner.may_be_empty && kind == "array" {
                    return Err(Error::not_supported("Avro arrays of zero-size items"));
                }
                Ok(Plain::of(json!({ "type": kind, key: inner.json })))
            }
            primitive if is_primitive(primitive) && primitive != "null" => {
                Ok(Plain::of(self.primitive(primitive, object)))
            }
            name => self.by_name(name, namespace, depth + 1),
        }
    }

    /// Defines a named type. Its content is visited again at each use.
    fn define(
        &mut self,
        key: &str,
        kind: &str,
        object: &'a Map<String, Value>,
        namespace: &str,
        depth: usize,
    ) -> Result<Plain> {
        self.named.insert(key.to_owned(), (object, namespace.to_owned()));
        self.types += 1;
        // Each use becomes a separate type.
        let name = format!("t{}", self.types);
        let plain = match kind {
            "enum" => {
                let symbols = object.get("symbols").and_then(Value::as_array);
                let symbols = symbols.filter(|list| list.iter().all(Value::is_string));
                let symbols = symbols.ok_or_else(|| invalid("an enum has no symbols"))?;
                Plain::of(json!({ "type": "enum", "name": name, "symbols": symbols }))
            }
            "fixed" => {
                let size = object.get("size").and_then(Value::as_u64).filter(|size| *size <= i32::MAX as u64);
                let size = size.ok_or_else(|| invalid("a fixed type has no size"))?;
                self.largest_fixed = self.largest_fixed.max(size);
                Plain { json: self.fixed(&name, size, object), may_be_empty: size == 0 }
            }
            _ => self.record(key, &name, object, namespace, depth)?,
        };
        Ok(plain)
    }

    fn record(
        &mut self,
        key: &str,
        name: &str,
        object: &'a Map<String, Value>,
        namespace: &str,
        depth: usize,
    ) -> Result<Plain> {
        let level = self.enclosing.iter().filter(|outer| *outer == key).count();
        if level >= MAX_RECURSION && self.is_optional {
            self.recursive.insert(key.to_owned());
            // No value is valid for an enum without symbols, so a deeper value fails its block.
            return Ok(Plain::of(json!({ "type": "enum", "name": name, "symbols": [] })));
        }
        let fields = object.get("fields").and_then(Value::as_array);
        let fields = fields.ok_or_else(|| invalid("a record has no list of fields"))?;
        let has_zone = matches!(key.rsplit('.').next(), Some("timestampTz" | "timeTz"));
        let mut names = Vec::with_capacity(fields.len());
        let mut plain = Vec::with_capacity(fields.len());
        let mut may_be_empty = true;
        self.enclosing.push(key.to_owned());
        for field in fields {
            let field = field.as_object().ok_or_else(|| invalid("a field is not an object"))?;
            let ty = field.get("type").ok_or_else(|| invalid("a field has no type"))?;
            self.is_optional = false;
            let mut ty = self.visit(ty, namespace, depth + 1)?;
            let field_name = text(field, "name")?;
            if has_zone && field_name == "offset" && ty.json["logicalType"] == "time-millis" {
                ty.json[Conversion::ZoneOffset.attribute()] = true.into();
            }
            may_be_empty &= ty.may_be_empty;
            names.push(field_name);
            plain.push(json!({ "name": field_name, "type": ty.json }));
        }
        self.enclosing.pop();
        let mut json = json!({ "type": "record", "name": name, "fields": plain });
        if let Some(conversion) = self.conversion(key, &names) {
            json[conversion.attribute()] = true.into();
        }
        Ok(Plain { json, may_be_empty })
    }

    fn conversion(&self, key: &str, field_names: &[&str]) -> Option<Conversion> {
        // The two outer records are the event and its payload, whose fields can have any names.
        if self.is_datastream
            && self.enclosing.len() >= 2
            && let Some(conversion) = Conversion::from_datastream_fields(field_names)
        {
            return Some(conversion);
        }
        self.recursive.contains(key).then_some(Conversion::Recursive)
    }

    fn logical_type<'b>(&self, object: &'b Map<String, Value>) -> &'b str {
        let logical = object.get("logicalType").and_then(Value::as_str).unwrap_or_default();
        if self.logical { logical } else { "" }
    }

    fn primitive(&self, kind: &str, object: &Map<String, Value>) -> Value {
        let logical = self.logical_type(object);
        match (kind, logical) {
            ("bytes", "decimal") => match decimal(object, None) {
                Some((precision, scale)) => {
                    json!({ "type": kind, "logicalType": logical, "precision": precision, "scale": scale })
                }
                None => match wide_scale(object, None) {
                    Some(scale) => json!({ "type": kind, WIDE_DECIMAL_SCALE: scale }),
                    None => json!(kind),
                },
            },
            ("int", "date" | "time-millis")
            | (
                "long",
                "time-micros"
                | "timestamp-millis"
                | "timestamp-micros"
                | "timestamp-nanos"
                | "local-timestamp-millis"
                | "local-timestamp-micros"
                | "local-timestamp-nanos",
            ) => json!({ "type": kind, "logicalType": logical }),
            ("long", "time-interval-micros") if self.is_datastream && !self.has_old_change_notations => {
                json!({ "type": kind, Conversion::TimeInterval.attribute(): true })
            }
            // String UUIDs remain strings. Other logical types must be ignored.
            _ => json!(kind),
        }
    }

    fn fixed(&self, name: &str, size: u64, object: &Map<String, Value>) -> Value {
        let mut json = json!({ "type": "fixed", "name": name, "size": size });
        match self.logical_type(object) {
            "decimal" => {
                if let Some((precision, scale)) = decimal(object, Some(size)) {
                    json["logicalType"] = "decimal".into();
                    json["precision"] = precision.into();
                    json["scale"] = scale.into();
                } else if let Some(scale) = wide_scale(object, Some(size)) {
                    json[WIDE_DECIMAL_SCALE] = scale.into();
                }
            }
            "duration" if size == 12 => json["logicalType"] = "duration".into(),
            "uuid" if size == 16 => json[UUID_MARK] = true.into(),
            _ => {}
        }
        json
    }
}

fn is_primitive(name: &str) -> bool {
    matches!(name, "null" | "boolean" | "int" | "long" | "float" | "double" | "bytes" | "string")
}

fn full_name(name: &str, namespace: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

/// Returns the precision and scale of a decimal, if they are valid and the library supports them.
fn decimal(object: &Map<String, Value>, size: Option<u64>) -> Option<(u64, u64)> {
    let most = match size {
        Some(bytes @ ..=32) => digits_of(bytes),
        Some(_) => 0,
        None => 76,
    };
    precision_and_scale(object, most)
}

/// The scale of a decimal that is too wide for the library. BigQuery counts a partial digit: 77 in 32 bytes.
fn wide_scale(object: &Map<String, Value>, size: Option<u64>) -> Option<u64> {
    let most = match size {
        Some(..32) => 0,
        Some(bytes) => digits_of(bytes) + 1,
        None => u64::MAX,
    };
    precision_and_scale(object, most.min(MAX_WIDE_DIGITS as u64)).map(|(_, scale)| scale)
}

/// The number of decimal digits that fit in a two's complement integer of `bytes` bytes.
fn digits_of(bytes: u64) -> u64 {
    ((bytes * 8).saturating_sub(1) as f64 * std::f64::consts::LOG10_2).floor() as u64
}

fn precision_and_scale(object: &Map<String, Value>, max_precision: u64) -> Option<(u64, u64)> {
    let precision = object.get("precision").and_then(Value::as_u64)?;
    let scale = object.get("scale").map_or(Some(0), Value::as_u64)?;
    (1..=max_precision).contains(&precision).then_some(())?;
    (scale <= precision).then_some((precision, scale))
}
