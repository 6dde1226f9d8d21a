//! Translates a pattern for chrono's formatter.

use std::fmt;

use chrono::format::{Fixed, Item, Numeric};
use chrono::{DateTime, FixedOffset, NaiveDateTime};
use stevedore_types::datetime_pattern::{Element, Token};

use super::{Checked, items_of, tokens};

pub(in crate::functions::dates) struct PatternWriter {
    items: Vec<Item<'static>>,
    /// Given an offset, chrono allocates its name for each value.
    needs_offset: bool,
}

impl PatternWriter {
    pub fn new(pattern: &str) -> Checked<Self> {
        let items = items_to_write(pattern)?;
        let needs_offset = items.iter().any(|item| matches!(item, Item::Numeric(Numeric::Timestamp, _)))
            || NaiveDateTime::default().format_with_items(items.iter()).write_to(&mut String::new()).is_err();
        Ok(Self { items, needs_offset })
    }

    pub fn write(&self, local: NaiveDateTime, offset: FixedOffset, out: &mut String) -> fmt::Result {
        if !self.needs_offset {
            return local.format_with_items(self.items.iter()).write_to(out);
        }
        let time = DateTime::<FixedOffset>::from_naive_utc_and_offset(local - offset, offset);
        time.format_with_items(self.items.iter()).write_to(out)
    }
}

fn items_to_write(pattern: &str) -> Checked<Vec<Item<'static>>> {
    let tokens = tokens(pattern)?;
    let has_meridiem = tokens.iter().any(|token| matches!(token, Token::Known(_, [Element::Meridiem])));
    let mut items = Vec::new();
    for token in tokens {
        match token {
            Token::Text(text) => items.push(Item::OwnedLiteral(text.into())),
            Token::Directive(directive) => items.extend(items_of(directive)?),
            Token::Known(spelling, _) if pattern.contains('%') => items.extend(items_of(spelling)?),
            Token::Known("Z" | "TZD", _) => items.push(Item::Fixed(Fixed::TimezoneOffsetColonZ)),
            Token::Known(name, _) => items.extend(items_of(directive_of(name, has_meridiem)?)?),
        }
    }
    Ok(items)
}

/// Named elements that read the same values can write them differently.
fn directive_of(name: &str, has_meridiem: bool) -> Checked<&str> {
    Ok(match name {
        "YYYY" | "UUUU" => "%Y",
        "YY" => "%y",
        "MM" => "%m",
        "MON" | "MMM" => "%b",
        "MMMM" | "MONTH" => "%B",
        "DD" => "%d",
        "DDD" => "%j",
        "DY" => "%a",
        "DAY" => "%A",
        "HH" if has_meridiem => "%I",
        "HH" | "HH24" => "%H",
        "HH12" => "%I",
        "AM" | "PM" => "%p",
        "MI" => "%M",
        "SS" => "%S",
        "FF0" => "",
        "FF3" => "%3f",
        "FF" | "FF6" => "%6f",
        "FF7" => "%6f0",
        "FF8" => "%6f00",
        "FF9" => "%9f",
        "FF1" | "FF2" | "FF4" | "FF5" => {
            return Err(format!("has {name}, which only reads; write FF3 or FF6"));
        }
        "TZH:TZM" => "%:z",
        "TZHTZM" => "%z",
        "TZH" => "%:::z",
        text => text.trim_matches('"'),
    })
}
