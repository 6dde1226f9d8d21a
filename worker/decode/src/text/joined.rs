//! Small files decoded as one text: builders, arrays and batches cost by the batch, and a file of a hundred rows is mostly that.
//!
//! Blocks of whole records decode alike wherever they stand. What is not known beforehand is whether a file ends with a whole
//! record: an open quote would go on in the next one. So the rows count only if each file's first one begins on its first line.

use bytes::Bytes;
use stevedore_types::error::Error;
use stevedore_types::file_format::{FileFormat, FormatKind};

use super::{BlockDecoder, TextInput};
use crate::blocks::TextBlock;
use crate::csv::header::Header;
use crate::spec::{DecodedBatch, JoinedRows};

impl TextInput {
    /// The records of a whole file, if they can be read and are one block.
    pub fn only_block(mut self, file: &Bytes) -> Option<TextBlock> {
        let mut only = None;
        let mut take = |block| match only.replace(block) {
            None => Ok(()),
            Some(_) => Err(Error::cancelled("the file has several blocks")),
        };
        self.finish_with(file, &mut take).ok()?;
        only
    }
}

/// Decodes files of one block each into `most_bytes` of memory, about. `None`: they have to be decoded one by one, which also
/// tells what is wrong with one. That is so as well if a file's first row has no value, since it may lack all wanted fields.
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
            batch.columns().iter().find(|column| column.is_valid(row))?;
            first_rows.push(before + row as u64);
        }
        before += lines.len() as u64;
    }
    first_rows.push(before);
    let rows = first_rows.windows(2).map(|pair| pair[1] - pair[0]).collect();
    first_lines.next().is_none().then_some(JoinedRows { batches, rows })
}

/// One block of all files, and the line in it that each begins on.
fn join(format: &FileFormat, files: &[TextBlock]) -> Option<(TextBlock, Vec<u64>)> {
    let delimiter = match format.kind {
        FormatKind::Csv | FormatKind::Tsv => format.record_delimiter.as_bytes(),
        FormatKind::Ndjson => b"\n",
        _ => return None,
    };
    let header = files.first()?.header.clone();
    let mut text = Vec::with_capacity(files.iter().map(|file| file.bytes.len() + delimiter.len()).sum());
    let (mut first_lines, mut last_line) = (Vec::with_capacity(files.len()), 0);
    for file in files {
        if file.bytes.is_empty()
            || file.header.as_deref().map(Header::fields) != header.as_deref().map(Header::fields)
        {
            return None;
        }
        match text.last() {
            last if last.is_none() || last == delimiter.last() => {}
            // It would become a part of the delimiter.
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
