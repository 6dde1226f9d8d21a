//! What is known of who wrote a file, and what some writers did differently.
//!
//! Comes in: the footer. Goes out: the same with the places of its chunks mended, and how its pages and values are to
//! be read.

use ::parquet::errors::Result;
use ::parquet::file::metadata::{ColumnChunkMetaData, FileMetaData, ParquetMetaData, RowGroupMetaData};

use crate::columnar::Calendars;

/// By how much chunks of parquet-mr before 1.2.9 may be longer than they say: the header of their dictionary.
const MISSING_BYTES: i64 = 100;

/// How the pages of a file are to be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PageQuirks {
    /// Pages of version 2 are compressed, whatever their headers say: so did Arrow before 3.0.
    pub(super) always_compressed: bool,
    /// What follows the last value of a chunk is none of its pages.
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

/// The calendars that a file's days and timestamps are in.
pub(super) fn calendars(file: &FileMetaData) -> Calendars {
    let pairs = file.key_value_metadata().map(Vec::as_slice).unwrap_or_default();
    Calendars::of(|key| {
        pairs.iter().find(|pair| pair.key == key).map(|pair| pair.value.as_deref().unwrap_or_default())
    })
}

/// The program and its version, from a text such as `parquet-mr version 1.2.8 (build abc)`.
fn created_by(text: &str) -> (&str, [u32; 3]) {
    let (application, version) = text.split_once(" version ").unwrap_or((text.trim(), ""));
    let mut parts = version.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
    (application, std::array::from_fn(|_| parts.next().unwrap_or(0)))
}

/// The metadata with chunks that begin and end where they do.
///
/// # Errors
/// Where the library cannot put them together again.
pub(super) fn repair_offsets(metadata: ParquetMetaData, file_size: u64) -> Result<ParquetMetaData> {
    let short = PageQuirks::of(metadata.file_metadata()).ends_by_values;
    let is_wrong = |chunk: &ColumnChunkMetaData| short || has_no_dictionary(chunk);
    if !metadata.row_groups().iter().flat_map(RowGroupMetaData::columns).any(is_wrong) {
        return Ok(metadata);
    }
    let mend = |chunk: &ColumnChunkMetaData| {
        let mut mended = chunk.clone().into_builder();
        let mut start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
        if has_no_dictionary(chunk) {
            start = chunk.data_page_offset();
            mended = mended.set_dictionary_page_offset(None);
        }
        if short {
            let left = i64::try_from(file_size)
                .ok()
                .and_then(|size| size.checked_sub(start)?.checked_sub(chunk.compressed_size()));
            let missing = left.unwrap_or_default().clamp(0, MISSING_BYTES);
            mended = mended.set_total_compressed_size(chunk.compressed_size().saturating_add(missing));
        }
        mended.build()
    };
    let mut groups = Vec::with_capacity(metadata.num_row_groups());
    for group in metadata.row_groups() {
        let columns = group.columns().iter().map(mend).collect::<Result<Vec<_>>>()?;
        groups.push(group.clone().into_builder().set_column_metadata(columns).build()?);
    }
    Ok(metadata.into_builder().set_row_groups(groups).build())
}

/// Some writers say that a dictionary begins at byte 0, or behind the first page, where there is none.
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
