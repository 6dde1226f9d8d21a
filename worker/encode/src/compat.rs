//! Released items for compressing pages on another thread. [`ColumnWriter::write`] now compresses every page, so these
//! never hold one.

#![allow(deprecated)]

use arrow::array::ArrayRef;
use stevedore_types::Result;

use crate::ColumnWriter;

#[deprecated(since = "0.3.0", note = "use `ColumnWriter::write`")]
#[derive(Debug, Default)]
pub struct RawPages(Vec<Page>);

impl RawPages {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn compress(self) -> Result<Vec<Page>> {
        Ok(self.0)
    }
}

#[deprecated(since = "0.3.0", note = "use `ColumnWriter::write`")]
#[derive(Debug)]
pub struct Page(std::convert::Infallible);

impl Page {
    pub fn bytes(&self) -> usize {
        match self.0 {}
    }
}

impl ColumnWriter {
    #[deprecated(since = "0.3.0", note = "use `write`")]
    pub fn write_leaving(&mut self, array: &ArrayRef, _raw: Option<&mut RawPages>) -> Result<()> {
        self.write(array)
    }

    #[deprecated(since = "0.3.0", note = "`write` leaves no pages to add")]
    pub fn add_pages(&mut self, _pages: Vec<Page>) {}
}
