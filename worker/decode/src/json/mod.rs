//! A custom JSON scanner that validates and skips values, and string unescaping.
//!
//! Takes bytes and returns the end of a value, or an error with its position. Builds nothing for values that were not
//! requested, never recurses, and limits nesting.

pub mod extended;
pub mod floats;
pub(crate) mod outline;
#[doc(hidden)]
pub mod paths;
pub(crate) mod scan;
pub(crate) mod sorted;
pub(crate) mod text;
pub(crate) mod unescape;
