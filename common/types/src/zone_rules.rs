//! The offsets of named time zones. Every conversion goes through [`ZoneRules`], and `chrono_tz::Tz` only names a zone.
//!
//! chrono-tz is no longer maintained, and its database ends with release 2025b. It has the wrong offset for Vancouver from November
//! 2026, for example. The rules therefore come from the database that jiff bundles. The machine's own is not used, so that the
//! workers of a cluster agree. Arrow still uses chrono-tz, so never give it a named zone.

use std::sync::{LazyLock, OnceLock};

use chrono::{FixedOffset, MappedLocalTime, NaiveDate, NaiveDateTime, NaiveTime, Offset, TimeZone, Utc};
use chrono_tz::{TZ_VARIANTS, Tz};
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, TimeZoneDatabase};

/// Indexed by `Tz`. Each zone is parsed when it is first used.
static PARSED: LazyLock<Vec<OnceLock<jiff::tz::TimeZone>>> =
    LazyLock::new(|| vec![OnceLock::new(); TZ_VARIANTS.len()]);

#[derive(Debug, Clone, Copy)]
pub struct ZoneRules(pub Tz);

#[derive(Debug, Clone, Copy)]
pub struct ZoneOffset {
    zone: Tz,
    offset: FixedOffset,
}

impl ZoneRules {
    /// The offset that an abbreviation such as `CEST` stands for, if the zone uses it at that local time.
    pub fn offset_of_abbreviation(self, abbreviation: &str, local: &NaiveDateTime) -> Option<FixedOffset> {
        // An abbreviation keeps its meaning when a zone stops using it, and a producer may have older rules.
        let offsets = self.0.offset_from_local_datetime(local);
        let mut offsets = offsets.earliest().into_iter().chain(offsets.latest());
        if let Some(offset) = offsets.find(|offset| offset.to_string() == abbreviation) {
            return Some(offset.fix());
        }
        let offsets = self.offset_from_local_datetime(local);
        for offset in [offsets.earliest()?.fix(), offsets.latest()?.fix()] {
            let instant = nearest_timestamp(&local.checked_sub_offset(offset)?);
            if self.parsed().to_offset_info(instant).abbreviation() == abbreviation {
                return Some(offset);
            }
        }
        None
    }

    fn parsed(self) -> &'static jiff::tz::TimeZone {
        PARSED[self.0 as usize].get_or_init(|| {
            // A test checks that the database has every name.
            TimeZoneDatabase::bundled().get(self.0.name()).unwrap_or(jiff::tz::TimeZone::unknown())
        })
    }

    fn with_offset(self, offset: jiff::tz::Offset) -> ZoneOffset {
        // chrono rejects only offsets of a whole day, which no zone has.
        let offset = FixedOffset::east_opt(offset.seconds()).unwrap_or(Utc.fix());
        ZoneOffset { zone: self.0, offset }
    }
}

/// jiff has a smaller range than chrono: it ends on 9999-12-30.
fn nearest_timestamp(utc: &NaiveDateTime) -> Timestamp {
    let seconds = utc.and_utc().timestamp();
    Timestamp::from_second(seconds).unwrap_or(if seconds < 0 { Timestamp::MIN } else { Timestamp::MAX })
}

impl Offset for ZoneOffset {
    fn fix(&self) -> FixedOffset {
        self.offset
    }
}

impl TimeZone for ZoneRules {
    type Offset = ZoneOffset;

    fn from_offset(offset: &ZoneOffset) -> Self {
        Self(offset.zone)
    }

    fn offset_from_local_date(&self, local: &NaiveDate) -> MappedLocalTime<ZoneOffset> {
        self.offset_from_local_datetime(&local.and_time(NaiveTime::MIN))
    }

    fn offset_from_local_datetime(&self, local: &NaiveDateTime) -> MappedLocalTime<ZoneOffset> {
        let local = jiff::tz::Offset::UTC.to_datetime(nearest_timestamp(local));
        match self.parsed().to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => MappedLocalTime::Single(self.with_offset(offset)),
            AmbiguousOffset::Gap { .. } => MappedLocalTime::None,
            AmbiguousOffset::Fold { before, after } => {
                MappedLocalTime::Ambiguous(self.with_offset(before), self.with_offset(after))
            }
        }
    }

    fn offset_from_utc_date(&self, utc: &NaiveDate) -> ZoneOffset {
        self.offset_from_utc_datetime(&utc.and_time(NaiveTime::MIN))
    }

    fn offset_from_utc_datetime(&self, utc: &NaiveDateTime) -> ZoneOffset {
        self.with_offset(self.parsed().to_offset(nearest_timestamp(utc)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn time(text: &str) -> NaiveDateTime {
        NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M").unwrap()
    }

    #[test]
    fn local_times_follow_the_rules_of_today() {
        use chrono::LocalResult::{Ambiguous, None, Single};
        for (zone, local, hours) in [
            ("America/Vancouver", "2026-01-15 12:00", Single(-8)),
            ("America/Vancouver", "2026-11-01 01:30", Single(-7)),
            ("America/Vancouver", "2027-01-15 12:00", Single(-7)),
            ("America/Vancouver", "2027-03-14 02:30", Single(-7)),
            ("America/Vancouver", "9999-12-31 00:00", Single(-7)),
            ("Canada/Mountain", "2027-01-15 12:00", Single(-6)),
            ("Africa/Casablanca", "2026-12-01 12:00", Single(0)),
            ("Europe/Berlin", "2026-03-29 02:30", None),
            ("Europe/Berlin", "2026-10-25 02:30", Ambiguous(2, 1)),
            ("Europe/Berlin", "2100-07-01 12:00", Single(2)),
            ("Europe/Berlin", "1948-07-01 12:00", Single(2)),
        ] {
            let rules = ZoneRules(zone.parse().unwrap());
            let offsets = rules.offset_from_local_datetime(&time(local));
            let seconds_east = offsets.map(|offset| offset.fix().local_minus_utc());
            assert_eq!(seconds_east, hours.map(|hours| hours * 3600), "{zone} {local}");
            for offset in offsets.earliest().into_iter().chain(offsets.latest()) {
                let instant = time(local) - offset.fix();
                assert_eq!(rules.offset_from_utc_datetime(&instant).fix(), offset.fix(), "{zone} {local}");
            }
        }
    }

    #[test]
    fn every_name_has_rules_for_all_times() {
        for zone in TZ_VARIANTS {
            assert_eq!(ZoneRules(zone).parsed().iana_name(), Some(zone.name()));
            for time in [NaiveDateTime::MIN, NaiveDateTime::MAX] {
                assert!(ZoneRules(zone).offset_from_local_datetime(&time).single().is_some(), "{zone}");
            }
        }
    }

    /// Fails when an update of the database adds a zone, which users could not name.
    #[test]
    fn every_current_zone_has_a_name() {
        let database = TimeZoneDatabase::bundled();
        let mut unknown = Vec::from_iter(database.available().map(|name| name.to_string()));
        unknown.retain(|name| name != "Factory" && name.parse::<Tz>().is_err());
        assert_eq!(unknown, [""; 0]);
    }

    #[test]
    fn an_abbreviation_may_be_current_or_outdated() {
        for (zone, abbreviation, local, hours) in [
            (Tz::America__Vancouver, "MST", "2027-01-15 12:00", Some(-7)),
            (Tz::America__Vancouver, "PST", "2027-01-15 12:00", Some(-8)),
            (Tz::America__Vancouver, "MST", "2024-01-15 12:00", None),
            (Tz::Europe__Berlin, "CET", "2026-10-25 02:30", Some(1)),
            (Tz::Europe__Berlin, "CEST", "2026-10-25 02:30", Some(2)),
            (Tz::Europe__Berlin, "CEST", "2027-01-15 12:00", None),
        ] {
            let offset = ZoneRules(zone).offset_of_abbreviation(abbreviation, &time(local));
            assert_eq!(offset.map(|offset| offset.local_minus_utc() / 3600), hours, "{abbreviation} {local}");
        }
    }
}
