//! Detects nanoseconds in INT96 timestamps. The library truncates them while decoding, so this module checks the raw pages.

use std::sync::Arc;

use ::parquet::arrow::arrow_reader::ArrowReaderMetadata;
use ::parquet::basic::{Encoding, Type as PhysicalType};
use ::parquet::column::page::{Page, PageIterator, PageMetadata, PageReader};
use ::parquet::errors::Result;
use ::parquet::schema::types::ColumnDescPtr;

use super::value_counts::{page_encoding, values_of};
use crate::columnar::{ColumnOrigin, ColumnPlan};
use crate::findings::{Finding, Findings};

/// Wraps the chunks of a leaf in the check, if the leaf is INT96 and a query collects notes.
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
    let mut outputs = plan.outputs.iter().filter(|output| match &output.source {
        ColumnOrigin::Column(column) => *column == root,
        ColumnOrigin::WholeRow => true,
        ColumnOrigin::Rescued(rescued) => rescued.indexes().any(|column| column == root),
        ColumnOrigin::Missing => false,
    });
    // A column that is read only for source records loses nothing.
    let findings = outputs.next().and(plan.spec.findings.clone());
    let Some(findings) = findings.filter(|_| !plan.spec.cast.is_of_load) else { return chunks };
    Box::new(Checked { inner: chunks, check: Check { column: Arc::clone(column), findings } })
}

#[derive(Clone)]
struct Check {
    column: ColumnDescPtr,
    findings: Arc<Findings>,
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
        self.findings.add(Finding::CutNanoseconds, name);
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
