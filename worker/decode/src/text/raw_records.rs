//! Decodes raw records without columns, for schema inference.
//!
//! Takes a block of CSV, TSV, NDJSON or JSON. Returns batches with one column that lists each record's fields as strings, with
//! NULLs, quotes and escapes resolved. A JSON record is a single string. Nothing is parsed further. A malformed record is a row
//! error. With PARSE_HEADER, the header is returned as the file's first record, with its names as written.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ListBuilder, RecordBatch, StringBuilder};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result};

use crate::blocks::TextBlock;
use crate::cells::{Cell, Cells};
use crate::csv::cells::{CsvCells, FieldRules};
use crate::csv::dialect::Dialect;
use crate::csv::header::Header;
use crate::csv::tokens::{FieldCount, MISSING, Problem, Tokeniser, Tokens};
use crate::ndjson::records::is_null;
use crate::spec::{DecodeSpec, DecodedBatch, RowError};
use crate::text::{BlockDecoder, EachBatch};

/// The name of the only column.
const FIELDS: &str = "fields";
/// The maximum number of fields per record. More is a row error.
const MAX_FIELDS: usize = 10_000;
/// The number of records that are tokenized at once.
const RECORD_BATCH_SIZE: usize = 64;
/// An expected field count that never matches, so that the tokenizer reports the count of every record.
const ANY_OTHER: usize = usize::MAX;

/// Splits records into raw fields.
#[derive(Debug)]
pub(crate) struct RecordDecoder {
    dialect: Dialect,
    rules: FieldRules,
    is_json: bool,
    skips_nulls: bool,
    batch_rows: usize,
    /// No block needs to yield more records than a sample takes.
    sample_records: usize,
}

impl RecordDecoder {
    pub(crate) fn new(spec: &DecodeSpec) -> Self {
        let is_json = spec.format.kind.is_json();
        // Fields are read as strings. NULL markers become NULL, and everything else is unchanged.
        let rules = if is_json { FileFormat::defaults(FormatKind::Csv) } else { spec.format.clone() };
        Self {
            dialect: if is_json { Dialect::lines() } else { Dialect::new(&spec.format) },
            rules: FieldRules::new(&rules),
            is_json,
            skips_nulls: spec.format.skip_null_records,
            batch_rows: spec.batch_rows.max(1),
            sample_records: spec.records_per_member.unwrap_or(usize::MAX),
        }
    }

    /// Decodes the elements of a JSON block.
    fn decode_elements(
        &self,
        block: &TextBlock,
        elements: &[(u32, u32)],
        each: &mut EachBatch<'_>,
    ) -> Result<Option<TextBlock>> {
        let mut rows = RecordBuffer::new(block.input_bytes);
        let (mut line, mut counted) = (block.first_line, 0);
        for (n, (start, end)) in elements.iter().enumerate() {
            let (start, end) = (*start as usize, *end as usize);
            line += memchr::memchr_iter(b'\n', &block.bytes[counted..start]).count() as u64;
            counted = start;
            if self.skips_nulls && is_null(&block.bytes[start..end]) {
                continue;
            }
            rows.begin(line);
            rows.field(Some(&block.bytes[start..end]));
            rows.end();
            if rows.len() == self.batch_rows && each(rows.finish(block.bytes.len())?)?.is_break() {
                return Ok(block.rest(start, line, 0, elements.get(n + 1..)));
            }
        }
        let _ = each(rows.finish(block.bytes.len())?)?;
        Ok(None)
    }

    /// Decodes the non-blank lines of a block.
    fn decode_lines(&self, block: &TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let mut rows = RecordBuffer::new(block.input_bytes);
        let mut position = 0;
        for (line, bytes) in (block.first_line..).zip(block.bytes.split(|byte| *byte == b'\n')) {
            position += bytes.len() + 1;
            let text = bytes.trim_ascii();
            if text.is_empty() || self.skips_nulls && is_null(text) {
                continue;
            }
            rows.begin(line);
            rows.field(Some(text));
            rows.end();
            if rows.len() == self.batch_rows && each(rows.finish(block.bytes.len())?)?.is_break() {
                return Ok(block.rest(position, line + 1, 0, None));
            }
        }
        let _ = each(rows.finish(block.bytes.len())?)?;
        Ok(None)
    }
}

impl BlockDecoder for RecordDecoder {
    fn decode_each(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let mut records = 0;
        let rest = self.decode_block(block, &mut |batch: DecodedBatch| {
            records += batch.batch.num_rows();
            let flow = each(batch)?;
            // One of the records may be the header.
            Ok(if records > self.sample_records { ControlFlow::Break(()) } else { flow })
        })?;
        Ok(rest.filter(|_| records <= self.sample_records))
    }
}

impl RecordDecoder {
    fn decode_block(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        if let Some(elements) = &block.elements {
            return self.decode_elements(&block, elements, each);
        }
        if self.is_json {
            return self.decode_lines(&block, each);
        }
        let bytes = &block.bytes[..];
        let at_once = RECORD_BATCH_SIZE.min(self.batch_rows);
        let start =
            || Tokeniser::new(&self.dialect, bytes, block.first_line, true).below(block.header.as_deref());
        let (mut counting, mut tokeniser) = (start(), start());
        let mut counts = Tokens::new(0, Some(FieldCount::exactly(ANY_OTHER)), at_once);
        let mut rows = RecordBuffer::new(block.input_bytes);
        if let Some(header) = block.header.as_ref().filter(|header| header.is_before(block.first_line)) {
            rows.begin(header.line);
            header.fields().iter().for_each(|name| rows.field(Some(name.as_bytes())));
            rows.end();
            if rows.len() == self.batch_rows && each(rows.finish(bytes.len())?)?.is_break() {
                let rest = block.rest(0, block.first_line, 0, None);
                let header = Some(Arc::new(Header::unnamed(header.texts.clone())));
                return Ok(rest.map(|rest| TextBlock { header, ..rest }));
            }
        }
        let mut scratch = Vec::new();
        loop {
            counting.fill(&mut counts, at_once.min(self.batch_rows - rows.len()));
            if counts.rows() == 0 {
                break;
            }
            let widest = counts.problems.iter().filter_map(|(_, problem)| match problem {
                Problem::FieldCount(fields) => Some(*fields),
                _ => None,
            });
            let width = widest.max().unwrap_or_default().min(MAX_FIELDS);
            let mut tokens = Tokens::new(width, None, at_once);
            tokeniser.fill(&mut tokens, counts.rows());
            for row in 0..tokens.rows() {
                let line = tokens.lines.get(row).copied().unwrap_or_default();
                let wrong =
                    counts.problems.iter().filter(|(at, _)| *at == row).find_map(
                        |(_, problem)| match problem {
                            Problem::FieldCount(fields) if *fields > MAX_FIELDS => {
                                Some(format!("the record has {fields} fields; the maximum is {MAX_FIELDS}"))
                            }
                            Problem::FieldCount(_) => None,
                            other => Some(other.describe()),
                        },
                    );
                if let Some(message) = wrong {
                    rows.reject(line, message);
                    continue;
                }
                rows.begin(line);
                for position in 0..width {
                    if tokens.field(row, position, self.dialect.delimiter.len()).1 == MISSING {
                        break;
                    }
                    let cells = CsvCells {
                        bytes,
                        tokens: &tokens,
                        dialect: &self.dialect,
                        rules: &self.rules,
                        position,
                        is_string: true,
                    };
                    match cells.text(row, &mut scratch) {
                        Cell::Text(text) | Cell::Bad(text, _) => rows.field(Some(text)),
                        Cell::Null | Cell::Default => rows.field(None),
                    }
                }
                rows.end();
            }
            if rows.len() + at_once > self.batch_rows && each(rows.finish(bytes.len())?)?.is_break() {
                return Ok(block.rest(tokeniser.position(), tokeniser.line(), 0, None));
            }
        }
        let _ = each(rows.finish(bytes.len())?)?;
        counting.finish().map(|()| None)
    }
}

/// Collects records for a batch.
pub(crate) struct RecordBuffer {
    fields: ListBuilder<StringBuilder>,
    row: u64,
    row_numbers: Vec<u64>,
    lines: Vec<u64>,
    errors: Vec<RowError>,
    input_bytes: u64,
}

impl RecordBuffer {
    pub(crate) fn new(input_bytes: u64) -> Self {
        Self {
            fields: ListBuilder::new(StringBuilder::new()),
            row: 0,
            row_numbers: Vec::new(),
            lines: Vec::new(),
            errors: Vec::new(),
            input_bytes,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.lines.len() + self.errors.len()
    }

    pub(crate) fn reject(&mut self, line: u64, message: String) {
        self.errors.push(RowError { line, row: self.row, message });
        self.row += 1;
    }

    pub(crate) fn begin(&mut self, line: u64) {
        self.lines.push(line);
        self.row_numbers.push(self.row);
        self.row += 1;
    }

    pub(crate) fn field(&mut self, text: Option<&[u8]>) {
        let values = self.fields.values();
        match text {
            None => values.append_null(),
            // Validation alone is several times faster than the replacement of invalid bytes.
            Some(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => values.append_value(text),
                Err(_) => values.append_value(String::from_utf8_lossy(bytes)),
            },
        }
    }

    pub(crate) fn end(&mut self) {
        self.fields.append(true);
    }

    pub(crate) fn finish(&mut self, block_bytes: usize) -> Result<DecodedBatch> {
        if block_bytes > i32::MAX as usize {
            return Err(Error::internal("a block of text is larger than 2 GiB"));
        }
        let column = Arc::new(self.fields.finish());
        let batch = RecordBatch::try_from_iter_with_nullable([(FIELDS, column as _, true)])?;
        Ok(DecodedBatch {
            batch,
            row_numbers: std::mem::take(&mut self.row_numbers),
            lines: std::mem::take(&mut self.lines),
            defaulted: vec![None],
            errors: std::mem::take(&mut self.errors),
            kept_faults: Vec::new(),
            member: None,
            input_bytes: std::mem::take(&mut self.input_bytes),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::AsArray;

    use super::*;

    /// Returns the fields of each record, with `∅` for NULL, and the lines of rejected records.
    fn records(kind: FormatKind, text: &str) -> (Vec<Vec<String>>, Vec<u64>) {
        let mut spec = DecodeSpec::new(FileFormat::defaults(kind), Vec::new());
        spec.batch_rows = 3;
        let block = TextBlock {
            bytes: text.as_bytes().to_vec().into(),
            first_line: 1,
            last_line: 1,
            input_bytes: 7,
            header: None,
            elements: (kind == FormatKind::Json).then(|| vec![(2, 5), (9, 15)]),
        };
        let (mut rows, mut rejected, mut next) = (Vec::new(), Vec::new(), 0);
        let decoder = RecordDecoder::new(&spec);
        let whole = decoder.decode(block.clone()).unwrap();
        let (mut parts, mut rest, mut before) = (Vec::new(), Some(block), 0);
        while let Some(block) = rest {
            let mut part;
            (part, rest) = decoder.decode_some(block, 1).unwrap();
            for batch in &mut part {
                batch.row_numbers.iter_mut().for_each(|row| *row += before);
                batch.errors.iter_mut().for_each(|error| error.row += before);
                before += (batch.lines.len() + batch.errors.len()) as u64;
            }
            parts.append(&mut part);
        }
        let shown = |batches: &[DecodedBatch]| -> Vec<String> {
            let batches = batches.iter().filter(|batch| batch.lines.len() + batch.errors.len() > 0);
            batches.map(|batch| format!("{batch:?}")).collect()
        };
        assert_eq!(shown(&parts), shown(&whole));
        for batch in parts {
            assert!(batch.row_numbers.len() + batch.errors.len() <= 3);
            for list in batch.batch.column(0).as_list::<i32>().iter() {
                let list = list.unwrap();
                let texts = list.as_string::<i32>();
                rows.push(texts.iter().map(|text| text.unwrap_or("∅").to_owned()).collect());
            }
            let mut numbers: Vec<u64> = batch.row_numbers.clone();
            numbers.extend(batch.errors.iter().map(|error| error.row));
            numbers.sort_unstable();
            for number in numbers {
                assert_eq!(number, next);
                next += 1;
            }
            rejected.extend(batch.errors.iter().map(|error| error.line));
        }
        (rows, rejected)
    }

    #[test]
    fn records_of_any_width_come_as_their_fields() {
        let text = "a,b\n1\n\"x\n\"\"y\"\"\",,\\N\n\n2,3,4,5\n6,7\n\"open,8\n";
        let (rows, rejected) = records(FormatKind::Csv, text);
        let expected: Vec<Vec<&str>> = vec![
            vec!["a", "b"],
            vec!["1"],
            vec!["x\n\"y\"", "∅", "∅"],
            vec!["2", "3", "4", "5"],
            vec!["6", "7"],
        ];
        assert_eq!(rows, expected);
        assert_eq!(rejected, [8]);
    }

    #[test]
    fn a_block_ends_with_its_sample() {
        let mut spec = DecodeSpec::new(FileFormat::defaults(FormatKind::Csv), Vec::new());
        (spec.batch_rows, spec.records_per_member) = (1, Some(1));
        let block = TextBlock {
            bytes: "a,b\n".repeat(100).into(),
            first_line: 1,
            last_line: 100,
            input_bytes: 400,
            elements: None,
            header: None,
        };
        let (batches, rest) = RecordDecoder::new(&spec).decode_some(block, usize::MAX).unwrap();
        assert!(batches.len() == 2 && rest.is_none());
    }

    #[test]
    fn tsv_fields_lose_their_escapes_and_json_lines_stay_whole() {
        assert_eq!(records(FormatKind::Tsv, "a\\tb\tc\n").0, [["a\tb", "c"]]);
        let (rows, _) = records(FormatKind::Ndjson, "{\"b\":1, \"a\":\",\"}\r\n\n {} \n");
        assert_eq!(rows, [["{\"b\":1, \"a\":\",\"}"], ["{}"]]);
        assert_eq!(records(FormatKind::Json, "[\n{ }\n ,\n{\n\"a\":1}]").0, [["{ }"], ["{\n\"a\":"]]);
    }
}
