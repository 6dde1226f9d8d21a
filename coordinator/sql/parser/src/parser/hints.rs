//! Adds a hint to a syntax error if the statement matches one of the patterns of [`Kind::Syntax`].

use stevedore_types::Error;
use stevedore_types::spellings::Kind;

use crate::lexer::Token;

pub(super) fn explain_syntax_error(error: Error, tokens: &[Token]) -> Error {
    let error_index = error.position().and_then(|position| {
        tokens.iter().position(|token| token.line == position.line && token.column == position.column)
    });
    match Kind::Syntax.hints().find(|(pattern, _)| matches_pattern(pattern, tokens, error_index)) {
        Some((_, hint)) => error.hint(hint),
        None => error,
    }
}

fn matches_pattern(pattern: &str, tokens: &[Token], error_index: Option<usize>) -> bool {
    let (start, around_error) = pattern.split_once('…').unwrap_or((pattern, ""));
    let after_verb = if starts_with(tokens, ["CREATE", "OR"]) { 3 } else { 1 };
    let without_mode = tokens.iter().take(1).chain(tokens.iter().skip(after_verb));
    if !starts_with(without_mode, start.split_whitespace()) {
        return false;
    }
    let Some((before, after)) = around_error.split_once('^') else {
        return (0..tokens.len()).any(|index| starts_with(&tokens[index..], around_error.split_whitespace()));
    };
    let Some((accepted, refused)) = error_index.and_then(|index| tokens.split_at_checked(index)) else {
        return false;
    };
    starts_with(accepted.iter().rev(), before.split_whitespace().rev())
        && starts_with(refused, after.split_whitespace())
}

fn starts_with<'a>(
    tokens: impl IntoIterator<Item = &'a Token>,
    words: impl IntoIterator<Item = &'a str>,
) -> bool {
    let mut tokens = tokens.into_iter();
    words.into_iter().all(|word| {
        tokens.next().is_some_and(|token| word == "_" || token.is_word(word) || token.is_sym(word))
    })
}
