//! Options with their values, as remedies suggest them.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The format options that say how numbers are written.
pub const NUMBER_OPTIONS: [&str; 3] = ["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR", "CURRENCY_SYMBOL"];

/// An option with its value in SQL, or a flag of `stevedore load` with its unquoted value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// `SKIP_HEADER` or `--exclude`.
    pub name: Cow<'static, str>,
    /// Empty for a flag without one.
    pub value: Cow<'static, str>,
}

impl Setting {
    pub const DAY_FIRST: Self = Self::constant("DATE_ORDER", "DMY");
    pub const MONTH_FIRST: Self = Self::constant("DATE_ORDER", "MDY");
    pub const DECIMAL_COMMA: Self = Self::constant("DECIMAL_SEPARATOR", "','");
    pub const DECIMAL_POINT: Self = Self::constant("DECIMAL_SEPARATOR", "'.'");
    pub const THOUSANDS_COMMA: Self = Self::constant("THOUSANDS_SEPARATOR", "','");

    pub(super) const fn constant(name: &'static str, value: &'static str) -> Self {
        Self { name: Cow::Borrowed(name), value: Cow::Borrowed(value) }
    }

    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self { name: name.into().into(), value: value.into().into() }
    }

    pub fn is_flag(&self) -> bool {
        self.name.starts_with("--")
    }
}

/// Options that apply together. They are written and serialized as SQL: `A = 'x' B = TRUE`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Settings(pub Vec<Setting>);

impl Settings {
    pub fn parse(sql: &str) -> Option<Self> {
        Some(Self(options(sql)?.into_iter().map(|(name, value)| Setting::new(name, value)).collect()))
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = self.0.iter().map(|Setting { name, value }| format!("{name} = {value}"));
        f.write_str(&Vec::from_iter(options).join(" "))
    }
}

impl From<Settings> for String {
    fn from(settings: Settings) -> Self {
        settings.to_string()
    }
}

impl TryFrom<String> for Settings {
    type Error = Error;

    fn try_from(sql: String) -> Result<Self> {
        Self::parse(&sql).ok_or_else(|| Error::internal(format!("'{sql}' is not a list of options")))
    }
}

/// Splits a list of options into upper-case names and values as written. Returns `None` if it is malformed.
pub fn options(text: &str) -> Option<Vec<(String, &str)>> {
    let mut found = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let name_end =
            rest.find(|c: char| !(c.is_ascii_alphanumeric() || c == '_')).filter(|end| *end > 0)?;
        let name = rest[..name_end].to_ascii_uppercase();
        let value = rest[name_end..].trim_start().strip_prefix('=')?;
        let value = value.strip_prefix('>').unwrap_or(value).trim_start();
        let end = value_end(value)?;
        found.push((name, &value[..end]));
        rest = value[end..].trim_start();
        rest = rest.strip_prefix(',').unwrap_or(rest).trim_start();
    }
    Some(found)
}

/// Returns the end offset of a value, which is a string, a parenthesized list or a word.
fn value_end(value: &str) -> Option<usize> {
    match value.chars().next()? {
        '\'' => string_end(value),
        '(' => {
            let mut at = 1;
            loop {
                match value[at..].chars().next()? {
                    ')' => return Some(at + 1),
                    '\'' => at += string_end(&value[at..])?,
                    c => at += c.len_utf8(),
                }
            }
        }
        _ => {
            let end = value.find(|c: char| c.is_whitespace() || c == ',').unwrap_or(value.len());
            (end > 0).then_some(end)
        }
    }
}

fn string_end(value: &str) -> Option<usize> {
    let mut chars = value.char_indices().skip(1).peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => drop(chars.next()),
            '\'' if chars.peek().is_some_and(|(_, next)| *next == '\'') => drop(chars.next()),
            '\'' => return Some(at + 1),
            _ => {}
        }
    }
    None
}
