//! The token cursor, and the parts of the grammar that both statements and queries contain: names, types, options and
//! locations.

mod copy_options;
mod duration;
pub(crate) mod options;
mod stage_source;
mod types;

pub(crate) use copy_options::unknown_option;
pub(crate) use stage_source::read_stage_source;
use std::collections::HashSet;

use stevedore_types::{Error, Result};
pub(crate) use types::{read_type, type_extent};

use crate::ast::{CreateMode, ObjectRef};
use crate::catalog_names::marked;
use crate::lexer::{Tok, Token};

/// How much of an unexpected token an error quotes, in characters.
const QUOTED_CHARACTERS: usize = 40;

/// A cursor over the tokens of one statement.
pub(crate) struct Parser<'a> {
    /// The whole text that the tokens' byte ranges point into.
    pub(crate) text: &'a str,
    pub(crate) tokens: &'a [Token],
    pub(crate) pos: usize,
    /// The number of statements that enclose this one.
    pub(crate) depth: usize,
}

/// A name as written.
#[derive(Debug, Clone)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) quoted: bool,
}

impl Name {
    /// Returns the object name, lower-cased unless it is quoted.
    pub(crate) fn object(self) -> String {
        if self.quoted { self.text } else { self.text.to_lowercase() }
    }
}

/// Describes an unexpected token for an error message, without revealing anything that may be a secret.
pub(crate) fn describe_token(token: &Token, text: &str) -> String {
    match &token.tok {
        Tok::Str(_) | Tok::Hex(_) => "a string".to_owned(),
        // A stray quote can turn a value into a quoted name.
        Tok::Quoted(name) if !is_harmless(name) => "a quoted name".to_owned(),
        Tok::At(at) if at.quoted && !is_harmless(&at.name) => "a quoted stage name".to_owned(),
        _ => format!("'{}'", excerpt(text.get(token.start..token.end).unwrap_or(""))),
    }
}

/// Whether a quoted name contains only characters that are common in names.
fn is_harmless(name: &str) -> bool {
    name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | ' ' | '.' | '-' | '$'))
}

/// Shortens a text to a single-line excerpt for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    let line: String = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.chars().count() > QUOTED_CHARACTERS {
        let cut: String = line.chars().take(QUOTED_CHARACTERS).collect();
        format!("{cut}…")
    } else {
        line
    }
}

impl<'a> Parser<'a> {
    // --- the cursor -------------------------------------------------------------------------------

    pub(crate) fn peek(&self) -> Option<&'a Token> {
        self.tokens.get(self.pos)
    }

    pub(crate) fn peek_at(&self, ahead: usize) -> Option<&'a Token> {
        self.tokens.get(self.pos + ahead)
    }

    pub(crate) fn next(&mut self) -> Option<&'a Token> {
        let token = self.tokens.get(self.pos)?;
        self.pos += 1;
        Some(token)
    }

    pub(crate) fn at_end(&self) -> bool {
        self.pos >= self.tokens.len()
    }

    /// Skips the remaining tokens, for statements that are recognised but not implemented.
    pub(crate) fn skip_rest(&mut self) {
        self.pos = self.tokens.len();
    }

    pub(crate) fn rest(&self) -> &'a [Token] {
        self.tokens.get(self.pos..).unwrap_or(&[])
    }

    /// The text between two token positions.
    pub(crate) fn text_between(&self, from: usize, to: usize) -> &'a str {
        match (self.tokens.get(from), to.checked_sub(1).and_then(|last| self.tokens.get(last))) {
            (Some(first), Some(last)) => self.text.get(first.start..last.end).unwrap_or(""),
            _ => "",
        }
    }

    // --- errors -----------------------------------------------------------------------------------

    /// Returns the line and column of a token, or of the end of the statement.
    pub(crate) fn place(&self, token: Option<&Token>) -> (u32, u32) {
        if let Some(token) = token {
            return (token.line, token.column);
        }
        match self.tokens.last() {
            None => (1, 1),
            Some(last) => {
                let text = self.text.get(last.start..last.end).unwrap_or("");
                let lines = text.matches('\n').count() as u32;
                let tail = text.rsplit('\n').next().unwrap_or("").chars().count() as u32;
                if lines == 0 {
                    (last.line, last.column.saturating_add(tail))
                } else {
                    (last.line.saturating_add(lines), tail.saturating_add(1))
                }
            }
        }
    }

    pub(crate) fn expected_at(&self, what: &str, token: Option<&Token>) -> Error {
        let found = match token {
            None => "the end of the statement".to_owned(),
            Some(token) => describe_token(token, self.text),
        };
        let (line, column) = self.place(token);
        Error::invalid(format!("expected {what}, found {found}")).at(line, column)
    }

    /// Builds an "expected …, found …" error at the next token.
    pub(crate) fn expected(&self, what: &str) -> Error {
        self.expected_at(what, self.peek())
    }

    /// Sets an error's position to a token, unless it already has one.
    pub(crate) fn at_token(&self, error: Error, token: Option<&Token>) -> Error {
        let (line, column) = self.place(token);
        error.at(line, column)
    }

    // --- keywords and symbols ---------------------------------------------------------------------

    pub(crate) fn is_kw(&self, word: &str) -> bool {
        self.peek().is_some_and(|token| token.is_word(word))
    }

    pub(crate) fn is_kw_at(&self, ahead: usize, word: &str) -> bool {
        self.peek_at(ahead).is_some_and(|token| token.is_word(word))
    }

    pub(crate) fn eat_kw(&mut self, word: &str) -> bool {
        let found = self.is_kw(word);
        self.pos += usize::from(found);
        found
    }

    /// Consumes all of the keywords, or none of them.
    pub(crate) fn eat_kws(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(i, word)| self.is_kw_at(i, word));
        if found {
            self.pos += words.len();
        }
        found
    }

    pub(crate) fn expect_kw(&mut self, word: &str) -> Result<()> {
        if self.eat_kw(word) { Ok(()) } else { Err(self.expected(word)) }
    }

    pub(crate) fn is_sym(&self, sym: &str) -> bool {
        self.peek().is_some_and(|token| token.is_sym(sym))
    }

    pub(crate) fn eat_sym(&mut self, sym: &str) -> bool {
        let found = self.is_sym(sym);
        self.pos += usize::from(found);
        found
    }

    pub(crate) fn expect_sym(&mut self, sym: &str) -> Result<()> {
        if self.eat_sym(sym) { Ok(()) } else { Err(self.expected(&format!("'{sym}'"))) }
    }

    // --- names and literals -----------------------------------------------------------------------

    pub(crate) fn name(&mut self, what: &str) -> Result<Name> {
        match self.peek().map(|token| &token.tok) {
            Some(Tok::Word(text)) => {
                self.pos += 1;
                Ok(Name { text: text.clone(), quoted: false })
            }
            Some(Tok::Quoted(text)) => {
                self.pos += 1;
                Ok(Name { text: text.clone(), quoted: true })
            }
            _ => Err(self.expected(what)),
        }
    }

    pub(crate) fn object_name(&mut self, what: &str) -> Result<String> {
        Ok(self.name(what)?.object())
    }

    /// `[[catalog.]database.]name`.
    pub(crate) fn object_ref(&mut self, what: &str) -> Result<ObjectRef> {
        let token = self.peek();
        let mut parts = vec![self.object_name(what)?];
        while self.eat_sym(".") {
            parts.push(self.object_name(what)?);
        }
        ObjectRef::of_parts(parts).map_err(|error| self.at_token(error, token))
    }

    /// `[catalog.]database`.
    pub(crate) fn database_name(&mut self) -> Result<String> {
        let what = "the name of a database";
        let first = self.object_name(what)?;
        if !self.eat_sym(".") {
            return Ok(first);
        }
        Ok(marked(Some(first), self.object_name(what)?))
    }

    /// Parses `(name, …)` and returns the names as written. Rejects duplicates.
    pub(crate) fn column_list(&mut self) -> Result<Vec<String>> {
        self.expect_sym("(")?;
        let (mut columns, mut seen) = (Vec::new(), HashSet::new());
        loop {
            let token = self.peek();
            let name = self.name("the name of a column")?.text;
            if !seen.insert(name.to_ascii_lowercase()) {
                return Err(self.at_token(Error::invalid(format!("duplicate column '{name}'")), token));
            }
            columns.push(name);
            if !self.eat_sym(",") {
                break;
            }
        }
        self.expect_sym(")")?;
        Ok(columns)
    }

    pub(crate) fn string(&mut self, what: &str) -> Result<String> {
        match self.peek().map(|token| &token.tok) {
            Some(Tok::Str(text)) => {
                self.pos += 1;
                Ok(text.clone())
            }
            _ => Err(self.expected(what)),
        }
    }

    pub(crate) fn number<T: std::str::FromStr>(&mut self, what: &str) -> Result<T> {
        if let Some(Tok::Number(text)) = self.peek().map(|token| &token.tok)
            && let Ok(number) = text.parse()
        {
            self.pos += 1;
            return Ok(number);
        }
        Err(self.expected(what))
    }

    pub(crate) fn if_exists(&mut self) -> bool {
        self.eat_kws(&["IF", "EXISTS"])
    }

    /// Parses `[IF NOT EXISTS]` after `[OR REPLACE]`. The two are mutually exclusive.
    pub(crate) fn create_mode(&mut self, or_replace: bool) -> Result<CreateMode> {
        let token = self.peek();
        let if_not_exists = self.eat_kws(&["IF", "NOT", "EXISTS"]);
        match (or_replace, if_not_exists) {
            (true, true) => {
                Err(self
                    .at_token(Error::invalid("OR REPLACE and IF NOT EXISTS are mutually exclusive"), token))
            }
            (true, false) => Ok(CreateMode::OrReplace),
            (false, true) => Ok(CreateMode::IfNotExists),
            (false, false) => Ok(CreateMode::Create),
        }
    }

    /// `[LIKE 'pattern']`.
    pub(crate) fn like(&mut self) -> Result<Option<String>> {
        if self.eat_kw("LIKE") { self.string("a pattern, as in LIKE 'a%'").map(Some) } else { Ok(None) }
    }
}
