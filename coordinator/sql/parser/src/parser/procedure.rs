//! Stored procedures and EXECUTE IMMEDIATE.

use stevedore_types::error::Position;
use stevedore_types::secret::Secret;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::scripting::compile;
use crate::ast::{Call, CreateProcedure, ProcedureRef, ProcedureStatement, Statement};
use crate::lexer::{Tok, Token};
use crate::query;
use crate::script::error_in_script;
use crate::statement_text::text_of;
use crate::syntax::{Parser, read_type};

const MAX_LIST_ITEMS: usize = 100;

impl Parser<'_> {
    /// After CREATE [OR REPLACE] PROCEDURE.
    pub(super) fn create_procedure(&mut self, or_replace: bool) -> Result<Statement> {
        let mode = self.create_mode(or_replace)?;
        let name = self.procedure_name()?;
        let parameters = self.typed_names("parameter")?;
        self.expect_kw("RETURNS")?;
        let (returns, columns) = match self.eat_kw("TABLE") {
            true if self.is_sym("(") => (None, self.typed_names("column")?),
            true => (None, Vec::new()),
            false => (Some(self.script_type()?), Vec::new()),
        };
        let is_nullable = returns.is_none() || !self.eat_kws(&["NOT", "NULL"]);
        if self.eat_kw("LANGUAGE") && !self.eat_kw("SQL") {
            let error = Error::not_supported("procedures in a language other than SQL");
            return Err(self.at_token(error, self.peek()));
        }
        let mut comment = String::new();
        if self.eat_kw("COMMENT") {
            self.expect_equals()?;
            comment = self.string("a comment in quotes")?;
        }
        self.expect_kw("AS")?;
        let names: Vec<&str> = parameters.iter().map(|(name, _)| name.as_str()).collect();
        let body = self.quoted_script(&names)?;
        let create = CreateProcedure { name, mode, parameters, returns, is_nullable, columns, comment, body };
        Ok(Statement::Procedure(ProcedureStatement::Create(create)))
    }

    pub(super) fn execute_immediate(&mut self) -> Result<Statement> {
        self.pos += 2;
        let script = Secret::new(self.quoted_script(&[])?);
        Ok(Statement::Procedure(ProcedureStatement::ExecuteImmediate { script }))
    }

    /// `CALL [PROCEDURE] name(argument, …)`.
    pub(super) fn call_procedure(&mut self) -> Result<Statement> {
        self.pos += 1;
        self.eat_kw("PROCEDURE");
        let name = self.procedure_name()?;
        if name.starts_with("system$") {
            self.skip_rest();
            return Ok(Statement::NotSupported(format!("CALL {name}")));
        }
        let mut parameters = 0;
        let arguments = self.parenthesized_items(|parser| {
            let tokens = parser.tokens_until("an argument", &[","])?;
            let around = |tok| Token { tok, end: tokens[0].start, ..tokens[0].clone() };
            let select = [&[around(Tok::Word("SELECT".into()))][..], tokens].concat();
            parameters += query::analyze_statement(parser.text, &select)?.parameters;
            Ok(text_of(parser.text, tokens).to_owned())
        })?;
        Ok(Statement::Procedure(ProcedureStatement::Call(Call { name, arguments, parameters })))
    }

    /// `name [(type, …)]`.
    pub(super) fn procedure_ref(&mut self) -> Result<ProcedureRef> {
        let name = self.procedure_name()?;
        let types = if self.is_sym("(") { Some(self.parenthesized_items(Self::script_type)?) } else { None };
        Ok(ProcedureRef { name, types })
    }

    fn procedure_name(&mut self) -> Result<String> {
        let name = self.object_name("the name of a procedure")?;
        if self.is_sym(".") {
            let error = Error::invalid("procedures do not belong to a database").hint("omit the database");
            return Err(self.at_token(error, self.peek()));
        }
        Ok(name)
    }

    pub(super) fn script_type(&mut self) -> Result<SqlType> {
        let (ty, length) = read_type(self.text, self.rest()).map_err(|error| self.at_token(error, None))?;
        self.pos += length;
        self.eat_kw("NULL");
        Ok(ty)
    }

    fn typed_names(&mut self, what: &str) -> Result<Vec<(String, SqlType)>> {
        let mut names = Vec::new();
        self.parenthesized_items(|parser| {
            let token = parser.peek();
            let name = parser.object_name(&format!("the name of a {what}"))?;
            if names.contains(&name) {
                return Err(parser.at_token(Error::invalid(format!("duplicate {what} '{name}'")), token));
            }
            names.push(name.clone());
            Ok((name, parser.script_type()?))
        })
    }

    fn parenthesized_items<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect_sym("(")?;
        let mut items = Vec::new();
        while !self.eat_sym(")") {
            if !items.is_empty() && !self.eat_sym(",") {
                return Err(self.expected("',' or ')'"));
            }
            if items.len() == MAX_LIST_ITEMS {
                let error = Error::exhausted(format!("the list has more than {MAX_LIST_ITEMS} items"));
                return Err(self.at_token(error, self.peek()));
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Returns the text of a valid script.
    fn quoted_script(&mut self, parameters: &[&str]) -> Result<String> {
        let token = self.peek();
        let script = self.string("a script between $$ and $$")?;
        let written = self.text_between(self.pos - 1, self.pos);
        let quote = ["$$", "'"].into_iter().find(|quote| written.starts_with(*quote));
        let Some(quote) = quote.filter(|_| !self.is_sym("||")) else {
            let error = Error::not_supported("a script that is built from values")
                .hint("write the statement itself, with :name for a value and IDENTIFIER(:name) for a name");
            return Err(self.at_token(error, token));
        };
        let (line, column) = self.place(token);
        let start = Position { line, column: column + quote.len() as u32 };
        let placed = |error| error_in_script(error, start, 1);
        for (at, statement) in
            compile(&script, parameters, self.depth + 1).map_err(placed)?.constant_statements
        {
            crate::scripting::check_statement(&statement)
                .map_err(|error| placed(error.at(at.line, at.column)))?;
        }
        Ok(script)
    }
}
