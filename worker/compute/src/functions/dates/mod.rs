//! Date and timestamp functions: parts, arithmetic, rounding, formatting and the current date.
//!
//! A TIMESTAMP is an instant, and its calendar fields follow the session's `timezone`. A DATE has no zone, and stays a DATE
//! where the dialect specifies so. Hours, minutes and seconds are fixed durations. Days and longer units follow the calendar.

mod arithmetic;
mod calendar;
mod difference;
mod format;
mod parts;
mod rounding;
mod today;

use datafusion::logical_expr::ScalarUDF;
pub(super) use format::{with_format, without_format};
pub use parts::LOCAL_TIME;
use stevedore_decode::spec::CastOptions;
pub(super) use today::today_functions;

use super::definition::Definition;

pub(super) fn definitions() -> Vec<Definition> {
    let mut all = parts::definitions();
    all.extend(arithmetic::definitions());
    all.extend(difference::definitions());
    all.extend(rounding::definitions());
    all
}

/// The functions that take a format as their second argument and are plain casts without one.
pub(super) fn formatted(casts: &[ScalarUDF], options: &CastOptions) -> Vec<ScalarUDF> {
    format::functions(casts, options)
}
