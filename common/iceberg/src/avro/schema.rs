//! The schema in an Avro header. Any field name is accepted, because some engines do not escape them.

use std::collections::HashMap;
use std::rc::Rc;

use iceberg::Result;
use serde_json::Value;

use crate::invalid;

const MAX_DEPTH: usize = 32;

#[derive(Clone)]
pub(super) enum AvroType {
    Null,
    Boolean,
    /// An int, a long or an enum, which are encoded alike.
    Integer,
    Float,
    Double,
    /// Bytes or a string.
    Bytes,
    Fixed(usize),
    Array(Rc<Self>),
    Map(Rc<Self>),
    Union(Rc<[Self]>),
    Record(Rc<[Field]>),
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) id: Option<i64>,
    pub(super) ty: AvroType,
}

impl AvroType {
    pub(super) fn parse(json: &Value) -> Result<Self> {
        Ok(NamedTypes::default().parse(json)?.0)
    }
}

/// Types with their depths. A type is named only once it is complete, so none is recursive.
#[derive(Default)]
struct NamedTypes<'a>(HashMap<&'a str, (AvroType, usize)>);

impl<'a> NamedTypes<'a> {
    fn parse(&mut self, json: &'a Value) -> Result<(AvroType, usize)> {
        let malformed = || invalid("the Avro schema is invalid");
        let mut depth = 0;
        let mut child = |json: &'a Value| -> Result<AvroType> {
            let (ty, below) = self.parse(json)?;
            depth = usize::max(depth, below + 1);
            Ok(ty)
        };
        let ty = match (json, json["type"].as_str()) {
            (Value::String(name), _) => return self.resolve(name),
            (Value::Array(branches), _) => {
                AvroType::Union(branches.iter().map(child).collect::<Result<_>>()?)
            }
            (_, Some("array")) => AvroType::Array(child(&json["items"])?.into()),
            (_, Some("map")) => AvroType::Map(child(&json["values"])?.into()),
            (_, Some("enum")) => AvroType::Integer,
            (_, Some("fixed")) => AvroType::Fixed(json["size"].as_u64().ok_or_else(malformed)?.try_into()?),
            (_, Some("record")) => {
                let fields = json["fields"].as_array().ok_or_else(malformed)?.iter().map(|field| {
                    let name = field["name"].as_str().ok_or_else(malformed)?.to_owned();
                    Ok(Field { name, id: field["field-id"].as_i64(), ty: child(&field["type"])? })
                });
                AvroType::Record(fields.collect::<Result<_>>()?)
            }
            (Value::Object(_), _) => return self.parse(&json["type"]),
            _ => return Err(malformed()),
        };
        if depth > MAX_DEPTH {
            return Err(invalid("the Avro schema is nested too deeply"));
        }
        if let Some(name) = json["name"].as_str() {
            self.0.insert(without_namespace(name), (ty.clone(), depth));
        }
        Ok((ty, depth))
    }

    fn resolve(&self, name: &str) -> Result<(AvroType, usize)> {
        let primitive = match name {
            "null" => AvroType::Null,
            "boolean" => AvroType::Boolean,
            "int" | "long" => AvroType::Integer,
            "float" => AvroType::Float,
            "double" => AvroType::Double,
            "bytes" | "string" => AvroType::Bytes,
            _ => {
                let named = self.0.get(without_namespace(name)).cloned();
                return named
                    .ok_or_else(|| invalid(format!("the Avro type '{name:.40}' is unknown or recursive")));
            }
        };
        Ok((primitive, 0))
    }
}

fn without_namespace(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
