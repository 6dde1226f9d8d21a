//! Every decision about the type of a column that nobody has declared. Pure logic.
//!
//! Workers only report what values look like, in a [`Field`](crate::drift::Field). `columns` turns that into a column, `markers`
//! knows the words for missing values, and `widening` finds a type for further values. `init`, the load planner, schema evolution
//! and fixes all ask here.

mod columns;
mod markers;
#[cfg(test)]
mod tests;
mod widening;

pub use self::columns::{InferredType, TypePolicy};
pub use self::markers::{COMMON_MARKERS, NAN, is_marker};
pub use self::widening::{
    add_field, may_result_from_rewrite, merged, merged_inferred, widen, widen_for_text, wider_type,
};
