//! Decodes Avro values, and converts them to Rust types.

use iceberg::Result;

use super::schema::{AvroType, Field};
use crate::invalid;

/// The estimated memory that the records of one file may take.
const MAX_PARSED_BYTES: usize = 1 << 30;
/// The average memory of a value after its conversion.
const VALUE_BYTES: usize = 16;
/// The statistics of a column are 18 values.
const MAX_RECORD_VALUES: usize = 1 << 20;

pub(crate) enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
    /// The items of an array, or the values of a map.
    Array(Vec<Self>),
    Record(Record<'a>),
}

pub(crate) struct Record<'a> {
    fields: &'a [Field],
    values: Vec<Value<'a>>,
}

impl<'a> Record<'a> {
    pub(crate) fn values(&self) -> &[Value<'a>] {
        &self.values
    }

    pub(crate) fn by_id(&self, id: i32) -> Option<&Value<'a>> {
        self.values.get(self.fields.iter().position(|field| field.id == Some(id.into()))?)
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&Value<'a>> {
        self.values.get(self.fields.iter().position(|field| field.name == name)?)
    }

    /// A field of the specification. Some writers use other names, and some omit the ids.
    pub(crate) fn optional<T: FromValue<'a>>(&'a self, id: i32, name: &str) -> Result<Option<T>> {
        match self.by_name(name).or_else(|| self.by_id(id)) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => T::from_value(value)
                .map(Some)
                .ok_or_else(|| invalid(format!("'{name}' has an invalid value"))),
        }
    }

    pub(crate) fn required<T: FromValue<'a>>(&'a self, id: i32, name: &str) -> Result<T> {
        self.optional(id, name)?.ok_or_else(|| invalid(format!("'{name}' is missing")))
    }
}

pub(crate) trait FromValue<'a>: Sized {
    fn from_value(value: &'a Value<'a>) -> Option<Self>;
}

macro_rules! from_value {
    ($($ty:ty: $variant:ident($inner:ident) => $result:expr;)*) => {$(
        impl<'a> FromValue<'a> for $ty {
            fn from_value(value: &'a Value<'a>) -> Option<Self> {
                if let Value::$variant($inner) = value { $result } else { None }
            }
        }
    )*};
}

from_value! {
    bool: Boolean(value) => Some(*value);
    i64: Integer(number) => Some(*number);
    i32: Integer(number) => (*number).try_into().ok();
    u32: Integer(number) => (*number).try_into().ok();
    u64: Integer(number) => (*number).try_into().ok();
    &'a [u8]: Bytes(bytes) => Some(*bytes);
    &'a str: Bytes(bytes) => str::from_utf8(bytes).ok();
    &'a Record<'a>: Record(record) => Some(record);
}

impl<'a, T: FromValue<'a>> FromValue<'a> for Vec<T> {
    fn from_value(value: &'a Value<'a>) -> Option<Self> {
        if let Value::Array(items) = value { items.iter().map(T::from_value).collect() } else { None }
    }
}

/// What a file has used so far. Its size does not bound this, because a value can take zero bytes.
#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
    record_values: usize,
}

impl Budget {
    pub(super) fn spend(&mut self, bytes: usize) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        match self.bytes > MAX_PARSED_BYTES {
            true => {
                Err(invalid(format!("the file needs more than {} MiB of memory", MAX_PARSED_BYTES >> 20)))
            }
            false => Ok(()),
        }
    }
}

/// The bytes that remain to be decoded.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.0.split_off(..length).ok_or_else(|| invalid("the Avro data is truncated"))
    }

    /// Seven bits per byte, least significant first, with the sign in the lowest bit.
    pub(super) fn long(&mut self) -> Result<i64> {
        let mut number = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            number |= u64::from(byte & 0x7F) << shift;
            if byte & 0x80 == 0 {
                return Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
            }
        }
        Err(invalid("an Avro number is too long"))
    }

    pub(super) fn length(&mut self) -> Result<usize> {
        self.long()?.try_into().map_err(|_| invalid("an Avro length is negative"))
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    /// Reads the items of an array or a map.
    pub(super) fn items(&mut self, mut read: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                // Skip the byte length of these items.
                self.long()?;
            }
            (0..count.unsigned_abs()).try_for_each(|_| read(self))?;
        }
    }

    pub(super) fn record(&mut self, schema: &'a AvroType, budget: &mut Budget) -> Result<Record<'a>> {
        budget.record_values = 0;
        let Value::Record(record) = self.value(schema, budget)? else {
            return Err(invalid("the Avro file does not contain records"));
        };
        budget.spend(budget.record_values * VALUE_BYTES)?;
        Ok(record)
    }

    fn value(&mut self, ty: &'a AvroType, budget: &mut Budget) -> Result<Value<'a>> {
        budget.record_values += 1;
        if budget.record_values > MAX_RECORD_VALUES {
            return Err(invalid("an Avro record has too many values"));
        }
        Ok(match ty {
            AvroType::Null => Value::Null,
            AvroType::Boolean => Value::Boolean(self.take(1)? != [0]),
            AvroType::Integer => Value::Integer(self.long()?),
            AvroType::Float => Value::Float(f32::from_le_bytes(self.take(4)?.try_into()?)),
            AvroType::Double => Value::Double(f64::from_le_bytes(self.take(8)?.try_into()?)),
            AvroType::Bytes => Value::Bytes(self.bytes()?),
            AvroType::Fixed(length) => Value::Bytes(self.take(*length)?),
            AvroType::Array(item) | AvroType::Map(item) => {
                let mut items = Vec::new();
                self.items(|input| {
                    if matches!(ty, AvroType::Map(_)) {
                        input.bytes()?;
                    }
                    input.value(item, budget).map(|item| items.push(item))
                })?;
                Value::Array(items)
            }
            AvroType::Union(branches) => {
                let branch = branches
                    .get(self.length()?)
                    .ok_or_else(|| invalid("an Avro union has no such branch"))?;
                self.value(branch, budget)?
            }
            AvroType::Record(fields) => {
                let values = fields.iter().map(|field| self.value(&field.ty, budget));
                Value::Record(Record { fields, values: values.collect::<Result<_>>()? })
            }
        })
    }
}
