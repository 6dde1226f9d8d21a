//! Translates a pattern for chrono's formatter.

use chrono::format::{Fixed, Item};
use stevedore_types::datetime_pattern::{Element, Token};

use super::{Checked, items_of, tokens};

pub(in crate::functions::dates) fn items_to_write(pattern: &str) -> Checked<Vec<Item<'static>>> {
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
