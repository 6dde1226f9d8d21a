//! Decodes many small files as one text. Builders, arrays and batches have a fixed cost per batch, which dominates for a file
//! of a hundred rows.
//!
//! Whole records decode the same way in any position. But it is not known in advance whether a file ends with a complete
//! record: an open quote would continue into the next file. So the result is used only if each file's first row starts on that
//! file's first line.

use stevedore_types::error::Error;
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::{BlockDecoder, MemberBlock, TextInput};
use crate::binding::EDGE_RECORDS;
use crate::blocks::TextBlock;
use crate::decompress::StoredFile;
use crate::spec::{DecodeSpec, DecodedBatch, JoinedRows};

impl TextInput {
    /// Returns the records of a whole file, if it is readable, fits in one block and needs no note.
    pub fn only_block(self, file: StoredFile<'_>) -> Option<TextBlock> {
        let mut only = None;
        let mut take = |read: MemberBlock| match only.replace(read.block) {
            None => Ok(()),
            Some(_) => Err(Error::cancelled("the file has several blocks")),
        };
        let note = self.read(file, &mut take).ok()?;
        only.filter(|_| note.is_none())
    }
}

/// Decodes single-block files together, using about `most_bytes` of memory. Returns `None` if they must be decoded separately,
/// which also reports each file's errors. That includes a file whose first row has no values, because it may lack all requested
/// fields.
pub fn decode_joined(
    decoder: &dyn BlockDecoder,
    format: &FileFormat,
    files: &[TextBlock],
    most_bytes: usize,
) -> Option<JoinedRows> {
    let (block, first_lines) = join(format, files)?;
    let (batches, rest) = decoder.decode_some(block, most_bytes).ok()?;
    if rest.is_some() || batches.iter().any(|batch| !batch.errors.is_empty()) {
        return None;
    }
    let (mut first_lines, mut first_rows, mut before) = (first_lines.into_iter().peekable(), Vec::new(), 0);
    for DecodedBatch { batch, lines, .. } in &batches {
        while let Some(line) = first_lines.next_if(|line| Some(line) <= lines.last()) {
            let row = lines.binary_search(&line).ok()?;
            batch.columns().iter().take(decoder.matched_columns()).find(|column| column.is_valid(row))?;
            first_rows.push(before + row as u64);
        }
        before += lines.len() as u64;
    }
    first_rows.push(before);
    let rows = first_rows.windows(2).map(|pair| pair[1] - pair[0]).collect();
    first_lines.next().is_none().then_some(JoinedRows { batches, rows })
}

impl JoinedRows {
    /// Whether one of the files may lack a column in all of its records or at one end, which only decoding it alone can tell.
    pub fn may_lack_columns(&self, spec: &DecodeSpec) -> bool {
        let is_reported = |column: usize| !spec.of_table && spec.may_lack(column);
        let compares_edges = spec.compares_edges();
        let is_doubtful = |column| {
            self.has_file_of_nulls(column) || (compares_edges && self.null_count(column) >= EDGE_RECORDS)
        };
        spec.format.kind.is_json()
            && (0..spec.columns.len()).any(|column| is_reported(column) && is_doubtful(column))
    }

    fn null_count(&self, column: usize) -> usize {
        self.batches.iter().map(|decoded| decoded.batch.column(column).null_count()).sum()
    }

    fn has_file_of_nulls(&self, column: usize) -> bool {
        let arrays = || self.batches.iter().map(|decoded| decoded.batch.column(column));
        let mut nulls = arrays().flat_map(|array| (0..array.len()).map(|row| array.is_null(row)));
        arrays().any(|array| array.null_count() > 0)
            && self
                .rows
                .iter()
                .any(|rows| nulls.by_ref().take(*rows as usize).filter(|is_null| !is_null).count() == 0)
    }
}

/// Concatenates the files into one block, and also returns the line on which each file starts.
fn join(format: &FileFormat, files: &[TextBlock]) -> Option<(TextBlock, Vec<u64>)> {
    let delimiter = match format.kind {
        _ if format.skip_repeated_headers || !format.record_path.is_empty() => return None,
        _ if format.has_long_record_delimiter() => return None,
        FormatKind::Csv | FormatKind::Tsv | FormatKind::FixedWidth => format.record_delimiter.as_bytes(),
        FormatKind::Ndjson => b"\n",
        _ => return None,
    };
    let header = files.first()?.header.clone();
    let mut text = Vec::with_capacity(files.iter().map(|file| file.bytes.len() + delimiter.len()).sum());
    let (mut first_lines, mut last_line) = (Vec::with_capacity(files.len()), 0);
    for file in files {
        let has_same_layout = match (&file.header, &header) {
            (Some(own), Some(first)) => own.note.is_none() && own.has_layout_of(first),
            (own, first) => own.is_none() && first.is_none(),
        };
        if file.bytes.is_empty() || !has_same_layout {
            return None;
        }
        match text.last() {
            last if last.is_none() || last == delimiter.last() => {}
            // The `\r` would become part of the record delimiter.
            Some(b'\r') => return None,
            _ => text.extend_from_slice(delimiter),
        }
        text.extend_from_slice(&file.bytes);
        first_lines.push(last_line + 1);
        last_line += file.last_line + 1 - file.first_line;
    }
    let input_bytes = files.iter().map(|file| file.input_bytes).sum();
    let block =
        TextBlock { bytes: text.into(), first_line: 1, last_line, input_bytes, elements: None, header };
    Some((block, first_lines))
}
