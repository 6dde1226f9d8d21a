//! Detects nanoseconds in INT96 timestamps. The library truncates them while decoding, so this module checks the raw pages. Row
//! numbers are unknown there, so LOSSLESS fails the whole file instead of one row.

use std::sync::Arc;

use ::parquet::arrow::arrow_reader::ArrowReaderMetadata;
use ::parquet::basic::{Encoding, Type as PhysicalType};
use ::parquet::column::page::{Page, PageIterator, PageMetadata, PageReader};
use ::parquet::errors::{ParquetError, Result};
use ::parquet::schema::types::ColumnDescPtr;
use stevedore_types::Error;

use super::value_counts::{page_encoding, values_of};
use crate::columnar::{ColumnOrigin, ColumnPlan};
use crate::findings::{Finding, Findings};

/// The prefix that identifies this error after it has passed through the library.
const HAS_NANOSECONDS: &str = "TIMESTAMP would truncate the nanoseconds of INT96 column";

/// Wraps the chunks of a leaf in the check, if the leaf is INT96 and the load is lossless or collects notes.
pub(super) fn checked(
    chunks: Box<dyn PageIterator>,
    reader: &ArrowReaderMetadata,
    plan: &ColumnPlan,
    leaf: usize,
) -> Box<dyn PageIterator> {
    let schema = reader.parquet_schema();
    let Some(column) = schema.columns().get(leaf).filter(|leaf| leaf.physical_type() == PhysicalType::INT96)
    else {
        return chunks;
    };
    let root = schema.get_column_root_idx(leaf);
    let mut outputs = plan.outputs.iter().enumerate().filter(|(_, output)| match &output.source {
        ColumnOrigin::Column(column) => *column == root,
        ColumnOrigin::WholeRow => true,
        ColumnOrigin::Rescued(rescued) => rescued.indexes().any(|column| column == root),
        ColumnOrigin::Missing => false,
    });
    let lossless = outputs.clone().any(|(index, _)| plan.spec.cast_of(index).lossless);
    // A column that is read only for source records loses nothing.
    let findings = outputs.next().and(plan.spec.findings.clone());
    if plan.spec.cast.is_strict || (!lossless && findings.is_none()) {
        return chunks;
    }
    Box::new(Checked { inner: chunks, check: Check { column: Arc::clone(column), lossless, findings } })
}

/// Recovers our error from a library failure that this check caused.
pub(super) fn error_of(failure: &str) -> Option<Error> {
    let (_, column) = failure.split_once(HAS_NANOSECONDS)?;
    Some(
        Error::bad_data(format!("{HAS_NANOSECONDS}{column}"))
            .hint("COPY INTO without LOSSLESS truncates them"),
    )
}

#[derive(Clone)]
struct Check {
    column: ColumnDescPtr,
    lossless: bool,
    findings: Option<Arc<Findings>>,
}

impl Check {
    fn page(&self, page: &Page) -> Result<()> {
        let values = match page_encoding(page) {
            None => Some(&page.buffer()[..]),
            Some(Encoding::PLAIN) => values_of(page, &self.column),
            Some(_) => None,
        };
        // Each value is the nanoseconds within the day, followed by the day.
        let (values, _) = values.unwrap_or_default().as_chunks::<12>();
        if values
            .iter()
            .filter_map(|value| value.first_chunk())
            .all(|time| i64::from_le_bytes(*time) % 1000 == 0)
        {
            return Ok(());
        }
        let name = self.column.path().parts().first().map_or("", String::as_str);
        if self.lossless {
            return Err(ParquetError::General(format!("{HAS_NANOSECONDS} '{name}'")));
        }
        self.findings.iter().for_each(|findings| findings.add(Finding::CutNanoseconds, name));
        Ok(())
    }
}

/// The chunks of a column, or the pages of a chunk.
struct Checked<T: ?Sized> {
    inner: Box<T>,
    check: Check,
}

impl Iterator for Checked<dyn PageIterator> {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        let check = self.check.clone();
        Some(self.inner.next()?.map(|inner| Box::new(Checked { inner, check }) as Box<dyn PageReader>))
    }
}

impl PageIterator for Checked<dyn PageIterator> {}

impl Iterator for Checked<dyn PageReader> {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Checked<dyn PageReader> {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let page = self.inner.get_next_page()?;
        page.iter().try_for_each(|page| self.check.page(page))?;
        Ok(page)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.inner.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.inner.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.inner.at_record_boundary()
    }
}
