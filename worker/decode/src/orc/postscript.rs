//! Parses the postscript, decompresses sections with its codec, and re-encodes them for the library.

use std::io::Read;

use bytes::Bytes;
use orc_rust::compression::{Compression, Decompressor};
use orc_rust::reader::metadata::read_metadata;
use stevedore_types::error::Error;

use super::message::{field, write_number};
use super::ranges::Fetched;
use crate::columnar::guarded;

const FOOTER_LENGTH: u64 = 1;
const COMPRESSION: u64 = 2;
const COMPRESSION_BLOCK: u64 = 3;
const VERSION: u64 = 4;
/// The minor version of the drafts of ORC 2.
const DRAFT: u64 = 9999;
/// The field number of the length of the stripe statistics.
const METADATA_LENGTH: u64 = 5;
const MAGIC_TEXT: u64 = 8000;
/// The maximum size of an uncompressed block, whose length has 23 bits.
const MAX_BLOCK: usize = (1 << 23) - 1;
/// The footer of a file with no rows, whose only type is an empty struct.
const EMPTY_FOOTER: &[u8] = &[34, 2, 8, 12, 48, 0];

/// The postscript fields that we use.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Postscript {
    pub(super) footer_length: u64,
    pub(super) metadata_length: u64,
    pub(super) compression_block: Option<u64>,
    /// Whether it ends with the ORC magic, which all but the earliest writers add.
    pub(super) has_magic: bool,
    /// See [`super::short_decimals`].
    pub(super) has_short_decimals: bool,
    compression: u64,
}

impl Postscript {
    /// Parses the message. Returns `None` if it is invalid.
    pub(super) fn parse(mut bytes: &[u8]) -> Option<Self> {
        let mut postscript = Self::default();
        while !bytes.is_empty() {
            let field = field(&mut bytes)?;
            match field.number {
                FOOTER_LENGTH => postscript.footer_length = field.number_value(),
                COMPRESSION => postscript.compression = field.number_value(),
                COMPRESSION_BLOCK => postscript.compression_block = Some(field.number_value()),
                METADATA_LENGTH => postscript.metadata_length = field.number_value(),
                VERSION => {
                    let mut packed = field.bytes();
                    let last = std::iter::from_fn(|| stevedore_types::varint::read(&mut packed)).last();
                    postscript.has_short_decimals = last.unwrap_or(field.number_value()) == DRAFT;
                }
                MAGIC_TEXT => postscript.has_magic |= field.bytes() == b"ORC",
                _ => {}
            }
        }
        Some(postscript)
    }

    /// The number of the file's codec, or 0 for none.
    pub(super) fn codec_number(&self) -> u64 {
        self.compression
    }

    /// Builds a file tail for the library, with this footer and without stripe statistics, which are unused and can be any size.
    pub(super) fn file_with(&self, footer: &[u8]) -> Fetched {
        let mut file = stored(footer, self.compression != 0);
        let footer_length = file.len();
        write_number(FOOTER_LENGTH, footer_length as u64, &mut file);
        write_number(COMPRESSION, self.compression, &mut file);
        if let Some(block) = self.compression_block {
            write_number(COMPRESSION_BLOCK, block, &mut file);
        }
        write_number(METADATA_LENGTH, 0, &mut file);
        // Four varint fields take at most 44 bytes.
        file.push((file.len() - footer_length) as u8);
        Fetched::new(file.len() as u64, vec![(0, file.into())], 0..0)
    }

    /// Returns the library's value for the file's codec, obtained by making it read an empty file.
    pub(super) fn codec(&self) -> Option<Option<Compression>> {
        let mut file = self.file_with(EMPTY_FOOTER);
        let read = || read_metadata(&mut file).map_err(|error| Error::bad_data(error.to_string()));
        Some(guarded(|| "the postscript".into(), read).ok()?.compression())
    }
}

/// Encodes a section without compression. If the file is compressed, the section is wrapped in uncompressed blocks.
pub(super) fn stored(section: &[u8], in_blocks: bool) -> Vec<u8> {
    if !in_blocks {
        return section.to_vec();
    }
    let mut stored = Vec::with_capacity(section.len() + 8);
    for block in section.chunks(MAX_BLOCK) {
        let head = (block.len() as u32) << 1 | 1;
        stored.extend_from_slice(&head.to_le_bytes()[..3]);
        stored.extend_from_slice(block);
    }
    stored
}

/// Decompresses a section of the file.
///
/// # Errors
/// The section is invalid or has more than `most` bytes.
pub(super) fn plain(section: &Bytes, codec: Option<Compression>, most: u64) -> Result<Vec<u8>, String> {
    let read = || {
        let mut plain = Vec::new();
        let stored = Decompressor::new(section.clone(), codec, Vec::new());
        let read = stored.take(most + 1).read_to_end(&mut plain);
        read.map_err(|error| Error::bad_data(error.to_string()))?;
        Ok(plain)
    };
    let plain = guarded(|| "the footer".into(), read).map_err(|error| error.message().to_owned())?;
    if plain.len() as u64 > most {
        return Err(format!("it has more than {most} bytes when decompressed"));
    }
    Ok(plain)
}
