//! `convert_timezone` and AT TIME ZONE.
//!
//! No type holds a time without a zone. The local time of another zone is therefore returned as the TIMESTAMP that shows this
//! time in the session's zone, so that casts and date functions see its fields.

use arrow::array::{ArrayRef, StringArray};
use stevedore_decode::cast::temporal::{local_to_utc, push_timestamp, utc_to_local};
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::spec::CastOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::calendar::{Moments, instants};
use super::implicit::{TextInstants, with_time_argument};
use crate::functions::call::{Call, Column};
use crate::functions::definition::{Definition, Inputs, Kind};

/// `x AT TIME ZONE zone`, until the typing pass chooses its direction.
pub const AT_TIME_ZONE: &str = "__at_time_zone";
/// Takes an instant and a zone, and returns the local time there.
pub const TO_ZONE: &str = "__to_zone";
/// Takes a local time and its zone, and returns the instant.
pub const FROM_ZONE: &str = "__from_zone";

pub(super) fn definitions() -> [Definition; 4] {
    const OPERANDS: &[Kind] = &[Kind::Any, Kind::Text];
    let operator = |inputs: &Inputs<'_>| checked_type(inputs, 1..2);
    let function = |inputs: &Inputs<'_>| checked_type(inputs, 0..inputs.count() - 1);
    [
        Definition::new(TO_ZONE, OPERANDS, operator, |call| convert(call, 0, None, Some(1)))
            .or(&[AT_TIME_ZONE]),
        Definition::new(FROM_ZONE, OPERANDS, operator, |call| convert(call, 0, Some(1), None)),
        Definition::new("convert_timezone", &[Kind::Text, Kind::Any, Kind::Any], function, |call| match call
            .count()
        {
            2 => convert(call, 1, None, Some(0)),
            _ => convert(&call.read_as(1, |_| SqlType::String)?, 2, Some(0), Some(1)),
        })
        .optional(1),
        // A TIMESTAMP already shows the session's local time.
        Definition::new("to_local_time", &[Kind::Any], function, |call| convert(call, 0, None, None)),
    ]
}

/// Checks the zones that are literals.
fn checked_type(inputs: &Inputs<'_>, zones: std::ops::Range<usize>) -> Result<SqlType> {
    for name in zones.filter_map(|index| inputs.literal(index, "time zone").ok()) {
        parse_zone(name)?;
    }
    Ok(SqlType::Timestamp)
}

fn parse_zone(name: &str) -> Result<Zone> {
    Zone::parse(name).map_err(|_| {
        Error::invalid(format!("'{name}' is not a valid time zone"))
            .hint("use an IANA name such as 'Europe/Berlin' or an offset such as '+08:00'")
    })
}

/// An argument that names time zones.
pub(super) struct Zones<'a> {
    names: Column<'a, StringArray>,
    last: (&'a str, Zone),
}

impl<'a> Zones<'a> {
    pub(super) fn new(call: &'a Call<'_>, index: usize) -> Result<Self> {
        Ok(Self { names: call.text(index)?, last: ("UTC", Zone::Utc) })
    }

    pub(super) fn at(&mut self, row: usize) -> Result<Zone> {
        let name = self.names.at(row);
        if name != self.last.0 {
            self.last = (name, parse_zone(name)?);
        }
        Ok(self.last.1)
    }
}

/// The times to convert.
enum Times<'a> {
    Typed(Moments<'a>),
    /// Read in UTC and in another zone. The readings agree if the string has its own offset.
    Text(Box<[TextInstants<'a>; 2]>),
}

impl<'a> Times<'a> {
    fn new(call: &'a Call<'_>, index: usize) -> Result<Self> {
        if !call.raw(index)?.0.data_type().is_string() {
            return Moments::new(call, index).map(Self::Typed);
        }
        let read = |zone: &str| {
            TextInstants::new(call, index, &CastOptions { timezone: zone.to_owned(), ..call.options.clone() })
        };
        Ok(Self::Text(Box::new([read("UTC")?, read("+01:00")?])))
    }

    /// The instant at which clocks in `source`, or else in the session's zone, show the time.
    fn instant(&self, row: usize, source: Option<Zone>, session: Zone) -> Result<i64> {
        match (self, source) {
            (Self::Typed(moments), None) => moments.instant(row),
            (Self::Typed(moments), Some(zone)) => {
                local_to_utc(moments.local_micros(row), zone).ok_or_else(|| moments.out_of_range(row))
            }
            (Self::Text(readings), _) => {
                let time = readings[0].at(row)?;
                let has_offset = readings[1].at(row).is_ok_and(|other| other == time);
                Ok(if has_offset { time } else { source.unwrap_or(session).to_utc(time) })
            }
        }
    }
}

/// Takes the positions of the arguments. A missing zone is the session's.
fn convert(call: &Call<'_>, time: usize, source: Option<usize>, target: Option<usize>) -> Result<ArrayRef> {
    let call = &with_time_argument(call, time)?;
    let zones = |index: Option<usize>| index.map(|index| Zones::new(call, index)).transpose();
    let (times, mut sources, mut targets) = (Times::new(call, time)?, zones(source)?, zones(target)?);
    instants(call, |row| {
        let source = sources.as_mut().map(|zones| zones.at(row)).transpose()?;
        let instant = times.instant(row, source, call.zone)?;
        match &mut targets {
            Some(targets) => shown_as_in(targets.at(row)?, instant, call.zone).map(Some),
            None => Ok(Some(instant)),
        }
    })
}

/// The instant that shows in the session's zone what `instant` shows in `target`.
fn shown_as_in(target: Zone, instant: i64, session: Zone) -> Result<i64> {
    let local = utc_to_local(instant, target);
    let candidates = [Some(instant), local_to_utc(local, session)];
    candidates.into_iter().flatten().find(|shown| utc_to_local(*shown, session) == local).ok_or_else(|| {
        let mut time = String::new();
        push_timestamp(instant, target, &mut time);
        Error::invalid(format!("the converted time {time} does not exist in the session's time zone"))
            .hint("convert between zones with the setting timezone = 'UTC'")
    })
}
