//! Clauses between a relation's name and its alias: `AT (…)` for a table and `WITH …` for a stream.

use stevedore_types::{Error, Result};

use super::render_constant;
use crate::ast::{StreamOptions, TimeTravel};
use crate::lexer::{Tok, Token};

/// A suffix and its position.
#[derive(Debug)]
pub(super) struct FoundSuffix {
    /// The line and column of the preceding token.
    pub(super) after: (u64, u64),
    /// The line and column of the suffix.
    pub(super) place: (u32, u32),
    pub(super) suffix: Suffix,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Suffix {
    At(TimeTravel),
    With(StreamOptions),
}

impl Suffix {
    /// The name to use in messages.
    pub(super) fn display_name(&self) -> &'static str {
        match self {
            Self::At(_) => "AT (…)",
            Self::With(_) => "WITH …",
        }
    }
}

fn fail<T>(error: Error, at: Option<&Token>) -> Result<T> {
    Err(match at {
        Some(token) => error.at(token.line, token.column),
        None => error,
    })
}

fn word_of(token: Option<&Token>) -> Option<String> {
    match token.map(|token| &token.tok) {
        Some(Tok::Word(word) | Tok::Quoted(word)) => Some(word.to_ascii_uppercase()),
        _ => None,
    }
}

/// Returns the tokens up to the matching `)`. `tokens` starts after the `(`.
pub(crate) fn inside<'a>(tokens: &'a [Token], what: &str, opened: Option<&Token>) -> Result<&'a [Token]> {
    let mut depth = 0usize;
    let end = tokens.iter().position(|token| {
        depth += usize::from(token.is_sym("("));
        if token.is_sym(")") && depth == 0 {
            return true;
        }
        depth -= usize::from(token.is_sym(")"));
        false
    });
    match end.and_then(|end| tokens.get(..end)) {
        Some(inside) => Ok(inside),
        None => fail(Error::invalid(format!("{what} is not closed: ')' is missing")), opened),
    }
}

/// Parses the `key => value` inside `AT (…)`.
pub(crate) fn time_travel(text: &str, key: Option<&Token>, value: &[Token]) -> Result<TimeTravel> {
    const EXAMPLES: &str = "write AT (SNAPSHOT => '<id>') or AT (TIMESTAMP => '<time>'::TIMESTAMP)";
    let name = word_of(key).unwrap_or_default();
    match name.as_str() {
        "SNAPSHOT" => match value {
            [Token { tok: Tok::Str(id) | Tok::Number(id), .. }] => Ok(TimeTravel::Snapshot(id.clone())),
            _ => {
                let error = Error::invalid("AT (SNAPSHOT => …) takes the id of a snapshot as a string");
                let hint = "SELECT * FROM system.snapshots('<table>') lists them";
                fail(error.hint(hint), value.first().or(key))
            }
        },
        "TIMESTAMP" if value.is_empty() => {
            fail(Error::invalid("AT (TIMESTAMP => …) needs a timestamp").hint(EXAMPLES), key)
        }
        "TIMESTAMP" => Ok(TimeTravel::Timestamp(render_constant(text, value, "AT (TIMESTAMP => …)")?)),
        "STREAM" | "OFFSET" | "TAG" | "BRANCH" | "STATEMENT" => {
            fail(Error::not_supported(format!("AT ({name} => …)")).hint(EXAMPLES), key)
        }
        _ => fail(Error::invalid(format!("AT has no argument {name}")).hint(EXAMPLES), key),
    }
}

/// Whether the `WITH` before these tokens introduces stream options.
pub(super) fn reads_stream(after_with: &[Token]) -> bool {
    match after_with {
        [first, ..] if first.is_word("CONSUME") => true,
        [open, key, equals, ..] => {
            open.is_sym("(")
                && (key.is_word("CONSUME") || key.is_word("MAX_BATCH_SIZE"))
                && equals.is_sym("=")
        }
        _ => false,
    }
}

/// Parses the `WITH …` options of a stream. Also returns the number of tokens consumed after WITH.
pub(super) fn stream_options(after_with: &[Token]) -> Result<(StreamOptions, usize)> {
    if after_with.first().is_some_and(|token| token.is_word("CONSUME")) {
        return Ok((StreamOptions { consume: true, max_batch_size: None }, 1));
    }
    let inside = inside(after_with.get(1..).unwrap_or(&[]), "WITH (…)", after_with.first())?;
    let (mut consume, mut max_batch_size) = (None, None);
    let options: Vec<&Token> = inside.iter().filter(|token| !token.is_sym(",")).collect();
    for option in options.chunks(3) {
        let &[key, equals, value] = option else {
            let error = Error::invalid("WITH (…) takes CONSUME = TRUE | FALSE and MAX_BATCH_SIZE = <rows>");
            return fail(error, option.first().copied().or(after_with.first()));
        };
        if !equals.is_sym("=") {
            return fail(Error::invalid("expected '=' between an option and its value"), Some(equals));
        }
        let twice = match word_of(Some(key)).unwrap_or_default().as_str() {
            "CONSUME" => {
                let on = match word_of(Some(value)).as_deref() {
                    Some("TRUE") => true,
                    Some("FALSE") => false,
                    _ => return fail(Error::invalid("CONSUME must be TRUE or FALSE"), Some(value)),
                };
                consume.replace(on).is_some()
            }
            "MAX_BATCH_SIZE" => {
                let rows = match &value.tok {
                    Tok::Number(rows) => rows.parse().ok().filter(|rows| *rows > 0),
                    _ => None,
                };
                let Some(rows) = rows else {
                    let error = Error::invalid("MAX_BATCH_SIZE must be a number of rows, at least 1");
                    return fail(error, Some(value));
                };
                max_batch_size.replace(rows).is_some()
            }
            other => {
                let error = Error::invalid(format!("unknown stream option {other}"));
                return fail(error.hint("allowed: CONSUME, MAX_BATCH_SIZE"), Some(key));
            }
        };
        if twice {
            return fail(Error::invalid("an option of WITH (…) is given twice"), Some(key));
        }
    }
    Ok((StreamOptions { consume: consume.unwrap_or(false), max_batch_size }, inside.len() + 2))
}
