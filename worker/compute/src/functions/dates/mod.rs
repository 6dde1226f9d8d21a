//! Date and timestamp functions: parts, arithmetic, rounding, formatting and the current date.
//!
//! A TIMESTAMP is an instant, and its calendar fields follow the session's `timezone`. A DATE has no zone, and stays a DATE
//! where the dialect specifies so. Hours, minutes and seconds are fixed durations. Days and longer units follow the calendar.

mod arithmetic;
mod calendar;
mod difference;
mod epochs;
mod format;
mod implicit;
mod intervals;
mod operation;
mod parts;
mod pattern;
mod rounding;
mod today;
mod zones;

pub(super) use calendar::in_range;
use datafusion::logical_expr::ScalarUDF;
pub use format::PARSE_TIME;
pub(super) use format::{with_format, without_format};
pub use implicit::{AS_DATE, AS_TIMESTAMP, parsed_argument};
pub use intervals::NANOS_PER_DAY;
pub use operation::{Operation, local_instants};
pub use parts::LOCAL_TIME;
use stevedore_decode::spec::CastOptions;
pub use zones::{AT_TIME_ZONE, FROM_ZONE, TO_ZONE};

use super::definition::Definition;

pub(super) fn definitions() -> Vec<Definition> {
    let mut all = parts::definitions();
    all.extend(arithmetic::definitions());
    all.extend(difference::definitions());
    all.extend(rounding::definitions());
    all.extend(epochs::definitions());
    all.extend(implicit::definitions());
    all.extend(zones::definitions());
    all.push(format::parse_time());
    all
}

/// The functions that are not plain definitions. Those that take a format are one of `casts` without it.
pub(super) fn functions(casts: &[ScalarUDF], options: &CastOptions) -> Vec<ScalarUDF> {
    format::functions(casts, options)
        .into_iter()
        .chain(operation::functions())
        .chain(today::functions(options))
        .collect()
}
