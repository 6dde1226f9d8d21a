//! Decodes blocks of row elements by way of JSON. A row that cannot be converted is rejected, and does not affect the others.

use std::sync::Arc;

use stevedore_types::{Error, Result};

use super::convert::Converter;
use crate::blocks::TextBlock;
use crate::blocks::elements::lines;
use crate::charset::encoding_name;
use crate::fault::Fault;
use crate::limits::TextLimits;
use crate::spec::DecodeSpec;
use crate::text::ndjson::NdjsonDecoder;
use crate::text::raw_records::RecordDecoder;
use crate::text::{BlockDecoder, EachBatch};

/// The rows that could not be converted, by index, with the reason.
type Failures = Vec<(usize, Fault)>;

#[derive(Debug)]
pub(crate) struct XmlDecoder {
    spec: Arc<DecodeSpec>,
    json: NdjsonDecoder,
}

impl XmlDecoder {
    /// # Errors
    /// Same as [`NdjsonDecoder::new`].
    pub(crate) fn new(spec: Arc<DecodeSpec>) -> Result<Self> {
        Ok(Self { json: NdjsonDecoder::new(Arc::clone(&spec))?, spec })
    }

    /// Converts each row to an object on the same line. An invalid row becomes a string with the reason, which schema
    /// inference shows if it finds no valid row.
    fn to_json(&self, block: &TextBlock) -> Result<(TextBlock, Failures)> {
        let (mut json, mut elements) = (String::with_capacity(block.bytes.len()), Vec::new());
        let (mut converter, mut failures, mut counted) = (Converter::default(), Vec::new(), 0);
        for (start, end) in block.elements.iter().flatten() {
            let (start, end) = (*start as usize, *end as usize);
            json.extend((0..lines(&block.bytes[counted..start])).map(|_| '\n'));
            counted = start;
            let first = json.len();
            let (text, encoding) =
                (std::str::from_utf8(&block.bytes[start..end]), || encoding_name(&self.spec.format.encoding));
            let written = text
                .map_err(|_| format!("invalid {}", encoding()))
                .and_then(|row| converter.write_row(row, &mut json));
            if let Err(reason) = written {
                let message = format!("invalid XML: {reason}");
                json.truncate(first);
                crate::variant::push_escaped(&message, &mut json);
                let mut fault = Fault::malformed(message);
                fault.is_invalid_utf8 = text.is_err() && encoding() == "UTF-8";
                failures.push((elements.len(), fault));
            }
            if json.len() > TextLimits::LARGEST_RECORD {
                return Err(Error::exhausted(format!(
                    "the rows from line {} take more than 1 GiB as JSON",
                    block.first_line
                )));
            }
            elements.push((first as u32, json.len() as u32));
        }
        Ok((TextBlock { bytes: json.into(), elements: Some(elements), header: None, ..*block }, failures))
    }
}

impl BlockDecoder for XmlDecoder {
    fn decode_each(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let (json, failures) = self.to_json(&block)?;
        if !self.spec.raw_records {
            return self.json.decode_converted(&block, &json, &failures, each);
        }
        let Some(rest) = RecordDecoder::new(&self.spec).decode_each(json, each)? else { return Ok(None) };
        // The rest starts at the last row that was decoded.
        let rows = block.elements.as_deref().unwrap_or_default();
        let (decoded, left) = rows.split_at(rows.len() - rest.max_records());
        let position = decoded.last().map_or(0, |(start, _)| *start as usize);
        Ok(block.rest(position, rest.first_line, rest.input_bytes, Some(left)))
    }
}
