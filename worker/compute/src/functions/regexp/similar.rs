//! The patterns of SIMILAR TO: `%` and `_` as in LIKE, with the alternatives, repetitions and classes of regular expressions.

use regex_automata::util::syntax;
use stevedore_types::{Error, Result};

use super::matcher::Matcher;
use super::patterns::invalid;
use crate::functions::call::Call;

/// Returns a regular expression for the whole string.
pub(super) fn compile(_: &Call<'_>, pattern: &str, escape: &str) -> Result<Matcher> {
    let body = translate(pattern, escape).ok_or_else(|| {
        Error::invalid(format!(
            "the pattern '{pattern:.100}' has an unmatched ')' or ends with its escape character"
        ))
    })?;
    Matcher::new(&format!("(?s)^(?:{body})$"), &syntax::Config::new())
        .map_err(|error| invalid(pattern, &error))
}

fn translate(pattern: &str, escape: &str) -> Option<String> {
    let mut regex = String::new();
    let (mut classes, mut groups) = (0_usize, 0_usize);
    let mut rest = pattern.chars();
    while let Some(c) = rest.next() {
        match c {
            _ if escape.starts_with(c) => match rest.next()? {
                class @ ('d' | 'D' | 's' | 'S' | 'w' | 'W') => regex.extend(['\\', class]),
                other => push_literal(other, &mut regex),
            },
            '[' if classes == 0 || rest.as_str().starts_with(':') => {
                classes += 1;
                // A `]` at the start of a class is a member.
                let start = ["^]", "]"].into_iter().find(|start| rest.as_str().starts_with(start));
                regex.push(c);
                regex.extend(rest.by_ref().take(start.map_or(0, str::len)));
            }
            ']' if classes > 0 => {
                classes -= 1;
                regex.push(c);
            }
            '^' | '-' if classes > 0 => regex.push(c),
            _ if classes > 0 => push_literal(c, &mut regex),
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            '(' | ')' => {
                groups = groups.checked_add_signed(if c == '(' { 1 } else { -1 })?;
                regex.push(c);
            }
            '|' | '*' | '+' | '?' | '{' | '}' => regex.push(c),
            _ => push_literal(c, &mut regex),
        }
    }
    Some(regex)
}

fn push_literal(c: char, regex: &mut String) {
    regex.push_str(&regex::escape(c.encode_utf8(&mut [0; 4])));
}
