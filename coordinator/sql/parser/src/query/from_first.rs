//! `FROM t` is short for `SELECT * FROM t`.

use std::borrow::Cow;

use crate::lexer::{Tok, Token};

/// Inserts `SELECT *` before each FROM that begins a query, unless a SELECT follows it, as in `FROM t SELECT a`.
pub(super) fn with_select(tokens: &[Token]) -> Cow<'_, [Token]> {
    let starts: Vec<usize> = (0..tokens.len()).filter(|index| lacks_select(tokens, *index)).collect();
    if starts.is_empty() {
        return Cow::Borrowed(tokens);
    }
    let mut completed = Vec::with_capacity(tokens.len() + 2 * starts.len());
    for (index, token) in tokens.iter().enumerate() {
        if starts.binary_search(&index).is_ok() {
            completed.extend(
                [Tok::Word("SELECT".into()), Tok::Sym("*")].map(|tok| Token { tok, ..token.clone() }),
            );
        }
        completed.push(token.clone());
    }
    Cow::Owned(completed)
}

fn lacks_select(tokens: &[Token], index: usize) -> bool {
    let (before, rest) = tokens.split_at(index);
    if !rest[0].is_word("FROM") {
        return false;
    }
    let begins_query = match before {
        [.., function, open] if open.is_sym("(") => !function.is_word("TRIM"),
        [.., last] if last.is_sym(")") => is_after_with(before),
        [.., operator, all] if all.is_word("ALL") => is_set_operator(operator),
        [.., previous, last] => is_set_operator(last) && !precedes_name(previous),
        [first] => first.is_sym("("),
        [] => true,
    };
    let mut own = same_level(rest.iter(), ["(", ")"]).take_while(|token| !is_set_operator(token));
    begins_query && !own.any(|token| token.is_word("SELECT"))
}

/// Whether these tokens end with the WITH clause of a query.
fn is_after_with(tokens: &[Token]) -> bool {
    let mut clauses = same_level(tokens.iter().rev(), [")", "("]);
    let first = clauses.try_fold(None, |_, token| (!token.is_word("SELECT")).then_some(Some(token)));
    first.flatten().is_some_and(|token| token.is_word("WITH"))
}

/// The words of set operators can also name columns.
fn precedes_name(token: &Token) -> bool {
    token.is_word("SELECT") || token.is_word("AS") || token.is_sym(".") || token.is_sym(",")
}

fn is_set_operator(token: &Token) -> bool {
    ["UNION", "EXCEPT", "INTERSECT"].iter().any(|word| token.is_word(word))
}

/// The tokens outside parentheses, up to the end of the enclosing pair.
fn same_level<'t>(
    tokens: impl Iterator<Item = &'t Token>,
    [open, close]: [&'static str; 2],
) -> impl Iterator<Item = &'t Token> {
    let with_depths = tokens.scan(0_usize, move |depth, token| {
        *depth = (*depth + usize::from(token.is_sym(open))).checked_sub(usize::from(token.is_sym(close)))?;
        Some((*depth, token))
    });
    with_depths.filter_map(|(depth, token)| (depth == 0).then_some(token))
}
