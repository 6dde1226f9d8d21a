//! Finds the placeholders in a statement, for values or for a file that the client sends with it.
//!
//! Takes the text and returns byte ranges in it. Strings, quoted names and comments never contain placeholders.

use std::ops::Range;

use stevedore_types::Result;

use crate::lexer::{Tok, Token, tokenize};

/// The kind of a placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placeholder {
    /// `?`: the next value.
    Next,
    /// `:name`.
    Named(String),
    /// `@_databend_load`: the file in the request.
    SentFile,
}

/// The placeholders of a text, in order.
///
/// # Errors
/// Invalid input, with a position, for a string, name or comment that is not closed, or a stray character.
pub fn placeholders(text: &str) -> Result<Vec<(Range<usize>, Placeholder)>> {
    let tokens = tokenize(text).map_err(|e| e.error)?;
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let before = index.checked_sub(1).and_then(|before| tokens.get(before));
        match (&token.tok, tokens.get(index + 1)) {
            (Tok::Param, _) => found.push((token.start..token.end, Placeholder::Next)),
            (Tok::At(at), _) if at.name.eq_ignore_ascii_case("_databend_load") => {
                found.push((token.start..token.end, Placeholder::SentFile));
            }
            (Tok::Sym(":"), Some(Token { tok: Tok::Word(name), start, end, .. }))
                if *start == token.end && !before.is_some_and(|before| begins_path(before, token)) =>
            {
                found.push((token.start..*end, Placeholder::Named(name.clone())));
            }
            _ => {}
        }
    }
    Ok(found)
}

/// Whether the colon starts a path on the preceding token, as in `v:name`.
pub(crate) fn begins_path(before: &Token, colon: &Token) -> bool {
    before.end == colon.start && !matches!(before.tok, Tok::Sym(mark) if mark != ")" && mark != "]")
}

/// Strips a trailing `;`, trailing comments and the `(?, ?)` after VALUES, so that more text can be appended to the statement.
///
/// # Errors
/// As [`placeholders`].
pub fn open_ended(text: &str) -> Result<&str> {
    let tokens = tokenize(text).map_err(|e| e.error)?;
    let is_room = |token: &Token| matches!(token.tok, Tok::Param | Tok::Sym("(" | ")" | "," | ";"));
    let values = tokens.iter().rfind(|token| !is_room(token)).filter(|token| token.is_word("VALUES"));
    let last = values.or_else(|| tokens.iter().rfind(|token| !token.is_sym(";")));
    Ok(last.and_then(|token| text.get(..token.end)).unwrap_or_default())
}
