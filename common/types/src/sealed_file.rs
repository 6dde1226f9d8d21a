//! Files that are encrypted with the cluster's sealing key, written and read in chunks.
//!
//! A file starts with a plaintext header that the caller defines, followed by a salt and length-prefixed chunks. The chunks are
//! encrypted with the STREAM construction over ChaCha20-Poly1305, which detects modified, reordered or missing chunks, and a
//! header from another file.

use std::io::{self, Read, Write};

use aead_stream::{DecryptorBE32, EncryptorBE32};
use chacha20poly1305::ChaCha20Poly1305;
use chacha20poly1305::aead::Payload;
use rand::Rng;

use crate::secret::SealingKey;

/// Plaintext size of a chunk, in bytes.
const PIECE: usize = 1 << 20;
/// Size of the authentication tag that encryption adds to each chunk.
const TAG: usize = 16;
const SALT: usize = 16;
/// Each file has its own key, so all files can use the same nonce prefix.
const NONCE: [u8; 7] = [0; 7];

fn damaged() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the encrypted file is corrupt or truncated, or was encrypted with a different key",
    )
}

/// Encrypts what is written to it. The file is incomplete until [`SealedWriter::finish`] is called.
pub struct SealedWriter<'a, W: Write> {
    out: W,
    header: &'a [u8],
    cipher: EncryptorBE32<ChaCha20Poly1305>,
    piece: Vec<u8>,
}

impl<'a, W: Write> SealedWriter<'a, W> {
    /// Starts a file by writing its header and salt.
    pub fn new(key: &SealingKey, header: &'a [u8], mut out: W) -> io::Result<Self> {
        let mut salt = [0; SALT];
        rand::rng().fill_bytes(&mut salt);
        out.write_all(header)?;
        out.write_all(&salt)?;
        let cipher = EncryptorBE32::from_aead(key.file_cipher(&salt), &NONCE.into());
        Ok(Self { out, header, cipher, piece: Vec::with_capacity(PIECE) })
    }

    fn put(out: &mut W, sealed: Vec<u8>) -> io::Result<()> {
        let length = u32::try_from(sealed.len()).map_err(io::Error::other)?;
        out.write_all(&length.to_be_bytes())?;
        out.write_all(&sealed)
    }

    /// Writes the last chunk and returns the underlying writer.
    pub fn finish(mut self) -> io::Result<W> {
        let payload = Payload { msg: &self.piece, aad: self.header };
        let sealed = self.cipher.encrypt_last(payload).map_err(|_| io::Error::other("encryption failed"))?;
        Self::put(&mut self.out, sealed)?;
        self.out.flush()?;
        Ok(self.out)
    }
}

impl<W: Write> Write for SealedWriter<'_, W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        // A full chunk is held until more data arrives, because the last chunk is encrypted differently.
        if self.piece.len() == PIECE {
            let payload = Payload { msg: &self.piece, aad: self.header };
            let sealed =
                self.cipher.encrypt_next(payload).map_err(|_| io::Error::other("encryption failed"))?;
            Self::put(&mut self.out, sealed)?;
            self.piece.clear();
        }
        let taken = data.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&data[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts what [`SealedWriter`] wrote after the header.
pub struct SealedReader<'a, R: Read> {
    input: R,
    header: &'a [u8],
    cipher: Option<DecryptorBE32<ChaCha20Poly1305>>,
    /// The length of the next chunk.
    next: usize,
    piece: Vec<u8>,
    read: usize,
}

impl<'a, R: Read> SealedReader<'a, R> {
    /// `input` must be positioned just after the header.
    ///
    /// # Errors
    /// Invalid data; I/O errors from `input`.
    pub fn new(key: &SealingKey, header: &'a [u8], mut input: R) -> io::Result<Self> {
        let mut salt = [0; SALT];
        input.read_exact(&mut salt).map_err(|_| damaged())?;
        let cipher = DecryptorBE32::from_aead(key.file_cipher(&salt), &NONCE.into());
        let next = next_length(&mut input)?.ok_or_else(damaged)?;
        Ok(Self { input, header, cipher: Some(cipher), next, piece: Vec::new(), read: 0 })
    }
}

/// Reads the length of the next chunk. Returns `None` after the last chunk.
fn next_length(input: &mut impl Read) -> io::Result<Option<usize>> {
    let mut bytes = Vec::with_capacity(4);
    input.take(4).read_to_end(&mut bytes)?;
    match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(length) => match u32::from_be_bytes(length) as usize {
            length if length <= PIECE + TAG => Ok(Some(length)),
            _ => Err(damaged()),
        },
        Err(_) if bytes.is_empty() => Ok(None),
        Err(_) => Err(damaged()),
    }
}

impl<R: Read> Read for SealedReader<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.read == self.piece.len() {
            let Some(mut cipher) = self.cipher.take() else { return Ok(0) };
            let mut sealed = vec![0; self.next];
            self.input.read_exact(&mut sealed).map_err(|_| damaged())?;
            let payload = Payload { msg: &sealed, aad: self.header };
            self.piece = match next_length(&mut self.input)? {
                Some(length) => {
                    self.next = length;
                    let piece = cipher.decrypt_next(payload).map_err(|_| damaged())?;
                    self.cipher = Some(cipher);
                    piece
                }
                None => cipher.decrypt_last(payload).map_err(|_| damaged())?,
            };
            self.read = 0;
        }
        let taken = out.len().min(self.piece.len() - self.read);
        out[..taken].copy_from_slice(&self.piece[self.read..self.read + taken]);
        self.read += taken;
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn key() -> SealingKey {
        SealingKey::from_text(SealingKey::generate_text().expose()).unwrap()
    }

    fn sealed(key: &SealingKey, text: &[u8]) -> Vec<u8> {
        let mut writer = SealedWriter::new(key, b"head\n", Vec::new()).unwrap();
        writer.write_all(text).unwrap();
        writer.finish().unwrap()
    }

    fn opened(key: &SealingKey, header: &[u8], file: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        SealedReader::new(key, header, &file[5..])?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    #[ignore = "slow"]
    fn a_sealed_file_is_read_by_its_key_and_in_no_other_way() {
        let key = key();
        for length in [0, 1, PIECE, PIECE + 1, 2 * PIECE + 77] {
            let text: Vec<u8> = (0..length).map(|n| (n % 251) as u8).collect();
            let file = sealed(&key, &text);
            assert!(opened(&key, b"head\n", &file).unwrap() == text, "{length} bytes");
            assert!(opened(&self::key(), b"head\n", &file).is_err());
            assert!(opened(&key, b"tail\n", &file).is_err());
            assert!(opened(&key, b"head\n", &file[..file.len() - 1]).is_err());
            let mut changed = file.clone();
            *changed.last_mut().unwrap() ^= 1;
            assert!(opened(&key, b"head\n", &changed).is_err());
        }
        // A file that is truncated exactly at a chunk boundary.
        let file = sealed(&key, &vec![7; PIECE + 1]);
        assert!(opened(&key, b"head\n", &file[..5 + SALT + 4 + PIECE + TAG]).is_err());
    }
}
