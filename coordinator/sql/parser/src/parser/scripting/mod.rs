//! Compiles SQL scripting: declarations, branches and loops around ordinary statements.

mod fragments;
mod loops;
mod missing_colons;

use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, spellings};

use self::loops::Exit;
use self::missing_colons::NameUses;
use super::check_depth;
use crate::ast::{Binding, Fragment, Instruction, RowsTarget, Script, Slot};
use crate::lexer::{Tok, Token, tokenize};
use crate::statement_text::begins_block;
use crate::syntax::Parser;

/// A procedure must fit into one replicated command.
const MAX_BYTES: usize = 32 << 10;
const MAX_BLOCK_DEPTH: usize = 32;
/// The words that end a list of statements.
const BLOCK_ENDS: [&str; 5] = ["END", "ELSE", "ELSEIF", "WHEN", "UNTIL"];

#[derive(Clone, PartialEq)]
enum Kind {
    /// With its declared type, if any.
    Value(Option<SqlType>),
    Row,
    Rows,
}

#[derive(Clone)]
struct Variable {
    name: String,
    slot: Slot,
    kind: Kind,
}

struct Compiler<'a> {
    parser: Parser<'a>,
    script: Script,
    /// The variables in scope, innermost last.
    variables: Vec<Variable>,
    slots: usize,
    block_depth: usize,
    /// The BREAK and CONTINUE statements whose loops have not ended yet.
    exits: Vec<Exit<'a>>,
    /// The line of the current statement.
    line: u32,
    name_uses: NameUses,
}

/// `depth` is the number of statements that enclose the script.
pub(crate) fn compile(text: &str, parameters: &[&str], depth: usize) -> Result<Script> {
    check_depth(depth).map_err(|error| error.at(1, 1))?;
    if text.len() > MAX_BYTES {
        let error = Error::exhausted(format!("the script has {} bytes", text.len()));
        return Err(error
            .hint(format!("at most {MAX_BYTES} are allowed: split it into procedures"))
            .at(1, 1));
    }
    let tokens = tokenize(text).map_err(|failed| failed.error)?;
    let length = tokens.iter().rposition(|token| !token.is_sym(";")).map_or(0, |last| last + 1);
    let mut compiler = Compiler {
        parser: Parser { text, tokens: &tokens[..length], pos: 0, depth },
        script: Script::default(),
        variables: Vec::new(),
        slots: 0,
        block_depth: 0,
        exits: Vec::new(),
        line: 1,
        name_uses: NameUses::default(),
    };
    for name in parameters {
        compiler.declare((*name).to_owned(), Kind::Value(None));
    }
    compiler.whole_script()?;
    compiler.script.missing_colons = compiler.name_uses.missing_colons();
    Ok(compiler.script)
}

impl Compiler<'_> {
    fn whole_script(&mut self) -> Result<()> {
        if self.parser.at_end() {
            return Err(self.parser.expected("a statement, or BEGIN …; … END"));
        }
        let is_block = self.begins_block();
        if is_block {
            self.block_start()?;
            // Without its END, so that the last statement needs no semicolon.
            let tokens = self.parser.tokens;
            match tokens.split_last() {
                Some((last, before)) if last.is_word("END") => self.parser.tokens = before,
                _ => return Err(self.parser.expected_at("END", None)),
            }
        }
        self.statements()?;
        if !self.parser.at_end() {
            return Err(self.parser.expected("a statement"));
        }
        if !is_block
            && let [(_, Instruction::Run { target: target @ RowsTarget::Discard, .. })] =
                self.script.instructions.as_mut_slice()
        {
            *target = RowsTarget::Return;
        }
        self.check_exits()
    }

    fn begins_block(&self) -> bool {
        matches!(self.parser.rest(), [first, next, ..] if first.is_word("DECLARE") || begins_block(first, Some(next)))
    }

    /// `[DECLARE declaration; …] BEGIN`.
    fn block_start(&mut self) -> Result<()> {
        if self.parser.eat_kw("DECLARE") {
            self.script.is_procedural = true;
            while !self.parser.is_kw("BEGIN") && !self.parser.at_end() {
                self.mark_line();
                self.declaration()?;
                self.parser.expect_sym(";")?;
            }
        }
        self.parser.expect_kw("BEGIN")
    }

    /// A list of statements, which is a scope.
    fn statements(&mut self) -> Result<()> {
        if self.block_depth == MAX_BLOCK_DEPTH {
            let error = Error::invalid(format!("blocks are nested more than {MAX_BLOCK_DEPTH} deep"));
            return Err(self.parser.at_token(error, self.parser.peek()));
        }
        self.block_depth += 1;
        let outer = self.variables.len();
        while !self.parser.at_end() && !BLOCK_ENDS.iter().any(|word| self.parser.is_kw(word)) {
            if !self.parser.is_sym(";") {
                self.mark_line();
                self.statement()?;
            }
            if !self.parser.at_end() {
                self.parser.expect_sym(";")?;
            }
        }
        self.variables.truncate(outer);
        self.block_depth -= 1;
        Ok(())
    }

    fn statement(&mut self) -> Result<()> {
        let token = self.parser.peek();
        let word = match token.map(|token| &token.tok) {
            Some(Tok::Word(word)) => word.to_ascii_uppercase(),
            _ => String::new(),
        };
        match word.as_str() {
            _ if self.parser.peek_at(1).is_some_and(|next| next.is_sym(":=")) => self.assignment()?,
            _ if self.begins_block() => {
                let outer = self.variables.len();
                self.block_start()?;
                self.statements()?;
                self.parser.expect_kw("END")?;
                self.variables.truncate(outer);
            }
            "LET" => {
                self.parser.pos += 1;
                self.declaration()?;
            }
            "IF" => {
                self.parser.pos += 1;
                self.branches("ELSEIF", None)?;
                self.end("IF")?;
            }
            "CASE" => self.case()?,
            "FOR" | "WHILE" | "REPEAT" | "LOOP" => self.repetition(&word)?,
            "BREAK" | "CONTINUE" => self.exit()?,
            "RETURN" => self.returning()?,
            "THROW" => {
                self.parser.pos += 1;
                let message = self.expression(&[])?;
                self.emit(Instruction::Throw(message));
            }
            "OPEN" | "FETCH" | "CLOSE" => return Err(self.no_cursors()),
            "EXCEPTION" => {
                let error = Error::not_supported("EXCEPTION handlers")
                    .hint("an error ends the script and rolls back its open transaction");
                return Err(self.parser.at_token(error, token));
            }
            _ => return self.run(&[], RowsTarget::Discard),
        }
        self.script.is_procedural = true;
        Ok(())
    }

    fn no_cursors(&self) -> Error {
        let error = Error::not_supported("cursors").hint("use FOR r IN SELECT … DO … END FOR");
        self.parser.at_token(error, self.parser.peek())
    }

    /// `name [type | RESULTSET] [{:= | DEFAULT} value]`.
    fn declaration(&mut self) -> Result<()> {
        let name = self.parser.object_name("the name of a variable")?;
        if self.parser.is_kw("CURSOR") {
            return Err(self.no_cursors());
        }
        let kind = if self.parser.eat_kw("RESULTSET") {
            Kind::Rows
        } else if self.parser.is_sym(":=") || self.parser.is_kw("DEFAULT") {
            Kind::Value(None)
        } else if matches!(self.parser.peek(), Some(Token { tok: Tok::Word(_), .. })) {
            Kind::Value(Some(self.parser.script_type()?))
        } else {
            return Err(self.parser.expected("':=' or a type"));
        };
        let variable = Variable { name, slot: self.new_slot(), kind };
        if self.parser.eat_sym(":=") || self.parser.eat_kw("DEFAULT") {
            self.assign(&variable)?;
        } else if variable.kind == Kind::Rows {
            return Err(self.parser.expected("':='"));
        } else {
            let text = match &variable.kind {
                Kind::Value(Some(ty)) => format!("CAST(NULL AS {ty})"),
                _ => "NULL".to_owned(),
            };
            let value = Fragment { text, bindings: Vec::new() };
            self.emit(Instruction::Assign { slot: variable.slot, value });
        }
        self.variables.push(variable);
        Ok(())
    }

    fn assignment(&mut self) -> Result<()> {
        let token = self.parser.peek();
        let name = self.parser.object_name("the name of a variable")?;
        let variable = self.variable(&name).cloned().ok_or_else(|| self.undeclared(&name, token))?;
        self.parser.pos += 1;
        self.assign(&variable)
    }

    fn assign(&mut self, Variable { name, slot, kind }: &Variable) -> Result<()> {
        match kind {
            Kind::Rows => self.run(&[], RowsTarget::Variable(*slot)),
            Kind::Row => {
                let error = Error::invalid(format!("the row '{name}' cannot be assigned"));
                Err(self.parser.at_token(error, self.parser.peek()))
            }
            Kind::Value(ty) => {
                let mut value = self.expression(&[])?;
                if let Some(ty) = ty {
                    value.text = format!("CAST(({}) AS {ty})", value.text);
                }
                self.emit(Instruction::Assign { slot: *slot, value });
                Ok(())
            }
        }
    }

    fn case(&mut self) -> Result<()> {
        self.parser.pos += 1;
        let mut operand = None;
        if !self.parser.is_kw("WHEN") {
            let (slot, value) = (self.new_slot(), self.expression(&["WHEN"])?);
            self.emit(Instruction::Assign { slot, value });
            operand = Some(slot);
        }
        self.parser.expect_kw("WHEN")?;
        self.branches("WHEN", operand)?;
        self.parser.expect_kw("END")?;
        self.parser.eat_kw("CASE");
        Ok(())
    }

    /// `condition THEN … [separator condition THEN …] [ELSE …]`.
    fn branches(&mut self, separator: &str, operand: Option<Slot>) -> Result<()> {
        let mut ends = Vec::new();
        loop {
            self.mark_line();
            let mut condition = self.expression(&["THEN"])?;
            if let Some(slot) = operand {
                condition.text = format!("$case$operand = ({})", condition.text);
                condition.bindings.push(Binding { name: "case$operand".to_owned(), slot, column: None });
            }
            self.parser.expect_kw("THEN")?;
            let test = self.emit(Instruction::JumpUnless { condition, to: 0 });
            self.statements()?;
            ends.push(self.emit(Instruction::Jump { to: 0 }));
            self.set_jump(test, self.here());
            if !self.parser.eat_kw(separator) {
                break;
            }
        }
        if self.parser.eat_kw("ELSE") {
            self.statements()?;
        }
        for end in ends {
            self.set_jump(end, self.here());
        }
        Ok(())
    }

    fn returning(&mut self) -> Result<()> {
        self.parser.pos += 1;
        if self.parser.eat_kw("TABLE") {
            self.parser.expect_sym("(")?;
            if self.parser.peek_at(1).is_some_and(|next| next.is_sym(")")) {
                let slot = self.result_set()?;
                self.emit(Instruction::ReturnRows(slot));
            } else {
                self.run(&[], RowsTarget::Return)?;
            }
            return self.parser.expect_sym(")");
        }
        let value = if self.ends_statement() { None } else { Some(self.expression(&[])?) };
        self.emit(Instruction::Return(value));
        Ok(())
    }

    fn result_set(&mut self) -> Result<Slot> {
        let token = self.parser.peek();
        let name = self.parser.object_name("a RESULTSET variable")?;
        match self.variable(&name) {
            Some(Variable { slot, kind: Kind::Rows, .. }) => Ok(*slot),
            Some(_) => Err(self.parser.expected_at("a RESULTSET variable", token)),
            None => Err(self.undeclared(&name, token)),
        }
    }

    fn end(&mut self, word: &str) -> Result<()> {
        if self.parser.eat_kws(&["END", word]) {
            Ok(())
        } else {
            Err(self.parser.expected(&format!("END {word}")))
        }
    }

    fn ends_statement(&self) -> bool {
        self.parser.at_end() || self.parser.is_sym(";")
    }

    fn variable(&self, name: &str) -> Option<&Variable> {
        self.variables.iter().rfind(|variable| variable.name == name)
    }

    fn undeclared(&self, name: &str, token: Option<&Token>) -> Error {
        let error = Error::invalid(format!("variable '{name}' is not declared"))
            .hint(format!("declare it with LET {name} := …"));
        self.parser.at_token(spellings::Kind::Variable.explain(name, error), token)
    }

    fn declare(&mut self, name: String, kind: Kind) -> Slot {
        let slot = self.new_slot();
        self.variables.push(Variable { name, slot, kind });
        slot
    }

    fn new_slot(&mut self) -> Slot {
        self.slots += 1;
        self.slots - 1
    }

    fn mark_line(&mut self) {
        self.line = self.parser.place(self.parser.peek()).0;
    }

    /// The index of the next instruction.
    fn here(&self) -> usize {
        self.script.instructions.len()
    }

    /// Returns the instruction's index.
    fn emit(&mut self, instruction: Instruction) -> usize {
        self.script.instructions.push((self.line, instruction));
        self.here() - 1
    }

    fn set_jump(&mut self, jump: usize, target: usize) {
        if let Instruction::Jump { to } | Instruction::JumpUnless { to, .. } | Instruction::Next { to, .. } =
            &mut self.script.instructions[jump].1
        {
            *to = target;
        }
    }
}
