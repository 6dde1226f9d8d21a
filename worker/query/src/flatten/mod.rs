//! FLATTEN and `unnest`: one row for each element of a value.
//!
//! DataFusion has no lateral table functions, so [`syntax`] groups each call with the relations before it, and `planner` turns
//! that group into a `node`. Queries and the transform of a COPY both run an `Expander`, which can stop inside a value: no
//! batch grows with the number of elements.

mod exec;
mod node;
mod planner;
pub(crate) mod pushdown;
pub mod record_values;
pub mod syntax;
pub(crate) mod typed_lists;

pub(crate) use exec::FlattenExec;
pub use node::{FlattenNode, element_field};
pub(crate) use planner::FlattenPlanner;
