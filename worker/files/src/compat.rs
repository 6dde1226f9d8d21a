//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_infer {
    #[deprecated(since = "0.3.0", note = "use `FormatDetection`")]
    pub use crate::infer::FormatDetection as FileLook;
    #[deprecated(since = "0.3.0", note = "use `ParquetInfo`")]
    pub use crate::infer::ParquetInfo as ParquetFacts;
    #[deprecated(since = "0.3.0", note = "use `detect_format_of`")]
    pub use crate::infer::detect_format_of as look_at;
}

pub mod in_read {
    #[deprecated(since = "0.3.0", note = "use `ReadOptions`")]
    pub use crate::read::ReadOptions as Consumer;
    #[deprecated(since = "0.3.0", note = "use `SkipSignal`")]
    pub use crate::read::SkipSignal as GivenUp;
    #[deprecated(since = "0.3.0", note = "use `StoredRows`")]
    pub use crate::read::StoredRows as Held;
}
