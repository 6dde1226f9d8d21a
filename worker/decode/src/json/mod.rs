//! The JSON scanner for files, VARIANT values and `parse_json`.
//!
//! `scan` finds and validates tokens, and `unescape` reads escapes. On top of them, `paths` extracts values and `sorted` writes
//! whole documents. Nothing is built for values that were not requested, and nesting is limited.

pub mod extended;
pub mod floats;
pub(crate) mod outline;
pub mod paths;
pub(crate) mod scan;
pub(crate) mod sorted;
pub(crate) mod text;
pub(crate) mod unescape;
