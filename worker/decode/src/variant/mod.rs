//! VARIANT values, stored as JSON text in Arrow strings and processed without building trees.
//!
//! Takes JSON text or any Arrow value. Returns *canonical* JSON text, or the values at paths. Canonical text has no whitespace
//! outside strings, unique object keys sorted by bytes, the shortest escapes, and numbers exactly as written. Non-canonical
//! input is accepted too. Invalid JSON gives NULL or an error, never a panic. Nesting is limited.

mod canonical;
mod compare;
mod duplicates;
pub(crate) mod literal;
mod path;
pub mod scan;
mod write;

pub use canonical::{JsonError, MAX_NESTING, canonical_into, parse_json, push_escaped};
pub use compare::compare;
pub use duplicates::Duplicates;
pub use path::{PathStep, get_path, path_of};
pub(crate) use write::push_float;
pub(crate) use write::rows_to_json;
pub use write::{JsonWriter, to_json};
