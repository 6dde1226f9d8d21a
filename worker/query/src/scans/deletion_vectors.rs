//! Deletion vectors of Iceberg v3: the deleted positions of one data file, as a bitmap within a Puffin file.

use iceberg::spec::DataFile;
use parquet::arrow::async_reader::AsyncFileReader;
use roaring::RoaringTreemap;
use stevedore_types::{Error, Result};

use super::table_files::ParquetFiles;

const MAGIC: [u8; 4] = [0xD1, 0xD3, 0x39, 0x64];

/// Returns the data file that a deletion vector belongs to, and its deleted positions.
pub(super) async fn read(files: &ParquetFiles, vector: &DataFile) -> Result<(String, RoaringTreemap)> {
    let damaged =
        |why: &str| Error::bad_data(format!("the deletion vector in '{}' {why}", vector.file_path()));
    let number = |value: Option<i64>| u64::try_from(value?).ok();
    let (Some(data_file), Some(start), Some(length)) = (
        vector.referenced_data_file(),
        number(vector.content_offset()),
        number(vector.content_size_in_bytes()),
    ) else {
        return Err(damaged("has no data file, offset or size"));
    };
    if start + length > vector.file_size_in_bytes() {
        return Err(damaged("ends after its file"));
    }
    if length > stevedore_storage::MAX_METADATA_BYTES {
        return Err(damaged("is too large"));
    }
    let mut reader = files.open(vector.file_path(), vector.file_size_in_bytes())?;
    let blob = reader.get_bytes(start..start + length).await;
    let blob = blob.map_err(|e| {
        Error::storage(format!("reading a deletion vector: {e}")).retryable(true).caused_by(&e)
    })?;
    match decode(&blob) {
        Some(positions) if positions.len() == vector.record_count() => Ok((data_file, positions)),
        _ => Err(damaged("is damaged")),
    }
}

/// A blob is a length, the magic bytes, the bitmap, and a checksum of the two that the length counts.
fn decode(blob: &[u8]) -> Option<RoaringTreemap> {
    let (length, rest) = blob.split_first_chunk::<4>()?;
    let (content, checksum) = rest.split_last_chunk::<4>()?;
    let is_whole = u32::from_be_bytes(*length) as usize == content.len()
        && u32::from_be_bytes(*checksum) == crc32fast::hash(content);
    RoaringTreemap::deserialize_from(content.strip_prefix(&MAGIC).filter(|_| is_whole)?).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_blob_is_decoded_unless_a_byte_is_wrong_or_missing() {
        let positions = RoaringTreemap::from_iter([1, 5, 1 << 33]);
        let mut content = MAGIC.to_vec();
        positions.serialize_into(&mut content).unwrap();
        let (length, checksum) = (content.len() as u32, crc32fast::hash(&content));
        let blob = [&length.to_be_bytes()[..], &content, &checksum.to_be_bytes()].concat();
        assert_eq!(decode(&blob), Some(positions));
        for index in 0..blob.len() {
            let mut wrong = blob.clone();
            wrong[index] ^= 1;
            assert_eq!((decode(&wrong), decode(&blob[..index])), (None, None), "{index}");
        }
    }
}
