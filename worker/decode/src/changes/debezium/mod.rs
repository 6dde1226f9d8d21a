//! Unwraps the events that Debezium writes with Kafka Connect's JSON converter, with or without their schemas.

mod envelope;
mod position;
mod schema;
mod unavailable;
mod values;

use std::collections::HashMap;

use foldhash::fast::RandomState;
use stevedore_types::sql_type::SqlType;

use self::envelope::{Envelope, EnvelopeReader};
use self::schema::{Encoding, RowSchema};
use self::values::ValueWriter;
use super::json::{Change, describe_invalid};
use crate::errors::cut;
use crate::spec::DecodeSpec;
use crate::text::ndjson::NdjsonDecoder;
use crate::variant::scan::{content_of, members, unescape};

/// In the order in which events of one position apply. A changed key is a delete and a create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Read = 0,
    Delete = 1,
    Create = 2,
    Update = 3,
}

impl Operation {
    fn parse(op: &str) -> Result<Self, String> {
        match content_of(op) {
            Some("r") => Ok(Self::Read),
            Some("d") => Ok(Self::Delete),
            Some("c") => Ok(Self::Create),
            Some("u") => Ok(Self::Update),
            Some("t") => Err("the source table was truncated, which has no row to load; skip this event with ON_ERROR = CONTINUE, and take a new snapshot".to_owned()),
            Some(other) => Err(format!("the Debezium operation '{}' is not supported; select only the files of a table's topic", cut(other))),
            None => Err("the record is not a Debezium change event, because it has no 'op'; load flattened records without CHANGE_FORMAT".to_owned()),
        }
    }
}

/// How one source column is read.
struct Field<'a> {
    encoding: Encoding,
    /// The type of the column that takes it, if any.
    target: Option<&'a SqlType>,
}

pub(super) struct Debezium<'a> {
    spec: &'a DecodeSpec,
    flat: &'a NdjsonDecoder,
    /// The schema of the last event as written. Events repeat it, so it is parsed only when it changes.
    schema_text: String,
    schema: Option<RowSchema>,
    /// By escaped name.
    fields: HashMap<String, Field<'a>, RandomState>,
    values: ValueWriter,
    envelopes: EnvelopeReader,
}

impl<'a> Debezium<'a> {
    pub(super) fn new(spec: &'a DecodeSpec, flat: &'a NdjsonDecoder) -> Self {
        Self {
            spec,
            flat,
            schema_text: String::new(),
            schema: None,
            fields: HashMap::default(),
            envelopes: EnvelopeReader::new(spec.max_nesting),
            values: ValueWriter::new(spec.max_nesting),
        }
    }

    /// The names and SQL types in the schema of the last event, as a JSON array of pairs.
    pub(super) fn declared_types(&self) -> Option<&str> {
        self.schema.as_ref().map(|schema| schema.declared_types.as_str())
    }

    /// `buffer` starts with the event.
    pub(super) fn read(&mut self, event: &str, buffer: &[u8], change: &mut Change) -> Result<(), String> {
        let Envelope { schema, op, before, after, source } =
            self.envelopes.read(event, buffer).map_err(describe_invalid)?;
        let operation = Operation::parse(op)?;
        change.is_delete = operation == Operation::Delete;
        change.resync_length = position::write_sequence(source, operation, &mut change.sequence)?;
        let (image, row) = if change.is_delete { ("before", before) } else { ("after", after) };
        if !row.starts_with('{') {
            return Err(format!(
                "the event has no row in '{image}'; check the primary key or replica identity of the source table"
            ));
        }
        self.use_schema(schema)?;
        for (name, value) in members(row) {
            change.begin_member(name)?;
            self.write_value(name, value, operation, &mut change.members)
                .map_err(|reason| format!("field '{}' has the value {}: {reason}", cut(name), cut(value)))?;
            change.members.push(',');
        }
        Ok(())
    }

    fn use_schema(&mut self, text: &str) -> Result<(), String> {
        if text != self.schema_text {
            self.schema = if text.is_empty() { None } else { Some(RowSchema::parse(text)?) };
            text.clone_into(&mut self.schema_text);
            self.fields.clear();
        }
        Ok(())
    }

    fn plan_field(&self, name: &str) -> Field<'a> {
        let target = self.flat.type_of_field(name);
        let encoding = match self.schema.as_ref().and_then(|schema| schema.encodings.get(name)) {
            Some(Encoding::Json) if target == Some(&SqlType::String) => Encoding::Plain,
            Some(declared) => declared.clone(),
            None => Encoding::from_target(target, &self.spec.format),
        };
        Field { encoding, target }
    }

    fn write_value(
        &mut self,
        name: &str,
        value: &str,
        operation: Operation,
        out: &mut String,
    ) -> Result<(), &'static str> {
        let field = match self.fields.get(name) {
            Some(field) => field,
            None => {
                let field = self.plan_field(&unescape(name));
                &*self.fields.entry(name.to_owned()).or_insert(field)
            }
        };
        if !unavailable::is_placeholder(value) {
            return self.values.write(&field.encoding, value, out);
        }
        // A placeholder says nothing about the type of its column.
        let is_irrelevant = self.spec.raw_records || operation == Operation::Delete;
        out.push_str(if is_irrelevant { "null" } else { unavailable::marker(field.target, operation)? });
        Ok(())
    }
}

/// The values of some members of an object. One that is missing or `null` is empty.
fn find_members<'a, const N: usize>(object: &'a str, names: [&str; N]) -> [&'a str; N] {
    let mut values = [""; N];
    for (key, value) in members(object).filter(|(_, value)| *value != "null") {
        if let Some(index) = names.iter().position(|name| *name == key) {
            values[index] = value;
        }
    }
    values
}

/// Whether a record is a tombstone in a schema envelope. Other tombstones are `null` or an empty line.
pub(super) fn is_tombstone(record: &[u8]) -> bool {
    record.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(br#"{"schema":null,"payload":null}"#)
}
