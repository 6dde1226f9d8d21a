//! Reads the events that Kafka Connect's sinks write as Avro or Parquet.
//!
//! The Arrow types do not show Debezium's own types. Their names are in the Avro schema, which a Parquet file has in its footer.
//! Columns of those types and nested ones become text, by the rules for JSON. All others keep their arrays.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, StringBuilder, StructArray, make_array,
    new_null_array,
};
use arrow::compute;
use arrow::datatypes::{DataType, Field as ArrowField, Fields};
use serde_json::Value;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_format::FileFormat;
use stevedore_types::sql_type::SqlType;

use super::event::{EventReader, made_up_value};
use super::field::{Field, describe_invalid_value};
use super::position::SOURCE_FIELDS;
use super::schema::{Encoding, map_decimal, map_logical_type, variable_decimal};
use super::values::ValueWriter;
use super::{Operation, WRAPPER_FIELD, unavailable};
use crate::cast::natural_type;
use crate::changes::columnar::{AddedColumns, FlatBatch, json_writer};
use crate::changes::json::Change;
use crate::changes::report_unsafe_setting;
use crate::columnar::{FileColumn, normalized_field};
use crate::errors::some_names;
use crate::spec::{DecodeSpec, OutputColumn};
use crate::variant::JsonWriter;
use crate::variant::scan::{content_of, try_unescape};

pub(crate) struct Layout {
    /// The position of the column that has the events, unless they are the records themselves.
    wrapper: Option<usize>,
    /// For each column of the row. `None` if its arrays need no conversion.
    conversions: Vec<Option<(SqlType, Encoding)>>,
    /// The nullable columns that have a DEFAULT in the source.
    with_defaults: Vec<String>,
}

fn fields_of(field: &ArrowField) -> Option<&Fields> {
    match field.data_type() {
        DataType::Struct(fields) => Some(fields),
        _ => None,
    }
}

fn child<'a>(fields: &'a Fields, name: &str) -> Option<&'a ArrowField> {
    fields.find(name).map(|(_, field)| field.as_ref())
}

/// Skips the `null` of a union.
fn avro_type(declared: &Value) -> &Value {
    declared
        .as_array()
        .and_then(|branches| branches.iter().find(|branch| *branch != "null"))
        .unwrap_or(declared)
}

fn avro_field<'a>(record: &'a Value, name: &str) -> &'a Value {
    let field = record["fields"].as_array().into_iter().flatten().find(|field| field["name"] == name);
    field.map_or(&Value::Null, |field| avro_type(&field["type"]))
}

fn not_events(field: &str) -> Error {
    Error::bad_data(format!("the records are not Debezium change events, because they have no '{field}'"))
        .hint("load flattened records without CHANGE_FORMAT")
}

/// `None` if the Arrow type says it all.
fn map_type(field: &ArrowField, avro: &Value, format: &FileFormat) -> Option<(SqlType, Encoding)> {
    let parameters = &avro["connect.parameters"];
    match field.data_type() {
        DataType::List(item) | DataType::LargeList(item) => {
            let mapped = map_type(item, avro_type(&avro["items"]), format);
            let is_binary = natural_type(item).is_ok_and(|ty| ty == SqlType::Binary);
            let (ty, encoding) = match mapped {
                Some(mapped) => mapped,
                None if is_binary => (SqlType::Binary, Encoding::Base64),
                None => (natural_type(&normalized_field(item)).ok()?, Encoding::Plain),
            };
            Some((SqlType::Array(Box::new(ty)), Encoding::Array(Box::new(encoding))))
        }
        DataType::Struct(fields) if fields.iter().map(|field| field.name()).eq(["scale", "value"]) => {
            Some(variable_decimal())
        }
        DataType::Struct(_) | DataType::Map(..) => Some((SqlType::Variant, Encoding::Plain)),
        // Without a declared precision, the converters state 64 digits.
        DataType::Decimal128(..) | DataType::Decimal256(..) => {
            Some((map_decimal(parameters)?.0, Encoding::Plain))
        }
        _ if !avro["logicalType"].is_null() => None,
        _ => map_logical_type(avro["connect.name"].as_str()?, parameters, format),
    }
}

impl Layout {
    /// Replaces the columns of the file with those of the source row. `avro` is the schema of its records, or null.
    pub(in crate::changes) fn new(
        columns: &mut Vec<FileColumn>,
        avro: &Value,
        format: &FileFormat,
    ) -> Result<Self> {
        let is_of_avro = columns.iter().any(|column| column.raw.is_some());
        let stored: Fields =
            columns.iter().map(|column| column.raw.as_ref().unwrap_or(&column.field).clone()).collect();
        let wrapped = stored.find(WRAPPER_FIELD).filter(|_| child(&stored, "op").is_none());
        let (wrapper, envelope, avro) = match wrapped.and_then(|(at, field)| Some((at, fields_of(field)?))) {
            Some((position, envelope)) => (Some(position), envelope, avro_field(avro, WRAPPER_FIELD)),
            None => (None, &stored, avro),
        };
        child(envelope, "op").ok_or_else(|| not_events("op"))?;
        child(envelope, "source").and_then(fields_of).ok_or_else(|| not_events("source"))?;
        let mut images = ["after", "before"].into_iter();
        let row =
            images.find_map(|image| fields_of(child(envelope, image)?)).ok_or_else(|| not_events("after"))?;
        // The second image only names the type of the first.
        let images = [avro_field(avro, "before"), avro_field(avro, "after")];
        let avro_row = images.into_iter().find(|image| image.is_object()).unwrap_or(&Value::Null);

        columns.clear();
        let mut conversions = Vec::new();
        for field in row {
            let name = field.name();
            let mapped = map_type(field, avro_field(avro_row, name), format);
            let conversion = mapped
                .clone()
                .filter(|(_, encoding)| *encoding != Encoding::Plain || field.data_type().is_nested());
            let mut column = match conversion {
                Some(_) => FileColumn::unchecked(ArrowField::new(name, DataType::Utf8, true), None),
                None if is_of_avro => FileColumn::settled(field.as_ref().clone()),
                None => FileColumn::unchecked(field.as_ref().clone(), None),
            };
            if let Some((ty, _)) = mapped {
                column.field = ty.to_field(name, true);
            }
            columns.push(column);
            conversions.push(conversion);
        }
        let has_default = |field: &&Value| {
            field["type"].is_array() && !avro_type(&field["type"])["connect.default"].is_null()
        };
        let fields = avro_row["fields"].as_array().into_iter().flatten().filter(has_default);
        let with_defaults = fields.filter_map(|field| Some(field["name"].as_str()?.to_owned())).collect();
        Ok(Self { wrapper, conversions, with_defaults })
    }

    /// Leaves the bytes of a BIT for a BINARY column, and reports the columns whose NULLs may be lost.
    pub(crate) fn adapt_to(&mut self, columns: &mut [FileColumn], spec: &DecodeSpec) {
        if spec.of_table && !self.with_defaults.is_empty() {
            let text = format!(
                "the sinks write the source's DEFAULT in place of NULL in Avro and Parquet, which affects: {}; if these \
                 columns have NULLs, write the converter's JSON with replace.null.with.default=false",
                some_names(self.with_defaults.iter().map(String::as_str))
            );
            report_unsafe_setting(spec, &text);
        }
        for (conversion, column) in self.conversions.iter_mut().zip(columns) {
            let is_binary = || spec.types_for_field(&column.name).any(|ty| *ty == SqlType::Binary);
            if matches!(conversion, Some((_, Encoding::Bits { .. }))) && is_binary() {
                *conversion = None;
                *column = FileColumn::unchecked(ArrowField::new(&column.name, DataType::Binary, true), None);
            }
        }
    }

    /// Which records are not tombstones. `None` if all are events.
    pub(in crate::changes) fn events_in(&self, batch: &RecordBatch) -> Option<BooleanArray> {
        let nulls = batch.column(self.wrapper?).nulls().filter(|nulls| nulls.null_count() > 0)?;
        Some(BooleanArray::new(nulls.inner().clone(), None))
    }

    /// `readers` has, for each column of the row, the requested column that takes it and its type.
    pub(in crate::changes) fn flatten(
        &self,
        batch: &RecordBatch,
        readers: &[Option<(&OutputColumn, &SqlType)>],
        spec: &DecodeSpec,
    ) -> Result<FlatBatch> {
        let envelope = match self.wrapper {
            Some(position) => batch.column(position).as_struct_opt().ok_or_else(|| not_events("op"))?.clone(),
            None => StructArray::from(batch.clone()),
        };
        let mut events = Events::read(&envelope, spec)?;
        let mut columns = Vec::with_capacity(self.conversions.len());
        for (index, (conversion, reader)) in self.conversions.iter().zip(readers).enumerate() {
            let made_up = reader.and_then(|(column, _)| made_up_value(column, spec));
            let target = reader.map(|(_, ty)| ty);
            columns.push(match conversion {
                Some((declared, encoding)) => {
                    let field = Field::new(Some(encoding), target, &spec.format);
                    let keeps_quotes = *target.unwrap_or(declared) == SqlType::Variant;
                    events.convert(index, &field, keeps_quotes, made_up, spec)?
                }
                None => events.select(index, target, made_up.is_some())?,
            });
        }
        events.added.finish(columns)
    }
}

/// The events of one batch.
struct Events<'a> {
    after: &'a StructArray,
    before: &'a StructArray,
    /// `None` for an invalid event.
    operations: Vec<Option<Operation>>,
    added: AddedColumns,
}

fn writer_for(parent: &StructArray, name: &str) -> Result<Option<JsonWriter>> {
    let found = parent.fields().find(name);
    found.map(|(index, field)| json_writer(parent.column(index), field)).transpose()
}

/// Replaces the buffer's content with the JSON of a value. NULL is empty.
fn read_json(writer: Option<&JsonWriter>, row: usize, buffer: &mut String) {
    buffer.clear();
    if let Some(writer) = writer {
        writer.write(row, buffer);
    }
    if buffer == "null" {
        buffer.clear();
    }
}

impl<'a> Events<'a> {
    fn read(envelope: &'a StructArray, spec: &DecodeSpec) -> Result<Self> {
        let part = |name| envelope.column_by_name(name).and_then(|column| column.as_struct_opt());
        let after = part("after").or(part("before")).ok_or_else(|| not_events("after"))?;
        let has_same_columns = |before: &&StructArray| before.column_names() == after.column_names();
        let before = part("before").filter(has_same_columns).unwrap_or(after);
        let source = part("source").ok_or_else(|| not_events("source"))?;
        let op_writer = writer_for(envelope, "op")?;
        let source_writers: Vec<_> =
            SOURCE_FIELDS.iter().map(|name| writer_for(source, name)).collect::<Result<_>>()?;

        let mut events =
            Self { after, before, operations: Vec::new(), added: AddedColumns::new(&spec.format) };
        let mut reader = EventReader::new(spec);
        let mut change = Change::default();
        let mut op = String::new();
        let mut values: [String; SOURCE_FIELDS.len()] = Default::default();
        for row in 0..envelope.len() {
            read_json(op_writer.as_ref(), row, &mut op);
            for (writer, value) in source_writers.iter().zip(&mut values) {
                read_json(writer.as_ref().filter(|_| source.is_valid(row)), row, value);
            }
            change.clear();
            let operation = Operation::parse(&op).and_then(|operation| {
                let image = events.image(operation);
                let is_same = |a, b| image.slice(a, 1) == image.slice(b, 1);
                reader.read(
                    operation,
                    &values.each_ref().map(String::as_str),
                    &mut change,
                    || row,
                    is_same,
                )?;
                let has_row = operation == Operation::Truncate || image.is_valid(row);
                if has_row { Ok(operation) } else { Err(operation.describe_missing_row()) }
            });
            events.operations.push(operation.as_ref().ok().copied());
            events.added.push(operation.map(|_| &change));
        }
        Ok(events)
    }

    fn image(&self, operation: Operation) -> &'a StructArray {
        if operation == Operation::Delete { self.before } else { self.after }
    }

    /// Takes each value from the image that its operation uses.
    fn select(&mut self, column: usize, target: Option<&SqlType>, needs_value: bool) -> Result<ArrayRef> {
        let after = self.after.column(column);
        self.reject_placeholders(column, target);
        if self
            .operations
            .iter()
            .all(|operation| !matches!(operation, Some(Operation::Delete | Operation::Truncate)))
        {
            return Ok(Arc::clone(after));
        }
        let mut made_up = new_null_array(after.data_type(), 1);
        if needs_value {
            made_up = zero_of(after.data_type())?;
        }
        let origin = |(row, operation): (usize, &Option<Operation>)| match operation {
            Some(Operation::Delete) => (1, row),
            Some(Operation::Truncate) => (2, 0),
            _ => (0, row),
        };
        let origins: Vec<(usize, usize)> = self.operations.iter().enumerate().map(origin).collect();
        let arrays = [after.as_ref(), self.before.column(column).as_ref(), made_up.as_ref()];
        compute::interleave(&arrays, &origins).map_err(|_| {
            let name = self.after.fields()[column].name();
            Error::bad_data(format!("column '{name}' has different types in 'before' and 'after'"))
        })
    }

    /// In an update, the placeholder of a string or binary value is already its marker.
    fn reject_placeholders(&mut self, column: usize, target: Option<&SqlType>) {
        let Err(reason) = unavailable::marker(target, Operation::Create) else { return };
        let values = self.after.column(column);
        let texts = values.as_string_opt::<i32>();
        let binaries = values.as_binary_opt::<i32>();
        for row in (0..values.len()).filter(|row| self.operations[*row] == Some(Operation::Create)) {
            let bytes = texts.map(|texts| texts.value(row).as_bytes()).or(binaries.map(|all| all.value(row)));
            if bytes.is_some_and(unavailable::is_raw_placeholder) {
                let name = self.after.fields()[column].name();
                self.added.reject(row, format!("field '{name}' has no value: {reason}"));
            }
        }
    }

    /// `keeps_quotes` is for a column that parses its text as JSON.
    fn convert(
        &mut self,
        column: usize,
        field: &Field<'_>,
        keeps_quotes: bool,
        made_up: Option<&str>,
        spec: &DecodeSpec,
    ) -> Result<ArrayRef> {
        let writer = |image: &StructArray| {
            json_writer(image.column(column), &image.fields()[column]).map(JsonWriter::with_base64)
        };
        let after = writer(self.after)?;
        let before = writer(self.before)?;
        let mut values = ValueWriter::new(spec.max_nesting);
        let mut texts = StringBuilder::with_capacity(self.operations.len(), 0);
        let [mut encoded, mut json, mut unescaped] = [const { String::new() }; 3];
        for (row, operation) in self.operations.iter().enumerate() {
            encoded.clear();
            json.clear();
            match operation {
                None => {}
                Some(Operation::Truncate) => json.push_str(made_up.unwrap_or_default()),
                Some(operation) => {
                    if *operation == Operation::Delete { &before } else { &after }.write(row, &mut encoded);
                    if let Err(reason) = field.write(&encoded, Some(*operation), &mut values, &mut json) {
                        let name = self.after.fields()[column].name();
                        self.added.reject(row, describe_invalid_value(name, &encoded, reason));
                        json.clear();
                    }
                }
            }
            match content_of(&json).filter(|_| !keeps_quotes) {
                Some(content) => texts.append_option(try_unescape(content, &mut unescaped).ok()),
                None => texts.append_option(Some(&json).filter(|json| !matches!(json.as_str(), "" | "null"))),
            }
        }
        Ok(Arc::new(texts.finish()))
    }
}

/// One valid value of a type that is not nested.
fn zero_of(data_type: &DataType) -> Result<ArrayRef> {
    let zero = arrow::array::StringArray::from(vec!["0"]);
    if matches!(data_type, DataType::Utf8 | DataType::Dictionary(..)) {
        return Ok(compute::cast(&zero, data_type)?);
    }
    Ok(make_array(new_null_array(data_type, 1).to_data().into_builder().nulls(None).build()?))
}
