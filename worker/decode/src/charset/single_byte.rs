//! Converts encodings such as Latin-1 by table. The library branches at each accented letter, which the CPU cannot predict.

use encoding_rs::Encoding;

use super::MALFORMED;

const CHUNK_BYTES: usize = 32;
/// Room for an entry at any `u8` offset, so that a chunk needs only one bounds check.
const WINDOW_BYTES: usize = 256 + 4;

/// For each byte, up to three bytes of UTF-8, and then their number.
pub(super) struct ByteTable([[u8; 4]; 256]);

impl ByteTable {
    /// Returns `None` unless each byte is one character.
    pub(super) fn new(encoding: &'static Encoding, is_strict: bool) -> Option<Box<Self>> {
        let entry = |byte: usize| {
            let byte = [byte as u8];
            let (text, is_malformed) = encoding.decode_without_bom_handling(&byte);
            let bytes = if is_malformed && is_strict { &[MALFORMED] } else { text.as_bytes() };
            let mut entry = [0, 0, 0, bytes.len() as u8];
            entry[..bytes.len()].copy_from_slice(bytes);
            entry
        };
        encoding.is_single_byte().then(|| Box::new(Self(std::array::from_fn(entry))))
    }

    /// Stops shortly before the end of either buffer. Returns the numbers of bytes read and written.
    pub(super) fn convert(&self, input: &[u8], output: &mut [u8]) -> (usize, usize) {
        let mut read = 0;
        let mut written = 0;
        for chunk in input.as_chunks::<CHUNK_BYTES>().0 {
            let Some(window) = output[written..].first_chunk_mut::<WINDOW_BYTES>() else { break };
            read += CHUNK_BYTES;
            if chunk.is_ascii() {
                window[..CHUNK_BYTES].copy_from_slice(chunk);
                written += CHUNK_BYTES;
                continue;
            }
            let mut length = 0_u8;
            for byte in chunk {
                let entry = &self.0[usize::from(*byte)];
                window[usize::from(length)..][..4].copy_from_slice(entry);
                length += entry[3];
            }
            written += usize::from(length);
        }
        (read, written)
    }
}

#[cfg(test)]
mod tests {
    use stevedore_types::Result;
    use stevedore_types::file_format::EncodingErrorMode;

    use crate::charset::{BOM, BYTES_BEFORE_TABLE, Transcoder};

    /// Returns the text, and whether a table was used.
    fn transcode(
        label: &str,
        mode: EncodingErrorMode,
        bytes: &[u8],
        piece: usize,
    ) -> Result<(Vec<u8>, bool)> {
        let mut text = Vec::new();
        let mut append = |piece: &[u8]| {
            text.extend_from_slice(piece);
            Ok(())
        };
        let mut transcoder = Transcoder::new(label, mode)?;
        for piece in bytes.chunks(piece) {
            transcoder.push(piece, &mut append)?;
        }
        transcoder.finish(&mut append)?;
        Ok((text, transcoder.table.is_some()))
    }

    #[test]
    fn the_table_converts_as_the_library_does() -> Result<()> {
        let all_bytes: Vec<u8> = (0..=255).chain([b'a']).cycle().take(500_000).collect();
        for label in ["latin1", "windows-1253", "windows-874", "KOI8-R", "GBK"] {
            for mode in [EncodingErrorMode::Strict, EncodingErrorMode::Replace] {
                for mark in [&BOM[..0], &BOM[..2], BOM] {
                    let bytes = [mark, &[b'a'; 2 * BYTES_BEFORE_TABLE], &all_bytes].concat();
                    let (text, has_table) = transcode(label, mode, &bytes, 400_001)?;
                    assert_eq!(has_table, label != "GBK" && mark != BOM);
                    assert!(transcode(label, mode, &bytes, 1000)? == (text, false), "{label}");
                }
            }
        }
        Ok(())
    }
}
