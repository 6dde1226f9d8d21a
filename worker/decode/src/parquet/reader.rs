//! Builds the library's row group reader on top of pages that are checked first.
//!
//! Takes the bytes of a row group, the leaves and rows to read, and the page locations if there is an index. Returns batches.
//! Every page is checked: its uncompressed size must be possible for its codec, and it must have the values that it claims. A
//! page located through an index must also match its index entry, including the row count.

use std::sync::Arc;

use ::parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups, RowSelection};
use ::parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use ::parquet::basic::Encoding;
use ::parquet::column::page::{Page, PageIterator, PageMetadata, PageReader};
use ::parquet::errors::{ParquetError, Result};
use ::parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use ::parquet::file::serialized_reader::SerializedPageReader;
use ::parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, Type};
use arrow::datatypes::Fields;

use super::batch_memory::{BatchMeter, LeafSize};
use super::chunks::GroupBytes;
use super::file::ParquetFile;
use super::page_index::{LeafPages, PageIndex};
use super::runs::count_zeros;
use super::value_counts::{self, split_levels};

/// The part of a row group to read.
pub(super) struct Reading<'a> {
    pub(super) row_group: usize,
    pub(super) bytes: &'a GroupBytes,
    /// The rows to read. `None` means all.
    pub(super) rows: Option<RowSelection>,
    /// The page locations. If they are given, pages without selected rows need not have been fetched.
    pub(super) index: Option<&'a PageIndex>,
}

/// A row group and its bytes.
pub(super) struct Group<'a> {
    pub(super) metadata: &'a RowGroupMetaData,
    pub(super) bytes: GroupBytes,
    pub(super) index: Option<&'a PageIndex>,
}

impl ParquetFile {
    /// Creates a reader for some columns, in file order, with the given batch size. It reports page sizes to the meter.
    pub(super) fn reader(
        &self,
        reading: &Reading<'_>,
        columns: &[usize],
        batch_rows: usize,
        meter: &Arc<BatchMeter>,
    ) -> Result<ParquetRecordBatchReader> {
        let metadata =
            self.reader.metadata().row_groups().get(reading.row_group).ok_or_else(|| gone("row group"))?;
        let group = Group { metadata, bytes: reading.bytes.with_quirks(self.quirks), index: reading.index };
        self.reader_of(&[group], columns, batch_rows, reading.rows.as_ref(), meter)
    }

    /// Like [`Self::reader`], for a sequence of row groups from files that decode the same way as this one.
    pub(super) fn reader_of(
        &self,
        groups: &[Group<'_>],
        columns: &[usize],
        batch_rows: usize,
        rows: Option<&RowSelection>,
        meter: &Arc<BatchMeter>,
    ) -> Result<ParquetRecordBatchReader> {
        let (mut fields, mut parquet, mut leaves) = (Vec::new(), Vec::new(), Vec::new());
        let root = self.reader.parquet_schema().root_schema();
        for column in columns {
            let field = self.reader.schema().fields().get(*column).ok_or_else(|| gone("column"))?;
            fields.push(field.clone());
            parquet.push(root.get_fields().get(*column).ok_or_else(|| gone("column"))?.clone());
            leaves.extend(self.leaves.get(*column).cloned().ok_or_else(|| gone("column"))?);
        }
        let largest = self.columns.spec.max_block_bytes;
        for Group { metadata, bytes, index } in groups {
            for leaf in &leaves {
                let chunk = metadata.columns().get(*leaf).ok_or_else(|| gone("column"))?;
                match index.and_then(|index| index.of(*leaf)) {
                    Some(pages) => pages.check(chunk, bytes, rows, largest),
                    None => bytes.check_pages(chunk, largest),
                }
                .map_err(ParquetError::General)?;
            }
        }
        // Build a schema of only these columns. The full schema would be walked once for each column that is read separately.
        let parquet = Type::group_type_builder(root.name()).with_fields(parquet).build()?;
        let parquet = SchemaDescriptor::new(Arc::new(parquet));
        let levels =
            parquet_to_arrow_field_levels(&parquet, ProjectionMask::all(), Some(&Fields::from(fields)))?;
        let groups = Groups { file: self, groups, leaves: &leaves, meter };
        ParquetRecordBatchReader::try_new_with_row_groups(&levels, &groups, batch_rows, rows.cloned())
    }
}

fn gone(what: &str) -> ParquetError {
    ParquetError::General(format!("the {what} is not in the footer"))
}

/// Presents some columns of row groups to the library.
struct Groups<'a> {
    file: &'a ParquetFile,
    groups: &'a [Group<'a>],
    /// The leaves of the columns, in order.
    leaves: &'a [usize],
    meter: &'a Arc<BatchMeter>,
}

impl Groups<'_> {
    fn pages(&self, group: &Group<'_>, leaf: usize) -> Result<CheckedPages> {
        let chunk = group.metadata.columns().get(leaf).ok_or_else(|| gone("column"))?;
        let located = group.index.and_then(|index| index.of(leaf));
        let weight = LeafSize::new(Arc::clone(self.meter), chunk.column_descr());
        let rows = rows_in(group.metadata);
        let mut pages = CheckedPages::new(chunk, &group.bytes, rows, located, weight)?;
        pages.left = self.file.quirks.ends_by_values.then(|| chunk.num_values());
        pages.rows_left = (self.groups.len() > 1).then_some(rows as u64);
        Ok(pages)
    }
}

pub(super) fn rows_in(group: &RowGroupMetaData) -> usize {
    usize::try_from(group.num_rows()).unwrap_or_default()
}

impl RowGroups for Groups<'_> {
    fn num_rows(&self) -> usize {
        self.row_groups().map(rows_in).sum()
    }

    fn column_chunks(&self, leaf: usize) -> Result<Box<dyn PageIterator>> {
        let leaf = self.leaves.get(leaf).ok_or_else(|| gone("column"))?;
        let chunks: Result<Vec<_>> = self.groups.iter().map(|group| self.pages(group, *leaf)).collect();
        let chunks = Box::new(Chunks(chunks?.into_iter()));
        Ok(super::int96::checked(chunks, &self.file.reader, &self.file.columns, *leaf))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(self.groups.iter().map(|group| group.metadata))
    }

    fn metadata(&self) -> &ParquetMetaData {
        self.file.reader.metadata()
    }
}

/// The chunks of a column.
struct Chunks(std::vec::IntoIter<CheckedPages>);

impl Iterator for Chunks {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|pages| Ok(Box::new(pages) as Box<dyn PageReader>))
    }
}

impl PageIterator for Chunks {}

/// The pages of a chunk. Each one is checked and its memory is estimated.
struct CheckedPages {
    pages: SerializedPageReader<GroupBytes>,
    column: ColumnDescPtr,
    located: Option<Located>,
    weight: LeafSize,
    /// The number of remaining values, if the chunk ends at its last value.
    left: Option<i64>,
    /// The number of remaining rows, if this is one of several chunks. The library would take missing rows from the next chunk.
    rows_left: Option<u64>,
}

/// Pages that were located through an index.
struct Located {
    pages: Arc<LeafPages>,
    /// Whether the next page is the dictionary.
    dictionary: bool,
    /// The index of the next data page.
    next: usize,
}

impl CheckedPages {
    fn new(
        chunk: &ColumnChunkMetaData,
        bytes: &GroupBytes,
        rows: usize,
        located: Option<&Arc<LeafPages>>,
        weight: LeafSize,
    ) -> Result<Self> {
        let locations = located.map(|pages| pages.locations().to_vec());
        let pages = SerializedPageReader::new(Arc::new(bytes.clone()), chunk, rows, locations)?;
        let located = located.map(|pages| Located {
            dictionary: pages.dictionary(chunk).is_some(),
            pages: Arc::clone(pages),
            next: 0,
        });
        Ok(Self { pages, column: chunk.column_descr_ptr(), located, weight, left: None, rows_left: None })
    }

    /// Whether the remaining bytes are past the chunk's last page.
    fn is_at_end(&self) -> bool {
        self.left.is_some_and(|left| left <= 0)
    }

    fn take_values(&mut self, values: usize) {
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(i64::try_from(values).unwrap_or(i64::MAX));
        }
    }

    /// Counts the rows of the next page. `None` means the end of the chunk.
    fn take_rows(&mut self, page: Option<&Page>) -> Result<()> {
        let Some(left) = &mut self.rows_left else { return Ok(()) };
        let rest = match page {
            Some(page) if page.is_dictionary_page() => Some(*left),
            Some(page) => rows_of(page, self.column.max_rep_level()).and_then(|rows| left.checked_sub(rows)),
            None => Some(*left).filter(|left| *left == 0),
        };
        *left = rest.ok_or_else(|| {
            ParquetError::General("a column's row count does not match its row group".into())
        })?;
        Ok(())
    }

    /// Checks that the page matches its index entry.
    fn check_located(&mut self, page: &Page) -> Result<()> {
        let Some(located) = &mut self.located else { return Ok(()) };
        let lies = |what: String| Err(ParquetError::General(format!("its page index is wrong: {what}")));
        let is_dictionary = page.is_dictionary_page();
        if is_dictionary != located.dictionary {
            return lies("the dictionary page is at a different position".into());
        }
        if is_dictionary {
            located.dictionary = false;
            return Ok(());
        }
        let claimed = located.pages.rows(located.next);
        located.next += 1;
        let rows = rows_of(page, self.column.max_rep_level());
        if rows == claimed && rows.is_some() {
            return Ok(());
        }
        lies(format!("page {} has {} rows, not {}", located.next, show(rows), show(claimed)))
    }
}

fn show(rows: Option<u64>) -> String {
    rows.map_or_else(|| "unknown".to_owned(), |rows| rows.to_string())
}

/// The number of rows that start in a data page.
pub(super) fn rows_of(page: &Page, greatest: i16) -> Option<u64> {
    if greatest == 0 {
        return Some(u64::from(page.num_values()));
    }
    let count = page.num_values();
    let width = i16::BITS - greatest.leading_zeros();
    let levels = match page {
        Page::DataPage { buf, rep_level_encoding: Encoding::RLE, .. } => {
            split_levels(&mut &buf[..], greatest, Encoding::RLE, count)?
        }
        Page::DataPageV2 { buf, rep_levels_byte_len, .. } => buf.get(..*rep_levels_byte_len as usize)?,
        _ => return None,
    };
    count_zeros(levels, width, count as usize).map(|rows| rows as u64)
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        if self.is_at_end() {
            return Ok(None);
        }
        let page = self.pages.get_next_page()?;
        self.take_rows(page.as_ref())?;
        let Some(page) = page else { return Ok(None) };
        if page.is_data_page() {
            self.take_values(page.num_values() as usize);
        }
        self.check_located(&page)?;
        value_counts::check(&page, &self.column).map_err(ParquetError::General)?;
        self.weight.add(&page, &self.column)?;

        Ok(Some(page))
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        if self.is_at_end() {
            return Ok(None);
        }
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        if self.left.is_some()
            && let Some(page) = self.pages.peek_next_page()?.filter(|page| !page.is_dict)
        {
            self.take_values(page.num_levels.unwrap_or_default());
        }
        if let Some(located) = &mut self.located {
            match located.dictionary {
                true => located.dictionary = false,
                false => located.next += 1,
            }
        }
        self.pages.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.pages.at_record_boundary()
    }
}
