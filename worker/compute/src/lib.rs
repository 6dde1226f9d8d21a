//! What queries and transforms do for each row: the functions of the dialect, conversions, and the limits of execution.
//!
//! Release builds optimize this crate for speed. Code that runs once per statement belongs in `stevedore_query`.

pub mod canonical;
pub mod error;
pub mod execution;
pub mod expand;
pub mod functions;
pub mod normalize;
pub mod row_errors;
pub mod storage_types;
pub mod text_output;
