//! The pipeline for text files, from stored bytes to blocks and batches.
//!
//! One task per file drives a [`TextInput`], which decompresses, transcodes and splits. A [`BlockDecoder`] decodes the blocks
//! on any thread, in any order. Once the batches are back in file order, [`RowNumbering`] gives them the file's row numbers.
//! Nothing here blocks or does I/O. Rejected rows are reported in the batches. An error means that the rest of the file cannot
//! be read.

mod csv;
mod joined;
mod ndjson;
pub(crate) mod raw_records;
mod utf8_check;

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use stevedore_types::file_format::{Compression, FileFormat, FormatKind};
use stevedore_types::{Error, Result};

pub use self::joined::decode_joined;
use self::utf8_check::Utf8Check;
use crate::blocks::elements::ElementSplitter;
use crate::blocks::{BlockSplitter, TextBlock};
use crate::charset::Transcoder;
use crate::csv::header::Header;
use crate::decompress::Decompressor;
use crate::decompress::tar::TarCheck;
use crate::limits::{DecompressLimits, TextLimits};
pub use crate::spec::EachBatch;
use crate::spec::{DecodeSpec, DecodedBatch};
use crate::text::csv::CsvDecoder;
use crate::text::ndjson::NdjsonDecoder;
use crate::text::raw_records::RecordDecoder;

/// Decodes blocks of a text format. Blocks may be decoded concurrently and in any order.
pub trait BlockDecoder: Send + Sync {
    /// Decodes a block and emits batches of at most `batch_rows` rows in order, holding only one at a time. Every record
    /// becomes a row or an error of exactly one batch. Row numbers count from the block's first record. If `each` breaks, the
    /// remaining records are returned as a new block.
    ///
    /// # Errors
    /// Internal errors, and errors from `each`. Bad data is reported in the batches.
    fn decode_each(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>>;

    /// Decodes batches until they use `most_bytes` of memory, but at least one, and also returns the rest of the block. The
    /// limit is needed because one byte of text can become a row of a thousand columns.
    ///
    /// # Errors
    /// Same as [`BlockDecoder::decode_each`].
    fn decode_some(
        &self,
        block: TextBlock,
        most_bytes: usize,
    ) -> Result<(Vec<DecodedBatch>, Option<TextBlock>)> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        let rest = self.decode_each(block, &mut |batch: DecodedBatch| {
            bytes += batch.memory_bytes();
            batches.push(batch);
            Ok(if bytes < most_bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok((batches, rest))
    }

    /// Returns the header's columns that the table lacks, if the spec asks for them.
    fn left_out(&self, header: &Arc<Header>) -> Vec<String> {
        let _ = header;
        Vec::new()
    }

    /// Decodes a whole block. The batches may use far more memory than the block.
    ///
    /// # Errors
    /// Same as [`BlockDecoder::decode_each`].
    fn decode(&self, block: TextBlock) -> Result<Vec<DecodedBatch>> {
        self.decode_some(block, usize::MAX).map(|(batches, _)| batches)
    }
}

/// Creates the decoder for a CSV, TSV, NDJSON or JSON spec.
///
/// # Errors
/// Invalid input if the format cannot satisfy the spec. Unsupported for other formats.
pub fn text_decoder(spec: Arc<DecodeSpec>) -> Result<Box<dyn BlockDecoder>> {
    Ok(match spec.format.kind {
        kind if kind.is_text() && spec.raw_records => Box::new(RecordDecoder::new(&spec)),
        FormatKind::Csv | FormatKind::Tsv => Box::new(CsvDecoder::new(spec)?),
        FormatKind::Ndjson | FormatKind::Json => Box::new(NdjsonDecoder::new(spec)?),
        kind => return Err(Error::not_supported(format!("decoding {kind} files as text"))),
    })
}

/// Makes the row numbers of batches relative to the start of the file. Batches must be passed in file order.
#[derive(Debug, Default)]
pub struct RowNumbering {
    rows: u64,
}

impl RowNumbering {
    /// Numbers the batches of the next block.
    pub fn number_block(&mut self, batches: &mut [DecodedBatch]) {
        let base = self.rows;
        for batch in batches {
            batch.row_numbers.iter_mut().for_each(|row| *row += base);
            batch.errors.iter_mut().for_each(|error| error.row += base);
            self.rows += (batch.row_numbers.len() + batch.errors.len()) as u64;
        }
    }

    /// The number of records so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }
}

/// Turns the stored bytes of a file into blocks of records.
#[derive(Debug)]
pub struct TextInput {
    decompressor: Option<Decompressor>,
    tar: TarCheck,
    utf8: Utf8Check,
    transcoder: Transcoder,
    cutter: TextSplitter,
}

/// The splitter for a text format.
#[derive(Debug)]
enum TextSplitter {
    Records(Box<BlockSplitter>),
    Elements(Box<ElementSplitter>),
}

impl TextSplitter {
    fn count_input(&mut self, bytes: u64) {
        match self {
            Self::Records(cutter) => cutter.count_input(bytes),
            Self::Elements(cutter) => cutter.count_input(bytes),
        }
    }

    fn push(&mut self, text: &[u8], each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Records(cutter) => cutter.push(text, each),
            Self::Elements(cutter) => cutter.push(text, each),
        }
    }

    fn push_shared(&mut self, text: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Records(cutter) => cutter.push_shared(text, each),
            Self::Elements(cutter) => cutter.push(text, each),
        }
    }

    fn finish_with(&mut self, text: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Records(cutter) => cutter.finish_with(text, each),
            Self::Elements(cutter) => cutter.push(text, each).and_then(|()| cutter.finish(each)),
        }
    }

    fn rescue(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Records(cutter) => cutter.rescue(each),
            Self::Elements(cutter) => cutter.rescue(each),
        }
    }

    fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        match self {
            Self::Records(cutter) => cutter.finish(each),
            Self::Elements(cutter) => cutter.finish(each),
        }
    }
}

impl TextInput {
    /// Creates the input for a file whose codec is resolved ([`Compression::resolve`]).
    ///
    /// # Errors
    /// Invalid input for an unknown encoding. Internal for an unresolved codec.
    pub fn new(
        format: &FileFormat,
        codec: Compression,
        decompress: DecompressLimits,
        text: TextLimits,
    ) -> Result<Self> {
        Ok(Self {
            decompressor: match codec {
                Compression::None => None,
                codec => Some(Decompressor::new(codec, decompress)?),
            },
            tar: TarCheck::default(),
            utf8: Utf8Check::default(),
            transcoder: Transcoder::new(&format.encoding, format.encoding_error_mode)?,
            cutter: match format.kind {
                FormatKind::Json => TextSplitter::Elements(Box::new(ElementSplitter::new(text))),
                _ => TextSplitter::Records(Box::new(BlockSplitter::new(format, text))),
            },
        })
    }

    /// Enables a check for loads: the file is reported if it is UTF-8 although the format states another encoding.
    #[must_use]
    pub fn checking_utf8(self, spec: &Arc<DecodeSpec>, file: &str) -> Self {
        Self { utf8: Utf8Check::new(spec, file), ..self }
    }

    /// Consumes the next bytes and emits the completed blocks. `each` may block, so the memory that one push holds is bounded
    /// regardless of the compression ratio. Blocks may be slices of `input`.
    ///
    /// # Errors
    /// The stream is damaged or is a tar archive, a limit is exceeded, or `each` fails.
    pub fn push(&mut self, input: &Bytes, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        self.cutter.count_input(input.len() as u64);
        let (transcoder, cutter) = (&mut self.transcoder, &mut self.cutter);
        let mut check = |bytes: &[u8]| self.tar.push(bytes).and_then(|()| self.utf8.push(bytes));
        let result = match &mut self.decompressor {
            None => check(input).and_then(|()| match transcoder.pass(input) {
                Some(text) => cutter.push_shared(&text, each),
                None => transcoder.push(input, &mut |text| cutter.push(text, each)),
            }),
            Some(decompressor) => decompressor.push(input, &mut |bytes| {
                check(bytes)?;
                transcoder.push(bytes, &mut |text| cutter.push(text, each))
            }),
        };
        self.or_rescue(result, each)
    }

    /// Ends the file with its last bytes, like [`TextInput::push`] followed by [`TextInput::finish`]. A small file that needs
    /// no decompression or transcoding becomes one block.
    ///
    /// # Errors
    /// Same as those two methods.
    pub fn finish_with(
        &mut self,
        input: &Bytes,
        each: &mut dyn FnMut(TextBlock) -> Result<()>,
    ) -> Result<()> {
        if self.decompressor.is_none()
            && let Some(text) = self.transcoder.pass(input)
        {
            self.tar.push(input)?;
            self.cutter.count_input(input.len() as u64);
            let result = self.cutter.finish_with(&text, each);
            return self.or_rescue(result, each);
        }
        self.push(input, each)?;
        self.finish(each)
    }

    /// On an error, emits the records before the unreadable position.
    fn or_rescue(&mut self, result: Result<()>, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        if result.is_err() {
            // If `each` failed, it will fail again. Report the first error.
            let _ = self.cutter.rescue(each);
        }
        result
    }

    /// Ends the file and emits the rest.
    ///
    /// # Errors
    /// Same as [`TextInput::push`], or the stream is truncated.
    pub fn finish(&mut self, each: &mut dyn FnMut(TextBlock) -> Result<()>) -> Result<()> {
        let (transcoder, cutter) = (&mut self.transcoder, &mut self.cutter);
        if let Some(decompressor) = &mut self.decompressor {
            let end = decompressor
                .finish(&mut |bytes| {
                    self.utf8.push(bytes)?;
                    transcoder.push(bytes, &mut |text| cutter.push(text, each))
                })
                .and_then(|()| transcoder.finish(&mut |text| cutter.push(text, each)));
            self.or_rescue(end, each)?;
        } else {
            let end = transcoder.finish(&mut |text| cutter.push(text, each));
            self.or_rescue(end, each)?;
        }
        self.cutter.finish(each)
    }
}

#[cfg(test)]
mod tests;
