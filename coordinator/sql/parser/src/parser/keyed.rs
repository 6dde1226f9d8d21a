//! CREATE TABLE … FROM CHANGES, and the forms of ALTER TABLE that only keyed tables have.

use std::mem::discriminant;

use stevedore_types::options::{names_of, table};
use stevedore_types::schema::checks::Check;
use stevedore_types::worker_group::WorkerGroup;
use stevedore_types::{Error, Result};

use crate::ast::{CreateKeyed, CreateTable, KeyedAction, KeyedOption, KeyedStatement, ObjectRef, Statement};
use crate::lexer::{Tok, Token};
use crate::query;
use crate::syntax::Parser;

/// The condition is stored with each refresh.
const MAX_CONDITION_BYTES: usize = 8 * 1024;
const MAX_PLACEHOLDER_BYTES: usize = 256;

pub(super) fn statement(table: ObjectRef, if_exists: bool, action: KeyedAction) -> Statement {
    Statement::Keyed(Box::new(KeyedStatement { table, if_exists, action }))
}

impl Parser<'_> {
    /// After FROM CHANGES. The clauses can have any order.
    pub(super) fn create_keyed(&mut self, mut table: CreateTable) -> Result<Statement> {
        let changes = self.object_ref("the name of the change table")?;
        let first = self.peek();
        let (mut key, mut sequence, mut ties, mut delete_when) = (None, None, None, None);
        let mut resync_by = None;
        let mut resync_scope = None;
        let mut unchanged_value = None;
        let mut options = Vec::new();
        while let token @ Some(_) = self.peek() {
            if self.eat_kw("ON") {
                let columns = self.column_list()?;
                self.once(&mut key, columns, "ON", token)?;
            } else if self.eat_kws(&["SEQUENCE", "BY"]) {
                let columns = self.column_list()?;
                self.once(&mut sequence, columns, "SEQUENCE BY", token)?;
            } else if self.eat_kws(&["WITH", "TIES"]) {
                self.once(&mut ties, (), "WITH TIES", token)?;
            } else if self.eat_kws(&["DELETE", "WHEN"]) {
                let condition = self.delete_condition()?;
                self.once(&mut delete_when, condition, "DELETE WHEN", token)?;
            } else if self.eat_kws(&["RESYNC", "BY"]) {
                let Ok([column]) = <[String; 1]>::try_from(self.column_list()?) else {
                    return Err(self.at_token(Error::invalid("RESYNC BY takes one column"), token));
                };
                self.once(&mut resync_by, column, "RESYNC BY", token)?;
                if self.eat_kws(&["FOR", "EACH"]) {
                    let Ok([scope]) = <[String; 1]>::try_from(self.column_list()?) else {
                        return Err(self.at_token(Error::invalid("FOR EACH takes one column"), token));
                    };
                    resync_scope = Some(scope);
                }
            } else if self.eat_kws(&["UNCHANGED", "VALUE"]) {
                let placeholder = self.unchanged_value()?;
                self.once(&mut unchanged_value, placeholder, "UNCHANGED VALUE", token)?;
            } else if self.is_keyed_option_at(0) {
                self.keyed_option(&mut options, true)?;
            } else if !self.table_clause(&mut table)? {
                return Err(self.expected(
                    "ON, SEQUENCE BY, WITH TIES, DELETE WHEN, RESYNC BY, UNCHANGED VALUE, PARTITION BY, COMMENT, an \
                     option (NAME = value) or the end of the statement",
                ));
            }
        }
        let selects_rows =
            sequence.is_some() || delete_when.is_some() || resync_by.is_some() || unchanged_value.is_some();
        if key.is_none() && ties.is_none() && selects_rows {
            let error = self.expected_at("ON (the columns of the key)", first);
            return Err(error.hint("for the newest of full snapshots, write SEQUENCE BY (…) WITH TIES"));
        }
        let (name, key, sequence) =
            (table.table.clone(), key.unwrap_or_default(), sequence.unwrap_or_default());
        let create = CreateKeyed {
            table,
            changes,
            key,
            sequence,
            with_ties: ties.is_some(),
            delete_when,
            resync_by,
            resync_scope,
            unchanged_value,
            options,
        };
        Ok(statement(name, false, KeyedAction::Create(Box::new(create))))
    }

    fn unchanged_value(&mut self) -> Result<String> {
        let token = self.peek();
        let placeholder = self.string("the placeholder")?;
        if placeholder.is_empty() || placeholder.len() > MAX_PLACEHOLDER_BYTES {
            let error =
                Error::invalid(format!("UNCHANGED VALUE must have 1 to {MAX_PLACEHOLDER_BYTES} bytes"));
            return Err(self.at_token(error, token));
        }
        Ok(placeholder)
    }

    fn delete_condition(&mut self) -> Result<Check> {
        let (from, rest, mut is_complete) = (self.pos, self.rest(), false);
        // A column can have the name of an option, so a clause can start only after an operand.
        while let Some(token) = self.peek().filter(|_| !(is_complete && self.is_at_keyed_clause())) {
            if token.is_sym("(") {
                self.skip_parentheses()?;
                is_complete = true;
            } else {
                self.pos += 1;
                is_complete = !needs_operand(token);
            }
        }
        if self.pos == from {
            return Err(self.expected("a condition"));
        }
        let (tokens, text) =
            (rest.get(..self.pos - from).unwrap_or_default(), self.text_between(from, self.pos));
        if text.len() > MAX_CONDITION_BYTES {
            let error = Error::exhausted(format!("DELETE WHEN is longer than {MAX_CONDITION_BYTES} bytes"));
            return Err(self.at_token(error, tokens.first()));
        }
        query::analyze_check("DELETE WHEN", self.text, tokens, text)
    }

    fn is_at_keyed_clause(&self) -> bool {
        let mut words =
            names_of(table::OPTIONS).into_iter().chain(KeyedOption::NAMES).chain(["ON", "COMMENT", "ENGINE"]);
        let pairs = [
            ("SEQUENCE", "BY"),
            ("PARTITION", "BY"),
            ("CLUSTER", "BY"),
            ("WITH", "TIES"),
            ("DELETE", "WHEN"),
            ("RESYNC", "BY"),
            ("UNCHANGED", "VALUE"),
        ];
        words.any(|word| self.is_kw(word))
            || pairs.iter().any(|(first, second)| self.is_kw(first) && self.is_kw_at(1, second))
    }

    /// After the name in ALTER TABLE. Returns `None`, and consumes nothing, for any other action.
    pub(super) fn keyed_action(&mut self) -> Result<Option<KeyedAction>> {
        // REFRESH CACHE is Databend's.
        if !self.is_kw_at(1, "CACHE") && self.eat_kw("REFRESH") {
            return Ok(Some(KeyedAction::Refresh { is_full: self.eat_kw("FULL") }));
        }
        if self.eat_kws(&["ADD", "DELETE", "WHEN"]) {
            return Ok(Some(KeyedAction::AddDeleteWhen(Box::new(self.delete_condition()?))));
        }
        if self.eat_kw("DETACH") {
            return self.expect_kw("CHANGES").map(|()| Some(KeyedAction::Detach));
        }
        let is_set = self.is_kw("SET");
        if !((is_set || self.is_kw("UNSET")) && self.is_keyed_option_at(1)) {
            return Ok(None);
        }
        self.pos += 1;
        let mut options = Vec::new();
        while !self.at_end() {
            self.keyed_option(&mut options, is_set)?;
        }
        Ok(Some(KeyedAction::Set(options)))
    }

    fn is_keyed_option_at(&self, ahead: usize) -> bool {
        KeyedOption::NAMES.iter().any(|name| self.is_kw_at(ahead, name))
    }

    fn keyed_option(&mut self, options: &mut Vec<KeyedOption>, has_value: bool) -> Result<()> {
        let token = self.peek();
        let Some(name) = KeyedOption::NAMES.into_iter().find(|name| self.eat_kw(name)) else {
            return Err(self.expected(&format!("one of {}", KeyedOption::NAMES.join(", "))));
        };
        if has_value {
            self.expect_equals()?;
        }
        let option = self.keyed_value(name, has_value).map_err(|error| self.at_token(error, token))?;
        if options.iter().any(|given| discriminant(given) == discriminant(&option)) {
            return Err(self.at_token(Error::invalid(format!("option {name} is given twice")), token));
        }
        options.push(option);
        self.eat_sym(",");
        Ok(())
    }

    fn keyed_value(&mut self, name: &str, is_given: bool) -> Result<KeyedOption> {
        use KeyedOption as O;
        Ok(match name {
            "MAX_DELAY" => O::MaxDelay(is_given.then(|| self.duration_ms(name)).transpose()?),
            "CHANGE_RETENTION" => O::ChangeRetention(is_given.then(|| self.duration_ms(name)).transpose()?),
            "ERROR_INTEGRATION" => O::ErrorIntegration(is_given.then(|| self.given_name(name)).transpose()?),
            _ if is_given => O::Warehouse(self.option_value()?.0.as_text(name)?.to_owned()),
            _ => O::Warehouse(WorkerGroup::default().to_string()),
        })
    }
}

fn needs_operand(token: &Token) -> bool {
    const OPERATORS: [&str; 16] = [
        "AND", "OR", "XOR", "NOT", "BETWEEN", "LIKE", "ILIKE", "RLIKE", "REGEXP", "DIV", "FROM", "TO",
        "CASE", "WHEN", "THEN", "ELSE",
    ];
    match token.tok {
        Tok::Sym(symbol) => !matches!(symbol, "]" | "}"),
        _ => OPERATORS.iter().any(|word| token.is_word(word)),
    }
}
