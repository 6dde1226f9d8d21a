//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_client {
    #[deprecated(since = "0.3.0", note = "use `ResultRows`")]
    pub use crate::client::ResultRows as Rows;
}

pub mod in_load {
    use std::path::{Path, PathBuf};

    #[deprecated(since = "0.2.0", note = "use `local_folders`")]
    pub fn local_folder(source: &str, current: &Path) -> stevedore_types::Result<Option<PathBuf>> {
        Ok(crate::source::FileSource::parse(source, current)?.local)
    }
}
