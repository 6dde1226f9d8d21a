//! Table history: which snapshot a statement refers to, and the position of a stream in that history.

pub(crate) mod snapshots;
pub(crate) mod streams;
