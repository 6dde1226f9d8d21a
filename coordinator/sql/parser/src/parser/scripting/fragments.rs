//! The statements and expressions within a script: where they end, which variables they use, and whether they are valid.

use stevedore_types::error::Position;
use stevedore_types::{Error, Result};

use super::{Compiler, Kind};
use crate::ast::{Binding, Fragment, Instruction, RowsTarget, Statement};
use crate::lexer::{Tok, Token, is_name_part, is_name_start, precedes_expression, tokenize};
use crate::placeholders::begins_path;
use crate::script::error_in_script;
use crate::session::Session;
use crate::syntax::Parser;
use crate::variables::{self, Variables};

/// An error this many tokens before a variable, as at the name of an option, may be about the variable's value.
const NEAR_TOKENS: usize = 8;

impl<'a> Parser<'a> {
    /// Consumes at least one token, up to `;`, an unmatched closing bracket, or one of `ends` outside brackets and CASE.
    pub(crate) fn tokens_until(&mut self, what: &str, ends: &[&str]) -> Result<&'a [Token]> {
        let rest = self.rest();
        let (mut length, mut brackets, mut cases) = (0, 0_usize, 0_usize);
        for token in rest {
            let is_field = length > 0 && matches!(rest[length - 1].tok, Tok::Sym("." | ":"));
            match token.tok {
                Tok::Sym(";") => break,
                Tok::Sym("(" | "[" | "{") => brackets += 1,
                Tok::Sym(")" | "]" | "}") if brackets == 0 => break,
                Tok::Sym(")" | "]" | "}") => brackets -= 1,
                _ if brackets > 0 || is_field => {}
                _ if token.is_word("CASE") => cases += 1,
                _ if cases > 0 => cases -= usize::from(token.is_word("END")),
                _ if ends.iter().any(|end| token.is_word(end) || token.is_sym(end)) => break,
                _ => {}
            }
            length += 1;
        }
        if length == 0 {
            return Err(self.expected(what));
        }
        self.pos += length;
        Ok(&rest[..length])
    }
}

pub(super) fn name_of(token: Option<&Token>) -> Option<String> {
    match &token?.tok {
        Tok::Word(word) => Some(word.to_lowercase()),
        Tok::Quoted(name) => Some(name.clone()),
        _ => None,
    }
}

/// Whether an operand can begin after this token.
fn precedes_operand(token: &Token) -> bool {
    match &token.tok {
        Tok::Sym(symbol) => !matches!(*symbol, ")" | "]" | "}" | "." | ":" | "::"),
        Tok::Word(word) => token.is_word("FOR") || (precedes_expression(word) && !token.is_word("AS")),
        _ => false,
    }
}

impl Compiler<'_> {
    /// Compiles an ordinary statement.
    pub(super) fn run(&mut self, ends: &[&str], target: RowsTarget) -> Result<()> {
        let tokens = self.parser.tokens_until("a statement", ends)?;
        let statement = self.fragment(tokens, tokens[0].is_word("CALL"))?;
        self.check(&statement.text, &tokens[0], false)?;
        self.record_name_uses(&statement);
        self.emit(Instruction::Run { statement, target });
        Ok(())
    }

    pub(super) fn expression(&mut self, ends: &[&str]) -> Result<Fragment> {
        let tokens = self.parser.tokens_until("an expression", &[ends, &[":=", ","][..]].concat())?;
        let expression = self.fragment(tokens, true)?;
        self.check(&format!("SELECT ({})", expression.text), &tokens[0], true)?;
        self.record_name_uses(&expression);
        Ok(expression)
    }

    /// Replaces `:name` with a session variable. In an expression the colon is optional, except within subqueries.
    fn fragment(&self, tokens: &[Token], is_expression: bool) -> Result<Fragment> {
        let (text, mut fragment) = (self.parser.text, Fragment::default());
        let (mut index, mut copied) = (0, tokens[0].start);
        let (mut allows_bare, mut outer) = (is_expression, Vec::new());
        while let Some(token) = tokens.get(index) {
            match token.tok {
                Tok::Param => {
                    let error = Error::invalid("parameters (?) are not allowed in a task or script");
                    return Err(self.parser.at_token(error, Some(token)));
                }
                Tok::Sym("(") => outer.push(allows_bare),
                Tok::Sym(")") => allows_bare = outer.pop().unwrap_or_default(),
                _ => allows_bare &= !token.is_word("SELECT") && !token.is_word("WITH"),
            }
            let Some((mut binding, end)) = self.reference(tokens, index, allows_bare)? else {
                index += 1;
                continue;
            };
            let name = &binding.name;
            let is_usable = name.starts_with(is_name_start)
                && name.chars().all(|c| is_name_part(c) && c != '$')
                && *name == name.to_lowercase()
                && !tokens.iter().any(|token| matches!(&token.tok, Tok::Variable(used) if used == name))
                && fragment.bindings.iter().all(|known| {
                    known.name != *name || (known.slot == binding.slot && known.column == binding.column)
                });
            if !is_usable {
                binding.name = format!("value${index}");
            }
            fragment.text.extend([&text[copied..token.start], "$", binding.name.as_str()]);
            fragment.bindings.push(binding);
            (index, copied) = (end, tokens[end - 1].end);
        }
        fragment.text.push_str(&text[copied..tokens[tokens.len() - 1].end]);
        Ok(fragment)
    }

    /// The use of a variable that begins at `index`, and the index after it.
    fn reference(
        &self,
        tokens: &[Token],
        index: usize,
        allows_bare: bool,
    ) -> Result<Option<(Binding, usize)>> {
        let (before, token, next) = (tokens[..index].last(), &tokens[index], tokens.get(index + 1));
        let is_operand = before.is_none_or(precedes_operand);
        let has_colon = token.is_sym(":")
            && next.is_some_and(|next| next.start == token.end)
            && !before.is_some_and(|before| begins_path(before, token));
        let is_bare = allows_bare
            && is_operand
            && !next.is_some_and(|next| matches!(next.tok, Tok::Sym("(" | "=>") | Tok::Str(_)));
        let at = index + usize::from(has_colon);
        let Some(name) = name_of(tokens.get(at)).filter(|_| has_colon || is_bare) else { return Ok(None) };
        let Some(variable) = self.variable(&name) else {
            // `v :field` is a path, and `a[:n]` a slice.
            let is_meant =
                self.slots > 0 && has_colon && is_operand && !before.is_some_and(|before| before.is_sym("["));
            return if is_meant { Err(self.undeclared(&name, Some(token))) } else { Ok(None) };
        };
        let slot = variable.slot;
        let column = name_of(tokens.get(at + 2)).filter(|_| tokens[at + 1].is_sym("."));
        let hint = match (&variable.kind, column) {
            (Kind::Value(_), _) => return Ok(Some((Binding { name, slot, column: None }, at + 1))),
            (Kind::Row, Some(name)) => {
                return Ok(Some((Binding { column: Some(name.clone()), name, slot }, at + 3)));
            }
            (Kind::Row, None) => format!("name a column of the row: {name}.column"),
            (Kind::Rows, _) => format!("use FOR r IN {name} DO … END FOR, or RETURN TABLE({name})"),
        };
        let error = Error::invalid(format!("variable '{name}' is not a single value")).hint(hint);
        Err(self.parser.at_token(error, Some(token)))
    }

    /// Reports the errors that do not depend on the values of variables.
    fn check(&mut self, sql: &str, first: &Token, is_expression: bool) -> Result<()> {
        let start = Position { line: first.line, column: first.column };
        let placed = |error: Error| {
            let error = if is_expression { error.without_position() } else { error };
            error_in_script(error.at(1, 1), start, 1)
        };
        let tokens = tokenize(sql).map_err(|failed| placed(failed.error))?;
        let is_variable = |token: &Token| matches!(token.tok, Tok::Variable(_));
        if !tokens.iter().any(is_variable) {
            let statement = self.parse_with_value(sql, &tokens, "").map_err(placed)?;
            self.script.is_procedural |= statement.runs_script();
            self.script.constant_statements.push((start, statement));
            return Ok(());
        }
        // Recorded instead of returned, so that a stored script which never reaches the statement still runs.
        let is_query = first.is_word("SELECT") || first.is_word("WITH");
        if is_query && tokens.windows(2).any(|pair| pair[0].is_word("INTO") && is_variable(&pair[1])) {
            let refused = Statement::NotSupportedYet("SELECT INTO".to_owned());
            self.script.constant_statements.push((start, refused));
            return Ok(());
        }
        // Parsing twice at every level of nesting would take exponential time.
        if self.parser.depth > 2 {
            return Ok(());
        }
        let Err(error) = self.parse_with_value(sql, &tokens, "'x'") else { return Ok(()) };
        let at = error.position().map_or((0, 0), |at| (at.line, at.column));
        let at = tokens.partition_point(|token| (token.line, token.column) < at);
        let is_certain = !tokens[at..].iter().take(NEAR_TOKENS).any(is_variable);
        // An unknown statement fails in the same way without its variables.
        let compared = if is_certain { &tokens[..] } else { &tokens[..1] };
        match self.parse_with_value(sql, compared, "1") {
            Err(other) if other == error => Err(placed(error)),
            _ => Ok(()),
        }
    }

    fn parse_with_value(&self, text: &str, tokens: &[Token], value: &str) -> Result<Statement> {
        let mut values = Variables::new();
        for token in tokens {
            if let Tok::Variable(name) = &token.tok {
                values.insert(name.clone(), value.to_owned());
            }
        }
        let session = Session { user: "", database: "", catalog: "", version: None };
        let tokens = session.resolve(variables::resolve(tokens, &values)?);
        let statement =
            Parser { text, tokens: &tokens, pos: 0, depth: self.parser.depth }.whole_statement()?;
        Ok(crate::resolved(statement, None).0)
    }
}
