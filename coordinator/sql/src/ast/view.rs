//! Views.

use super::{CreateMode, ObjectRef, RelationRef};

#[derive(Debug, Clone, PartialEq)]
pub struct CreateView {
    pub view: ObjectRef,
    /// What to do when it exists.
    pub mode: CreateMode,
    /// Names for the columns of the query; `None`: its own.
    pub columns: Option<Vec<String>>,
    pub comment: String,
    /// The query as written.
    pub text: String,
    /// What the query reads. Names without a database have got the view's.
    pub relations: Vec<RelationRef>,
}
