//! Writes the rows of a VARIANT as canonical JSON, in which the keys of objects are sorted.

use std::fmt::Write;

use chrono::{DateTime, Utc};
use parquet_variant::{EMPTY_VARIANT_METADATA, Variant};
use stevedore_types::error::{Error, Result};

use super::encoding::{Container, Keys};
use super::invalid;
use super::shredding::{Group, Shredded};
use crate::cast::temporal::push_timestamp;
use crate::limits::TextLimits;
use crate::parse::Reason;
use crate::parse::datetime::Zone;
use crate::variant::{MAX_NESTING, push_escaped, push_float};

const REPEATED_KEY: Reason = "an object has a key twice";

#[derive(Clone, Copy)]
enum Value<'a> {
    /// With the row.
    InGroup(&'a Group, usize),
    Encoded(&'a [u8]),
}

/// Writes values as [`crate::variant::to_json`] does for columns of their types.
pub(super) struct Writer<'a> {
    zone: Zone,
    max_bytes: usize,
    pub(super) out: String,
    /// The members of the objects that are being written, with the innermost last.
    members: Vec<(&'a str, Value<'a>)>,
    /// How many more encoded elements the row can have. Each needs a byte of its own.
    element_budget: usize,
}

impl<'a> Writer<'a> {
    pub(super) fn new(zone: Zone) -> Self {
        let max_bytes = TextLimits::default().record_bytes();
        Self { zone, max_bytes, out: String::new(), members: Vec::new(), element_budget: 0 }
    }

    /// Replaces `out`.
    pub(super) fn write_row(&mut self, group: &'a Group, row: usize, metadata: &'a [u8]) -> Result<()> {
        self.out.clear();
        self.members.clear();
        self.element_budget = 0;
        self.write(Value::InGroup(group, row), Keys::parse(metadata).map_err(invalid)?, 0)
    }

    /// `depth` is the number of objects and arrays around the value.
    fn write(&mut self, value: Value<'a>, keys: Keys<'a>, depth: usize) -> Result<()> {
        match value {
            Value::InGroup(group, row) => self.write_group(group, row, keys, depth)?,
            Value::Encoded(bytes) => self.write_encoded(bytes, keys, depth)?,
        }
        if self.out.len() > self.max_bytes {
            return Err(Error::bad_data(format!("the value exceeds {} bytes as JSON", self.max_bytes)));
        }
        Ok(())
    }

    fn write_group(&mut self, group: &'a Group, row: usize, keys: Keys<'a>, depth: usize) -> Result<()> {
        let encoded = group.encoded(row);
        self.element_budget += encoded.map_or(0, <[u8]>::len);
        match (group.shredded(row), encoded) {
            (None, None) => self.write_scalar(&Variant::Null),
            (None, Some(bytes)) => self.write_encoded(bytes, keys, depth)?,
            (Some(Shredded::Scalars(scalars)), None) => {
                self.write_scalar(&scalars.try_value(row).map_err(invalid)?)
            }
            (Some(Shredded::Arrays(lists, elements)), None) => {
                let rows = lists.value_offsets()[row]..lists.value_offsets()[row + 1];
                self.write_array(rows.map(|row| Ok(Value::InGroup(elements, row as usize))), keys, depth)?;
            }
            (Some(Shredded::Objects(fields)), encoded) => {
                let first = self.members.len();
                let present = fields.iter().filter(|(_, field)| field.has_value(row));
                self.members.extend(present.map(|(key, field)| (key.as_str(), Value::InGroup(field, row))));
                if let Some(bytes) = encoded {
                    let object = self.open_container(bytes)?.filter(|container| container.is_object);
                    let object = object.ok_or_else(|| invalid("a shredded object also has another value"))?;
                    self.add_members(object, keys).map_err(invalid)?;
                }
                self.write_object(first, keys, depth)?;
            }
            (Some(_), Some(_)) => return Err(invalid("it has both a value and a typed_value")),
        }
        Ok(())
    }

    fn write_encoded(&mut self, bytes: &'a [u8], keys: Keys<'a>, depth: usize) -> Result<()> {
        match self.open_container(bytes)? {
            Some(object) if object.is_object => {
                let first = self.members.len();
                self.add_members(object, keys).map_err(invalid)?;
                self.write_object(first, keys, depth)
            }
            Some(array) => {
                let elements = (0..array.len).map(|index| array.element(index).map(Value::Encoded));
                self.write_array(elements, keys, depth)
            }
            None => {
                let scalar =
                    Variant::try_new_with_metadata(EMPTY_VARIANT_METADATA, bytes).map_err(invalid)?;
                self.write_scalar(&scalar);
                Ok(())
            }
        }
    }

    /// Returns `None` for a scalar.
    fn open_container(&mut self, bytes: &'a [u8]) -> Result<Option<Container<'a>>> {
        let container = Container::parse(bytes).map_err(invalid)?;
        let left = self.element_budget.checked_sub(container.map_or(0, |container| container.len));
        self.element_budget = left.ok_or_else(|| invalid("its elements overlap"))?;
        Ok(container)
    }

    fn add_members(&mut self, object: Container<'a>, keys: Keys<'a>) -> Result<(), Reason> {
        // Bounds the time for sorting them.
        let mut unused_key_bytes = keys.total_bytes();
        for index in 0..object.len {
            let key = object.key(index, keys)?;
            unused_key_bytes = unused_key_bytes.checked_sub(key.len()).ok_or(REPEATED_KEY)?;
            self.members.push((key, Value::Encoded(object.element(index)?)));
        }
        Ok(())
    }

    /// Writes and removes the members from `first` on.
    fn write_object(&mut self, first: usize, keys: Keys<'a>, depth: usize) -> Result<()> {
        let depth = deeper(depth)?;
        self.members[first..].sort_unstable_by_key(|(key, _)| *key);
        self.out.push('{');
        for index in first..self.members.len() {
            let (key, value) = self.members[index];
            if index > first {
                if key == self.members[index - 1].0 {
                    return Err(invalid(REPEATED_KEY));
                }
                self.out.push(',');
            }
            push_escaped(key, &mut self.out);
            self.out.push(':');
            self.write(value, keys, depth)?;
        }
        self.out.push('}');
        self.members.truncate(first);
        Ok(())
    }

    fn write_array(
        &mut self,
        elements: impl Iterator<Item = Result<Value<'a>, Reason>>,
        keys: Keys<'a>,
        depth: usize,
    ) -> Result<()> {
        let depth = deeper(depth)?;
        self.out.push('[');
        for (index, element) in elements.enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            self.write(element.map_err(invalid)?, keys, depth)?;
        }
        self.out.push(']');
        Ok(())
    }

    fn write_scalar(&mut self, value: &Variant<'_, '_>) {
        let out = &mut self.out;
        match value {
            Variant::Null | Variant::Object(_) | Variant::List(_) => out.push_str("null"),
            Variant::BooleanTrue => out.push_str("true"),
            Variant::BooleanFalse => out.push_str("false"),
            Variant::Int8(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int16(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int32(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Int64(number) => out.push_str(itoa::Buffer::new().format(*number)),
            Variant::Float(number) => push_float(*number, (*number).into(), out),
            Variant::Double(number) => push_float(*number, *number, out),
            Variant::Decimal4(number) => _ = write!(out, "{number}"),
            Variant::Decimal8(number) => _ = write!(out, "{number}"),
            Variant::Decimal16(number) => _ = write!(out, "{number}"),
            Variant::String(text) => push_escaped(text, out),
            Variant::ShortString(text) => push_escaped(text.as_str(), out),
            Variant::Binary(bytes) => {
                out.push('"');
                bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
                out.push('"');
            }
            Variant::Uuid(uuid) => _ = write!(out, "\"{uuid}\""),
            Variant::Date(date) => _ = write!(out, "\"{date}\""),
            Variant::Time(time) => _ = write!(out, "\"{time}\""),
            Variant::TimestampMicros(instant) | Variant::TimestampNanos(instant) => {
                push_instant(instant, self.zone, out)
            }
            Variant::TimestampNtzMicros(local) | Variant::TimestampNtzNanos(local) => {
                push_instant(&local.and_utc(), Zone::Utc, out)
            }
        }
    }
}

fn push_instant(instant: &DateTime<Utc>, zone: Zone, out: &mut String) {
    out.push('"');
    push_timestamp(instant.timestamp_micros(), zone, out);
    let nanoseconds = instant.timestamp_subsec_nanos() % 1_000;
    if nanoseconds > 0 {
        _ = write!(out, "{nanoseconds:03}");
    }
    out.push('"');
}

fn deeper(depth: usize) -> Result<usize> {
    if depth >= MAX_NESTING {
        return Err(invalid("it is nested too deeply"));
    }
    Ok(depth + 1)
}
