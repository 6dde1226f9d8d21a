//! Views.

use super::{CreateMode, ObjectRef, RelationRef};

#[derive(Debug, Clone, PartialEq)]
pub struct CreateView {
    pub view: ObjectRef,
    pub mode: CreateMode,
    /// The view's column names; `None` uses the query's names.
    pub columns: Option<Vec<String>>,
    pub comment: String,
    /// The query as written.
    pub text: String,
    /// The relations that the query reads. Unqualified names are qualified with the view's database.
    pub relations: Vec<RelationRef>,
}
