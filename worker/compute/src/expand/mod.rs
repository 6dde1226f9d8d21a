//! Computes the rows of FLATTEN and `unnest`: one for each element of a value.

pub mod deferred;
mod expander;
mod json;
mod lists;

use std::sync::Arc;

pub use expander::{Expanded, Expander};
pub(crate) use lists::ELEMENT;
pub use lists::typed_value_fields;
use stevedore_decode::json::paths::PathSet;

/// How a row is expanded.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Hash)]
pub struct Expansion {
    /// Set for FLATTEN, whose argument is a VARIANT or a list. The arguments of `unnest` are lists, which are read side by side.
    pub json: Option<JsonOptions>,
    /// A row without elements yields one row of NULLs.
    pub outer: bool,
    /// The columns to produce.
    pub outputs: Vec<ElementColumn>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub struct JsonOptions {
    pub path: String,
    pub recursive: bool,
    pub objects: bool,
    pub arrays: bool,
    /// The paths to extract from each element.
    pub value_paths: Option<Arc<PathSet>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub enum ElementColumn {
    Seq,
    Key,
    Path,
    Index,
    Value,
    /// The value at one of [`JsonOptions::value_paths`].
    ValuePath(usize),
    This,
    /// The element of this argument of `unnest`.
    Element(usize),
    Ordinality,
}
