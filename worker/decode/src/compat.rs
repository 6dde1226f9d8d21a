//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `sniff`")]
    pub mod look {
        #[deprecated(since = "0.3.0", note = "use `SniffResult`")]
        pub use crate::sniff::SniffResult as Look;
        #[deprecated(since = "0.3.0", note = "use `sniff`")]
        pub use crate::sniff::sniff as look;
        pub use crate::sniff::*;
    }
}

pub mod in_arrow_ipc {
    #[deprecated(since = "0.3.0", note = "use `BatchLocation`")]
    pub use crate::arrow_ipc::BatchLocation as BatchPlace;
    #[deprecated(since = "0.3.0", note = "use `StreamSplitter`")]
    pub use crate::arrow_ipc::StreamSplitter as StreamCutter;
}

pub mod in_avro {
    #[deprecated(since = "0.3.0", note = "use `BlockSplitter`")]
    pub use crate::avro::BlockSplitter as BlockCutter;
}

pub mod in_blocks {
    #[deprecated(since = "0.3.0", note = "use `BlockSplitter`")]
    pub use crate::blocks::BlockSplitter as BlockCutter;
}

pub mod in_parquet {
    #[deprecated(since = "0.3.0", note = "use `ColumnStats`")]
    pub use crate::parquet::ColumnStats as Facts;
    #[deprecated(since = "0.3.0", note = "use `EncodedRowGroup`")]
    pub use crate::parquet::EncodedRowGroup as StoredGroup;
    #[deprecated(since = "0.3.0", note = "use `MIN_ROWS`")]
    pub use crate::parquet::MIN_ROWS as LEAST_ROWS;
    #[deprecated(since = "0.3.0", note = "use `ParquetLayout`")]
    pub use crate::parquet::ParquetLayout as StoredLayout;
    #[deprecated(since = "0.3.0", note = "use `PassthroughTarget`")]
    pub use crate::parquet::PassthroughTarget as StoredTarget;
    #[deprecated(since = "0.3.0", note = "use `RowGroupColumn`")]
    pub use crate::parquet::RowGroupColumn as StoredColumn;
    #[deprecated(since = "0.3.0", note = "use `SourceChunk`")]
    pub use crate::parquet::SourceChunk as StoredChunk;
}

pub mod in_parse_datetime {
    #[deprecated(since = "0.3.0", note = "use `parse::epoch::timestamp_from_integer`")]
    pub use crate::parse::epoch::timestamp_from_integer;
}
