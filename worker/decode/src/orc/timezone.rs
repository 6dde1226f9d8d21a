//! Handles the writer time zones in stripe footers.
//!
//! Timestamps without a zone are stored as instants in the writer's zone, and the library converts them back to local times.
//! Java accepts zone names that the library does not know. Java also has no local mean time: before 1900, its zones use today's
//! offset. So names are translated before the library sees them, and local times before 1900 are corrected afterwards.

use bytes::Bytes;
use chrono::{Offset, TimeDelta, TimeZone};
use chrono_tz::{OffsetComponents, Tz};
use orc_rust::compression::Compression;

use super::message::{field, write_bytes};
use super::postscript::{plain, stored};

/// The field number of the writer's time zone in a stripe footer.
const TIMEZONE: u64 = 3;
/// The maximum decompressed size of a stripe footer.
const MAX_FOOTER: u64 = 64 << 20;
const NANOSECONDS: i128 = 1_000_000_000;
/// 1900-01-01 in seconds. Java's zone data starts here.
const JAVA_BEGINS: i64 = -2_208_988_800;
/// Two days in 2025, one outside daylight saving time in each hemisphere.
const TODAY: [i64; 2] = [1_736_899_200, 1_752_537_600];

/// Rewrites a stripe footer to use a zone name that the library knows. Returns `None` if it already does.
///
/// # Errors
/// The footer or the time zone is invalid.
pub(super) fn repaired(footer: &Bytes, codec: Option<Compression>) -> Result<Option<Bytes>, String> {
    let plain = plain(footer, codec, MAX_FOOTER)?;
    let mut known = None;
    let mut rest = &plain[..];
    while !rest.is_empty() {
        // Leave invalid data for the library to report.
        let Some(field) = field(&mut rest) else { return Ok(None) };
        if field.number == TIMEZONE {
            let name = String::from_utf8_lossy(field.bytes());
            known = match name.parse::<Tz>() {
                Ok(_) => None,
                Err(_) => Some(
                    known_name(&name)
                        .ok_or_else(|| format!("its time zone '{}' is unknown", crate::errors::cut(&name)))?,
                ),
            };
        }
    }
    let Some(known) = known else { return Ok(None) };
    let mut patched = Vec::with_capacity(plain.len());
    let mut rest = &plain[..];
    while let Some(field) = field(&mut rest) {
        if field.number != TIMEZONE {
            patched.extend_from_slice(field.written);
        }
    }
    write_bytes(TIMEZONE, known.as_bytes(), &mut patched);
    Ok(Some(stored(&patched, codec.is_some()).into()))
}

/// Returns the library's name for a Java time zone.
fn known_name(name: &str) -> Option<&'static str> {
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

/// A time zone as Java sees it before 1900.
#[derive(Debug, Clone, Copy)]
pub(super) struct JavaZone {
    zone: Tz,
    /// Today's standard-time offset, in seconds.
    offset: i64,
}

impl JavaZone {
    /// Returns `None` if Java and the library agree on this zone.
    pub(super) fn of(zone: Tz) -> Option<Self> {
        let offset = |seconds: &i64| zone.timestamp_opt(*seconds, 0).single();
        let standard = TODAY.iter().filter_map(offset).map(|time| time.offset().base_utc_offset());
        let offset = standard.min().unwrap_or_else(TimeDelta::zero).num_seconds();
        let before = zone.timestamp_opt(JAVA_BEGINS, 0).single()?.offset().fix().local_minus_utc();
        let first =
            zone.timestamp_opt(i64::from(i32::MIN) * 16, 0).single()?.offset().fix().local_minus_utc();
        (i64::from(before) != offset || i64::from(first) != offset).then_some(Self { zone, offset })
    }

    /// Whether Java may interpret this local time differently.
    pub(super) fn may_differ(self, local: i128) -> bool {
        // No offset is larger than a day.
        local < i128::from(JAVA_BEGINS + 86_400) * NANOSECONDS
    }

    /// Converts the library's local time to the one that Java meant, in nanoseconds.
    pub(super) fn local(self, local: i128) -> i128 {
        if !self.may_differ(local) {
            return local;
        }
        let seconds = i64::try_from(local.div_euclid(NANOSECONDS)).unwrap_or(i64::MIN);
        let Some(time) = chrono::DateTime::from_timestamp(seconds, 0) else { return local };
        let Some(offset) = self.zone.offset_from_local_datetime(&time.naive_utc()).earliest() else {
            return local;
        };
        let offset = i64::from(offset.fix().local_minus_utc());
        if seconds - offset >= JAVA_BEGINS {
            return local;
        }
        local + i128::from(self.offset - offset) * NANOSECONDS
    }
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
    fn zones_of_java_get_names_that_the_library_knows() {
        for zone in ["UTC", "GMT", "America/Los_Angeles", "EST5EDT"] {
            assert_eq!(repaired(&footer(zone), None), Ok(None), "{zone}");
        }
        for (zone, known) in [("GMT+08:00", "UTC"), ("PST", "America/Los_Angeles"), ("", "UTC")] {
            assert_eq!(repaired(&footer(zone), None), Ok(Some(footer(known))), "{zone}");
        }
        let error = repaired(&footer("Moon/Sea"), None).unwrap_err();
        assert_eq!(error, "its time zone 'Moon/Sea' is unknown");
    }

    #[test]
    fn local_times_before_1900_have_the_offset_of_today() {
        let at = |text: &str| {
            let time = chrono::NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S").unwrap();
            i128::from(time.and_utc().timestamp()) * NANOSECONDS
        };
        let zone = JavaZone::of(Tz::America__Los_Angeles).unwrap();
        // Local mean time is 7 minutes and 2 seconds ahead of standard time there.
        assert_eq!(zone.local(at("1800-01-01 00:07:02")), at("1800-01-01 00:00:00"));
        assert_eq!(zone.local(at("1890-01-01 00:00:00")), at("1890-01-01 00:00:00"));
        assert_eq!(zone.local(at("1920-07-01 00:00:00")), at("1920-07-01 00:00:00"));
        // Summer in January.
        let zone = JavaZone::of(Tz::Australia__Sydney).unwrap();
        assert_eq!(zone.local(at("1800-01-01 00:04:52")), at("1800-01-01 00:00:00"));
        assert!(JavaZone::of(Tz::UTC).is_none());
    }
}
