//! Time zones by name and by abbreviation.
//!
//! The rules come from the database that jiff bundles. The machine's own is not used, so that the workers of a cluster agree.

pub use arrow_array::timezone::Tz;
use chrono::{FixedOffset, NaiveDateTime, TimeZone};
use jiff::tz::TimeZoneDatabase;
use jiff::{SignedDuration, Timestamp};

/// How long producers with outdated rules may continue to write an abbreviation that their zone no longer uses.
const OUTDATED_FOR: SignedDuration = SignedDuration::from_hours(10 * 365 * 24);

/// The zone with this IANA name, in any case.
pub fn named(name: &str) -> Option<Tz> {
    // Arrow also reads offsets, and is faster than the search for another case.
    let exact = name.parse().ok().filter(|_| !name.starts_with(['+', '-']));
    exact.or_else(|| TimeZoneDatabase::bundled().get(name).ok()?.iana_name()?.parse().ok())
}

#[expect(clippy::expect_used, reason = "the database is bundled")]
pub fn utc() -> Tz {
    named("UTC").expect("the zone UTC")
}

/// The offset of an abbreviation such as `CEST`, if the zone uses it at that local time.
pub fn offset_of_abbreviation(zone: Tz, abbreviation: &str, local: &NaiveDateTime) -> Option<FixedOffset> {
    let rules = TimeZoneDatabase::bundled().get(&zone.to_string()).ok()?;
    let times = zone.from_local_datetime(local);
    // jiff's range ends on 9999-12-30.
    let instants = [times.earliest()?, times.latest()?]
        .map(|time| Timestamp::from_second(time.timestamp()).unwrap_or(Timestamp::MAX));
    let offset_at = |instant| {
        let info = rules.to_offset_info(instant);
        FixedOffset::east_opt(info.offset().seconds()).filter(|_| info.abbreviation() == abbreviation)
    };
    instants.into_iter().find_map(offset_at).or_else(|| {
        let [instant, _] = instants;
        let changes = rules.preceding(instant).map(|change| change.timestamp());
        let mut recent = changes.take_while(|change| instant.duration_since(*change) < OUTDATED_FOR);
        rules.following(instant).next().is_none().then(|| recent.find_map(offset_at))?
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use chrono::Offset;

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
            ("America/Vancouver", "9999-12-31 00:00", Single(-7)),
            ("Canada/Mountain", "2027-01-15 12:00", Single(-6)),
            ("Africa/Casablanca", "2026-12-01 12:00", Single(0)),
            ("Europe/Berlin", "2026-03-29 02:30", None),
            ("Europe/Berlin", "2026-10-25 02:30", Ambiguous(2, 1)),
            ("Europe/Berlin", "2100-07-01 12:00", Single(2)),
            ("Europe/Berlin", "1948-07-01 12:00", Single(2)),
        ] {
            let offsets = named(zone).unwrap().offset_from_local_datetime(&time(local));
            let seconds_east = offsets.map(|offset| offset.fix().local_minus_utc());
            assert_eq!(seconds_east, hours.map(|hours| hours * 3600), "{zone} {local}");
        }
    }

    #[test]
    fn a_name_has_any_case_and_is_no_offset() {
        assert_eq!(named("europe/BERLIN").unwrap().to_string(), "Europe/Berlin");
        assert_eq!(named("utc").unwrap().to_string(), "UTC");
        for name in ["+08:00", "Moon/Sea", "Factory", "Etc/Unknown", ""] {
            assert!(named(name).is_none(), "{name}");
        }
    }

    #[test]
    fn an_abbreviation_may_be_current_or_outdated() {
        for (zone, abbreviation, local, hours) in [
            ("America/Vancouver", "MST", "2027-01-15 12:00", Some(-7)),
            ("America/Vancouver", "PST", "2027-01-15 12:00", Some(-8)),
            ("America/Vancouver", "MST", "2024-01-15 12:00", None),
            ("Asia/Shanghai", "CDT", "2024-07-15 12:00", None),
            ("Europe/Berlin", "CET", "2026-10-25 02:30", Some(1)),
            ("Europe/Berlin", "CEST", "2026-10-25 02:30", Some(2)),
            ("Europe/Berlin", "CEST", "2027-01-15 12:00", None),
        ] {
            let offset = offset_of_abbreviation(named(zone).unwrap(), abbreviation, &time(local));
            assert_eq!(offset.map(|offset| offset.local_minus_utc() / 3600), hours, "{abbreviation} {local}");
        }
    }
}
