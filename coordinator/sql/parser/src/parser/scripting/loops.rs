//! FOR, WHILE, REPEAT, LOOP, BREAK and CONTINUE. A loop's label follows its END, so exits are resolved there.

use stevedore_types::{Error, Result};

use super::{Compiler, Kind};
use crate::ast::{Instruction, RowsTarget};
use crate::lexer::Token;

pub(super) struct Exit<'a> {
    jump: usize,
    is_break: bool,
    label: Option<String>,
    token: Option<&'a Token>,
}

impl Compiler<'_> {
    /// `word` is the loop's keyword, in upper case.
    pub(super) fn repetition(&mut self, word: &str) -> Result<()> {
        self.parser.pos += 1;
        let (outer_variables, outer_exits) = (self.variables.len(), self.exits.len());
        let test = match word {
            "FOR" => Some(self.iteration()?),
            "WHILE" => Some(Instruction::JumpUnless { condition: self.expression(&["DO"])?, to: 0 }),
            _ => None,
        };
        let (start, has_test) = (self.here(), test.is_some());
        if let Some(test) = test {
            self.emit(test);
            self.parser.expect_kw("DO")?;
        }
        self.statements()?;
        self.variables.truncate(outer_variables);
        self.mark_line();
        let again = if word == "REPEAT" {
            self.parser.expect_kw("UNTIL")?;
            Instruction::JumpUnless { condition: self.expression(&["END"])?, to: start }
        } else {
            Instruction::Jump { to: start }
        };
        let again = self.emit(again);
        if has_test {
            self.set_jump(start, again + 1);
        }
        self.end(word)?;
        let label = self.label()?;
        for exit in self.exits.split_off(outer_exits) {
            if exit.label.is_none() || exit.label == label {
                self.set_jump(exit.jump, again + usize::from(exit.is_break));
            } else {
                self.exits.push(exit);
            }
        }
        Ok(())
    }

    /// `name IN {[REVERSE] low TO high | result set | statement}`. Returns the instruction that starts each round.
    fn iteration(&mut self) -> Result<Instruction> {
        let name = self.parser.object_name("the name of a variable")?;
        self.parser.expect_kw("IN")?;
        let (cursor, start) = (self.new_slot(), self.parser.pos);
        let source = self.parser.tokens_until("a range, a RESULTSET variable or a query", &["TO", "DO"])?;
        let is_range = self.parser.is_kw("TO") && !source.last().is_some_and(|last| last.is_word("SIMILAR"));
        self.parser.pos = start;
        let (open, kind) = if is_range {
            let is_reverse = self.parser.eat_kw("REVERSE");
            let low = self.expression(&["TO"])?;
            self.parser.expect_kw("TO")?;
            let high = self.expression(&["DO"])?;
            (Instruction::OpenRange { cursor, low, high, is_reverse }, Kind::Value(None))
        } else if source.len() == 1 {
            (Instruction::OpenRows { cursor, rows: self.result_set()? }, Kind::Row)
        } else {
            self.run(&["DO"], RowsTarget::Variable(cursor))?;
            (Instruction::OpenRows { cursor, rows: cursor }, Kind::Row)
        };
        self.emit(open);
        Ok(Instruction::Next { cursor, slot: self.declare(name, kind), to: 0 })
    }

    pub(super) fn exit(&mut self) -> Result<()> {
        let is_break = self.parser.is_kw("BREAK");
        let token = self.parser.next();
        let (label, jump) = (self.label()?, self.emit(Instruction::Jump { to: 0 }));
        self.exits.push(Exit { jump, is_break, label, token });
        Ok(())
    }

    fn label(&mut self) -> Result<Option<String>> {
        if self.ends_statement() { Ok(None) } else { self.parser.object_name("';' or a label").map(Some) }
    }

    pub(super) fn check_exits(&self) -> Result<()> {
        let Some(exit) = self.exits.first() else { return Ok(()) };
        let error = match &exit.label {
            Some(label) => Error::invalid(format!("no enclosing loop has the label '{label}'"))
                .hint(format!("a label follows the end of its loop: END LOOP {label}")),
            None => Error::invalid("BREAK and CONTINUE are allowed only within a loop"),
        };
        Err(self.parser.at_token(error, exit.token))
    }
}
