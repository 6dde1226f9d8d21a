//! Decodes Parquet files: reads the footer, plans row groups and turns their bytes into batches.
//!
//! Takes the last bytes of a file, then the byte ranges of a row group's columns. The caller fetches them, by any means and
//! with any concurrency. Returns [`DecodedBatch`]es with columns cast to the requested types, and a reject for each row whose
//! value does not fit. Each row group is an independent unit of CPU work. This module does no I/O. A damaged file produces an
//! error that names the damaged part, even if the library panics on it.
//!
//! ```text
//! tail ──read_footer──▶ metadata ──ParquetFile::open──▶ ParquetFile ──plan──▶ RowGroupTasks
//!                                                                                │ fetch byte_ranges
//! DecodedBatch ◀──iterate── RowGroupDecoder ◀──ParquetFile::decode_row_group─────┤
//! RowGroupColumn ◀───────────────────────────── ParquetFile::stored_column ──────┘
//! ```
//!
//! [`DecodedBatch`]: crate::spec::DecodedBatch

mod batch_memory;
mod bit_packing;
mod bounds;
mod chunks;
mod columns;
mod deltas;
mod file;
mod filter;
mod flat;
mod footer;
mod footer_shape;
mod int96;
mod joined;
mod page_headers;
mod page_index;
mod passthrough;
mod reader;
mod row_group;
mod runs;
mod spark_schema;
mod value_counts;
mod writer;
mod years;

pub use bounds::{ColumnBounds, PartBounds};
pub use chunks::{BlockingRanges, ChunkRead, GroupBytes};
pub use columns::declared_columns;
pub use columns::file_schema;
pub use file::{ParquetFile, RowGroupTask};
pub use filter::{PassedRows, PrunedPages, RowFilter, SelectedRows};
pub use footer::{Footer, TAIL_BYTES, read_footer};
pub use joined::decode_joined;
pub use passthrough::{
    ColumnDefaults, ColumnEncoder, ColumnEncoders, ColumnStats, EncodedChunk, EncodedColumn, EncodedRowGroup,
    Extremes, MIN_ROWS, ParquetLayout, PassthroughTarget, RowGroupColumn, SourceChunk, StoredPlan,
};
pub use passthrough::{ColumnValues, ValuesOf};
pub use row_group::RowGroupDecoder;

pub use crate::columnar::FileColumn;

#[cfg(test)]
mod tests;
