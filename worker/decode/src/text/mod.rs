//! The pipeline for text files, from stored bytes to blocks and batches.
//!
//! One task per file drives a [`TextInput`], which decompresses, transcodes and splits. A [`BlockDecoder`] decodes the blocks
//! on any thread, in any order. Once the batches are back in file order, [`RowNumbering`] gives them the file's row numbers.
//! Nothing here blocks or does I/O. Rejected rows are reported in the batches. An error means that the rest of the file cannot
//! be read.

mod csv;
pub mod footer_check;
mod input;
mod joined;
mod member_directories;
pub(crate) mod ndjson;
pub(crate) mod raw_records;
pub(crate) mod splitter;
mod utf8_check;

use std::ops::ControlFlow;
use std::sync::Arc;

use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

pub use self::input::{EachMemberBlock, MemberBlock, TextInput};
pub use self::joined::decode_joined;
use crate::blocks::TextBlock;
use crate::changes::json::JsonChangeDecoder;
pub use crate::spec::EachBatch;
use crate::spec::{DecodeSpec, DecodedBatch, Member};
use crate::text::csv::CsvDecoder;
use crate::text::ndjson::NdjsonDecoder;
use crate::text::raw_records::RecordDecoder;
use crate::xml::XmlDecoder;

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

    /// The number of leading columns in which a value shows that the file has a requested field.
    fn matched_columns(&self) -> usize {
        usize::MAX
    }

    /// Decodes a whole block. The batches may use far more memory than the block.
    ///
    /// # Errors
    /// Same as [`BlockDecoder::decode_each`].
    fn decode(&self, block: TextBlock) -> Result<Vec<DecodedBatch>> {
        self.decode_some(block, usize::MAX).map(|(batches, _)| batches)
    }
}

/// Creates the decoder for a text format.
///
/// # Errors
/// Invalid input if the format cannot satisfy the spec. Unsupported for other formats.
pub fn text_decoder(spec: Arc<DecodeSpec>) -> Result<Box<dyn BlockDecoder>> {
    Ok(match spec.format.kind {
        FormatKind::Xml => Box::new(XmlDecoder::new(spec)?),
        kind if kind.is_json() && spec.format.change_format.is_some() => {
            Box::new(JsonChangeDecoder::new(spec)?)
        }
        kind if kind.is_text() && spec.raw_records => Box::new(RecordDecoder::new(&spec)),
        kind if kind.is_delimited() => Box::new(CsvDecoder::new(spec)?),
        FormatKind::Ndjson | FormatKind::Json => Box::new(NdjsonDecoder::new(spec)?),
        kind => return Err(Error::not_supported(format!("decoding {kind} files as text"))),
    })
}

/// Makes the row numbers of batches relative to the start of the file. Batches must be passed in file order.
#[derive(Debug, Default)]
pub struct RowNumbering {
    rows: u64,
    member: Option<Member>,
}

impl RowNumbering {
    /// Sets the [member](MemberBlock::member) that the next batches are marked with.
    pub fn enter(&mut self, label: Option<&Arc<str>>) {
        // Two members may have the same name.
        if !self.member.as_ref().zip(label).is_some_and(|(member, label)| Arc::ptr_eq(&member.label, label)) {
            self.member = label.map(|label| Member { label: Arc::clone(label), first_row: self.rows });
        }
    }

    /// Numbers the batches of the next block.
    pub fn number_block(&mut self, batches: &mut [DecodedBatch]) {
        let base = self.rows;
        for batch in batches {
            batch.member.clone_from(&self.member);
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

#[cfg(test)]
mod tests;
