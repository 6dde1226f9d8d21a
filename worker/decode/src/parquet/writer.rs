//! Identifies the writer of a file and works around the quirks of some writers.
//!
//! Takes the footer. Returns it with repaired chunk offsets, along with how to read the file's pages and values.

use ::parquet::errors::Result;
use ::parquet::file::metadata::{ColumnChunkMetaData, FileMetaData, ParquetMetaData, RowGroupMetaData};

use crate::columnar::Calendars;

/// The number of bytes by which a chunk from parquet-mr before 1.2.9 can exceed its declared size, which omits the dictionary
/// page header.
const MISSING_BYTES: i64 = 100;

/// Workarounds for reading the pages of a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PageQuirks {
    /// Version 2 pages are compressed regardless of their headers. Arrow before 3.0 wrote them that way.
    pub(super) always_compressed: bool,
    /// The chunk ends at its last value, and any bytes after that are not its pages.
    pub(super) ends_by_values: bool,
}

impl PageQuirks {
    pub(super) fn of(file: &FileMetaData) -> Self {
        let (application, version) = created_by(file.created_by().unwrap_or_default());
        Self {
            // Since 3.0 it calls itself parquet-cpp-arrow.
            always_compressed: application == "parquet-cpp",
            ends_by_values: application == "parquet-mr" && version < [1, 2, 9],
        }
    }
}

/// The calendars of a file's dates and timestamps.
pub(super) fn calendars(file: &FileMetaData) -> Calendars {
    let pairs = file.key_value_metadata().map(Vec::as_slice).unwrap_or_default();
    Calendars::of(|key| {
        pairs.iter().find(|pair| pair.key == key).map(|pair| pair.value.as_deref().unwrap_or_default())
    })
}

/// Parses the program and its version from a string such as `parquet-mr version 1.2.8 (build abc)`.
fn created_by(text: &str) -> (&str, [u32; 3]) {
    let (application, version) = text.split_once(" version ").unwrap_or((text.trim(), ""));
    let mut parts = version.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
    (application, std::array::from_fn(|_| parts.next().unwrap_or(0)))
}

/// Returns the metadata with the true start and end of each chunk.
///
/// # Errors
/// Fails if the library cannot rebuild the metadata.
pub(super) fn repair_offsets(metadata: ParquetMetaData, file_size: u64) -> Result<ParquetMetaData> {
    let short = PageQuirks::of(metadata.file_metadata()).ends_by_values;
    let is_wrong = |chunk: &ColumnChunkMetaData| short || has_no_dictionary(chunk);
    if !metadata.row_groups().iter().flat_map(RowGroupMetaData::columns).any(is_wrong) {
        return Ok(metadata);
    }
    let patch = |chunk: &ColumnChunkMetaData| {
        let mut patched = chunk.clone().into_builder();
        let mut start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
        if has_no_dictionary(chunk) {
            start = chunk.data_page_offset();
            patched = patched.set_dictionary_page_offset(None);
        }
        if short {
            let left = i64::try_from(file_size)
                .ok()
                .and_then(|size| size.checked_sub(start)?.checked_sub(chunk.compressed_size()));
            let missing = left.unwrap_or_default().clamp(0, MISSING_BYTES);
            patched = patched.set_total_compressed_size(chunk.compressed_size().saturating_add(missing));
        }
        patched.build()
    };
    let mut groups = Vec::with_capacity(metadata.num_row_groups());
    for group in metadata.row_groups() {
        let columns = group.columns().iter().map(patch).collect::<Result<Vec<_>>>()?;
        groups.push(group.clone().into_builder().set_column_metadata(columns).build()?);
    }
    Ok(metadata.into_builder().set_row_groups(groups).build())
}

/// Some writers record a dictionary offset of 0, or one after the first page, for a chunk that has no dictionary.
fn has_no_dictionary(chunk: &ColumnChunkMetaData) -> bool {
    chunk.dictionary_page_offset().is_some_and(|offset| offset <= 0 || offset >= chunk.data_page_offset())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_are_told_by_name_and_version() {
        assert_eq!(created_by("parquet-mr version 1.2.8 (build abc)"), ("parquet-mr", [1, 2, 8]));
        assert_eq!(created_by("parquet-cpp-arrow version 14.0.1"), ("parquet-cpp-arrow", [14, 0, 1]));
        assert_eq!(created_by("parquet-cpp version 1.5.1-SNAPSHOT"), ("parquet-cpp", [1, 5, 1]));
        assert_eq!(created_by("parquet-mr"), ("parquet-mr", [0, 0, 0]));
        assert_eq!(created_by(""), ("", [0, 0, 0]));
    }
}
