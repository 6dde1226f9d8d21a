//! Handles the writer time zones in stripe footers.
//!
//! A timestamp without a zone is stored as the time that has passed since 2015 began in the writer's zone. The library would
//! convert it to a local time, but it has outdated rules, lacks some of Java's zone names, and does not know that Java has no local
//! mean time. So the library gets a footer that names UTC, and this module converts the times.

use bytes::Bytes;
use chrono::{DateTime, NaiveDateTime, Offset, TimeZone};
use orc_rust::compression::Compression;
use stevedore_types::zones::{self, Tz};

use super::message::{field, write_bytes};
use super::postscript::{plain, stored};

/// The field number of the writer's time zone in a stripe footer.
const TIMEZONE: u64 = 3;
/// The maximum decompressed size of a stripe footer.
const MAX_FOOTER: u64 = 64 << 20;
const NANOSECONDS: i128 = 1_000_000_000;
const NANOSECONDS_PER_MILLISECOND: i128 = 1_000_000;
/// 2015-01-01 in seconds.
const ORC_EPOCH: i64 = 1_420_070_400;
/// 1900-01-01 in seconds. Java's zone data starts here.
const JAVA_BEGINS: i64 = -2_208_988_800;
/// Two days in 2025, one outside daylight saving time in each hemisphere.
const TODAY: [i64; 2] = [1_736_899_200, 1_752_537_600];

/// Returns the stripe footer for the library, which names UTC, and the zone that the writer named.
///
/// # Errors
/// The footer or the time zone is invalid.
pub(super) fn split_zone(footer: &Bytes, codec: Option<Compression>) -> Result<(Bytes, Tz), String> {
    let plain = plain(footer, codec, MAX_FOOTER)?;
    let mut zone = zones::utc();
    let mut patched = Vec::with_capacity(plain.len());
    let mut rest = &plain[..];
    while !rest.is_empty() {
        let field = field(&mut rest).ok_or("its footer is unreadable")?;
        if field.number == TIMEZONE {
            zone = zone_named(&String::from_utf8_lossy(field.bytes()))?;
        } else {
            patched.extend_from_slice(field.written);
        }
    }
    write_bytes(TIMEZONE, b"UTC", &mut patched);
    Ok((stored(&patched, codec.is_some()).into(), zone))
}

fn zone_named(name: &str) -> Result<Tz, String> {
    let zone = zones::named(iana_name(name).unwrap_or(name));
    zone.ok_or_else(|| format!("its time zone '{}' is unknown", crate::errors::cut(name)))
}

/// Translates a name that only Java has.
fn iana_name(name: &str) -> Option<&'static str> {
    Some(match name {
        // Only local times matter, and a fixed-offset zone gives the same ones as UTC.
        "" | "Z" | "UT" => "UTC",
        _ if is_offset(name) => "UTC",
        "ACT" => "Australia/Darwin",
        "AET" => "Australia/Sydney",
        "AGT" => "America/Argentina/Buenos_Aires",
        "ART" => "Africa/Cairo",
        "AST" => "America/Anchorage",
        "BET" => "America/Sao_Paulo",
        "BST" => "Asia/Dhaka",
        "CAT" => "Africa/Harare",
        "CNT" => "America/St_Johns",
        "CST" => "America/Chicago",
        "CTT" => "Asia/Shanghai",
        "EAT" => "Africa/Addis_Ababa",
        "ECT" => "Europe/Paris",
        "IET" => "America/Indiana/Indianapolis",
        "IST" => "Asia/Kolkata",
        "JST" => "Asia/Tokyo",
        "MIT" => "Pacific/Apia",
        "NET" => "Asia/Yerevan",
        "NST" => "Pacific/Auckland",
        "PLT" => "Asia/Karachi",
        "PNT" => "America/Phoenix",
        "PRT" => "America/Puerto_Rico",
        "PST" => "America/Los_Angeles",
        "SST" => "Pacific/Guadalcanal",
        "VST" => "Asia/Ho_Chi_Minh",
        _ => return None,
    })
}

/// `GMT+08:00`, `UTC-3`, `+0530`.
fn is_offset(name: &str) -> bool {
    let offset = ["GMT", "UTC", "UT"].iter().find_map(|zone| name.strip_prefix(zone)).unwrap_or(name);
    offset.strip_prefix(['+', '-']).is_some_and(|hours| {
        (1..=8).contains(&hours.len()) && hours.bytes().all(|byte| byte.is_ascii_digit() || byte == b':')
    })
}

/// A time zone as the writer of a stripe sees it. Offsets are in seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriterZone {
    rules: Tz,
    offset_at_orc_epoch: i64,
    /// Before 1900, Java uses today's standard time.
    offset_before_1900: Option<i64>,
}

impl WriterZone {
    /// Returns `None` for UTC, whose times the library has already decoded.
    pub(super) fn of(zone: Tz, is_of_java: bool) -> Option<Self> {
        if zone.to_string() == "UTC" {
            return None;
        }
        let offset_at_orc_epoch = offset_at(zone, ORC_EPOCH);
        Some(Self {
            rules: zone,
            offset_at_orc_epoch,
            offset_before_1900: is_of_java.then(|| standard_offset(zone)),
        })
    }

    /// Converts a time that the library decoded for UTC to the writer's local time, in nanoseconds.
    pub(super) fn local(self, decoded: i128) -> i128 {
        let fraction = decoded.rem_euclid(NANOSECONDS);
        let decoded_seconds = decoded.div_euclid(NANOSECONDS);
        // Readers subtract a second from an instant before 1970 that has milliseconds (ORC-763). The library has done that for
        // UTC, where 1970 begins at another stored value.
        let subtracted = |seconds: i128| i128::from(seconds < 0 && fraction >= NANOSECONDS_PER_MILLISECOND);
        let stored_seconds =
            decoded_seconds + subtracted(decoded_seconds) - i128::from(self.offset_at_orc_epoch);
        let instant = stored_seconds - subtracted(stored_seconds);
        let offset = match self.offset_before_1900 {
            Some(offset) if instant < i128::from(JAVA_BEGINS) => offset,
            _ => offset_at(self.rules, i64::try_from(instant).unwrap_or(i64::MAX)),
        };
        (instant + i128::from(offset)) * NANOSECONDS + fraction
    }
}

/// Any offset will do for an instant outside chrono's range, because the cast rejects its row.
fn offset_at(rules: Tz, instant: i64) -> i64 {
    let utc = DateTime::from_timestamp(instant, 0).map_or(NaiveDateTime::MAX, |time| time.naive_utc());
    rules.offset_from_utc_datetime(&utc).fix().local_minus_utc().into()
}

fn standard_offset(zone: Tz) -> i64 {
    let [january, july] = TODAY.map(|instant| offset_at(zone, instant));
    january.min(july)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn footer(zone: &str) -> Bytes {
        let mut footer = Vec::new();
        write_bytes(1, &[8, 1], &mut footer);
        write_bytes(TIMEZONE, zone.as_bytes(), &mut footer);
        footer.into()
    }

    #[test]
    fn the_library_gets_utc_instead_of_any_zone() {
        for (name, zone) in [
            ("UTC", "UTC"),
            ("America/Los_Angeles", "America/Los_Angeles"),
            ("EST5EDT", "EST5EDT"),
            ("GMT+08:00", "UTC"),
            ("PST", "America/Los_Angeles"),
            ("", "UTC"),
        ] {
            let (patched, found) = split_zone(&footer(name), None).unwrap();
            assert_eq!((patched, &*found.to_string()), (footer("UTC"), zone), "{name}");
        }
        let error = split_zone(&footer("Moon/Sea"), None).unwrap_err();
        assert_eq!(error, "its time zone 'Moon/Sea' is unknown");
    }

    fn at(text: &str) -> i128 {
        let time = NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S%.f").unwrap().and_utc();
        i128::from(time.timestamp()) * NANOSECONDS + i128::from(time.timestamp_subsec_nanos())
    }

    #[test]
    fn only_java_has_the_offset_of_today_before_1900() {
        for (zone, is_of_java, decoded, local) in [
            ("America/Los_Angeles", true, "1800-01-01 00:00:00", "1800-01-01 00:00:00"),
            ("America/Los_Angeles", false, "1800-01-01 00:00:00", "1800-01-01 00:07:02"),
            ("America/Los_Angeles", true, "1890-01-01 00:00:00", "1890-01-01 00:00:00"),
            ("America/Los_Angeles", true, "1919-07-01 00:00:00", "1919-07-01 01:00:00"),
            // 2015 began in summer there.
            ("Australia/Sydney", true, "1800-01-01 01:00:00", "1800-01-01 00:00:00"),
        ] {
            let writer = WriterZone::of(zones::named(zone).unwrap(), is_of_java).unwrap();
            assert_eq!(writer.local(at(decoded)), at(local), "{zone} {decoded}");
        }
    }

    #[test]
    fn fractions_lose_their_second_where_1970_begins_for_the_writer() {
        for (zone, decoded, local) in [
            ("America/Los_Angeles", "1969-12-31 12:00:00.5", "1969-12-31 12:00:00.5"),
            ("America/Los_Angeles", "1969-12-31 20:00:00.5", "1969-12-31 20:00:01.5"),
            ("America/Los_Angeles", "1969-12-31 20:00:00.0005", "1969-12-31 20:00:00.0005"),
            ("Asia/Tokyo", "1970-01-01 05:00:01.5", "1970-01-01 05:00:00.5"),
            ("Asia/Tokyo", "1970-01-01 12:00:00.5", "1970-01-01 12:00:00.5"),
        ] {
            assert_eq!(
                WriterZone::of(zones::named(zone).unwrap(), true).unwrap().local(at(decoded)),
                at(local),
                "{zone} {decoded}"
            );
        }
    }

    #[test]
    fn the_largest_stored_values_stay_out_of_range() {
        let writer = WriterZone::of(zones::named("Asia/Tokyo").unwrap(), false).unwrap();
        for seconds in [i64::MIN, i64::MAX] {
            let local = writer.local(i128::from(seconds) * NANOSECONDS);
            assert!(local.abs() > at("9999-12-31 23:59:59"), "{seconds}");
        }
    }
}
