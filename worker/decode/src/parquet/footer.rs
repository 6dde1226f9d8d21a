//! Parses a file's metadata from its last bytes.

use std::sync::Arc;

use ::parquet::basic::Compression;
use ::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use bytes::Bytes;
use stevedore_types::error::{Error, Result};

use super::{footer_shape, writer};
use crate::columnar::guarded;
use crate::errors::cut;

/// The size of the first fetch from the end of a file. It is enough for most footers.
pub const TAIL_BYTES: u64 = 64 * 1024;
/// The largest footer accepted. A larger one would not fit in memory alongside the data anyway.
const MAX_FOOTER_BYTES: u64 = 512 << 20;
/// The maximum row count of a row group. If no column is read, rows are only counted, and a false count costs time.
const MAX_ROWS: i64 = 1 << 32;
/// Metadata length and magic.
const END_BYTES: usize = 8;

/// The result of reading the end of a file.
#[derive(Debug, Clone)]
pub enum Footer {
    Ready(Arc<ParquetMetaData>),
    /// The footer is larger than the tail: call again with this many bytes from the end.
    Need(u64),
}

/// Reads the footer from the last bytes of a file of `file_size` bytes ([`TAIL_BYTES`] of them, or the whole file if it is
/// smaller).
///
/// # Errors
/// A bad-data error explains why this is not a Parquet file. Encryption and obsolete compression are not-supported errors.
pub fn read_footer(file_size: u64, tail: &Bytes) -> Result<Footer> {
    let not_parquet = |why: String| Error::bad_data(format!("not a Parquet file: {why}"));
    if file_size < 12 {
        return Err(not_parquet(format!("it has {file_size} bytes, but the minimum is 12")));
    }
    let Some((head, end)) = tail.split_last_chunk::<END_BYTES>() else {
        return Ok(Footer::Need(TAIL_BYTES.min(file_size)));
    };
    let [a, b, c, d, magic @ ..] = end;
    if magic == b"PARE" {
        return Err(Error::not_supported("encrypted Parquet files"));
    }
    if magic != b"PAR1" {
        return Err(not_parquet("it does not end with PAR1; it is truncated or in another format".into()));
    }
    let length = u64::from(u32::from_le_bytes([*a, *b, *c, *d]));
    // The file also starts with the magic bytes.
    if length + END_BYTES as u64 + 4 > file_size {
        return Err(not_parquet(format!(
            "the footer is damaged (it claims {length} bytes, the file has {file_size})"
        )));
    }
    if length > MAX_FOOTER_BYTES {
        return Err(Error::exhausted(format!(
            "the footer of the Parquet file has {length} bytes; the limit is {MAX_FOOTER_BYTES}"
        )));
    }
    let Some(start) = head.len().checked_sub(length as usize) else {
        return Ok(Footer::Need(length + END_BYTES as u64));
    };
    let damaged = |what: &dyn std::fmt::Display| not_parquet(format!("the footer is damaged ({what})"));
    let footer = footer_shape::repair(&head[start..]).map_err(|what| damaged(&what))?;
    let decode = |footer: &[u8]| {
        let decoded = ParquetMetaDataReader::decode_metadata(footer);
        decoded
            .and_then(|metadata| writer::repair_offsets(metadata, file_size))
            .map_err(|error| damaged(&error))
    };
    let part = || "not a Parquet file: the footer".to_owned();
    let metadata = guarded(part, || decode(&footer)).or_else(|error| {
        // Some writers produce unreadable statistics, and the file can be read without them.
        let plain = footer_shape::without_statistics(&footer).map_err(|what| damaged(&what))?;
        guarded(part, || decode(&plain)).map_err(|_| error)
    })?;
    // Chunks must end before the footer.
    check(&metadata, file_size, file_size - length - END_BYTES as u64)?;
    Ok(Footer::Ready(Arc::new(metadata)))
}

/// Validates the counts and offsets that later steps rely on.
fn check(metadata: &ParquetMetaData, file_size: u64, footer: u64) -> Result<()> {
    for (number, group) in metadata.row_groups().iter().enumerate() {
        let damaged = |what: String| {
            Error::bad_data(format!("row group {} of the Parquet file is damaged ({what})", number + 1))
        };
        if group.num_rows() < 0 {
            return Err(damaged(format!("it claims {} rows", group.num_rows())));
        }
        if group.num_rows() > MAX_ROWS || (group.num_rows() > 0 && group.columns().is_empty()) {
            let columns = group.columns().len();
            return Err(damaged(format!("it claims {} rows of {columns} columns", group.num_rows())));
        }
        for column in group.columns() {
            let name = || column.column_path().string();
            if column.crypto_metadata().is_some() {
                return Err(Error::not_supported(format!("encrypted Parquet files (column '{}')", name())));
            }
            if column.compression() == Compression::LZO {
                return Err(Error::not_supported(format!(
                    "Parquet files compressed with LZO (column '{}')",
                    name()
                )));
            }
            // Every row has at least one value or NULL, even in a list column.
            if column.num_values() < group.num_rows() {
                return Err(damaged(format!(
                    "it claims {} rows, but its column {} has {} values",
                    group.num_rows(),
                    name(),
                    column.num_values()
                )));
            }
            let start = column.dictionary_page_offset().unwrap_or(column.data_page_offset());
            let end = start.checked_add(column.compressed_size());
            let ends_by =
                |most: u64| end.is_some_and(|end| start >= 0 && end >= start && end.unsigned_abs() <= most);
            if let Some(other) = column.file_path().filter(|path| !path.is_empty() && !ends_by(footer)) {
                return Err(Error::bad_data(format!(
                    "the Parquet file contains no rows, only the metadata of other files, such as '{}'",
                    cut(other)
                ))
                .hint("load those files instead"));
            }
            if !ends_by(file_size) {
                return Err(damaged(format!(
                    "column {} extends beyond the file's {file_size} bytes; the file may be truncated",
                    name()
                )));
            }
        }
    }
    Ok(())
}
