//! The file of a backup: a line that says what it is, one of JSON about it, then the state, compressed and sealed.

use std::io::{BufRead, Read, Write};

use serde::{Deserialize, Serialize};
use stevedore_raft::{StateView, write_snapshot};
use stevedore_types::clock::UnixMillis;
use stevedore_types::sealed_file::{SealedReader, SealedWriter};
use stevedore_types::secret::SealingKey;
use stevedore_types::{Error, Result};

const MAGIC: &str = "stevedore backup 1\n";
/// No header comes near.
const MAX_HEADER: u64 = 64 << 10;

/// What a backup says of itself in the clear.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The cluster that it is of.
    pub cluster_id: String,
    /// When it was made.
    pub created_on_ms: UnixMillis,
    /// The log entry that the state is as of.
    pub applied: u64,
    /// The version of the program that made it.
    pub version: String,
    /// The key that it is sealed with.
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

/// Reads what a backup says of itself. Afterwards the input stands behind it.
///
/// # Errors
/// Bad data.
pub fn read_header(input: &mut impl BufRead) -> Result<(Header, Vec<u8>)> {
    let mut head = Vec::new();
    let mut limited = input.take(MAX_HEADER);
    limited.read_until(b'\n', &mut head)?;
    if head != MAGIC.as_bytes() {
        return Err(Error::bad_data("it is not a valid backup, or was created by a newer version of Stevedore"));
    }
    limited.read_until(b'\n', &mut head)?;
    let header = serde_json::from_slice(&head[MAGIC.len()..])
        .map_err(|e| Error::bad_data(format!("its header is damaged: {e}")))?;
    Ok((header, head))
}

/// The state in a backup, for [`stevedore_raft::seed::Seed::plant`]; `head` are the bytes before it.
///
/// # Errors
/// Bad data.
pub fn read_state<'a, R: Read + 'a>(
    key: &SealingKey,
    head: &'a [u8],
    input: R,
) -> Result<impl Read + use<'a, R>> {
    Ok(zstd::Decoder::new(SealedReader::new(key, head, input)?)?)
}
