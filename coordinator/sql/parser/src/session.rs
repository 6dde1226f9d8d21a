//! Session functions: `current_user()`, `current_database()`, `current_catalog()` and `version()`.
//!
//! Workers know nothing about sessions, so each call is replaced with a literal before the statement is parsed. The literal
//! keeps the position of the call, so the column keeps its name. Tasks and views store their text, so they get fresh values on
//! each run.

use crate::lexer::{Tok, Token};

/// The values that the session functions return.
#[derive(Debug, Clone, Copy)]
pub struct Session<'a> {
    /// `current_user()`.
    pub user: &'a str,
    /// `current_database()`.
    pub database: &'a str,
    /// `current_catalog()`.
    pub catalog: &'a str,
    /// `version()`; if `None`, the worker returns its own version.
    pub version: Option<&'a str>,
}

const USER: [&str; 3] = ["current_user", "currentuser", "user"];
const DATABASE: [&str; 3] = ["current_database", "currentdatabase", "database"];
const CATALOG: [&str; 1] = ["current_catalog"];
/// Expressions that are evaluated now always follow one of these keywords. Earlier calls, as in a column's DEFAULT or `ALTER
/// USER USER()`, are not replaced.
const BEFORE_EXPRESSIONS: [&str; 5] = ["SELECT", "VALUES", "WHERE", "SET", "USING"];

pub(crate) fn function_names() -> impl Iterator<Item = &'static str> {
    USER.into_iter().chain(DATABASE).chain(CATALOG)
}

impl Session<'_> {
    fn value_of(&self, function: &Token) -> Option<&str> {
        let is = |names: &[&str]| names.iter().any(|name| function.is_word(name));
        let values = [(is(&USER), self.user), (is(&DATABASE), self.database), (is(&CATALOG), self.catalog)];
        let found = values.into_iter().find_map(|(is_it, value)| is_it.then_some(value));
        found.or(self.version.filter(|_| function.is_word("version")))
    }

    /// Replaces calls of session functions with their values in the tokens of one statement.
    pub(crate) fn resolve(&self, tokens: Vec<Token>) -> Vec<Token> {
        let mut resolved: Vec<Token> = Vec::with_capacity(tokens.len());
        let mut in_expressions = false;
        for token in tokens {
            in_expressions = in_expressions || BEFORE_EXPRESSIONS.iter().any(|word| token.is_word(word));
            if in_expressions
                && token.is_sym(")")
                && let [.., function, open] = resolved.as_mut_slice()
                && open.is_sym("(")
                && let Some(value) = self.value_of(function)
            {
                function.tok = Tok::Str(value.to_owned());
                function.end = token.end;
                resolved.pop();
            } else {
                resolved.push(token);
            }
        }
        resolved
    }
}
