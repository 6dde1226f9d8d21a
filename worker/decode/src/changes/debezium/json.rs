//! Reads the events that Kafka Connect's JSON converter writes, with or without their schemas.

use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::fast::{FixedState, RandomState};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::sql_type::SqlType;

use super::envelope::{Envelope, EnvelopeReader};
use super::event::{EventReader, made_up_value, source_field};
use super::field::{Field, describe_invalid_value};
use super::schema::RowSchema;
use super::values::{ValueWriter, looks_like_decimal};
use super::{Operation, WRAPPER_FIELD, find_members};
use crate::binding::{Need, missing_columns_note};
use crate::changes::json::{Change, describe_invalid};
use crate::errors::cut;
use crate::json::scan::validate;
use crate::spec::DecodeSpec;
use crate::text::ndjson::NdjsonDecoder;
use crate::variant::push_escaped;
use crate::variant::scan::{members, unescape};

pub(in crate::changes) struct Debezium<'a> {
    spec: &'a DecodeSpec,
    flat: &'a NdjsonDecoder,
    /// The schema of the last event as written. Events repeat it, so it is parsed only when it changes.
    schema_text: String,
    schema: Option<RowSchema>,
    /// By escaped name. The flag is set while a value that looks encoded would be news.
    fields: HashMap<String, (Field<'a>, bool), RandomState>,
    values: ValueWriter,
    envelopes: EnvelopeReader,
    /// Compares rows by their hashes.
    events: EventReader<'a, u64>,
}

impl<'a> Debezium<'a> {
    pub(in crate::changes) fn new(spec: &'a DecodeSpec, flat: &'a NdjsonDecoder) -> Self {
        Self {
            spec,
            flat,
            schema_text: String::new(),
            schema: None,
            fields: HashMap::default(),
            envelopes: EnvelopeReader::new(spec.max_nesting),
            values: ValueWriter::new(spec.max_nesting),
            events: EventReader::new(spec),
        }
    }

    /// The names and SQL types in the schema of the last event, as a JSON array of pairs.
    pub(in crate::changes) fn declared_types(&self) -> Option<&str> {
        self.schema.as_ref().map(|schema| schema.declared_types.as_str())
    }

    /// `buffer` starts with the record.
    pub(in crate::changes) fn read(
        &mut self,
        record: &str,
        buffer: &[u8],
        change: &mut Change,
    ) -> Result<(), String> {
        let Envelope { schema, op, before, after, source } = self.read_envelope(record, buffer)?;
        let operation = Operation::parse(op)?;
        let row = if operation == Operation::Delete { before } else { after };
        let hash = || FixedState::default().hash_one(row);
        self.events.read(operation, &source, change, hash, |a, b| a == b)?;
        if operation == Operation::Truncate {
            self.make_up_row(&mut change.members);
            return Ok(());
        }
        if !row.starts_with('{') {
            return Err(operation.describe_missing_row());
        }
        self.use_schema(schema)?;
        for (name, value) in members(row) {
            change.begin_member(name)?;
            self.write_value(name, value, operation, &mut change.members)
                .map_err(|reason| describe_invalid_value(name, value, reason))?;
            change.members.push(',');
        }
        Ok(())
    }

    fn read_envelope<'r>(&mut self, record: &'r str, buffer: &[u8]) -> Result<Envelope<'r>, String> {
        let outer = self.envelopes.read(record, buffer).map_err(describe_invalid)?;
        if !outer.op.is_empty() {
            return Ok(outer);
        }
        match find_members(record, [WRAPPER_FIELD]) {
            [event] if event.starts_with('{') => {
                let start = event.as_ptr().addr() - record.as_ptr().addr();
                self.envelopes.read(event, &buffer[start..]).map_err(describe_invalid)
            }
            _ => Ok(outer),
        }
    }

    fn make_up_row(&self, out: &mut String) {
        for (index, column) in self.spec.matched_columns().iter().enumerate() {
            if let Some(value) = made_up_value(column, self.spec) {
                push_escaped(self.spec.field_name(index), out);
                out.extend([":", value, ","]);
            }
        }
    }

    fn use_schema(&mut self, text: &str) -> Result<(), String> {
        if text != self.schema_text {
            let format = &self.spec.format;
            self.schema = if text.is_empty() { None } else { Some(RowSchema::parse(text, format)?) };
            text.clone_into(&mut self.schema_text);
            self.fields.clear();
            self.report_undeclared_columns();
        }
        Ok(())
    }

    /// A schema is like a header: a column that it lacks is not merely NULL.
    fn report_undeclared_columns(&self) {
        let spec = self.spec;
        let Some(schema) = self.schema.as_ref().filter(|_| spec.of_table) else { return };
        let lacking = self.flat.columns_besides(schema.encodings.keys().map(String::as_str));
        let names: Vec<String> = lacking
            .filter_map(|index| source_field(&spec.columns[index], spec))
            .filter(|name| spec.contract.column(name).is_some() && spec.contract.need(name) == Need::Expected)
            .map(str::to_owned)
            .collect();
        if names.is_empty() {
            return;
        }
        let mut note = missing_columns_note(names, spec);
        note.text += "; the changes of PostgreSQL lack generated columns";
        spec.report_note(note);
    }

    fn plan_field(&self, name: &str) -> (Field<'a>, bool) {
        let target = self.flat.type_of_field(name);
        let declared = self.schema.as_ref().and_then(|schema| schema.encodings.get(name));
        let may_be_encoded = self.spec.of_table && self.schema.is_none() && target == Some(&SqlType::String);
        (Field::new(declared, target, &self.spec.format), may_be_encoded)
    }

    fn write_value(
        &mut self,
        name: &str,
        value: &str,
        operation: Operation,
        out: &mut String,
    ) -> Result<(), &'static str> {
        let (field, may_be_encoded) = match self.fields.get_mut(name) {
            Some(field) => field,
            None => {
                let field = self.plan_field(&unescape(name));
                self.fields.entry(name.to_owned()).or_insert(field)
            }
        };
        if *may_be_encoded && looks_like_decimal(value) {
            *may_be_encoded = false;
            self.spec.report_note(encoded_column_note(&unescape(name)));
        }
        field.write(value, (!self.spec.raw_records).then_some(operation), &mut self.values, out)
    }
}

fn encoded_column_note(name: &str) -> Note {
    let text = format!(
        "'{}' has values that look like Base64, and the events have no schemas; if it is a decimal, write Avro or Parquet, \
         or set decimal.handling.mode=string, and take a new snapshot",
        cut(name)
    );
    Note::new(Diagnostic::from(Code::DOUBTFUL_CHANGES).with_column(name), text)
}

/// Whether a record is a tombstone in a schema envelope or a wrapper. Other tombstones are `null` or an empty line.
pub(in crate::changes) fn is_tombstone(record: &[u8], max_nesting: usize) -> bool {
    // The key of a wrapper is short, and an event has its source.
    const MAX_WRAPPER_BYTES: usize = 4096;
    if record.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(br#"{"schema":null,"payload":null}"#) {
        return true;
    }
    if record.len() > MAX_WRAPPER_BYTES || memchr::memmem::rfind(record, b"\"op\"").is_some() {
        return false;
    }
    let is_wrapper_field = |name| matches!(name, "key" | "offset" | "timestamp" | "headers" | WRAPPER_FIELD);
    validate(record, max_nesting).is_ok()
        && std::str::from_utf8(record).is_ok_and(|text| {
            members(text).all(|(name, _)| is_wrapper_field(name))
                && members(text).any(|member| member == (WRAPPER_FIELD, "null"))
        })
}
