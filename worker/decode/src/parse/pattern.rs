//! Matches values against DATE_FORMAT and TIMESTAMP_FORMAT, and finds a pattern for a value that needs one.

use std::sync::LazyLock;

use stevedore_types::datetime_pattern::{DateTimePattern, Element};

use super::datetime::{
    DateParts, days_from_date, digits, exceeds_micros, fraction, full_year, half_of_day, leading_zone,
    micros_of,
};
use super::month_names::{MONTHS, WEEKDAYS, name};

/// The fields of a value that has the shape of a pattern. They may be out of range.
#[derive(Debug, Default)]
pub(super) struct Fields<'a> {
    year: u32,
    month: u32,
    day: u32,
    day_of_year: Option<u32>,
    hour: Option<u32>,
    meridiem: &'a [u8],
    minute: u32,
    second: u32,
    micros: u32,
    has_nanoseconds: bool,
    offset: Option<i32>,
}

impl<'a> Fields<'a> {
    pub(super) fn read(pattern: &DateTimePattern, mut text: &'a [u8]) -> Option<Self> {
        let mut fields = Self { month: 1, day: 1, ..Self::default() };
        let elements = pattern.elements();
        for (index, element) in elements.iter().enumerate() {
            // Without a separator, only their width tells numbers apart.
            let is_packed =
                [index.wrapping_sub(1), index + 1].iter().any(|at| elements.get(*at).is_some_and(is_number));
            text = fields.read_element(*element, text, if is_packed { 2 } else { 1 })?;
        }
        text.is_empty().then_some(fields)
    }

    /// Returns the text after the element.
    fn read_element(&mut self, element: Element, text: &'a [u8], min_digits: usize) -> Option<&'a [u8]> {
        let (value, rest) = scan(element, text, min_digits)?;
        match element {
            Element::Year | Element::ShortYear => self.year = value,
            Element::Month | Element::MonthName => self.month = value,
            Element::Day => self.day = value,
            Element::DayOfYear => self.day_of_year = Some(value),
            Element::Hour | Element::Hour12 => self.hour = Some(value),
            Element::Minute => self.minute = value,
            Element::Second => self.second = value,
            Element::Fraction => (self.micros, self.has_nanoseconds) = (value, exceeds_micros(text)),
            Element::OptionalFraction => {
                self.micros = value;
                self.has_nanoseconds = text.strip_prefix(b".").is_some_and(exceeds_micros);
            }
            Element::Meridiem => self.meridiem = text.get(..2)?,
            Element::Zone => self.offset = Some(value.cast_signed()),
            Element::Weekday | Element::Space | Element::Literal(_) => {}
        }
        Some(rest)
    }

    /// Returns `None` if there is no such date or time.
    pub(super) fn validate(self) -> Option<DateParts> {
        let mut days = days_from_date(self.year, self.month, self.day)?;
        if let Some(day) = self.day_of_year {
            days += day.checked_sub(1)? as i32;
            if days > days_from_date(self.year, 12, 31)? {
                return None;
            }
        }
        let time = match self.hour {
            Some(hour) => {
                Some(micros_of(half_of_day(hour, self.meridiem)?.0, self.minute, self.second, self.micros)?)
            }
            None => None,
        };
        Some(DateParts { days, time, offset: self.offset, has_nanoseconds: self.has_nanoseconds })
    }
}

/// Reads one element, for file formats and for functions. Returns its value and the text after it.
///
/// A fraction is in microseconds, a zone is the bits of its offset in seconds, Monday is 1, and PM is 12.
#[inline(always)]
pub fn scan(element: Element, text: &[u8], min_digits: usize) -> Option<(u32, &[u8])> {
    match element {
        Element::Year => digits(text, 4, 4),
        Element::ShortYear => digits(text, 2, 2).map(|(year, rest)| (full_year(year), rest)),
        Element::Month
        | Element::Day
        | Element::Hour
        | Element::Hour12
        | Element::Minute
        | Element::Second => digits(text, min_digits, 2),
        Element::MonthName => name(text, &MONTHS),
        Element::Weekday => name(text, &WEEKDAYS),
        Element::DayOfYear => digits(text, 3, 3),
        Element::Fraction => fraction(text),
        Element::OptionalFraction => text.strip_prefix(b".").map_or(Some((0, text)), fraction),
        Element::Meridiem => {
            let (word, rest) = text.split_at_checked(2)?;
            half_of_day(12, word).filter(|(_, unread)| unread.is_empty()).map(|(hour, _)| (hour, rest))
        }
        Element::Zone => leading_zone(text).map(|(offset, rest)| (offset.cast_unsigned(), rest)),
        Element::Space => Some((0, text.strip_prefix(b" ")?.trim_ascii_start())),
        Element::Literal(byte) => Some((0, text.strip_prefix(&[byte])?)),
    }
}

pub fn is_number(element: &Element) -> bool {
    use Element::{Day, DayOfYear, Fraction, Hour, Hour12, Minute, Month, Second, ShortYear, Year};
    matches!(element, Year | ShortYear | Month | Day | DayOfYear | Hour | Hour12 | Minute | Second | Fraction)
}

/// Dates that detection may assume.
const CLEAR_DATES: &[&str] = &[
    "DD-MON-YY",
    "DD MON YY",
    "DD/MON/YY",
    "DDMONYY",
    "DD-MON-YYYY",
    "MON DD YYYY",
    "YYYY-MON-DD",
    "YYYY-MM-DD",
    "YYYY.MM.DD",
    "YYYY:MM:DD",
    "YYYYMMDD",
    "YYYY年MM月DD日",
];
/// Dates that only errors suggest, because they have another reading or no day.
const UNCLEAR_DATES: &[&str] = &[
    "DDMMYYYY",
    "MMDDYYYY",
    "DD/MM/YYYY",
    "MM/DD/YYYY",
    "DD.MM.YYYY",
    "YYYY-MM",
    "MM/YYYY",
    "MON YYYY",
    "MON-YYYY",
];
const TIMES: &[&str] = &[
    "",
    " HH24:MI",
    " HH24:MI:SS.FF",
    " HH12:MI AM",
    " HH12:MI:SS.FF AM",
    " HH12.MI.SS.FF AM",
    " HH12.MI.SS.FF AM TZH:TZM",
    " HH24.MI.SS.FF",
    "-HH24.MI.SS.FF",
    ":HH24:MI:SS.FF",
    "-HH24:MI:SS.FF",
    " HH12:MI:SS:FFAM",
    " HH24:MI:SS:FF",
    " HH24MISS",
    "THH24MISS.FF",
    "THH24MISS.FFTZH:TZM",
];

/// A pattern that some well-known program writes.
#[derive(Debug)]
pub(crate) struct KnownPattern {
    pub(crate) text: String,
    /// Whether a value that matches it has no other likely meaning.
    pub(crate) is_clear: bool,
    pub(crate) pattern: DateTimePattern,
}

impl KnownPattern {
    /// The known patterns that read a value.
    pub(crate) fn matching(text: &[u8]) -> impl Iterator<Item = &'static Self> {
        static ALL: LazyLock<Vec<KnownPattern>> = LazyLock::new(|| {
            let dates = CLEAR_DATES.iter().chain(UNCLEAR_DATES);
            dates
                .flat_map(|date| TIMES.iter().filter_map(move |time| KnownPattern::new(date, time)))
                .collect()
        });
        let could_be_date = text.len() >= 6 && text.iter().filter(|byte| byte.is_ascii_digit()).count() >= 3;
        let known: &'static [Self] = if could_be_date { &ALL } else { &[] };
        known.iter().filter(move |known| known.read(text).is_some())
    }

    fn new(date: &str, time: &str) -> Option<Self> {
        let text = format!("{date}{time}");
        let pattern = DateTimePattern::parse("", &text).ok()?;
        Some(Self { text, is_clear: CLEAR_DATES.contains(&date), pattern })
    }

    pub(crate) fn read(&self, text: &[u8]) -> Option<DateParts> {
        Fields::read(&self.pattern, text)?.validate()
    }

    pub(crate) fn year(&self, text: &[u8]) -> Option<i32> {
        Fields::read(&self.pattern, text)?.year.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(pattern: &str, text: &str) -> Option<DateParts> {
        Fields::read(&DateTimePattern::parse("", pattern).unwrap(), text.as_bytes())?.validate()
    }

    #[test]
    fn values_equal_their_iso_form() {
        for (pattern, text, iso) in [
            ("DD-MON-YY HH12.MI.SS.FF AM", "01-MAY-70 12.00.01.500000000 AM", "1970-05-01 00:00:01.5"),
            ("YYYY-MM-DD-HH24.MI.SS.FF6", "2024-05-01-10.00.01", "2024-05-01 10:00:01"),
            ("YYYYMMDDHH24MISSFF", "202405011000011234567", "2024-05-01 10:00:01.1234567"),
            ("%Y%m%dT%H%M%SZ", "20240501T100001Z", "2024-05-01 10:00:01Z"),
            ("[%d/%b/%Y:%T %z]", "[01/May/2024:10:00:01 -0330]", "2024-05-01 10:00:01-03:30"),
            ("%a %b %e %Y %p %I", "Wed May  1 2024 pm 3", "2024-05-01 15:00"),
            ("YYYY年MM月DD日", "2024年5月1日", "2024-05-01"),
            ("YYYYDDD", "2024366", "2024-12-31"),
            ("MM/YYYY", "5/2024", "2024-05-01"),
        ] {
            assert_eq!(read(pattern, text), Some(DateParts::parse(iso.as_bytes()).unwrap()), "{text}");
        }
    }

    #[test]
    fn partial_and_impossible_values_do_not_match() {
        for (pattern, text) in [
            ("YYYYMMDD", "2024111"),
            ("DD/MM/YYYY", "01/05/24"),
            ("DD/MM/YY", "01/05/2024"),
            ("YYYYDDD", "2023366"),
            ("YYYYDDD", "2023000"),
            ("%F %I %p", "2024-05-01 13 PM"),
            ("%F %I %p", "2024-05-01 11 XM"),
            ("%F %H %Z", "2024-05-01 13 CST"),
        ] {
            assert_eq!(read(pattern, text), None, "{text}");
        }
    }
}
