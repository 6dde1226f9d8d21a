//! Reads the footer of an Arrow file, which lists the locations of its messages.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow::ipc;
use bytes::Bytes;
use stevedore_types::error::{Error, Result};
use stevedore_types::remedy;

use super::message::{
    BatchMessage, Dictionaries, Frame, Kind, MAX_METADATA, damaged, frame, head, parse, schema,
};
use crate::errors::cut;

/// The number of trailing bytes to fetch first. This covers the footer of most files.
pub const TAIL_BYTES: u64 = 64 * 1024;
const MAGIC: &[u8; 6] = b"ARROW1";
/// Every file ends with the footer length and the magic bytes.
const END_BYTES: usize = 4 + MAGIC.len();

/// The result of reading the end of a file.
#[derive(Debug)]
pub enum Tail {
    /// The footer was complete.
    Ready(FileLayout),
    /// This many trailing bytes are needed.
    Need(u64),
}

/// The schema of a file and the locations of its messages.
#[derive(Debug, Clone)]
pub struct FileLayout {
    schema: SchemaRef,
    dictionaries: Vec<BatchLocation>,
    batches: Vec<BatchLocation>,
}

/// The location of a message in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchLocation {
    /// The 1-based number among messages of the same kind.
    number: u64,
    /// The byte range of the frame, metadata and body.
    pub range: Range<u64>,
    /// The size of the frame and metadata in bytes.
    metadata: u64,
}

impl BatchLocation {
    /// The byte range of the frame and metadata.
    pub fn metadata_range(&self) -> Range<u64> {
        self.range.start..self.range.start + self.metadata
    }

    /// The 0-based index among messages of the same kind.
    pub fn index(&self) -> usize {
        self.number as usize - 1
    }

    /// The size of the whole message.
    pub fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

/// Information from the metadata of a record batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHead {
    pub rows: u64,
    /// Estimated memory use in bytes.
    pub memory: u64,
}

/// Estimates the memory use of a record batch whose stored size is `bytes`.
pub(super) fn memory_of(bytes: u64, metadata: &[u8]) -> u64 {
    let compressed = parse(metadata, "").ok().is_some_and(|message| {
        message.header_as_record_batch().is_some_and(|batch| batch.compression().is_some())
    });
    bytes.saturating_mul(if compressed { 6 } else { 2 })
}

/// Reads the footer from the last bytes of a file of `size` bytes.
///
/// # Errors
/// Bad data, with the reason, if this is not an Arrow file. Unsupported for variants that cannot be read.
pub fn read_tail(size: u64, tail: &[u8]) -> Result<Tail> {
    let not_arrow = |why: &str| Error::bad_data(format!("not an Arrow file: {why}"));
    if tail.starts_with(b"FEA1") || tail.ends_with(b"FEA1") {
        return Err(Error::not_supported("Feather version 1 files").hint("write them as version 2"));
    }
    let Some((rest, end)) = tail.split_last_chunk::<END_BYTES>().filter(|(_, end)| end.ends_with(MAGIC))
    else {
        return Err(not_arrow("it does not end with ARROW1")
            .suggest(remedy!("use `TYPE = ARROW_STREAM` if it is a stream; otherwise the file is truncated or has another format")));
    };
    let length = i32::from_le_bytes([end[0], end[1], end[2], end[3]]);
    let length = usize::try_from(length).ok().filter(|length| *length <= MAX_METADATA);
    let length = length.ok_or_else(|| not_arrow("the length of its footer is not valid"))?;
    let needed = (length + END_BYTES) as u64;
    if needed > size {
        return Err(not_arrow("its footer is longer than the file"));
    }
    let Some(start) = rest.len().checked_sub(length) else { return Ok(Tail::Need(needed)) };
    let part = "the footer of the Arrow file";
    let footer = ipc::root_as_footer(&rest[start..])
        .map_err(|error| damaged(part, error.to_string().lines().next().unwrap_or_default()))?;
    let schema = schema(footer.schema().ok_or_else(|| damaged(part, "it has no schema"))?)?;
    let end = size - needed;
    let places = |blocks: Option<_>, what: &str| {
        places(blocks, end)
            .ok_or_else(|| damaged(part, format!("a {what} extends beyond the end of the file")))
    };
    let dictionaries =
        places(footer.dictionaries().map(|blocks| blocks.iter().copied().collect()), "dictionary")?;
    let batches =
        places(footer.recordBatches().map(|blocks| blocks.iter().copied().collect()), "record batch")?;
    Ok(Tail::Ready(FileLayout { schema, dictionaries, batches }))
}

/// Returns the message locations in a footer, or `None` if one is outside the file.
fn places(blocks: Option<Vec<ipc::Block>>, end: u64) -> Option<Vec<BatchLocation>> {
    let mut places = Vec::new();
    for (number, block) in (1..).zip(blocks.into_iter().flatten()) {
        let start = u64::try_from(block.offset()).ok()?;
        let metadata =
            u64::try_from(block.metaDataLength()).ok().filter(|length| *length <= MAX_METADATA as u64)?;
        let body = u64::try_from(block.bodyLength()).ok()?;
        let range = start..start.checked_add(metadata)?.checked_add(body)?;
        if range.end > end {
            return None;
        }
        places.push(BatchLocation { number, range, metadata });
    }
    Some(places)
}

/// A message split into its parts.
struct Whole {
    kind: Kind,
    metadata: Bytes,
    body: Bytes,
}

fn split(place: &BatchLocation, bytes: &Bytes, part: &str) -> Result<Whole> {
    let metadata_end = (place.metadata as usize).min(bytes.len());
    let (start, end) = match frame(&bytes[..metadata_end]) {
        Some(Frame::Message { frame, metadata }) if frame + metadata <= metadata_end => {
            (frame, frame + metadata)
        }
        _ => return Err(damaged(part, "no message starts at the offset given in the footer")),
    };
    let metadata = bytes.slice(start..end);
    let head = head(&metadata, part)?;
    let body = bytes.slice(metadata_end..);
    let length = usize::try_from(head.body).unwrap_or(usize::MAX);
    // The body is absent if only the metadata was fetched.
    let body = if body.is_empty() {
        body
    } else {
        if length > body.len() {
            return Err(damaged(part, "it is longer than the footer states"));
        }
        body.slice(..length)
    };
    Ok(Whole { kind: head.kind, metadata, body })
}

impl FileLayout {
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The dictionary messages, in order.
    pub fn dictionaries(&self) -> &[BatchLocation] {
        &self.dictionaries
    }

    /// Returns the record batches to decode: all of them, or those whose first byte is in `range`. Ranges that cover a file
    /// therefore cover each batch exactly once.
    pub fn plan(&self, range: Option<Range<u64>>) -> Vec<BatchLocation> {
        let chosen =
            |place: &&BatchLocation| range.as_ref().is_none_or(|range| range.contains(&place.range.start));
        self.batches.iter().filter(chosen).cloned().collect()
    }

    /// Returns the batches that precede the plan's last batch in the file. Their row counts are needed to number rows.
    pub fn before(&self, plan: &[BatchLocation]) -> &[BatchLocation] {
        let last = plan.last().map_or(0, |place| place.number as usize - 1);
        &self.batches[..last]
    }

    /// Adds a dictionary from the bytes at its location. All dictionaries together may use `limit` bytes.
    ///
    /// # Errors
    /// Bad data if the message is not a dictionary of this schema. Resource exhausted above the limit.
    pub fn add_dictionary(
        &self,
        place: &BatchLocation,
        bytes: &Bytes,
        dictionaries: &mut Dictionaries,
        limit: u64,
    ) -> Result<()> {
        let part = format!("dictionary {} of the Arrow file", place.number);
        let whole = split(place, bytes, &part)?;
        if whole.kind != Kind::Dictionary {
            return Err(damaged(&part, "unexpected message type"));
        }
        dictionaries.add(&self.schema, &whole.metadata, whole.body, limit, &part)
    }

    /// Returns the row count and memory estimate of a batch. `bytes` is the whole message or just its metadata.
    ///
    /// # Errors
    /// Bad data if the message is not a record batch.
    pub fn head(&self, place: &BatchLocation, bytes: &Bytes) -> Result<BatchHead> {
        let part = batch(place.number);
        let whole = split(place, bytes, &part)?;
        match whole.kind {
            Kind::Batch(rows) => Ok(BatchHead { rows, memory: memory_of(place.bytes(), &whole.metadata) }),
            _ => Err(damaged(&part, "unexpected message type")),
        }
    }

    /// Parses the record batch in `bytes`. `first_row` is the number of its first row within the file.
    ///
    /// # Errors
    /// Bad data if the message is not a record batch.
    pub fn message(
        &self,
        place: &BatchLocation,
        bytes: &Bytes,
        dictionaries: &Arc<Dictionaries>,
        first_row: u64,
    ) -> Result<BatchMessage> {
        let part = batch(place.number);
        let Whole { kind: Kind::Batch(rows), metadata, body } = split(place, bytes, &part)? else {
            return Err(damaged(&part, "unexpected message type"));
        };
        let dictionaries = Arc::clone(dictionaries);
        Ok(BatchMessage {
            number: place.number,
            metadata,
            body,
            dictionaries,
            rows,
            first_row,
            input_bytes: place.bytes(),
        })
    }
}

/// Names a record batch for error messages.
pub(super) fn batch(number: u64) -> String {
    format!("record batch {} of the Arrow data", cut(&number.to_string()))
}
