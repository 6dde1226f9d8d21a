//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_client {
    #[deprecated(since = "0.3.0", note = "use `ResultRows`")]
    pub use crate::client::ResultRows as Rows;
}
