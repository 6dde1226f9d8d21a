//! Date patterns in functions. They have the syntax of DATE_FORMAT, and their elements are read by the same code.
//!
//! Functions also have strftime's remaining directives, such as week numbers and `%s`, and can write values.

mod direct;
mod reader;
mod writer;

use arrow::array::StringArray;
use chrono::format::{Item, StrftimeItems};
pub(super) use reader::PatternReader;
use stevedore_types::datetime_pattern::{Element, HINT, Token, tokenize, unknown_element};
use stevedore_types::{Error, Result};
pub(super) use writer::PatternWriter;

use crate::functions::call::{Call, Column};
use crate::functions::definition::Inputs;
use crate::functions::text::cached;

/// The error completes "the pattern …".
type Checked<T> = Result<T, String>;

/// The pattern argument of a call. The last compiled pattern is cached, and usually there is only one.
pub(super) struct Patterns<'a, T> {
    function: &'a str,
    texts: Column<'a, StringArray>,
    compile: fn(&str) -> Checked<T>,
    constant: Option<T>,
    last: Option<(String, T)>,
}

impl<'a, T> Patterns<'a, T> {
    /// An invalid constant pattern fails a `try_` function too, which would otherwise return NULL for every row.
    pub(super) fn new(call: &'a Call<'_>, index: usize, compile: fn(&str) -> Checked<T>) -> Result<Self> {
        let texts = call.text(index)?;
        let constant =
            call.is_constant(index).then(|| compiled(call.name, texts.at(0), compile)).transpose()?;
        Ok(Self { function: call.name, texts, compile, constant, last: None })
    }

    #[inline]
    pub(super) fn at(&mut self, row: usize) -> Result<&T> {
        if let Some(constant) = &self.constant {
            return Ok(constant);
        }
        cached(&mut self.last, self.texts.at(row), |text| compiled(self.function, text, self.compile))
    }

    pub(super) fn text(&self, row: usize) -> &str {
        self.texts.at(row)
    }
}

/// Checks a literal pattern during planning, so that a load does not reject every row because of it.
pub(super) fn check<T>(inputs: &Inputs<'_>, index: usize, compile: fn(&str) -> Checked<T>) -> Result<()> {
    inputs.literal(index, "format").map_or(Ok(()), |text| compiled(inputs.name(), text, compile).map(drop))
}

fn compiled<T>(function: &str, text: &str, compile: fn(&str) -> Checked<T>) -> Result<T> {
    compile(text).map_err(|reason| {
        Error::invalid(format!("'{text}' is not a valid format for {function}: it {reason}")).hint(HINT)
    })
}

/// Splits a pattern, and rejects spellings of other systems that would have a different meaning here.
fn tokens(pattern: &str) -> Checked<Vec<Token<'_>>> {
    let tokens = tokenize(pattern)?;
    for start in 0..tokens.len() {
        match tokens[start..] {
            [
                Token::Known(_, [Element::Hour | Element::Hour12]),
                Token::Text(":" | "."),
                Token::Known("MM", _),
                ..,
            ]
            | [Token::Known(_, [Element::Hour | Element::Hour12]), Token::Known("MM", _), ..]
            | [Token::Known("MM", _), Token::Text(":"), Token::Known("SS", _), ..] => {
                return Err("has MM, the month, in the place of MI, the minute".to_owned());
            }
            [Token::Known(first @ ("SS" | "DDD"), _), Token::Known(second, _), ..]
                if first.starts_with(second) =>
            {
                return Err(unknown_element(&format!("{first}{second}")));
            }
            _ => {}
        }
    }
    Ok(tokens)
}

fn items_of(directive: &str) -> Checked<Vec<Item<'static>>> {
    StrftimeItems::new(directive).parse_to_owned().map_err(|_| unknown_element(directive))
}
