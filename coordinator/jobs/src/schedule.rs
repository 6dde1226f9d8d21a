//! Computes when a schedule ticks: intervals on a fixed grid, and cron expressions in their time zone.
//!
//! Times are passed in; this module never reads a clock. When clocks go forward, a tick in the skipped hour fires at the end
//! of that hour. When they go back, a tick at a fixed time in the repeated hour fires at its first occurrence.

use chrono::{DateTime, TimeZone, Utc};
use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use stevedore_state::tasks::Schedule;
use stevedore_types::clock::UnixMillis;
use stevedore_types::zones::{self, Tz};
use stevedore_types::{Error, Result};

/// Begins the session name of a task run.
pub const TASK_SESSION_PREFIX: &str = "task-";

/// Due ticks are counted up to this limit.
const MAX_COUNTED: u32 = 1_000;
const FIELDS: &str = "second, minute, hour, day of the month, month, day of the week";
/// The values allowed in each field, besides `*`, lists, ranges and steps.
const ALLOWED: [(&str, &str); 7] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of the month", "1 to 31, L for the last, 15W for the weekday nearest to the 15th"),
    ("month", "1 to 12, JAN to DEC"),
    (
        "day of the week",
        "0 to 7 (0 and 7 are Sunday), SUN to SAT, FRI#2 for the second one, FRI#L for the last",
    ),
    ("year", "a year such as 2026"),
];

/// A parsed schedule.
#[derive(Debug)]
pub enum Ticks {
    /// The interval in milliseconds.
    Interval(i64),
    /// A cron expression and its time zone.
    Cron(Box<Cron>, Tz),
}

/// Ticks that are due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due {
    pub last_ms: UnixMillis,
    /// The number of due ticks, capped at a limit.
    pub count: u32,
    /// The tick after them; `None` if there are no more.
    pub next_ms: Option<UnixMillis>,
}

impl Ticks {
    /// Parses a schedule.
    ///
    /// # Errors
    /// Invalid input that describes the problem with the expression or the time zone.
    pub fn of(schedule: &Schedule) -> Result<Self> {
        let (expression, timezone) = match schedule {
            Schedule::Interval { ms } => {
                return Ok(Self::Interval(i64::try_from(*ms).unwrap_or(i64::MAX).max(1)));
            }
            Schedule::Cron { expression, timezone } => (expression, timezone),
        };
        let zone = zones::named(timezone).ok_or_else(|| {
            Error::invalid(format!("'{timezone}' is not a time zone"))
                .about(timezone)
                .hint("use an IANA name such as UTC or America/Los_Angeles")
        })?;
        let fields = expression.split_whitespace().count();
        if !(6..=7).contains(&fields) {
            return Err(Error::invalid(format!(
                "the cron expression '{expression}' has {fields} fields, but needs 6: {FIELDS}; or 7, with a year"
            ))
            .about(expression)
            .hint(
                "'0 0 9 * * *' is every day at 9:00; prefix a five-field expression with 0 for the seconds",
            ));
        }
        let cron = parser().parse(expression).map_err(|_| wrong_field(expression).about(expression))?;
        Ok(Self::Cron(Box::new(cron), zone))
    }

    /// The first tick of a schedule that starts now.
    ///
    /// # Errors
    /// Invalid input if the expression never matches.
    pub fn first(&self, now_ms: UnixMillis) -> Result<UnixMillis> {
        match self {
            Self::Interval(ms) => Ok(now_ms.saturating_add(*ms)),
            Self::Cron(cron, zone) => after(cron, *zone, now_ms).ok_or_else(|| {
                Error::invalid(format!("the cron expression '{}' never matches", cron.pattern.as_str()))
                    .about(cron.pattern.as_str())
            }),
        }
    }

    /// The ticks that are due now, for a schedule whose next tick has been reached.
    pub fn due(&self, first_ms: UnixMillis, now_ms: UnixMillis) -> Due {
        match self {
            Self::Interval(ms) => {
                let more = now_ms.saturating_sub(first_ms).max(0) / ms;
                let last_ms = first_ms.saturating_add(more.saturating_mul(*ms));
                Due {
                    last_ms,
                    count: u32::try_from(more).unwrap_or(u32::MAX).saturating_add(1),
                    next_ms: Some(last_ms.saturating_add(*ms)),
                }
            }
            Self::Cron(cron, zone) => {
                let (mut last_ms, mut count) = (first_ms, 1);
                let mut next_ms = after(cron, *zone, last_ms);
                while let Some(next) = next_ms.filter(|next| *next <= now_ms) {
                    last_ms = next;
                    count += 1;
                    if count == MAX_COUNTED {
                        last_ms = at_or_before(cron, *zone, now_ms).unwrap_or(last_ms);
                        next_ms = after(cron, *zone, last_ms);
                        break;
                    }
                    next_ms = after(cron, *zone, last_ms);
                }
                Due { last_ms, count, next_ms }
            }
        }
    }
}

fn parser() -> CronParser {
    CronParser::builder().seconds(Seconds::Required).year(Year::Optional).build()
}

/// Finds the invalid field in an expression with the right number of fields, by checking each one separately.
fn wrong_field(expression: &str) -> Error {
    let fields = expression.split_whitespace().zip(ALLOWED).enumerate();
    for (at, (field, (name, allowed))) in fields {
        let mut alone = ["*"; 7];
        if let Some(place) = alone.get_mut(at) {
            *place = field;
        }
        if parser().parse(&alone.join(" ")).is_err() {
            return Error::invalid(format!(
                "the {name} of the cron expression '{expression}' cannot be '{field}'"
            ))
            .hint(format!("allowed: {allowed}; '*', lists (1,2), ranges (1-5) and steps (*/5)"));
        }
    }
    Error::invalid(format!("the cron expression '{expression}' is not valid"))
        .hint(format!("its fields are {FIELDS}"))
}

/// Converts to a time in `zone`, in whole seconds, because ticks have no fractions.
fn in_zone(zone: Tz, ms: UnixMillis) -> Option<DateTime<Tz>> {
    let time = Utc.timestamp_opt(ms.div_euclid(1_000), 0).single()?;
    Some(time.with_timezone(&zone))
}

fn after(cron: &Cron, zone: Tz, ms: UnixMillis) -> Option<UnixMillis> {
    let time = in_zone(zone, ms)?;
    cron.find_next_occurrence(&time, false).ok().map(|next| next.timestamp_millis()).filter(|next| *next > ms)
}

fn at_or_before(cron: &Cron, zone: Tz, ms: UnixMillis) -> Option<UnixMillis> {
    let time = in_zone(zone, ms)?;
    cron.find_previous_occurrence(&time, true).ok().map(|last| last.timestamp_millis())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn cron(expression: &str, timezone: &str) -> Ticks {
        Ticks::of(&Schedule::Cron { expression: expression.into(), timezone: timezone.into() }).unwrap()
    }

    fn ms(time: &str) -> i64 {
        DateTime::parse_from_rfc3339(time).unwrap().timestamp_millis()
    }

    fn text(ms: i64) -> String {
        DateTime::from_timestamp_millis(ms).unwrap().to_rfc3339_opts(chrono::SecondsFormat::Secs, true)
    }

    fn following(ticks: &Ticks, from: &str, count: usize) -> Vec<String> {
        let mut at = ms(from);
        (0..count)
            .map(|_| {
                at = ticks.first(at).unwrap();
                text(at)
            })
            .collect()
    }

    #[test]
    fn invalid_schedule_error_states_the_reason() {
        let of = |expression: &str, timezone: &str| {
            let schedule = Schedule::Cron { expression: expression.into(), timezone: timezone.into() };
            Ticks::of(&schedule).and_then(|ticks| ticks.first(0)).unwrap_err().to_string()
        };
        assert!(of("0 9 * * *", "UTC").contains("has 5 fields, but needs 6"), "{}", of("0 9 * * *", "UTC"));
        assert!(of("0 0 9 * * *", "Mars/Olympus").contains("'Mars/Olympus' is not a time zone"));
        let hour = of("0 0 25 * * *", "UTC");
        assert!(hour.contains("the hour of the cron expression '0 0 25 * * *' cannot be '25'"), "{hour}");
        assert!(hour.contains("allowed: 0 to 23;"), "{hour}");
        assert!(
            of("0 H * * * *", "UTC")
                .contains("the minute of the cron expression '0 H * * * *' cannot be 'H'")
        );
        assert!(of("0 0 9 0 * *", "UTC").contains("the day of the month"), "{}", of("0 0 9 0 * *", "UTC"));
        assert!(of("0 0 0 30 2 *", "UTC").contains("never matches"));
        assert!(of("0 0 9 * * * 2030 1", "UTC").contains("has 8 fields"));
        assert!(of("0 0 9 * * * soon", "UTC").contains("the year of the cron expression"));
        assert!(of("0 0 9 * * * 1969", "UTC").contains("never matches"));
    }

    #[test]
    fn year_field_ends_the_schedule() {
        let ticks = cron("0 0 9 31 12 * 2026-2027", "UTC");
        assert_eq!(
            following(&ticks, "2026-01-01T00:00:00Z", 2),
            ["2026-12-31T09:00:00Z", "2027-12-31T09:00:00Z"]
        );
        let last = ms("2027-12-31T09:00:00Z");
        assert_eq!(ticks.due(last, last + 5), Due { last_ms: last, count: 1, next_ms: None });
    }

    #[test]
    fn a_time_zone_is_known_in_any_case() {
        let first = |zone| following(&cron("0 30 8 * * *", zone), "2026-03-06T09:00:00Z", 1);
        assert_eq!(first("utc"), first("UTC"));
        assert_eq!(first("america/los_angeles"), first("America/Los_Angeles"));
    }

    #[test]
    fn a_zone_that_stopped_changing_its_clocks_keeps_its_offset() {
        let daily = cron("0 0 9 * * *", "America/Vancouver");
        assert_eq!(
            following(&daily, "2026-10-31T00:00:00Z", 2),
            ["2026-10-31T16:00:00Z", "2026-11-01T16:00:00Z"]
        );
    }

    #[test]
    fn days_of_the_week_count_from_sunday_and_have_names() {
        // 2026-03-01 is a Sunday.
        assert_eq!(
            following(&cron("0 0 12 * * 1", "UTC"), "2026-03-01T00:00:00Z", 1),
            ["2026-03-02T12:00:00Z"]
        );
        assert_eq!(
            following(&cron("0 0 12 * * SUN", "UTC"), "2026-03-01T00:00:00Z", 1),
            ["2026-03-01T12:00:00Z"]
        );
        assert_eq!(
            following(&cron("0 30 8 * * 1-5", "UTC"), "2026-03-06T09:00:00Z", 1),
            ["2026-03-09T08:30:00Z"]
        );
    }

    #[test]
    fn tick_in_a_dst_gap_fires_at_its_end() {
        // Los Angeles goes from 2:00 to 3:00 on 2026-03-08, when it is 10:00 UTC.
        let daily = cron("0 30 2 * * *", "America/Los_Angeles");
        assert_eq!(
            following(&daily, "2026-03-07T00:00:00Z", 3),
            ["2026-03-07T10:30:00Z", "2026-03-08T10:00:00Z", "2026-03-09T09:30:00Z"]
        );
    }

    #[test]
    fn fixed_time_in_a_dst_overlap_fires_once() {
        // Los Angeles goes from 2:00 back to 1:00 on 2026-11-01, when it is 9:00 UTC.
        let daily = cron("0 30 1 * * *", "America/Los_Angeles");
        assert_eq!(
            following(&daily, "2026-10-31T00:00:00Z", 3),
            ["2026-10-31T08:30:00Z", "2026-11-01T08:30:00Z", "2026-11-02T09:30:00Z"]
        );
    }

    #[test]
    fn quarter_hour_schedule_continues_across_dst_changes() {
        for day in ["2026-03-08", "2026-11-01"] {
            let ticks = cron("0 */15 * * * *", "America/Los_Angeles");
            let start = ms(&format!("{day}T07:00:00Z"));
            let due = ticks.due(start, start + 6 * 3_600_000);
            assert_eq!((due.count, due.last_ms), (25, start + 6 * 3_600_000), "{day}");
        }
    }

    #[test]
    fn an_interval_keeps_its_grid() {
        let ticks = Ticks::of(&Schedule::Interval { ms: 1_000 }).unwrap();
        assert_eq!(ticks.first(500).unwrap(), 1_500);
        assert_eq!(ticks.due(1_500, 1_600), Due { last_ms: 1_500, count: 1, next_ms: Some(2_500) });
        assert_eq!(ticks.due(1_500, 4_600), Due { last_ms: 4_500, count: 4, next_ms: Some(5_500) });
    }

    #[test]
    fn after_a_long_time_the_last_tick_is_still_the_last() {
        let ticks = cron("* * * * * *", "UTC");
        let start = ms("2026-01-01T00:00:00Z");
        let due = ticks.due(start, start + 86_400_500);
        assert_eq!(due.last_ms, start + 86_400_000);
        assert_eq!((due.count, due.next_ms), (MAX_COUNTED, Some(start + 86_401_000)));
    }
}
