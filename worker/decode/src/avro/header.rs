//! Parses the file header: schema, codec and sync marker.

use serde_json::Value;
use stevedore_types::error::{Error, Result};

use super::codec::BlockCodec;
use crate::columnar::Calendars;

/// The number of leading bytes to fetch first. This covers the header of most files.
pub const HEADER_BYTES: usize = 64 * 1024;
/// The largest header accepted.
const MAX_HEADER_BYTES: usize = 64 << 20;
const MAGIC: &[u8; 4] = b"Obj\x01";

/// The parsed header of a file.
#[derive(Debug, Clone)]
pub struct AvroHeader {
    /// The schema that the file was written with.
    pub(super) schema: Value,
    pub(super) codec: BlockCodec,
    pub(super) sync: [u8; 16],
    pub(super) calendars: Calendars,
    /// The header size, which is also the offset of the first block.
    pub length: usize,
}

impl AvroHeader {
    /// The offset after the first sync marker in `bytes`. A block starts there, unless a record happens to contain the marker.
    pub fn after_marker(&self, bytes: &[u8]) -> Option<usize> {
        memchr::memmem::find(bytes, &self.sync).map(|at| at + self.sync.len())
    }
}

/// Reads the header from the first bytes of a file. Returns `None` if more bytes are needed. `is_all` means that `bytes` is the
/// whole file.
///
/// # Errors
/// Bad data, with the reason, if this is not an Avro file. Unsupported for an unknown codec.
pub fn read_header(bytes: &[u8], is_all: bool) -> Result<Option<AvroHeader>> {
    let start = bytes.get(..MAGIC.len()).unwrap_or(bytes);
    if !MAGIC.starts_with(start) || (is_all && start.len() < MAGIC.len()) {
        return Err(not_avro("it does not begin with the magic bytes Obj and 1, so it has another format"));
    }
    match parse(bytes) {
        Ok(header) => Ok(Some(header)),
        Err(Stop::Error(error)) => Err(error),
        Err(Stop::More) if is_all => Err(not_avro("its header is truncated")),
        Err(Stop::More) if bytes.len() > MAX_HEADER_BYTES => Err(Error::exhausted(format!(
            "the header of the Avro file has more than {MAX_HEADER_BYTES} bytes"
        ))),
        Err(Stop::More) => Ok(None),
    }
}

fn not_avro(why: &str) -> Error {
    Error::bad_data(format!("not an Avro file: {why}"))
}

enum Stop {
    /// The header is incomplete.
    More,
    Error(Error),
}

fn damaged(what: &str) -> Stop {
    Stop::Error(not_avro(&format!("its header is damaged ({what})")))
}

fn parse(bytes: &[u8]) -> Result<AvroHeader, Stop> {
    let mut rest = Bytes(bytes);
    rest.take(MAGIC.len())?;
    let (mut schema, mut codec) = (None, BlockCodec::Null);
    let mut remarks = Vec::new();
    loop {
        let mut entries = rest.long()?;
        if entries == 0 {
            break;
        }
        if entries < 0 {
            // The size of the entries in bytes follows.
            rest.long()?;
            entries = entries.checked_neg().ok_or_else(|| damaged("invalid count"))?;
        }
        for _ in 0..entries {
            let key = rest.bytes()?;
            let value = rest.bytes()?;
            match key {
                b"avro.schema" => {
                    let parsed = serde_json::from_slice::<Value>(value);
                    schema = Some(parsed.map_err(|error| damaged(&format!("invalid schema: {error}")))?);
                }
                b"avro.codec" => codec = BlockCodec::parse(value).map_err(Stop::Error)?,
                _ => {
                    if let (Ok(key), Ok(value)) = (std::str::from_utf8(key), std::str::from_utf8(value)) {
                        remarks.push((key, value));
                    }
                }
            }
        }
    }
    let calendars =
        Calendars::of(|key| remarks.iter().find(|(other, _)| *other == key).map(|(_, value)| *value));
    let mut sync = [0; 16];
    sync.copy_from_slice(rest.take(16)?);
    let schema = schema.ok_or_else(|| damaged("it has no schema"))?;
    Ok(AvroHeader { schema, codec, sync, calendars, length: bytes.len() - rest.0.len() })
}

/// The unread bytes.
struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    fn take(&mut self, n: usize) -> Result<&'a [u8], Stop> {
        let (taken, rest) = self.0.split_at_checked(n).ok_or(Stop::More)?;
        self.0 = rest;
        Ok(taken)
    }

    fn long(&mut self) -> Result<i64, Stop> {
        match read_long(self.0) {
            Long::Value(value, length) => {
                self.take(length)?;
                Ok(value)
            }
            Long::More => Err(Stop::More),
            Long::Endless => Err(damaged("invalid number")),
        }
    }

    fn bytes(&mut self) -> Result<&'a [u8], Stop> {
        let length = self.long()?;
        let length = usize::try_from(length).ok().filter(|length| *length <= MAX_HEADER_BYTES);
        self.take(length.ok_or_else(|| damaged("invalid length"))?)
    }
}

/// The result of reading an Avro `long`.
pub(super) enum Long {
    /// The value and its encoded length.
    Value(i64, usize),
    More,
    Endless,
}

/// Reads the zigzag varint at the start of `bytes`.
pub(super) fn read_long(bytes: &[u8]) -> Long {
    let mut value = 0u64;
    for (place, byte) in bytes.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f).checked_shl(7 * place as u32).unwrap_or(0);
        if byte & 0x80 == 0 {
            return Long::Value((value >> 1) as i64 ^ -((value & 1) as i64), place + 1);
        }
    }
    if bytes.len() < 10 { Long::More } else { Long::Endless }
}

/// Appends a value as a zigzag varint.
pub(super) fn write_long(value: i64, out: &mut Vec<u8>) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
