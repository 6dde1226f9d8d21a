//! Builds the chunk of an INT64 column of consecutive integers without materializing them.

use std::ops::Range;

use parquet::basic::Encoding;
use parquet::errors::Result;
use parquet::schema::types::ColumnDescPtr;
use stevedore_decode::parquet::{ColumnStats, EncodedChunk};

use crate::bit_packing::write_run;
use crate::compress::Content;
use crate::delta::write_consecutive;
use crate::leaf::write_levels;
use crate::pages::Pages;
use crate::workspace::lend_buffer;

/// Such a page has 10 KiB before compression.
const PAGE_ROWS: usize = 256 << 10;

pub(crate) fn chunk(column: &ColumnDescPtr, values: Range<i64>, mut pages: Pages) -> Result<EncodedChunk> {
    for first in values.clone().step_by(PAGE_ROWS) {
        let rows = PAGE_ROWS.min((values.end - first) as usize);
        let mut page = lend_buffer();
        write_levels(column.max_def_level(), &mut page, |page| write_run(1, rows, 1, page));
        write_consecutive(first, rows, &mut page);
        pages.add_data(page, rows, (Encoding::DELTA_BINARY_PACKED, Content::Numbers))?;
    }
    let mut stats = ColumnStats::default();
    stats.integers((!values.is_empty()).then(|| (values.start.into(), (values.end - 1).into())));
    pages.finish(column.clone(), stats, None)
}
