//! Reads XML documents in which each row is an element.
//!
//! [`XmlSplitter`] streams a document, checks that its tags are balanced, and emits blocks with the bounds of the row elements.
//! [`XmlDecoder`] converts a block's rows to JSON objects (`convert`) for the JSON decoder, which adapts the values to the
//! column types (`coerce`). A document type declaration is skipped: entities are never fetched or expanded.

pub(crate) mod coerce;
mod convert;
mod decoder;
mod splitter;
mod surroundings;
#[cfg(test)]
mod tests;
pub(crate) mod tokens;

pub(crate) use decoder::XmlDecoder;
pub(crate) use splitter::XmlSplitter;

/// The deepest nesting of elements. A repeated element takes two levels of JSON, which allows 128.
pub(crate) const MAX_DEPTH: usize = 64;
/// The key of an element's text if the element also has attributes.
pub(crate) const TEXT_KEY: &str = stevedore_types::flattening::XML_TEXT_KEY;
