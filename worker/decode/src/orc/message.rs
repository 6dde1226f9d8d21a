//! A minimal protocol buffers reader and writer, for inspecting tails and stripe footers before the library reads them.

use stevedore_types::varint;

/// The value of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Number(u64),
    /// A string, a message, packed numbers, or a fixed-width number.
    Bytes(&'a [u8]),
}

/// A field of a message.
#[derive(Debug, Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) number: u64,
    pub(super) value: Value<'a>,
    /// The encoded field, including its tag.
    pub(super) written: &'a [u8],
}

impl<'a> Field<'a> {
    /// The numeric value, or 0 if the field is not a number.
    pub(super) fn number_value(&self) -> u64 {
        if let Value::Number(value) = self.value { value } else { 0 }
    }

    /// The bytes of the value, which are empty if the field is a number.
    pub(super) fn bytes(&self) -> &'a [u8] {
        if let Value::Bytes(bytes) = self.value { bytes } else { &[] }
    }
}

/// Consumes the next field of a message. Returns `None` if there is no valid field.
pub(super) fn field<'a>(bytes: &mut &'a [u8]) -> Option<Field<'a>> {
    let start = *bytes;
    let key = varint::read(bytes)?;
    let length = match key & 7 {
        0 => None,
        1 => Some(8),
        2 => Some(usize::try_from(varint::read(bytes)?).ok()?),
        5 => Some(4),
        _ => return None,
    };
    let value = match length {
        None => Value::Number(varint::read(bytes)?),
        Some(length) => {
            let (value, rest) = bytes.split_at_checked(length)?;
            *bytes = rest;
            Value::Bytes(value)
        }
    };
    Some(Field { number: key >> 3, value, written: &start[..start.len() - bytes.len()] })
}

/// Writes a varint field.
pub(super) fn write_number(number: u64, value: u64, out: &mut Vec<u8>) {
    varint::write(number << 3, out);
    varint::write(value, out);
}

/// Writes a length-delimited field.
pub(super) fn write_bytes(number: u64, value: &[u8], out: &mut Vec<u8>) {
    varint::write(number << 3 | 2, out);
    varint::write(value.len() as u64, out);
    out.extend_from_slice(value);
}
