//! Statements on problems.

use super::{ObjectKind, ObjectRef};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledge {
    /// `None` for ALL.
    pub code: Option<String>,
    /// `None` for a coordinator, which no statement defines.
    pub kind: Option<ObjectKind>,
    pub object: ObjectRef,
}
