//! Streams.

use super::{CreateMode, ObjectRef, TimeTravel};

#[derive(Debug, Clone, PartialEq)]
pub struct CreateStream {
    pub stream: ObjectRef,
    pub mode: CreateMode,
    /// The table whose changes the stream tracks.
    pub table: ObjectRef,
    /// The starting point; `None` means now.
    pub at: Option<StreamStart>,
    /// APPEND_ONLY; on by default.
    pub append_only: bool,
    pub comment: Option<String>,
}

/// Where a stream begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamStart {
    /// At a point in the table's history.
    Table(TimeTravel),
    /// At the current offset of another stream on the table.
    Stream(ObjectRef),
}
