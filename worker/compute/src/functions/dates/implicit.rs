//! Converts a string that is used as a DATE or TIMESTAMP without a cast, as in `ts >= '2024-03-01'`.
//!
//! The result is that of the cast. Where the cast fails, Arrow's spellings are accepted too, such as a zone's name after the
//! time. So are times that cannot be stored but serve as bounds, such as `9999-12-31 23:59:59` west of Greenwich.

use arrow::array::{ArrayRef, ArrowPrimitiveType, AsArray, StringArray};
use arrow::compute::kernels::cast_utils::{Parser, string_to_datetime};
use arrow::datatypes::{Date32Type, TimestampMicrosecondType};
use chrono::{FixedOffset, Utc};
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::zones::{FROM_ZONE, TO_ZONE};
use crate::functions::call::{Call, Column};
use crate::functions::definition::{Definition, Kind};
use crate::functions::kernel;

pub const AS_TIMESTAMP: &str = "__as_timestamp";
pub const AS_DATE: &str = "__as_date";

pub(super) fn definitions() -> [Definition; 2] {
    [(AS_TIMESTAMP, SqlType::Timestamp), (AS_DATE, SqlType::Date)]
        .map(|(name, ty)| Definition::new(name, &[Kind::Any], move |_| Ok(ty.clone()), convert).implicit())
}

/// The type that a function parses a string argument as, where its `Kind` does not show that. A field with a declared format is
/// cast before it is passed.
pub fn parsed_argument(function: &str, index: usize, arguments: usize) -> Option<SqlType> {
    let is_time = match function {
        AS_DATE => return Some(SqlType::Date),
        AS_TIMESTAMP | TO_ZONE | FROM_ZONE | "to_local_time" => index == 0,
        "convert_timezone" => index + 1 == arguments,
        "to_unixtime" => arguments == 1,
        _ => false,
    };
    is_time.then_some(SqlType::Timestamp)
}

/// Returns the call with one argument as a column of strings, dates or timestamps.
pub(super) fn with_time_argument<'a>(call: &Call<'a>, index: usize) -> Result<Call<'a>> {
    let mut call = call.read_as(index, |ty| match ty {
        SqlType::String | SqlType::Variant => SqlType::String,
        SqlType::Date => SqlType::Date,
        _ => SqlType::Timestamp,
    })?;
    // A constant JSON null has become NULL, which only a column propagates.
    call.arguments[index].array = call.full(index)?;
    call.arguments[index].constant = false;
    Ok(call)
}

fn convert(call: &Call<'_>) -> Result<ArrayRef> {
    let call = &with_time_argument(call, 0)?;
    if !call.raw(0)?.0.data_type().is_string() {
        return Ok(call.argument_as(0, call.returns)?.array);
    }
    if *call.returns == SqlType::Date {
        let dates = CastTexts::new(call, 0, &SqlType::Date, call.options)?;
        return call.values::<Date32Type>(|row| dates.at::<Date32Type>(row, Date32Type::parse).map(Some));
    }
    let instants = TextInstants::new(call, 0, call.options)?;
    call.integers(|row| instants.at(row).map(Some))
}

/// A string argument and the outcome of its cast.
struct CastTexts<'a> {
    texts: Column<'a, StringArray>,
    cast: kernel::Cast,
}

impl<'a> CastTexts<'a> {
    fn new(call: &'a Call<'_>, index: usize, ty: &SqlType, options: &CastOptions) -> Result<Self> {
        let cast = kernel::cast(&call.full(index)?, call.raw(index)?.1, ty, options)?;
        Ok(Self { texts: call.text(index)?, cast })
    }

    fn at<P: ArrowPrimitiveType>(
        &self,
        row: usize,
        other: impl Fn(&str) -> Option<P::Native>,
    ) -> Result<P::Native> {
        let Ok(reject) = self.cast.rejects.binary_search_by_key(&row, |(rejected, _)| *rejected) else {
            return Ok(self.cast.values.as_primitive::<P>().value(row));
        };
        other(self.texts.at(row)).ok_or_else(|| self.cast.rejects[reject].1.to_cast_error())
    }
}

/// A string argument, read as instants.
pub(super) struct TextInstants<'a>(CastTexts<'a>, Zone);

impl<'a> TextInstants<'a> {
    pub(super) fn new(call: &'a Call<'_>, index: usize, options: &CastOptions) -> Result<Self> {
        Ok(Self(CastTexts::new(call, index, &SqlType::Timestamp, options)?, Zone::parse(&options.timezone)?))
    }

    pub(super) fn at(&self, row: usize) -> Result<i64> {
        self.0.at::<TimestampMicrosecondType>(row, |text| other_spelling(text, self.1))
    }
}

fn other_spelling(text: &str, zone: Zone) -> Option<i64> {
    Some(match zone {
        Zone::Utc => string_to_datetime(&Utc, text).ok()?.timestamp_micros(),
        Zone::Fixed(seconds) => {
            string_to_datetime(&FixedOffset::east_opt(seconds)?, text).ok()?.timestamp_micros()
        }
        Zone::Named(zone) => string_to_datetime(&zone, text).ok()?.timestamp_micros(),
    })
}
