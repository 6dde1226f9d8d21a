//! COPY INTO a location: the query, the destination and the options.

use super::{AnalyzedQuery, FileFormatRef, LocationRef};

/// COPY INTO a stage or a URI.
#[derive(Debug, Clone, PartialEq)]
pub struct Unload {
    /// Where the files go.
    pub location: LocationRef,
    /// The rows to unload. With PARTITION BY, the last column is the row's partition path.
    pub query: AnalyzedQuery,
    /// PARTITION BY was given.
    pub partitioned: bool,
    /// FILE_FORMAT; `None` uses the stage's format.
    pub file_format: Option<FileFormatRef>,
    pub single: bool,
    /// In bytes.
    pub max_file_size: u64,
    pub overwrite: bool,
    pub include_query_id: bool,
    pub use_raw_path: bool,
    pub detailed_output: bool,
}
