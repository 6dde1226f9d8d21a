//! SQL type names.

use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::lexer::{Tok, Token};

/// How deep the parentheses of a type may nest.
const MAX_TYPE_DEPTH: usize = 16;

/// Returns the number of tokens in a type, `WORD [PRECISION] [( … )] [UNSIGNED]`, or `None` if no type starts here.
pub(crate) fn type_extent(tokens: &[Token]) -> Option<usize> {
    let Some(Tok::Word(word)) = tokens.first().map(|token| &token.tok) else { return None };
    let mut length = 1;
    if word.eq_ignore_ascii_case("DOUBLE")
        && tokens.get(length).is_some_and(|token| token.is_word("PRECISION"))
    {
        length += 1;
    }
    if tokens.get(length).is_some_and(|token| token.is_sym("(")) {
        let mut depth = 0usize;
        for token in tokens.get(length..)? {
            length += 1;
            if token.is_sym("(") {
                depth += 1;
            } else if token.is_sym(")") {
                depth -= 1;
            }
            if depth == 0 || depth > MAX_TYPE_DEPTH {
                break;
            }
        }
        if depth > 0 {
            return None;
        }
    }
    if tokens.get(length).is_some_and(|token| token.is_word("UNSIGNED")) {
        length += 1;
    }
    Some(length)
}

/// Parses a type at the start of the tokens. Also returns the number of tokens consumed.
pub(crate) fn read_type(text: &str, tokens: &[Token]) -> Result<(SqlType, usize)> {
    let place = |error: Error| match tokens.first() {
        Some(token) => error.at(token.line, token.column),
        None => error,
    };
    let length = type_extent(tokens).ok_or_else(|| place(Error::invalid("expected a type")))?;
    let words: Vec<&str> = tokens
        .get(..length)
        .unwrap_or(&[])
        .iter()
        .map(|token| text.get(token.start..token.end).unwrap_or(""))
        .collect();
    let ty = SqlType::parse(&words.join(" ")).map_err(place)?;
    Ok((ty, length))
}
