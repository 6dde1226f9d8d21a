//! The syntax of date patterns in file formats and functions: Snowflake's elements (`DD-MON-YYYY`), or strftime's (`%d-%b-%Y`)
//! if the pattern contains `%`. The decoders match values against the parsed pattern.

use Element::{
    Day, DayOfYear, Fraction, Hour, Hour12, Literal, Meridiem, Minute, Month, MonthName, OptionalFraction,
    Second, ShortYear, Space, Weekday, Year, Zone,
};

use crate::{Error, Result};

const MAX_ELEMENTS: usize = 40;

/// One part of a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Element {
    Year,
    /// Two digits, for 1970 to 2069.
    ShortYear,
    Month,
    /// In English, full or abbreviated.
    MonthName,
    Day,
    DayOfYear,
    /// In English, full or abbreviated. It does not affect the value.
    Weekday,
    /// On the 24-hour clock, unless the pattern has [`Meridiem`].
    Hour,
    /// An hour that requires [`Meridiem`].
    Hour12,
    /// AM or PM.
    Meridiem,
    Minute,
    Second,
    /// The digits of a fraction of a second.
    Fraction,
    /// A point followed by such digits, or nothing.
    OptionalFraction,
    /// An offset, `Z`, `UTC` or `GMT`.
    Zone,
    /// One or more spaces.
    Space,
    Literal(u8),
}

/// Space-separated spellings, and what they stand for. The longest spelling that matches applies.
type Spellings = &'static [(&'static str, &'static [Element])];

const SNOWFLAKE: Spellings = &[
    ("YYYY UUUU", &[Year]),
    ("YY", &[ShortYear]),
    ("MM", &[Month]),
    ("MON MMM MMMM MONTH", &[MonthName]),
    ("DD", &[Day]),
    ("DDD", &[DayOfYear]),
    ("DY DAY", &[Weekday]),
    ("HH HH24", &[Hour]),
    ("HH12", &[Hour12]),
    ("AM PM", &[Meridiem]),
    ("MI", &[Minute]),
    ("SS", &[Second]),
    ("FF FF0 FF1 FF2 FF3 FF4 FF5 FF6 FF7 FF8 FF9", &[Fraction]),
    (r#"TZH:TZM TZHTZM TZH TZD Z UTC GMT "Z" "UTC" "GMT""#, &[Zone]),
    ("T", &[Literal(b'T')]),
];

const STRFTIME: Spellings = &[
    ("%Y", &[Year]),
    ("%y", &[ShortYear]),
    ("%m %-m", &[Month]),
    ("%b %B %h", &[MonthName]),
    ("%d %-d %e", &[Day]),
    ("%j", &[DayOfYear]),
    ("%a %A", &[Weekday]),
    ("%H %-H %k", &[Hour]),
    ("%I %-I %l", &[Hour12]),
    ("%p %P", &[Meridiem]),
    ("%M %-M", &[Minute]),
    ("%S %-S", &[Second]),
    ("%f %3f %6f %9f", &[Fraction]),
    ("%.f %.3f %.6f %.9f", &[OptionalFraction]),
    ("%z %:z %Z Z UTC GMT", &[Zone]),
    ("%F", &[Year, Literal(b'-'), Month, Literal(b'-'), Day]),
    ("%D", &[Month, Literal(b'/'), Day, Literal(b'/'), ShortYear]),
    ("%T", &[Hour, Literal(b':'), Minute, Literal(b':'), Second]),
    ("%R", &[Hour, Literal(b':'), Minute]),
    ("%%", &[Literal(b'%')]),
];

pub const HINT: &str = "use YYYY, YY, MM, MON, DD, DDD, DY, HH24, HH12, AM, MI (minutes), SS, FF and TZH:TZM, with other letters \
     in double quotes, or %Y, %y, %m, %b, %d, %j, %a, %H, %I, %p, %M, %S, %f and %z";

/// A pattern that determines a date, and optionally a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DateTimePattern {
    elements: [Element; MAX_ELEMENTS],
    length: u8,
}

impl DateTimePattern {
    /// Parses the value of an option.
    ///
    /// # Errors
    /// Invalid input that names the option and lists the elements.
    pub fn parse(option: &str, text: &str) -> Result<Self> {
        let invalid = |why: String| {
            Error::invalid(format!("option {option} is '{text}', which {why}"))
                .hint(format!("{HINT}; for numbers since 1970, use EPOCH_UNIT"))
        };
        let found = elements_of(text.trim()).map_err(invalid)?;
        check(&found).map_err(invalid)?;
        let mut elements = [Space; MAX_ELEMENTS];
        elements[..found.len()].copy_from_slice(&found);
        Ok(Self { elements, length: found.len() as u8 })
    }

    pub fn elements(&self) -> &[Element] {
        &self.elements[..usize::from(self.length)]
    }
}

/// A piece of a pattern, as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Token<'a> {
    /// A spelling, in upper case unless it is strftime's, and what it stands for.
    Known(&'static str, &'static [Element]),
    /// A strftime directive that file formats do not have.
    Directive(&'a str),
    Text(&'a str),
}

/// Splits a pattern into tokens. The error completes "the pattern …".
pub fn tokenize(mut rest: &str) -> std::result::Result<Vec<Token<'_>>, String> {
    let is_strftime = rest.contains('%');
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let (token, length) = match (longest_spelling(rest, is_strftime), first) {
            (Some((name, meaning)), _) => (Token::Known(name, meaning), name.len()),
            (None, '%') => {
                let end = rest.find(|c: char| c.is_ascii_alphabetic() || c == '+');
                let directive = &rest[..=end.ok_or_else(|| unknown_element(rest))?];
                (Token::Directive(directive), directive.len())
            }
            (None, '"') if !is_strftime => {
                let (text, _) = rest[1..].split_once('"').ok_or("has an unclosed quote")?;
                (Token::Text(text), text.len() + 2)
            }
            (None, 'a'..='z' | 'A'..='Z') if !is_strftime => return Err(unknown_element(rest)),
            (None, _) => (Token::Text(&rest[..first.len_utf8()]), first.len_utf8()),
        };
        tokens.push(token);
        rest = &rest[length..];
    }
    Ok(tokens)
}

pub fn unknown_element(at: &str) -> String {
    format!("has an unknown element at '{at}'")
}

fn elements_of(text: &str) -> std::result::Result<Vec<Element>, String> {
    let mut elements = Vec::new();
    for token in tokenize(text)? {
        match token {
            Token::Known(_, meaning) => meaning.iter().for_each(|element| push(&mut elements, *element)),
            Token::Directive(directive) => return Err(unknown_element(directive)),
            Token::Text(text) => text
                .bytes()
                .for_each(|byte| push(&mut elements, if byte == b' ' { Space } else { Literal(byte) })),
        }
        if elements.len() > MAX_ELEMENTS {
            return Err(format!("has more than {MAX_ELEMENTS} elements and other bytes"));
        }
    }
    Ok(elements)
}

fn longest_spelling(text: &str, is_strftime: bool) -> Option<(&'static str, &'static [Element])> {
    let matches = |name: &str| {
        text.get(..name.len())
            .is_some_and(|start| start == name || !is_strftime && start.eq_ignore_ascii_case(name))
    };
    let spellings = if is_strftime { STRFTIME } else { SNOWFLAKE };
    spellings
        .iter()
        .flat_map(|(names, meaning)| names.split(' ').map(move |name| (name, *meaning)))
        .filter(|(name, _)| matches(name))
        .max_by_key(|(name, _)| name.len())
}

fn push(elements: &mut Vec<Element>, element: Element) {
    match (elements.as_mut_slice(), element) {
        // `GMT+0200` and `+0000 UTC` are each one zone.
        ([.., Space], Space) | ([.., Zone], Zone) => {}
        ([.., Zone, Space], Zone) => elements.truncate(elements.len() - 1),
        ([.., point @ Literal(b'.')], Fraction) => *point = OptionalFraction,
        _ => elements.push(element),
    }
}

/// Checks that the elements determine exactly one date and time.
fn check(elements: &[Element]) -> std::result::Result<(), String> {
    let count = |kinds: &[Element]| elements.iter().filter(|element| kinds.contains(element)).count();
    let has = |kinds: &[Element]| count(kinds) > 0;
    let fields: [(&str, &[Element], bool); 9] = [
        ("year", &[Year, ShortYear], true),
        ("month", &[Month, MonthName, DayOfYear], true),
        ("day", &[Day, DayOfYear], has(&[Hour, Hour12])),
        ("hour", &[Hour, Hour12], has(&[Minute, Meridiem])),
        ("minute", &[Minute], has(&[Second])),
        ("second", &[Second], has(&[Fraction, OptionalFraction])),
        ("fraction", &[Fraction, OptionalFraction], false),
        ("AM or PM", &[Meridiem], has(&[Hour12])),
        ("time zone", &[Zone], false),
    ];
    for (name, kinds, is_required) in fields {
        match count(kinds) {
            0 if is_required => return Err(format!("has no {name}")),
            0 | 1 => {}
            _ => return Err(format!("has more than one {name}")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn both_syntaxes_give_the_same_pattern() {
        let parse = |text| DateTimePattern::parse("DATE_FORMAT", text).unwrap();
        assert_eq!(parse(r#"yyyy-mm-dd"T"hh24:mi:ss.ff3TZH:TZM"#), parse("%FT%T%.f%z"));
        assert_eq!(parse("DY, DD MMMM YY HH12:MI PM"), parse("%a, %e %B %y %I:%M %p"));
    }

    #[test]
    fn patterns_that_would_misread_values_are_errors() {
        for (text, why) in [
            ("yyyy-MM-dd HH:mm:ss", "more than one month"),
            ("DD/MM", "no year"),
            ("%Y-%M-%d", "no month"),
            ("%F %I:%M", "no AM or PM"),
            ("%s", "unknown element at '%s'"),
            ("YYYY-MM Q", "unknown element at 'Q'"),
            ("YYYY-MM \"at", "unclosed quote"),
            ("%F%F%F%F%F%F%F%F%F", "more than 40"),
        ] {
            let error = DateTimePattern::parse("DATE_FORMAT", text).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
