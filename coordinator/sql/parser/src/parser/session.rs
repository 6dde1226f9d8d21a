//! Statements that set session settings and variables, and per-statement settings.

use stevedore_types::{Error, Result};

use crate::ast::Statement;
use crate::lexer::{Tok, Token};
use crate::query;
use crate::syntax::Parser;

/// The maximum number of variables that one statement can set.
const MAX_VARIABLES: usize = 100;

impl<'a> Parser<'a> {
    /// SET and UNSET of settings and variables.
    pub(super) fn set(&mut self) -> Result<Statement> {
        let unset = self.is_kw("UNSET");
        self.pos += 1;
        let is_name = |parser: &Self| parser.peek_at(1).is_some_and(|token| token.is_sym("="));
        let global = !is_name(self) && self.eat_kw("GLOBAL");
        if !global && !is_name(self) {
            self.eat_kw("SESSION");
        }
        if !is_name(self) && self.eat_kw("VARIABLE") {
            return if unset { self.unset_variables() } else { self.set_variables() };
        }
        if !unset && !is_name(self) && self.peek_at(1).is_some() {
            if self.is_kw("ROLE") || self.is_kw("SECONDARY") {
                return self.set_role();
            }
            if self.is_kw("DEFAULT") {
                self.skip_rest();
                return Ok(Statement::NotSupportedYet(
                    "SET DEFAULT ROLE; ALTER USER … WITH DEFAULT_ROLE = '…' does the same".into(),
                ));
            }
        }
        let names = self.names_of_settings()?;
        if unset {
            return Ok(Statement::Unset { global, names });
        }
        if !self.eat_sym("=") && !self.eat_kw("TO") {
            return Err(self.expected("'='"));
        }
        let [first, ..] = names.as_slice() else { return Err(self.expected("the name of a setting")) };
        let mut settings = Vec::with_capacity(names.len());
        if names.len() == 1 && !self.is_sym("(") {
            settings.push((first.clone(), self.setting_value()?));
            // `SET a = 1, b = 2`
            while self.eat_sym(",") {
                let name = self.name("the name of a setting")?.text.to_lowercase();
                if !self.eat_sym("=") && !self.eat_kw("TO") {
                    return Err(self.expected("'='"));
                }
                settings.push((name, self.setting_value()?));
            }
            return Ok(Statement::Set { global, settings });
        }
        let token = self.peek();
        self.expect_sym("(")?;
        let mut values = Vec::new();
        while !self.is_sym(")") {
            values.push(self.setting_value()?);
            if !self.eat_sym(",") && !self.is_sym(")") {
                return Err(self.expected("',' or ')'"));
            }
        }
        self.pos += 1;
        if values.len() != names.len() {
            return Err(self.at_token(not_as_many(names.len(), values.len(), "settings"), token));
        }
        settings.extend(names.into_iter().zip(values));
        Ok(Statement::Set { global, settings })
    }

    /// `name`, or `(name, …)`.
    fn names_of_settings(&mut self) -> Result<Vec<String>> {
        let what = "the name of a setting";
        if !self.eat_sym("(") {
            return Ok(vec![self.name(what)?.text.to_lowercase()]);
        }
        let mut names = Vec::new();
        while !self.is_sym(")") {
            names.push(self.name(what)?.text.to_lowercase());
            if !self.eat_sym(",") && !self.is_sym(")") {
                return Err(self.expected("',' or ')'"));
            }
        }
        self.pos += 1;
        if names.is_empty() {
            return Err(self.expected(what));
        }
        Ok(names)
    }

    fn setting_value(&mut self) -> Result<String> {
        let negative = self.eat_sym("-");
        let value = match self.peek().map(|token| &token.tok) {
            Some(Tok::Number(text)) => format!("{}{text}", if negative { "-" } else { "" }),
            Some(Tok::Str(text) | Tok::Word(text) | Tok::Quoted(text)) if !negative => text.clone(),
            _ => return Err(self.expected("a value")),
        };
        self.pos += 1;
        Ok(value)
    }

    /// `SETTINGS (name = value, …) statement`.
    pub(super) fn with_settings(&mut self) -> Result<Statement> {
        self.pos += 1;
        let mut settings: Vec<(String, String)> = Vec::new();
        self.expect_sym("(")?;
        while !self.is_sym(")") {
            let token = self.peek();
            let name = self.name("the name of a setting")?.text.to_lowercase();
            self.expect_equals()?;
            let value = self.setting_value()?;
            if settings.iter().any(|(known, _)| *known == name) {
                return Err(self.at_token(Error::invalid(format!("setting {name} is given twice")), token));
            }
            settings.push((name, value));
            self.eat_sym(",");
        }
        self.pos += 1;
        let token = self.peek();
        let statement = self.inner_statement(self.rest())?;
        let keeps = matches!(
            statement,
            Statement::Set { .. }
                | Statement::Unset { .. }
                | Statement::SetVariables { .. }
                | Statement::Use { .. }
                | Statement::SetRole { .. }
                | Statement::SetSecondaryRoles { .. }
                | Statement::Transaction(_)
                | Statement::WithSettings { .. }
        );
        if keeps {
            let error = Error::invalid(format!("SETTINGS (…) is not allowed before {}", statement.name()))
                .hint(
                    "use it before a query, COPY INTO, INSERT, or another statement that does not just \
                     change the session",
                );
            return Err(self.at_token(error, token));
        }
        self.skip_rest();
        Ok(Statement::WithSettings { settings, statement: Box::new(statement) })
    }

    // --- variables --------------------------------------------------------------------------------

    /// `a`, or `(a, b, …)`.
    fn names_of_variables(&mut self) -> Result<Vec<String>> {
        let token = self.peek();
        let names = if self.is_sym("(") {
            self.column_list()?
        } else {
            vec![self.name("the name of a variable")?.text]
        };
        if names.len() > MAX_VARIABLES {
            let error = Error::exhausted(format!("one statement sets at most {MAX_VARIABLES} variables"));
            return Err(self.at_token(error, token));
        }
        Ok(names.into_iter().map(|name| name.to_lowercase()).collect())
    }

    fn unset_variables(&mut self) -> Result<Statement> {
        let mut names = self.names_of_variables()?;
        while self.eat_sym(",") {
            names.extend(self.names_of_variables()?);
        }
        Ok(Statement::UnsetVariables { names })
    }

    /// After SET VARIABLE.
    fn set_variables(&mut self) -> Result<Statement> {
        let in_parentheses = self.is_sym("(");
        let names = self.names_of_variables()?;
        self.expect_sym("=")?;
        let token = self.peek().ok_or_else(|| self.expected("a value"))?;
        let rest = self.rest();
        let inside = enclosed(rest);
        let values = if in_parentheses { inside.unwrap_or(rest) } else { rest };
        let begins_query = |tokens: &[Token]| {
            tokens.first().is_some_and(|first| ["SELECT", "WITH", "VALUES"].iter().any(|w| first.is_word(w)))
        };
        let query = if begins_query(rest) {
            query::analyze_statement(self.text, rest)?
        } else if inside.is_some_and(begins_query) {
            query::analyze_statement(self.text, inside.unwrap_or(rest))?
        } else {
            let given = count_values(values);
            if given != names.len() {
                return Err(self.at_token(not_as_many(names.len(), given, "variables"), Some(token)));
            }
            // Turn the values into a query. The generated SELECT keyword has no position of its own.
            let select = Token {
                tok: Tok::Word("SELECT".into()),
                start: token.start,
                end: token.start,
                ..token.clone()
            };
            let tokens: Vec<Token> = std::iter::once(select).chain(values.iter().cloned()).collect();
            query::analyze_statement(self.text, &tokens)?
        };
        self.skip_rest();
        Ok(Statement::SetVariables { names, query: Box::new(query) })
    }

    /// Parses `CALL system$stream_status('s')`, the only built-in procedure. It returns the same as the table function of that name.
    pub(super) fn call_stream_status(&mut self) -> Result<Option<Statement>> {
        let is_status = |token: &'a Token| token.is_word("system$stream_status").then_some(token);
        let Some(name) = self.peek_at(1).and_then(is_status) else { return Ok(None) };
        let word = |text: &str| Token { tok: Tok::Word(text.into()), ..name.clone() };
        let star = Token { tok: Tok::Sym("*"), ..name.clone() };
        self.pos += 2;
        let tokens: Vec<Token> = [word("SELECT"), star, word("FROM"), word("stream_status")]
            .into_iter()
            .chain(self.rest().iter().cloned())
            .collect();
        let query = query::analyze_statement(self.text, &tokens)?;
        self.skip_rest();
        Ok(Some(Statement::Query(Box::new(query))))
    }
}

fn not_as_many(names: usize, values: usize, what: &str) -> Error {
    Error::invalid(format!("the statement lists {names} {what} but {values} values"))
}

/// Returns the inner tokens if one pair of parentheses encloses all of the tokens.
fn enclosed(tokens: &[Token]) -> Option<&[Token]> {
    let [open, inside @ .., _] = tokens else { return None };
    if !open.is_sym("(") {
        return None;
    }
    let mut depth = 1_usize;
    for (index, token) in tokens.iter().enumerate().skip(1) {
        depth += usize::from(token.is_sym("("));
        depth -= usize::from(token.is_sym(")"));
        if depth == 0 {
            return (index + 1 == tokens.len()).then_some(inside);
        }
    }
    None
}

/// Counts the comma-separated values.
fn count_values(tokens: &[Token]) -> usize {
    let mut depth = 0_usize;
    let mut commas = 0;
    for token in tokens {
        match &token.tok {
            Tok::Sym("(" | "[" | "{") => depth += 1,
            Tok::Sym(")" | "]" | "}") => depth = depth.saturating_sub(1),
            Tok::Sym(",") if depth == 0 => commas += 1,
            _ => {}
        }
    }
    if tokens.is_empty() { 0 } else { commas + 1 }
}
