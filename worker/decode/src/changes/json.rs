//! Rewrites a block of JSON change events as flat records on the same lines, for the JSON decoder.

use std::ops::Range;
use std::sync::Arc;

use stevedore_types::file_format::{ChangeFormat, EncodingErrorMode};
use stevedore_types::{Error, Result};

use super::debezium::json::{Debezium, is_tombstone};
use super::{check_field_name, datastream, wants_field};
use crate::blocks::TextBlock;
use crate::blocks::elements::lines;
use crate::charset::encoding_name;
use crate::fault::Fault;
use crate::json::scan::{JsonError, validate};
use crate::limits::TextLimits;
use crate::ndjson::records::Records;
use crate::spec::DecodeSpec;
use crate::text::ndjson::NdjsonDecoder;
use crate::text::raw_records::RecordBuffer;
use crate::text::{BlockDecoder, EachBatch};
use crate::variant::scan::{members, replace_surrogates};

/// One unwrapped event. The buffers are reused.
#[derive(Debug, Default)]
pub(super) struct Change {
    /// The members of the row as JSON, each followed by a comma.
    pub(super) members: String,
    pub(super) sequence: String,
    pub(super) is_delete: bool,
    /// Empty for NULL.
    pub(super) resync: String,
    /// Escaped as in JSON.
    pub(super) source_table: String,
}

impl Change {
    pub(super) fn clear(&mut self) {
        for text in [&mut self.members, &mut self.sequence, &mut self.resync, &mut self.source_table] {
            text.clear();
        }
    }

    /// `name` is still escaped.
    pub(super) fn begin_member(&mut self, name: &str) -> Result<(), String> {
        check_field_name(name)?;
        self.members.push('"');
        self.members.push_str(name);
        self.members.push_str("\":");
        Ok(())
    }

    /// Appends the flat record, on one line.
    fn write(&self, has_resync: bool, has_source_table: bool, out: &mut String) {
        out.push('{');
        match memchr::memchr(b'\n', self.members.as_bytes()) {
            Some(_) => out.extend(self.members.split('\n')),
            None => out.push_str(&self.members),
        }
        out.extend(["\"", ChangeFormat::SEQUENCE, "\":\"", &self.sequence, "\",\"", ChangeFormat::DELETED]);
        out.push_str(if self.is_delete { "\":true" } else { "\":false" });
        if has_resync {
            out.extend([",\"", ChangeFormat::RESYNC, "\":"]);
            match self.resync.as_str() {
                "" => out.push_str("null"),
                resync => out.extend(["\"", resync, "\""]),
            }
        }
        if has_source_table {
            out.extend([",\"", ChangeFormat::SOURCE_TABLE, "\":\"", &self.source_table, "\""]);
        }
        out.push('}');
    }
}

/// Whether a record was unwrapped from a delete, which may have only its key.
pub(crate) fn is_delete(records: &Records<'_>, row: usize, bytes: &[u8]) -> bool {
    let record = records.record(row).and_then(|span| std::str::from_utf8(&bytes[span.start..span.end]).ok());
    members(record.unwrap_or_default()).any(|member| member == (ChangeFormat::DELETED, "true"))
}

/// Unwraps the events of one block.
struct Unwrapper<'a> {
    spec: &'a DecodeSpec,
    /// `None` for Datastream.
    debezium: Option<Debezium<'a>>,
    has_resync: bool,
    has_source_table: bool,
    change: Change,
}

impl Unwrapper<'_> {
    /// Appends the flat record of the event in a range of the block, or nothing on an error.
    fn write(&mut self, block: &[u8], range: Range<usize>, out: &mut String) -> Result<(), String> {
        let format = &self.spec.format;
        let check_syntax =
            || validate(&block[range.clone()], self.spec.max_nesting).map_err(describe_invalid);
        let Ok(event) = std::str::from_utf8(&block[range.clone()]) else {
            check_syntax()?;
            return Err(format!("invalid {}", encoding_name(&format.encoding)));
        };
        let replaces = format.encoding_error_mode == EncodingErrorMode::Replace;
        let event = if replaces { replace_surrogates(event) } else { event.into() };
        let buffer = if replaces { event.as_bytes() } else { &block[range.start..] };
        let change = &mut self.change;
        change.clear();
        match &mut self.debezium {
            Some(debezium) => debezium.read(&event, buffer, change)?,
            None => {
                check_syntax()?;
                read_datastream(&event, change)?;
            }
        }
        change.write(self.has_resync, self.has_source_table, out);
        Ok(())
    }
}

pub(super) fn describe_invalid(error: JsonError) -> String {
    format!("invalid JSON at byte {} of the record: {}", error.at + 1, error.reason)
}

fn read_datastream(event: &str, change: &mut Change) -> Result<(), String> {
    let (row, is_delete) = datastream::read_json(event, &mut change.sequence)?;
    change.is_delete = is_delete;
    for (name, value) in members(row) {
        change.begin_member(name)?;
        change.members.extend([value, ","]);
    }
    Ok(())
}

#[derive(Debug)]
pub(crate) struct JsonChangeDecoder {
    spec: Arc<DecodeSpec>,
    flat: NdjsonDecoder,
}

impl JsonChangeDecoder {
    pub(crate) fn new(spec: Arc<DecodeSpec>) -> Result<Self> {
        Ok(Self { flat: NdjsonDecoder::new(Arc::clone(&spec))?, spec })
    }

    fn unwrapper(&self) -> Unwrapper<'_> {
        let is_debezium = self.spec.format.change_format == Some(ChangeFormat::Debezium);
        Unwrapper {
            spec: &self.spec,
            debezium: is_debezium.then(|| Debezium::new(&self.spec, &self.flat)),
            has_resync: wants_field(&self.spec, ChangeFormat::RESYNC),
            has_source_table: self.spec.format.has_source_table()
                && wants_field(&self.spec, ChangeFormat::SOURCE_TABLE),
            change: Change::default(),
        }
    }

    /// The bounds of the records that are not tombstones.
    fn find_events(&self, block: &TextBlock) -> Vec<(u32, u32)> {
        let is_event =
            |bounds: &Range<usize>| !is_tombstone(&block.bytes[bounds.clone()], self.spec.max_nesting);
        let bounds = self.flat.bounds(block).filter(is_event);
        bounds.map(|bounds| (bounds.start as u32, bounds.end as u32)).collect()
    }

    fn decode_rows(&self, block: &TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let mut unwrapper = self.unwrapper();
        let mut json = String::new();
        let mut elements = Vec::new();
        let mut failures: Vec<(usize, Fault)> = Vec::new();
        let mut counted = 0;
        for (start, end) in block.elements.iter().flatten() {
            let event = *start as usize..*end as usize;
            json.extend((0..lines(&block.bytes[counted..event.start])).map(|_| '\n'));
            counted = event.start;
            let first = json.len();
            if let Err(reason) = unwrapper.write(&block.bytes, event, &mut json) {
                // Clones share their text, which bounds the memory for a block of short, bad lines.
                let repeated = failures.last().map(|(_, fault)| fault).filter(|fault| fault.reason == reason);
                let fault = repeated.cloned().unwrap_or_else(|| Fault::malformed(reason));
                failures.push((elements.len(), fault));
                json.push('0');
            }
            if json.len() > TextLimits::LARGEST_RECORD {
                return Err(Error::exhausted(format!(
                    "the changes from line {} take more than 1 GiB",
                    block.first_line
                )));
            }
            elements.push((first as u32, json.len() as u32));
        }
        let flat = TextBlock { bytes: json.into(), elements: Some(elements), header: None, ..*block };
        self.flat.decode_converted(block, &flat, &failures, each)
    }

    /// For inference, lists each flat record and the types that its event declares.
    fn decode_raw(&self, block: &TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let events = block.elements.as_deref().unwrap_or_default();
        let mut unwrapper = self.unwrapper();
        let mut rows = RecordBuffer::new(block.input_bytes);
        let mut record = String::new();
        let mut line = block.first_line;
        let mut position = 0;
        for (index, (start, end)) in events.iter().enumerate() {
            line += lines(&block.bytes[position..*start as usize]);
            position = *start as usize;
            record.clear();
            match unwrapper.write(&block.bytes, position..*end as usize, &mut record) {
                Ok(()) => {
                    rows.begin(line);
                    rows.field(Some(record.as_bytes()));
                    rows.field(
                        unwrapper.debezium.as_ref().and_then(Debezium::declared_types).map(str::as_bytes),
                    );
                    rows.end();
                }
                Err(reason) => rows.reject(line, reason),
            }
            if rows.len() >= self.spec.batch_rows && each(rows.finish(block.bytes.len())?)?.is_break() {
                return Ok(block.rest(position, line, 0, events.get(index + 1..)));
            }
        }
        let _ = each(rows.finish(block.bytes.len())?)?;
        Ok(None)
    }
}

impl BlockDecoder for JsonChangeDecoder {
    fn matched_columns(&self) -> usize {
        self.flat.matched_columns()
    }

    fn decode_each(&self, mut block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let events = self.find_events(&block);
        if let Some((start, end)) = events.last().filter(|_| block.elements.is_none())
            && *end as usize == block.bytes.len()
            && validate(&block.bytes[*start as usize..], self.spec.max_nesting).is_err()
        {
            self.spec.report_cut_off();
        }
        block.elements = Some(events);
        if self.spec.raw_records { self.decode_raw(&block, each) } else { self.decode_rows(&block, each) }
    }
}
