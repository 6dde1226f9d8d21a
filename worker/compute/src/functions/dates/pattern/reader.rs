//! Reads strings by a pattern.
//!
//! A file format tries several readings of a value, so it must recognize their shapes exactly. A function has one reading, so
//! spaces are optional, and so are leading zeros with strftime. Redundant fields, such as a weekday, must agree with the date.

use chrono::format::{Fixed, Item, Numeric, Parsed, parse_and_remainder};
use chrono::{NaiveDateTime, NaiveTime, Weekday};
use stevedore_decode::cast::temporal::{MICROS_PER_DAY, local_to_utc, utc_to_local};
use stevedore_decode::parse::datetime::Zone;
use stevedore_decode::parse::pattern::{is_number, scan};
use stevedore_types::datetime_pattern::{Element, Token};
use stevedore_types::zones;

use super::direct::DirectReader;
use super::{Checked, items_of, tokens};

/// Directives that stand for a pattern of shared elements.
const ABBREVIATIONS: &[(&str, &str)] = &[
    ("%c", "%a %b %e %T %Y"),
    ("%v", "%e-%b-%Y"),
    ("%x", "%D"),
    ("%X", "%T"),
    ("%r", "%I:%M:%S %p"),
    ("%#z", "%z"),
    ("%::z", "%z"),
    ("%:::z", "%z"),
];

#[derive(PartialEq)]
enum Step {
    Shared(Element),
    /// Something that only functions have.
    Other(Item<'static>),
}

pub(in crate::functions::dates) struct PatternReader {
    steps: Vec<Step>,
    direct: Option<DirectReader>,
    is_strftime: bool,
    has_meridiem: bool,
    /// Whether the pattern spells a zone as a name, rather than as an offset.
    names_zone: bool,
    /// `%Z` writes nothing for a time without a zone.
    may_omit_zone: bool,
}

/// The fields of one string.
#[derive(Default)]
struct Fields<'a> {
    parsed: Parsed,
    offset: Option<i32>,
    zone_name: Option<&'a str>,
}

impl PatternReader {
    /// A pattern for a time of day.
    pub(crate) fn of_time(pattern: &str) -> Checked<Self> {
        let is_strftime = pattern.contains('%');
        let mut reader = Self {
            steps: Vec::new(),
            direct: None,
            is_strftime,
            has_meridiem: false,
            names_zone: false,
            may_omit_zone: pattern.contains("%Z"),
        };
        reader.append(pattern)?;
        reader.has_meridiem = reader.has(&[Element::Meridiem]);
        if reader.has(&[Element::Hour12]) && !reader.has_meridiem && !reader.has(&[Element::Hour]) {
            return Err("has no AM or PM".to_owned());
        }
        let elements = reader.steps.iter().enumerate().map(|(index, step)| match step {
            Step::Shared(element) => Some((*element, reader.min_digits(index))),
            Step::Other(_) => None,
        });
        reader.direct = elements.collect::<Option<_>>().and_then(DirectReader::new);
        Ok(reader)
    }

    pub(crate) fn of_date(pattern: &str) -> Checked<Self> {
        let reader = Self::of_time(pattern)?;
        let may_give_date = |step: &Step| matches!(step, Step::Other(Item::Numeric(..) | Item::Fixed(_)));
        if reader.steps.iter().any(may_give_date) {
            Ok(reader)
        } else if !reader.has(&[Element::Year, Element::ShortYear]) {
            Err("has no year".to_owned())
        } else if reader.has(&[Element::Day, Element::Minute, Element::Weekday])
            && !reader.has(&[Element::Month, Element::MonthName, Element::DayOfYear])
        {
            Err("has no month".to_owned())
        } else {
            Ok(reader)
        }
    }

    /// The date as it is written or, if the pattern has an offset, that of the instant in the session's zone.
    pub fn date(&self, text: &str, session: Zone) -> Option<i64> {
        if let Some((local, None)) = self.read_directly(text) {
            return Some(local.div_euclid(MICROS_PER_DAY));
        }
        let fields = self.read(text)?;
        let local = match fields.offset() {
            Some(_) if !self.names_zone => utc_to_local(fields.instant(session)?, session),
            _ => fields.local()?.date().and_time(NaiveTime::MIN).and_utc().timestamp_micros(),
        };
        Some(local.div_euclid(MICROS_PER_DAY))
    }

    pub fn instant(&self, text: &str, session: Zone) -> Option<i64> {
        match self.read_directly(text) {
            Some((local, offset)) => local_to_utc(local, offset.map_or(session, Zone::Fixed)),
            None => self.read(text)?.instant(session),
        }
    }

    /// The time of day in microseconds.
    pub fn time(&self, text: &str) -> Option<i64> {
        match self.read_directly(text) {
            Some((local, _)) => Some(local.rem_euclid(MICROS_PER_DAY)),
            None => (self.read(text)?.time()? - NaiveTime::MIN).num_microseconds(),
        }
    }

    fn read_directly(&self, text: &str) -> Option<(i64, Option<i32>)> {
        self.direct.as_ref()?.read(text)
    }

    /// Without a separator, only their width tells numbers apart.
    fn min_digits(&self, index: usize) -> usize {
        let is_number_at = |at| matches!(self.steps.get(at), Some(Step::Shared(other)) if is_number(other));
        let is_packed = !self.is_strftime && (is_number_at(index.wrapping_sub(1)) || is_number_at(index + 1));
        if is_packed { 2 } else { 1 }
    }

    fn has(&self, elements: &[Element]) -> bool {
        elements.iter().any(|element| self.steps.contains(&Step::Shared(*element)))
    }

    fn append(&mut self, pattern: &str) -> Checked<()> {
        let tokens = tokens(pattern)?;
        for (index, token) in tokens.iter().enumerate() {
            match *token {
                Token::Known(word @ ("Z" | "UTC" | "GMT"), _) if is_within_text(&tokens, index) => {
                    self.append_text(word)
                }
                // Only its width separates a fraction from a number after it.
                Token::Known(fraction @ ("%3f" | "%6f" | "%9f" | "%.3f" | "%.6f" | "%.9f"), _) if matches!(tokens.get(index + 1), Some(Token::Known(_, [next, ..])) if is_number(next)) => {
                    self.append_directive(fraction)?
                }
                Token::Known(spelling, elements) => {
                    if elements == [Element::Zone] {
                        let is_name = !spelling.ends_with('z') && !spelling.starts_with("TZH");
                        self.names_zone = is_name && (self.names_zone || !self.has(elements));
                    }
                    elements.iter().for_each(|element| self.append_element(*element));
                }
                Token::Text(text) => self.append_text(text),
                Token::Directive(directive) => self.append_directive(directive)?,
            }
        }
        Ok(())
    }

    fn append_element(&mut self, element: Element) {
        match (self.steps.last_mut(), element) {
            (Some(Step::Shared(point @ Element::Literal(b'.'))), Element::Fraction) => {
                *point = Element::OptionalFraction
            }
            _ => self.steps.push(Step::Shared(element)),
        }
    }

    fn append_text(&mut self, text: &str) {
        self.steps.extend(text.chars().map(|character| match character {
            _ if character.is_whitespace() => Step::Shared(Element::Space),
            _ if character.is_ascii() => Step::Shared(Element::Literal(character as u8)),
            _ => Step::Other(Item::OwnedLiteral(character.to_string().into())),
        }));
    }

    fn append_directive(&mut self, directive: &str) -> Checked<()> {
        let items = items_of(directive)?;
        if let Some((_, pattern)) = ABBREVIATIONS.iter().find(|(short, _)| *short == directive) {
            return self.append(pattern);
        }
        // Padding matters only for writing.
        if let Some(unpadded) = directive[1..].strip_prefix(['-', '_', '0']) {
            return self.append(&format!("%{unpadded}"));
        }
        self.steps.extend(items.into_iter().map(Step::Other));
        Ok(())
    }

    /// Returns `None` if the string does not match.
    fn read<'a>(&self, text: &'a str) -> Option<Fields<'a>> {
        let (mut fields, mut text) = (Fields::default(), text.trim());
        for (index, step) in self.steps.iter().enumerate() {
            text = match step {
                Step::Shared(Element::Space) => text.trim_start(),
                Step::Shared(Element::Zone) => {
                    fields.read_zone(text.trim_start(), index + 1 == self.steps.len(), self.may_omit_zone)?
                }
                Step::Shared(element) => self.read_element(index, *element, text, &mut fields.parsed)?,
                Step::Other(item) => read_item(item, text, &mut fields.parsed)?,
            };
        }
        fill_missing(&mut fields.parsed).ok()?;
        text.is_empty().then_some(fields)
    }

    fn read_element<'a>(
        &self,
        index: usize,
        element: Element,
        text: &'a str,
        parsed: &mut Parsed,
    ) -> Option<&'a str> {
        let text = if is_number(&element) { text.trim_start() } else { text };
        let Some((value, rest)) = scan(element, text.as_bytes(), self.min_digits(index)) else {
            return read_item(&short_form(element).filter(|_| self.is_strftime)?, text, parsed);
        };
        self.set(element, value.into(), parsed)?;
        text.get(text.len() - rest.len()..)
    }

    fn set(&self, element: Element, value: i64, parsed: &mut Parsed) -> Option<()> {
        let result = match element {
            Element::Year => parsed.set_year(value),
            Element::ShortYear => parsed.set_year_mod_100(value % 100),
            Element::Month | Element::MonthName => parsed.set_month(value),
            Element::Day => parsed.set_day(value),
            Element::DayOfYear => parsed.set_ordinal(value),
            Element::Weekday => parsed.set_weekday(Weekday::try_from(value as u8 - 1).ok()?),
            Element::Hour if !self.has_meridiem || !(1..=12).contains(&value) => parsed.set_hour(value),
            Element::Hour | Element::Hour12 => parsed.set_hour12(value),
            Element::Meridiem => parsed.set_ampm(value > 0),
            Element::Minute => parsed.set_minute(value),
            Element::Second => parsed.set_second(value),
            Element::OptionalFraction if value == 0 => Ok(()),
            Element::Fraction | Element::OptionalFraction => parsed.set_nanosecond(value * 1000),
            Element::Zone | Element::Space | Element::Literal(_) => Ok(()),
        };
        result.ok()
    }
}

/// Whether a token is part of literal text such as `Zeit` or `GMT+8`.
fn is_within_text(tokens: &[Token<'_>], index: usize) -> bool {
    let is = |at, test: fn(char) -> bool| matches!(tokens.get(at), Some(Token::Text(text)) if text.starts_with(test));
    is(index.wrapping_sub(1), char::is_alphabetic)
        || is(index + 1, |c| c.is_alphabetic() || c == '+' || c == '-')
}

/// Reads a number with fewer digits than usual, or an abbreviation that other letters follow.
fn short_form(element: Element) -> Option<Item<'static>> {
    let number = |field| Some(Item::Numeric(field, chrono::format::Pad::None));
    match element {
        Element::Year => number(Numeric::Year),
        Element::ShortYear => number(Numeric::YearMod100),
        Element::DayOfYear => number(Numeric::Ordinal),
        Element::MonthName => Some(Item::Fixed(Fixed::LongMonthName)),
        Element::Weekday => Some(Item::Fixed(Fixed::LongWeekdayName)),
        _ => None,
    }
}

fn read_item<'a>(item: &Item<'_>, text: &'a str, parsed: &mut Parsed) -> Option<&'a str> {
    parse_and_remainder(parsed, text, std::iter::once(item)).ok()
}

impl<'a> Fields<'a> {
    /// A pattern may spell one zone with two elements, as in `GMT%z` and `%z %Z`.
    fn read_zone(&mut self, text: &'a str, is_last: bool, is_optional: bool) -> Option<&'a str> {
        // At the end of a string, the shared element includes a name after the offset, which the pattern may match itself.
        let shared = scan(Element::Zone, text.as_bytes(), 1);
        if shared.is_none_or(|(_, rest)| rest.is_empty() != is_last)
            && let Some(rest) = read_item(&Item::Fixed(Fixed::TimezoneOffset), text, &mut self.parsed)
        {
            return Some(rest);
        }
        if let Some((offset, rest)) = shared.filter(|(_, rest)| rest.is_empty() || !is_last) {
            self.offset = self.offset.filter(|known| *known != 0).or(Some(offset.cast_signed()));
            return text.get(text.len() - rest.len()..);
        }
        if !text.starts_with(char::is_alphabetic) {
            return (is_optional || self.offset().is_some()).then_some(text);
        }
        let end = text.find(|c: char| !c.is_alphanumeric() && !"/_+-".contains(c));
        let (name, rest) = text.split_at(end.unwrap_or(text.len()));
        self.zone_name = Some(name);
        Some(rest)
    }

    fn offset(&self) -> Option<i32> {
        self.parsed.timestamp().map(|_| 0).or(self.parsed.offset()).or(self.offset)
    }

    fn local(&self) -> Option<NaiveDateTime> {
        self.parsed.to_naive_datetime_with_offset(0).ok()
    }

    fn time(&self) -> Option<NaiveTime> {
        self.parsed.to_naive_time().ok()
    }

    /// Returns `None` if there is no such time or zone.
    fn instant(&self, session: Zone) -> Option<i64> {
        let local = self.local()?;
        let zone = match (self.offset(), self.zone_name) {
            (Some(seconds), _) => Zone::Fixed(seconds),
            (None, Some(name)) => named_zone(name, local, session)?,
            (None, None) => session,
        };
        local_to_utc(local.and_utc().timestamp_micros(), zone)
    }
}

/// Gives the fields that the pattern lacks their first values.
fn fill_missing(parsed: &mut Parsed) -> chrono::ParseResult<()> {
    if parsed.timestamp().is_some() {
        return Ok(());
    }
    let has_week = parsed.isoweek().or(parsed.week_from_mon()).or(parsed.week_from_sun()).is_some();
    if !has_week && parsed.day().or(parsed.ordinal()).is_none() {
        parsed.set_day(1)?;
        if parsed.month().is_none() {
            parsed.set_month(parsed.quarter().map_or(1, |quarter| i64::from(quarter) * 3 - 2))?;
        }
    }
    if parsed.hour_mod_12().is_none() {
        parsed.set_hour(0)?;
    }
    if parsed.minute().is_none() {
        parsed.set_minute(0)?;
    }
    Ok(())
}

/// Abbreviations such as `CST` are ambiguous, so only those of the session's zone are accepted.
fn named_zone(name: &str, local: NaiveDateTime, session: Zone) -> Option<Zone> {
    if name.contains('/') || ["UTC", "GMT", "Zulu"].iter().any(|utc| name.eq_ignore_ascii_case(utc)) {
        return zones::named(name).map(Zone::Named);
    }
    let Zone::Named(session) = session else { return None };
    let offset = zones::offset_of_abbreviation(session, name, &local)?;
    Some(Zone::Fixed(offset.local_minus_utc()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    use super::*;

    /// Patterns, each with the strftime pattern that writes its values.
    const PATTERNS: &[(&str, &str)] = &[
        ("%Y-%m-%d", "%F"),
        ("%m/%d/%y %I:%M %p", "%-m/%-d/%y %-I:%M %p"),
        ("%Y%m%d%H%M%S", "%Y%m%d%H%M%S"),
        ("%d/%b/%Y:%T %z", "%d/%b/%Y:%T -0330"),
        ("%FT%T%.f%Z", "%FT%T%.3fZ"),
        ("%B %e, %Y %p", "%B %e, %Y %p"),
        ("%F %y %H.%f", "%F %y %H.%f"),
        ("YYYYMMDD HH24MI", "%Y%m%d %H%M"),
        ("MON YYYY", "%b %Y"),
        ("DD.MM.YY HH:MI:SS.FF AM TZH:TZM", "%d.%m.%y %T%.6f %p +05:45"),
    ];

    proptest! {
        #[test]
        fn the_direct_reader_agrees_with_the_general_one(
            (pattern, written) in select(PATTERNS),
            micros in -63_000_000_000_000_000..254_000_000_000_000_000_i64,
            edits in proptest::collection::vec((any::<Index>(), 0..2_usize, "[01236 9.:+Z\t\u{a0}-]{0,2}"), 40),
        ) {
            let reader = PatternReader::of_date(pattern).unwrap();
            let general = PatternReader { direct: None, ..PatternReader::of_date(pattern).unwrap() };
            let time = chrono::DateTime::from_timestamp_micros(micros).unwrap();
            let valid = time.format(written).to_string();
            let zone = Zone::parse("Europe/Berlin").unwrap();
            for (index, removed, inserted) in edits {
                let (mut text, start) = (valid.clone(), index.index(valid.len() + 1 - removed));
                text.replace_range(start..start + removed, &inserted);
                let read = |by: &PatternReader| (by.date(&text, zone), by.instant(&text, zone), by.time(&text));
                prop_assert_eq!(read(&reader), read(&general), "{}", text);
            }
        }
    }
}
