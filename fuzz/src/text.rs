//! Decodes text files, with the input split in arbitrary ways.

use std::sync::Arc;

use arbitrary::Unstructured;
use arrow::array::{AsArray, RecordBatch};
use arrow::compute::concat_batches;
use stevedore_decode::decompress::StoredFile;
use stevedore_decode::limits::{DecompressLimits, TextLimits};
use stevedore_decode::record_fields;
use stevedore_decode::spec::{DecodeSpec, RowError};
use stevedore_decode::text::{RowNumbering, TextInput, decode_joined, text_decoder};
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};

use crate::{knobs, split};

/// The result of decoding a file.
#[derive(Debug, PartialEq)]
pub struct Outcome {
    rows: Option<RecordBatch>,
    row_numbers: Vec<u64>,
    lines: Vec<u64>,
    defaulted: Vec<Vec<u64>>,
    errors: Vec<RowError>,
    /// An error that fails the whole file.
    failure: Option<String>,
}

/// Decodes a file that arrives in pieces of `piece` bytes and is split into blocks of `block_bytes`.
pub fn decode(spec: &Arc<DecodeSpec>, file: &[u8], piece: usize, block_bytes: usize) -> Option<Outcome> {
    let decoder = text_decoder(Arc::clone(spec)).ok()?;
    let limits = TextLimits { block_bytes, ..TextLimits::default() };
    // Without a stated ENCODING, the size of the first piece decides whether a file is refused as UTF-16.
    let mut format = spec.format.clone();
    format.explicit.push("ENCODING".to_owned());
    let input = TextInput::new(&format, Compression::None, DecompressLimits::default(), limits).ok()?;
    let (mut numbering, mut batches) = (RowNumbering::default(), Vec::new());
    let mut each = |block| {
        let mut rest = Some(block);
        while let Some(block) = rest {
            // Decoding pauses after every batch or after several, depending on `piece`.
            let mut decoded;
            (decoded, rest) = decoder.decode_some(block, piece)?;
            numbering.number_block(&mut decoded);
            batches.append(&mut decoded);
        }
        Ok(())
    };
    let result = input.read(StoredFile::in_pieces(file, piece), &mut |read| each(read.block));
    let columns = if spec.raw_records { 1 } else { spec.columns.len() };
    let mut outcome = Outcome {
        rows: None,
        row_numbers: Vec::new(),
        lines: Vec::new(),
        defaulted: vec![Vec::new(); columns],
        errors: Vec::new(),
        failure: result.err().map(|error| error.to_string()),
    };
    for batch in &batches {
        assert_eq!(batch.batch.num_rows(), batch.row_numbers.len());
        assert_eq!(batch.batch.num_rows(), batch.lines.len());
        if spec.rescues {
            let rescued = batch.batch.column(columns - 1).as_string::<i32>();
            assert!(
                rescued
                    .iter()
                    .flatten()
                    .all(|json| serde_json::from_str::<&serde_json::value::RawValue>(json).is_ok())
            );
        }
        assert!(batch.batch.num_rows() <= spec.batch_rows);
        for (column, defaulted) in batch.defaulted.iter().enumerate() {
            for (row, number) in batch.row_numbers.iter().enumerate() {
                if defaulted.as_ref().is_some_and(|rows| rows.value(row)) {
                    outcome.defaulted[column].push(*number);
                }
            }
        }
        outcome.row_numbers.extend(&batch.row_numbers);
        outcome.lines.extend(&batch.lines);
        outcome.errors.extend(batch.errors.iter().cloned());
    }
    let mut numbers: Vec<u64> =
        outcome.row_numbers.iter().copied().chain(outcome.errors.iter().map(|error| error.row)).collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..numbers.len() as u64), "each record is a row or an error, once");
    assert!(outcome.lines.is_sorted());
    if let Some(first) = batches.first() {
        let rows = batches.iter().map(|batch| &batch.batch);
        outcome.rows = concat_batches(&first.batch.schema(), rows).ok();
        assert!(outcome.rows.is_some());
    }
    // Treat an empty batch as no batch.
    outcome.rows.take_if(|rows| rows.num_rows() == 0);
    Some(outcome)
}

/// If files can be decoded as one concatenated text, they must yield the same rows as when decoded separately.
fn check_joined(spec: &Arc<DecodeSpec>, files: [&[u8]; 2]) -> Option<()> {
    let mut blocks = Vec::new();
    for file in files {
        let limits = TextLimits::default();
        let input = TextInput::new(&spec.format, Compression::None, DecompressLimits::default(), limits);
        blocks.push(input.ok()?.only_block(StoredFile::in_pieces(file, usize::MAX))?);
    }
    let joined = decode_joined(&*text_decoder(Arc::clone(spec)).ok()?, &spec.format, &blocks, usize::MAX)?;
    let batches = joined.batches.iter().map(|batch| &batch.batch);
    let (rows, mut first) = (concat_batches(&joined.batches[0].batch.schema(), batches).ok()?, 0);
    for (file, count) in files.into_iter().zip(joined.rows) {
        let alone = decode(spec, file, file.len(), 1 << 20)?;
        assert_eq!(
            (alone.rows, alone.errors, alone.failure),
            (Some(rows.slice(first, count as usize)), Vec::new(), None)
        );
        first += count as usize;
    }
    Some(())
}

/// The fields of a record must be in order, and must not overlap.
fn check_fields(record: &str, format: &FileFormat) {
    let fields = match format.kind.is_delimited() {
        true => record_fields::delimited(record, format),
        false => record_fields::json(record, 0),
    };
    assert!(fields.iter().flat_map(|field| [field.range.start, field.range.end]).is_sorted());
}

/// Runs one input of the CSV, TSV or NDJSON target. The rows must not depend on the piece and block sizes.
pub fn target(kind: FormatKind, input: &[u8]) {
    let (chosen, file) = split(input);
    let mut u = Unstructured::new(chosen);
    let Ok((piece, block)) = u.arbitrary::<(u8, u16)>() else { return };
    let Ok(format) = knobs::format(&mut u, kind) else { return };
    let Ok(spec) = knobs::text_spec(&mut u, format) else { return };
    let spec = Arc::new(spec);
    check_joined(&spec, file.split_at(usize::from(block) % (file.len() + 1)).into());
    let Some(whole) = decode(&spec, file, file.len().max(1), 1 << 20) else { return };
    check_fields(&String::from_utf8_lossy(file), &spec.format);
    let pieces = decode(&spec, file, usize::from(piece) + 1, usize::from(block) + 1);
    match &whole.failure {
        None => assert_eq!(pieces.as_ref(), Some(&whole)),
        // The number of rows before a failure is unspecified.
        Some(_) => assert_eq!(pieces.map(|pieces| pieces.failure), Some(whole.failure)),
    }
}
