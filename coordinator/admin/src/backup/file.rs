//! The backup file format: a magic line, a JSON header line, then the state, compressed and encrypted.

use std::io::{BufRead, Read, Write};

use serde::{Deserialize, Serialize};
use stevedore_raft::{StateView, write_snapshot};
use stevedore_types::clock::UnixMillis;
use stevedore_types::sealed_file::{SealedReader, SealedWriter};
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, Result};

const MAGIC: &str = "stevedore backup 1\n";
/// In bytes; far larger than any real header.
const MAX_HEADER: u64 = 64 << 10;

/// The unencrypted metadata of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub cluster_id: String,
    pub created_on_ms: UnixMillis,
    /// The index of the last log entry that the state includes.
    pub applied: u64,
    /// The Stevedore version that created the backup.
    pub version: String,
    /// The sealing key that encrypts the backup.
    pub key_id: String,
}

/// Writes a backup. Blocks.
pub fn write(view: &StateView, header: &Header, key: &SealingKey, out: impl Write) -> Result<()> {
    let json = serde_json::to_string(header)
        .map_err(|e| Error::internal(format!("a backup's header cannot be encoded: {e}")))?;
    let header = format!("{MAGIC}{json}\n");
    let sealed = SealedWriter::new(key, header.as_bytes(), out)?;
    let mut compressed = zstd::Encoder::new(sealed, 0)?;
    write_snapshot(view, &mut compressed)?;
    compressed.finish()?.finish()?;
    Ok(())
}

/// Reads the header of a backup, and leaves the input positioned just after it.
///
/// # Errors
/// Bad data.
pub fn read_header(input: &mut impl BufRead) -> Result<(Header, Vec<u8>)> {
    let mut head = Vec::new();
    let mut limited = input.take(MAX_HEADER);
    limited.read_until(b'\n', &mut head)?;
    if head != MAGIC.as_bytes() {
        return Err(Error::bad_data(
            "it is not a valid backup, or was created by a newer version of Stevedore",
        ));
    }
    limited.read_until(b'\n', &mut head)?;
    let header = serde_json::from_slice(&head[MAGIC.len()..])
        .map_err(|e| Error::bad_data(format!("its header is damaged: {e}")))?;
    Ok((header, head))
}

/// Returns a reader of the backup's state, for [`stevedore_raft::seed::Seed::plant`]. `head` holds the bytes that precede it.
///
/// # Errors
/// Bad data.
pub(crate) fn read_state<'a, R: Read + 'a>(
    key: &SealingKey,
    head: &'a [u8],
    input: R,
) -> Result<impl Read + use<'a, R>> {
    Ok(zstd::Decoder::new(SealedReader::new(key, head, input)?)?)
}
