//! Reads ordinary values by patterns that state each field at most once, so that no fields need to be reconciled.

use stevedore_decode::cast::temporal::MICROS_PER_DAY;
use stevedore_decode::parse::datetime::days_from_date;
use stevedore_decode::parse::pattern::scan;
use stevedore_types::datetime_pattern::Element;

/// The elements, each with its minimum number of digits.
pub(super) struct DirectReader(Vec<(Element, usize)>);

impl DirectReader {
    /// Returns `None` for a pattern that needs the general reader.
    pub(super) fn new(elements: Vec<(Element, usize)>) -> Option<Self> {
        let mut fields = Vec::new();
        for (index, (element, _)) in elements.iter().enumerate() {
            let field = match element {
                Element::Space | Element::Literal(b'!'..=b'~') => continue,
                Element::Weekday | Element::DayOfYear | Element::Literal(_) => return None,
                Element::Zone if index + 1 < elements.len() => return None,
                Element::ShortYear => Element::Year,
                Element::MonthName => Element::Month,
                Element::Hour12 => Element::Hour,
                Element::OptionalFraction => Element::Fraction,
                other => *other,
            };
            if fields.contains(&field) || field == Element::Fraction && !fields.contains(&Element::Second) {
                return None;
            }
            fields.push(field);
        }
        Some(Self(elements))
    }

    /// Returns the local time in microseconds and its offset in seconds, or `None` to leave the value to the general reader.
    pub(super) fn read(&self, text: &str) -> Option<(i64, Option<i32>)> {
        let (mut year, mut month, mut day) = (1970, 1, 1);
        let (mut hour, mut minute, mut second, mut micros) = (0, 0, 0, 0);
        let (mut text, mut meridiem, mut offset) = (text.as_bytes(), None, None);
        for &(element, min_digits) in &self.0 {
            let value;
            (value, text) = scan(element, text, min_digits)?;
            match element {
                Element::Year | Element::ShortYear => year = value,
                Element::Month | Element::MonthName => month = value,
                Element::Day => day = value,
                Element::Hour | Element::Hour12 => hour = value,
                Element::Minute => minute = value,
                Element::Second => second = value,
                Element::Fraction | Element::OptionalFraction => micros = value,
                Element::Meridiem => meridiem = Some(value),
                Element::Zone => offset = Some(value.cast_signed()),
                Element::Space | Element::Literal(_) | Element::Weekday | Element::DayOfYear => {}
            }
        }
        if let Some(meridiem) = meridiem {
            hour = (1..=12).contains(&hour).then_some(hour % 12 + meridiem)?;
        }
        if !text.is_empty() || hour > 23 || minute > 59 || second > 59 {
            return None;
        }
        let time = i64::from(hour * 3600 + minute * 60 + second) * 1_000_000 + i64::from(micros);
        Some((i64::from(days_from_date(year, month, day)?) * MICROS_PER_DAY + time, offset))
    }
}
