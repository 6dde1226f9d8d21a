//! Session variables, which are set with `SET VARIABLE x = …` and referenced as `$x`.
//!
//! References are replaced with their values, and `IDENTIFIER('…')` with a name, before anything else reads the statement. A
//! variable can therefore appear wherever its value can: in expressions, as a PATTERN, or as a location. The module takes
//! tokens and the values as literals. Each token that it returns keeps the position of the text it replaced, so errors point
//! into the user's text.

use std::collections::BTreeMap;

use stevedore_types::{Error, Result};

use crate::lexer::{Tok, Token, tokenize};

/// Maps lower-case names to values. Each value is a constant expression: `'text'`, `-3`, `to_date('2024-01-01')`.
pub type Variables = BTreeMap<String, String>;

/// The maximum total size of the variable values in one statement.
const MAX_EXPANDED_BYTES: usize = 4 << 20;

/// Formats a string as a literal of the dialect.
pub fn text_literal(text: &str) -> String {
    crate::quote::literal(text)
}

/// Returns a statement with the values of its variables in their place, or `None` if it uses none.
pub fn inline(sql: &str, variables: &Variables) -> Option<String> {
    if variables.is_empty() {
        return None;
    }
    let (mut text, mut copied) = (String::new(), 0);
    for token in tokenize(sql).ok()? {
        if let Tok::Variable(name) = &token.tok {
            // Without the spaces, `1-$x` could become the comment `1--3`.
            text.extend([sql.get(copied..token.start)?, " ", variables.get(name)?.as_str(), " "]);
            copied = token.end;
        }
    }
    (copied > 0).then_some(text + sql.get(copied..)?)
}

fn at(error: Error, token: &Token) -> Error {
    error.at(token.line, token.column)
}

/// Expands variables and IDENTIFIER in the tokens of one statement.
pub(crate) fn resolve(tokens: &[Token], variables: &Variables) -> Result<Vec<Token>> {
    // These statements store their text, so they cannot use variables.
    let kinds: &[&str] = match tokens.first() {
        Some(verb) if verb.is_word("CREATE") => &["task", "pipe", "view"],
        Some(verb) if verb.is_word("ALTER") => &["task", "view"],
        _ => &[],
    };
    let kind = tokens.iter().skip(1).find(|token| !token.is_word("OR") && !token.is_word("REPLACE"));
    let stored = kinds.iter().find(|word| kind.is_some_and(|kind| kind.is_word(word)));
    let mut resolved = Vec::with_capacity(tokens.len());
    let mut expanded_bytes = 0;
    for token in tokens {
        let Tok::Variable(name) = &token.tok else {
            resolved.push(token.clone());
            continue;
        };
        if let Some(kind) = stored {
            let error = Error::not_supported(format!("the variable ${name} in a {kind}"))
                .hint(format!("a {kind} outlives the session: write the value itself"));
            return Err(at(error, token));
        }
        let Some(value) = variables.get(name) else {
            let error = Error::not_found(format!("variable '{name}' is not set")).hint(format!(
                "use SET VARIABLE {name} = …; SHOW VARIABLES lists the variables that are set"
            ));
            return Err(at(error, token));
        };
        expanded_bytes += value.len();
        if expanded_bytes > MAX_EXPANDED_BYTES {
            let error = Error::exhausted(format!(
                "the variables of the statement expand to more than {} MiB",
                MAX_EXPANDED_BYTES >> 20
            ));
            return Err(at(
                error.hint("reference a large value only once: WITH v AS (SELECT $x AS x) …"),
                token,
            ));
        }
        let value = tokenize(value).map_err(|_| {
            at(Error::internal(format!("the value of variable '{name}' cannot be read")), token)
        })?;
        resolved.extend(value.into_iter().map(|piece| Token { tok: piece.tok, ..token.clone() }));
    }
    identifiers(resolved)
}

/// Replaces `IDENTIFIER('db.t')` with the name `db.t`.
fn identifiers(tokens: Vec<Token>) -> Result<Vec<Token>> {
    if !tokens.iter().any(|token| token.is_word("IDENTIFIER")) {
        return Ok(tokens);
    }
    let mut named = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let Some((first, after)) = rest.split_first() {
        let (name, end, left) = match after {
            [open, Token { tok: Tok::Str(name), .. }, close, left @ ..]
                if first.is_word("IDENTIFIER") && open.is_sym("(") && close.is_sym(")") =>
            {
                (name, close.end, left)
            }
            _ => {
                named.push(first.clone());
                rest = after;
                continue;
            }
        };
        let pieces = tokenize(name).map(|pieces| pieces.into_iter().map(|piece| piece.tok).collect());
        let pieces: Vec<Tok> = pieces.unwrap_or_default();
        let is_name = |(index, piece): (usize, &Tok)| match piece {
            Tok::Word(_) | Tok::Quoted(_) => index % 2 == 0,
            Tok::Sym(".") => index % 2 == 1,
            _ => false,
        };
        if pieces.len().is_multiple_of(2) || !pieces.iter().enumerate().all(is_name) {
            let error = Error::invalid(format!("IDENTIFIER of '{name}': the value is not a valid name"))
                .hint("valid names look like t, db.t or \"my table\"");
            return Err(at(error, first));
        }
        named.extend(pieces.into_iter().map(|tok| Token { tok, end, ..first.clone() }));
        rest = left;
    }
    Ok(named)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    fn resolved(text: &str) -> Result<Vec<Tok>> {
        let variables = [("a", text_literal(r"it's \d")), ("n", "-3".to_owned()), ("t", "'db.T'".to_owned())];
        let variables = variables.map(|(name, value)| (name.to_owned(), value)).into();
        let tokens = resolve(&tokenize(text).unwrap(), &variables)?;
        Ok(tokens.into_iter().map(|token| token.tok).collect())
    }

    #[test]
    fn variables_are_substituted() {
        let word = |text: &str| Tok::Word(text.into());
        assert_eq!(
            resolved("PATTERN = $A").unwrap(),
            [word("PATTERN"), Tok::Sym("="), Tok::Str(r"it's \d".into())]
        );
        assert_eq!(resolved("$n").unwrap(), [Tok::Sym("-"), Tok::Number("3".into())]);
        assert_eq!(
            resolved("FROM IDENTIFIER($t) x").unwrap(),
            [word("FROM"), word("db"), Tok::Sym("."), word("T"), word("x")]
        );
    }

    #[test]
    fn expansion_is_limited() {
        let variables = [("x".to_owned(), text_literal(&"x".repeat((64 << 10) - 2)))].into();
        let expand = |uses| resolve(&tokenize(&"$x ".repeat(uses)).unwrap(), &variables);
        assert_eq!(expand(64).unwrap().len(), 64);
        assert!(expand(65).unwrap_err().to_string().contains("more than 4 MiB"));
    }

    #[test]
    fn unset_variables_and_invalid_names_are_rejected() {
        let error = resolved("SELECT\n  $b").unwrap_err();
        assert!(error.to_string().contains("variable 'b' is not set"), "{error}");
        assert_eq!(error.position().unwrap().line, 2);
        assert!(resolved("FROM IDENTIFIER($a)").unwrap_err().to_string().contains("not a valid name"));
        let error = resolved("CREATE TASK t AS SELECT $n").unwrap_err();
        assert!(error.to_string().contains("in a task"), "{error}");
    }
}
