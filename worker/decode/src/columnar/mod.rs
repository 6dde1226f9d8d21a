//! Code shared by the formats with named, typed columns: Parquet, ORC, Avro and Arrow.
//!
//! Takes a file's columns as its library presents them, the requested columns, and batches of the columns that are read.
//! Returns [`DecodedBatch`]es whose columns are cast to the requested types, with a reject for each row whose value does not
//! fit. Never handles raw bytes. A damaged file produces an error that names the damaged part, even if a library panics on it
//! ([`guarded`]).
//!
//! [`DecodedBatch`]: crate::spec::DecodedBatch

mod calendar;
mod columns;
mod held;
mod layout;
mod part_rows;
mod plan;
mod precision;
mod rows;

use std::panic::{AssertUnwindSafe, catch_unwind};

pub(crate) use calendar::{
    Calendars, FIRST_GREGORIAN, change_leaves, child_types, gregorian_day, to_gregorian,
};
pub(crate) use columns::map_fields;
pub use columns::{FileColumn, columns_in_sql};
pub(crate) use held::HeldRows;
pub(crate) use layout::{NANOSECONDS_AS, normalized_field, settle};
pub(crate) use part_rows::PartRows;
pub(crate) use plan::{ColumnOrigin, ColumnPlan, Output, is_text};
use stevedore_types::error::{Error, Result};

/// Runs library code that may panic on damaged input. `what` names the part of the file that it reads.
pub(crate) fn guarded<T>(what: impl Fn() -> String, run: impl FnOnce() -> Result<T>) -> Result<T> {
    // Every caller drops the state that a panic leaves incomplete. The panic message is only useful to those who know the
    // library, and it appears in the log.
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
        Err(Error::bad_data(format!("{} is damaged (its structure is inconsistent)", what())))
    })
}
