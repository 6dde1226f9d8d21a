//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_query {
    #[deprecated(since = "0.3.0", note = "use `query::scans::stage_scan`")]
    pub use crate::query::scans::stage_scan;
    #[deprecated(since = "0.3.0", note = "use `query::scans::table_scan`")]
    pub use crate::query::scans::table_scan;
}
