//! Computes the rows of FLATTEN and `unnest`: one for each element of a value.

pub mod deferred;
mod expander;
mod json;

pub use expander::{Expanded, Expander};

/// How a row is expanded.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Hash)]
pub struct Expansion {
    /// Set for FLATTEN, whose argument is a VARIANT. The arguments of `unnest` are lists, which are read side by side.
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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub enum ElementColumn {
    Seq,
    Key,
    Path,
    Index,
    Value,
    This,
    /// The element of this argument of `unnest`.
    Element(usize),
    Ordinality,
}
