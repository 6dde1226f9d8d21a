//! Reads a file's metadata from its tail.
//!
//! The postscript is parsed here before the library sees it, because its sizes determine how much memory is allocated, and so
//! that a file of another format gets a clear error.

use std::sync::Arc;

use bytes::Bytes;
use orc_rust::compression::Compression;
use orc_rust::reader::metadata::{FileMetadata, read_metadata};
use orc_rust::schema::RootDataType;
use stevedore_types::error::{Error, Result};

use super::footer::Footer;
use super::postscript::{Postscript, plain};
use super::short_decimals;
use super::types::NO_RECORDS;
use crate::columnar::guarded;

/// The number of trailing bytes to fetch first. This covers the tail of most files.
pub const TAIL_BYTES: u64 = 64 * 1024;
/// The magic bytes at the start of every file. The earliest writers did not repeat them at the end.
pub const MAGIC: &[u8; 3] = b"ORC";
/// The maximum tail size. A larger one would not fit in memory alongside the data anyway.
const MAX_TAIL_BYTES: u64 = 64 << 20;
/// The maximum decompressed size of a footer.
const MAX_FOOTER: u64 = 64 << 20;
/// The maximum row count of a stripe. If no column is read, rows are only counted, so a false count would waste time.
const MAX_ROWS: u64 = 1 << 32;
/// The maximum size of a compression block, whose length must fit in 23 bits.
const MAX_COMPRESSION_BLOCK: u64 = 1 << 23;

#[derive(Debug, Clone)]
pub struct OrcMetadata {
    pub(super) file: Arc<FileMetadata>,
    /// The true types of the columns, if `file` has integers in place of [`short_decimals`].
    pub(super) types_with_decimals: Option<RootDataType>,
    pub(super) file_size: u64,
    /// Whether some decimals have a separate scale for each value.
    pub(super) has_old_decimals: bool,
    /// Whether dates and timestamps before 1582-10-15 use the Julian calendar.
    pub(super) is_hybrid: bool,
    /// Whether the file uses Java's time zones.
    pub(super) is_of_java: bool,
}

/// The result of reading the end of a file.
#[derive(Debug, Clone)]
pub enum Tail {
    Ready(OrcMetadata),
    /// The tail is larger. Call again with this many trailing bytes.
    Need(u64),
    /// The tail does not identify the file as ORC. Call again with as many leading bytes as [`MAGIC`] has.
    NeedHead,
}

/// Reads the tail from the last [`TAIL_BYTES`] of a file of `file_size` bytes, or from the whole file if it is smaller. `head`
/// is the start of the file, if it was requested.
///
/// # Errors
/// Bad data, with the reason, if this is not an ORC file. Unsupported if the codec is unknown or the file has no columns.
pub fn read_tail(file_size: u64, head: Option<&[u8]>, tail: &Bytes) -> Result<Tail> {
    let not_orc = |why: &str| Error::bad_data(format!("not an ORC file: {why}"));
    let other = || not_orc("it does not end with an ORC postscript; it is truncated or has another format");
    let (length, before) = tail.split_last().ok_or_else(|| not_orc("it is empty"))?;
    let length = u64::from(*length);
    if length + 1 > file_size {
        return Err(not_orc("it is too short"));
    }
    let Some(start) = before.len().checked_sub(length as usize) else {
        return Ok(Tail::Need(TAIL_BYTES.min(file_size)));
    };
    let postscript = Postscript::parse(&before[start..]).ok_or_else(other)?;
    if !postscript.has_magic {
        let is_all = tail.len() as u64 == file_size;
        match head.or(is_all.then_some(&tail[..])) {
            Some(head) if head.starts_with(MAGIC) => {}
            Some(_) => return Err(other()),
            None => return Ok(Tail::NeedHead),
        }
    }
    let needed = postscript.footer_length.checked_add(length + 1);
    let all = needed.and_then(|needed| needed.checked_add(postscript.metadata_length));
    let needed = needed.filter(|_| all.is_some_and(|all| all <= file_size)).ok_or_else(|| {
        not_orc(&format!(
            "the postscript is damaged (it claims a footer of {} bytes, the file has {file_size})",
            postscript.footer_length
        ))
    })?;
    if needed > MAX_TAIL_BYTES {
        return Err(Error::exhausted(format!(
            "the tail of the ORC file has {needed} bytes; the maximum is {MAX_TAIL_BYTES}"
        )));
    }
    if let Some(block) = postscript.compression_block.filter(|block| *block > MAX_COMPRESSION_BLOCK) {
        return Err(not_orc(&format!("the postscript is damaged (compression blocks of {block} bytes)")));
    }
    if (tail.len() as u64) < needed {
        return Ok(Tail::Need(needed));
    }
    // The whole footer is present, because the sizes were checked above.
    let section = start.saturating_sub(postscript.footer_length as usize)..start;
    let codec = codec(&postscript)?;
    let damaged = |what: &str| not_orc(&format!("the footer is damaged ({what})"));
    let footer = plain(&tail.slice(section), codec, MAX_FOOTER).map_err(|what| damaged(&what))?;
    let footer = Footer::read(&footer).map_err(|what| match what {
        NO_RECORDS => Error::not_supported(format!("this ORC file: {what}")),
        what => damaged(what),
    })?;
    let read = |footer: &[u8]| {
        guarded(
            || "not an ORC file: the footer".into(),
            || read_metadata(&mut postscript.file_with(footer)).map_err(|error| damaged(&error.to_string())),
        )
    };
    let mut file = read(&footer.patched)?;
    let types_with_decimals = postscript.has_short_decimals.then(|| file.root_data_type().clone());
    if postscript.has_short_decimals {
        file = read(&short_decimals::footer_with_integers(&footer.patched))?;
    }
    check(&file, file_size)?;
    let Footer { has_old_decimals, is_hybrid, is_of_java, .. } = footer;
    let file = Arc::new(file);
    Ok(Tail::Ready(OrcMetadata {
        file,
        types_with_decimals,
        file_size,
        has_old_decimals,
        is_hybrid,
        is_of_java,
    }))
}

/// Returns the file's codec.
///
/// # Errors
/// Unsupported if the library does not know it.
fn codec(postscript: &Postscript) -> Result<Option<Compression>> {
    let codec =
        postscript.codec().ok_or_else(|| Error::bad_data("not an ORC file: the postscript is damaged"))?;
    match postscript.codec_number() {
        // The format defines more codecs than the library knows.
        number if number != 0 && codec.is_none() => {
            let name = if number == 6 { "Brotli".to_owned() } else { format!("codec {number}") };
            Err(Error::not_supported(format!("ORC files compressed with {name}"))
                .hint("write the file with ZSTD, ZLIB, SNAPPY or LZ4"))
        }
        _ => Ok(codec),
    }
}

/// Validates the offsets that later steps rely on.
fn check(file: &FileMetadata, file_size: u64) -> Result<()> {
    let mut rows = 0u64;
    for (number, stripe) in file.stripe_metadatas().iter().enumerate() {
        let end = [stripe.offset(), stripe.index_length(), stripe.data_length(), stripe.footer_length()]
            .iter()
            .try_fold(0u64, |sum, part| sum.checked_add(*part));
        if end.is_none_or(|end| end > file_size) {
            return Err(Error::bad_data(format!(
                "stripe {} of the ORC file is damaged (it extends beyond the file's {file_size} bytes; the \
                 file may be truncated)",
                number + 1
            )));
        }
        if stripe.number_of_rows() > MAX_ROWS {
            return Err(Error::bad_data(format!(
                "stripe {} of the ORC file is damaged (it claims {} rows)",
                number + 1,
                stripe.number_of_rows()
            )));
        }
        rows = rows.saturating_add(stripe.number_of_rows());
    }
    if rows != file.number_of_rows() {
        return Err(Error::bad_data(format!(
            "the footer of the ORC file is damaged (it claims {} rows, but its stripes have {rows})",
            file.number_of_rows()
        )));
    }
    Ok(())
}
