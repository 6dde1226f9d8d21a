//! How each kind of value of a format option is parsed and printed.

use super::{CellRange, ChangeFormat, ChangeVersion, DecimalSeparator, OptionValue};
use crate::datetime_pattern::DateTimePattern;
use crate::error::{Error, Result};
use crate::options::ValueType;

/// The widest field of a fixed-width record.
const MAX_FIELD_WIDTH: u32 = 1 << 20;
const MAX_FIELD_COUNT: u64 = 100_000;

pub(super) struct Syntax<T> {
    pub(super) value_type: ValueType,
    /// Takes the option's name, for errors.
    pub(super) parse: fn(&str, &OptionValue) -> Result<T>,
    pub(super) to_sql: fn(&T) -> String,
}

/// The syntax of one of the enums in `keywords.rs`.
macro_rules! keyword {
    ($name:ident) => {
        Syntax::<$name> {
            value_type: ValueType::Keyword($name::NAMES),
            parse: |option, value| $name::parse(option, value.as_text(option)?),
            to_sql: $name::to_string,
        }
    };
}
pub(super) use keyword;

pub(super) const BOOL: Syntax<bool> = Syntax {
    value_type: ValueType::Bool,
    parse: |option, value| value.as_bool(option),
    to_sql: bool::to_string,
};

pub(super) const NUMBER: Syntax<u64> = Syntax {
    value_type: ValueType::ANY_NUMBER,
    parse: |option, value| value.as_u64(option),
    to_sql: u64::to_string,
};

pub(super) const TEXT: Syntax<String> = Syntax {
    value_type: ValueType::Text,
    parse: |option, value| Ok(value.as_text(option)?.to_owned()),
    to_sql: |text| quoted(text),
};

pub(super) const TEXTS: Syntax<Vec<String>> = Syntax {
    value_type: ValueType::List,
    parse: parse_texts,
    to_sql: |texts| in_parentheses(texts.iter().map(|text| quoted(text))),
};

pub(super) const QUOTE: Syntax<char> =
    Syntax { value_type: ValueType::Text, parse: parse_quote, to_sql: |quote| quoted(&quote.to_string()) };

pub(super) const ESCAPE: Syntax<Option<char>> = Syntax {
    value_type: ValueType::Text,
    parse: parse_escape,
    to_sql: |escape| quoted(&escape.map(String::from).unwrap_or_default()),
};

pub(super) const ENCODING: Syntax<String> = Syntax { parse: parse_encoding, ..TEXT };

pub(super) const DECIMAL_SEPARATOR: Syntax<DecimalSeparator> = Syntax {
    value_type: ValueType::Text,
    to_sql: |separator| quoted(separator.as_str()),
    ..keyword!(DecimalSeparator)
};

/// AUTO is stored as an empty string.
pub(super) const DATETIME_FORMAT: Syntax<String> = Syntax {
    value_type: ValueType::Text,
    parse: parse_datetime_format,
    to_sql: |text| if text.is_empty() { "AUTO".to_owned() } else { quoted(text) },
};

pub(super) const CELL_RANGE: Syntax<Option<CellRange>> = Syntax {
    value_type: ValueType::Text,
    parse: |option, value| CellRange::parse(value.as_text(option)?).map(Some),
    to_sql: |range| quoted(&range.map(|range| range.to_string()).unwrap_or_default()),
};

pub(super) const WIDTHS: Syntax<Vec<u32>> = Syntax {
    value_type: ValueType::List,
    parse: parse_widths,
    to_sql: |widths| in_parentheses(widths.iter().map(u32::to_string)),
};

pub(super) const GAP: Syntax<u32> = Syntax {
    value_type: ValueType::Number { min: 0, max: MAX_FIELD_WIDTH as u64 },
    parse: |option, value| parse_width(option, value.as_text(option)?, 0),
    to_sql: u32::to_string,
};

pub(super) const FIELD_COUNT: Syntax<usize> = Syntax {
    value_type: ValueType::Number { min: 1, max: MAX_FIELD_COUNT },
    parse: parse_field_count,
    to_sql: usize::to_string,
};

pub(super) const CHANGE_FORMAT: Syntax<Option<ChangeFormat>> = Syntax {
    value_type: ValueType::Keyword(ChangeFormat::NAMES),
    parse: |option, value| ChangeFormat::parse(option, value.as_text(option)?).map(Some),
    to_sql: |format| format.map_or("NONE", ChangeFormat::as_str).to_owned(),
};

pub(super) const CHANGE_VERSION: Syntax<Option<ChangeVersion>> = Syntax {
    value_type: ValueType::Keyword(ChangeVersion::NAMES),
    parse: |option, value| ChangeVersion::parse(option, value.as_text(option)?).map(Some),
    to_sql: |version| version.unwrap_or(ChangeVersion::V2).to_string(),
};

fn parse_texts(option: &str, value: &OptionValue) -> Result<Vec<String>> {
    match value {
        OptionValue::List(list) => Ok(list.clone()),
        OptionValue::Text(text) => Ok(vec![text.clone()]),
        OptionValue::Word(word) => {
            Err(Error::invalid(format!("option {option} is {word}; expected a list of strings")))
        }
    }
}

fn parse_quote(option: &str, value: &OptionValue) -> Result<char> {
    parse_character(option, value.as_text(option)?, "NONE")
}

fn parse_escape(option: &str, value: &OptionValue) -> Result<Option<char>> {
    match value.as_text(option)? {
        "" => Ok(None),
        text => parse_character(option, text, "''").map(Some),
    }
}

/// `none` is the value that turns the option off.
fn parse_character(option: &str, text: &str, none: &str) -> Result<char> {
    match text.as_bytes() {
        [byte] if !matches!(byte, b'\r' | b'\n') => Ok(char::from(*byte)),
        _ => Err(Error::invalid(format!(
            "option {option} is {}; expected one ASCII character other than a line break, or {none}",
            quoted(text)
        ))),
    }
}

fn parse_encoding(option: &str, value: &OptionValue) -> Result<String> {
    let label = value.as_text(option)?;
    if encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()).is_none() {
        return Err(Error::invalid(format!(
            "option {option} is '{label}'; expected a WHATWG label such as UTF-8, GBK or windows-1252"
        )));
    }
    Ok(label.to_owned())
}

fn parse_datetime_format(option: &str, value: &OptionValue) -> Result<String> {
    let text = value.as_text(option)?;
    if text.is_empty() || text.eq_ignore_ascii_case("AUTO") {
        return Ok(String::new());
    }
    DateTimePattern::parse(option, text)?;
    Ok(text.to_owned())
}

fn parse_widths(option: &str, value: &OptionValue) -> Result<Vec<u32>> {
    let widths = match value {
        OptionValue::List(widths) => widths.iter().map(String::as_str).collect(),
        OptionValue::Text(text) | OptionValue::Word(text) => text.split(',').collect::<Vec<_>>(),
    };
    widths.into_iter().map(|text| parse_width(option, text, 1)).collect()
}

fn parse_width(option: &str, text: &str, min: u32) -> Result<u32> {
    match text.trim().parse() {
        Ok(width) if (min..=MAX_FIELD_WIDTH).contains(&width) => Ok(width),
        _ => Err(Error::invalid(format!(
            "option {option} has the width '{text}'; allowed: {min} to {MAX_FIELD_WIDTH}"
        ))),
    }
}

fn parse_field_count(option: &str, value: &OptionValue) -> Result<usize> {
    match value.as_u64(option)? {
        count @ 1..=MAX_FIELD_COUNT => Ok(count as usize),
        count => Err(Error::invalid(format!("option {option} is {count}; allowed: 1 to {MAX_FIELD_COUNT}"))),
    }
}

fn in_parentheses(items: impl Iterator<Item = String>) -> String {
    format!("({})", items.collect::<Vec<_>>().join(", "))
}

/// Quotes `text` as a SQL string literal.
pub fn quoted(text: &str) -> String {
    let mut literal = String::with_capacity(text.len() + 2);
    literal.push('\'');
    for c in text.chars() {
        match c {
            '\\' => literal.push_str("\\\\"),
            '\'' => literal.push_str("\\'"),
            '\n' => literal.push_str("\\n"),
            '\r' => literal.push_str("\\r"),
            '\t' => literal.push_str("\\t"),
            '\0' => literal.push_str("\\0"),
            c if c.is_ascii_control() => literal.push_str(&format!("\\x{:02X}", u32::from(c))),
            c => literal.push(c),
        }
    }
    literal.push('\'');
    literal
}
