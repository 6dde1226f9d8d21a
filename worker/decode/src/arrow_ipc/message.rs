//! Parses IPC messages: framing, message kinds, schemas and dictionaries.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Schema, SchemaRef};
use arrow::ipc::reader::read_dictionary;
use arrow::ipc::{self, MessageHeader, MetadataVersion};
use bytes::Bytes;
use stevedore_types::error::{Error, Result};

use super::body;
use super::file::memory_of;
use crate::columnar::guarded;
use crate::errors::cut;

/// The marker that precedes each message since Arrow 0.15.
const CONTINUATION: [u8; 4] = [0xff; 4];
/// The maximum size of a message's metadata.
pub(super) const MAX_METADATA: usize = 256 << 20;
/// The maximum number of columns in a file, including nested ones.
const MAX_FIELDS: usize = 100_000;

/// The maximum row count that a record batch may declare before its body is validated. Keeps a file's total from overflowing.
const MAX_ROWS: u64 = 1 << 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Frame {
    /// The sizes in bytes of the frame and of the metadata that follows it.
    Message { frame: usize, metadata: usize },
    /// The end-of-stream marker, with its size in bytes.
    End(usize),
    /// More bytes are needed.
    More,
}

/// Reads the frame at the start of `bytes`. Returns `None` if no message starts there.
pub(super) fn frame(bytes: &[u8]) -> Option<Frame> {
    let Some(first) = bytes.first_chunk::<4>() else { return Some(Frame::More) };
    let (frame, length) = if *first == CONTINUATION {
        let Some(length) = bytes[4..].first_chunk::<4>() else { return Some(Frame::More) };
        (8, *length)
    } else {
        (4, *first)
    };
    match i32::from_le_bytes(length) {
        0 => Some(Frame::End(frame)),
        length => {
            let metadata = usize::try_from(length).ok().filter(|length| *length <= MAX_METADATA)?;
            Some(Frame::Message { frame, metadata })
        }
    }
}

/// Builds the error for a damaged part of a file.
pub(super) fn damaged(part: &str, what: impl std::fmt::Display) -> Error {
    Error::bad_data(format!("{part} is damaged ({})", cut(&what.to_string())))
}

/// The message type, from its metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Schema,
    Dictionary,
    /// A record batch, with its row count.
    Batch(u64),
}

/// Information from the metadata of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) kind: Kind,
    /// The body size in bytes.
    pub(super) body: u64,
}

/// Parses metadata. `part` names the message in errors.
pub(super) fn parse<'a>(metadata: &'a [u8], part: &str) -> Result<ipc::Message<'a>> {
    ipc::root_as_message(metadata).map_err(|error| damaged(part, first_line(&error.to_string())))
}

pub(super) fn head(metadata: &[u8], part: &str) -> Result<Head> {
    let message = parse(metadata, part)?;
    let body = u64::try_from(message.bodyLength()).map_err(|_| damaged(part, "negative size"))?;
    let kind = match message.header_type() {
        MessageHeader::Schema => Kind::Schema,
        MessageHeader::DictionaryBatch => Kind::Dictionary,
        MessageHeader::RecordBatch => {
            let batch = message.header_as_record_batch().ok_or_else(|| damaged(part, "it has no header"))?;
            let rows = u64::try_from(batch.length()).map_err(|_| damaged(part, "negative length"))?;
            if rows > MAX_ROWS {
                return Err(damaged(part, format!("it claims {rows} rows")));
            }
            Kind::Batch(rows)
        }
        MessageHeader::Tensor | MessageHeader::SparseTensor => {
            return Err(Error::not_supported(format!("Arrow tensors ({part})")));
        }
        other => return Err(damaged(part, format!("unknown message type {other:?}"))),
    };
    Ok(Head { kind, body })
}

/// Converts the schema in a message or footer.
pub(super) fn schema(schema: ipc::Schema<'_>) -> Result<SchemaRef> {
    let part = "the schema of the Arrow data";
    if schema.endianness() != ipc::Endianness::Little {
        return Err(Error::not_supported("Arrow data with big-endian numbers"));
    }
    if schema.fields().is_none() {
        return Err(damaged(part, "it has no fields"));
    }
    let schema = guarded(
        || part.to_owned(),
        || ipc::convert::try_fb_to_schema(schema).map_err(|error| damaged(part, error)),
    )?;
    if schema.flattened_fields().len() > MAX_FIELDS {
        return Err(Error::exhausted(format!("the Arrow data has more than {MAX_FIELDS} columns")));
    }
    Ok(Arc::new(schema))
}

/// The values that dictionary-encoded columns refer to, up to the current position in the file.
#[derive(Debug, Clone, Default)]
pub struct Dictionaries {
    pub(super) arrays: HashMap<i64, ArrayRef>,
    /// The size of each dictionary in bytes.
    bytes: HashMap<i64, u64>,
}

impl Dictionaries {
    /// The total size of all dictionaries.
    pub fn bytes(&self) -> u64 {
        self.bytes.values().sum()
    }

    /// Adds a dictionary message or a dictionary delta.
    pub(super) fn add(
        &mut self,
        schema: &Schema,
        metadata: &[u8],
        body: Bytes,
        limit: u64,
        part: &str,
    ) -> Result<()> {
        let header =
            |message: &ipc::Message<'_>| message.header_as_dictionary_batch().map(|d| (d.id(), d.isDelta()));
        let (id, is_delta) =
            header(&parse(metadata, part)?).ok_or_else(|| damaged(part, "it is not a dictionary"))?;
        let held = if is_delta { self.bytes.get(&id).copied().unwrap_or(0) } else { 0 };
        let others = self.bytes() - self.bytes.get(&id).copied().unwrap_or(0);
        let left = limit.saturating_sub(others + held);
        let unpacked = body::unpack(metadata, body, None, left, part)?;
        let message = parse(&unpacked.metadata, part)?;
        let dictionary =
            message.header_as_dictionary_batch().ok_or_else(|| damaged(part, "it is not a dictionary"))?;
        let arrays = &mut self.arrays;
        guarded(
            || part.to_owned(),
            || {
                read_dictionary(&unpacked.body, dictionary, schema, arrays, &message.version())
                    .map_err(|error| damaged(part, error))
            },
        )?;
        self.bytes.insert(id, held + unpacked.body.len() as u64);
        Ok(())
    }
}

/// A record batch that is waiting to be decoded.
#[derive(Debug, Clone)]
pub struct BatchMessage {
    /// The 1-based number within the file.
    pub(super) number: u64,
    pub(super) metadata: Bytes,
    pub(super) body: Bytes,
    pub(super) dictionaries: Arc<Dictionaries>,
    pub rows: u64,
    /// The 0-based number of its first row within the file.
    pub first_row: u64,
    /// Its size in the file.
    pub input_bytes: u64,
}

impl BatchMessage {
    /// Estimated memory use in bytes.
    pub fn memory(&self) -> u64 {
        memory_of(self.input_bytes, &self.metadata)
    }
}

/// Before metadata version 5, unions had their own validity buffer. This is the only layout difference between versions.
pub(super) fn has_union_validity(version: MetadataVersion) -> bool {
    version < MetadataVersion::V5
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
