//! Finds the statements in a list of tokens, without parsing them.

use crate::lexer::Token;

/// The stack size that one statement may need. `sqlparser` recurses when it parses, prints and drops a tree, and its frames are
/// large in unoptimised builds.
const STACK_BYTES: usize = 64 << 20;

/// Runs `parse` with enough stack for the most deeply nested statement that the limits allow.
pub(crate) fn with_stack<T>(parse: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK_BYTES / 2, STACK_BYTES, parse)
}

pub(crate) fn text_of<'a>(text: &'a str, tokens: &[Token]) -> &'a str {
    match (tokens.first(), tokens.last()) {
        (Some(first), Some(last)) => text.get(first.start..last.end).unwrap_or(""),
        _ => "",
    }
}

/// Splits tokens at `;` and skips empty statements. The flag indicates whether a statement ended with `;`.
pub(crate) fn split(tokens: &[Token]) -> Vec<(&[Token], bool)> {
    let mut pieces = Vec::new();
    let mut start = 0;
    let mut blocks = Blocks::default();
    for (i, token) in tokens.iter().enumerate() {
        if token.is_sym(";") && !blocks.open() {
            if let Some(piece) = tokens.get(start..i).filter(|piece| !piece.is_empty()) {
                pieces.push((piece, true));
            }
            start = i + 1;
            blocks = Blocks::default();
        } else {
            blocks.see(i - start, token, tokens.get(i + 1));
        }
    }
    if let Some(piece) = tokens.get(start..).filter(|piece| !piece.is_empty()) {
        pieces.push((piece, false));
    }
    pieces
}

/// Constructs other than blocks that `END …` can close.
const ENDED: &[&str] = &["IF", "FOR", "WHILE", "LOOP", "REPEAT"];

/// Whether this is a BEGIN that opens a block rather than a transaction (`BEGIN;`, `BEGIN TRANSACTION`, `BEGIN WORK`).
pub(crate) fn begins_block(token: &Token, next: Option<&Token>) -> bool {
    let of_transaction =
        |next: &Token| next.is_sym(";") || next.is_word("TRANSACTION") || next.is_word("WORK");
    token.is_word("BEGIN") && !next.is_some_and(of_transaction)
}

/// Tracks BEGIN … END and CASE … END inside a task statement.
#[derive(Default)]
struct Blocks {
    /// The statement is CREATE TASK or ALTER TASK.
    task: bool,
    depth: usize,
    /// Between `AS DECLARE` and its BEGIN.
    declares: bool,
    /// The previous token was ALTER, as in EXPLAIN CREATE OR ALTER TASK.
    after_alter: bool,
    /// The previous token was AS.
    after_as: bool,
    /// The previous token was END.
    after_end: bool,
}

impl Blocks {
    fn open(&self) -> bool {
        self.depth > 0 || self.declares
    }

    fn see(&mut self, index: usize, token: &Token, next: Option<&Token>) {
        // CREATE [OR REPLACE] TASK, ALTER TASK
        if (index <= 3 || (index == 4 && self.after_alter)) && token.is_word("TASK") {
            self.task = true;
        }
        self.after_alter = token.is_word("ALTER");
        if !self.task {
            return;
        }
        let case = token.is_word("CASE") && !self.after_end;
        if begins_block(token, next) || (self.depth > 0 && case) {
            self.depth += 1;
            self.declares = false;
        } else if self.depth == 0 && self.after_as && token.is_word("DECLARE") {
            self.declares = true;
        } else if token.is_word("END")
            && !next.is_some_and(|next| ENDED.iter().any(|word| next.is_word(word)))
        {
            self.depth = self.depth.saturating_sub(1);
        }
        self.after_as = token.is_word("AS");
        self.after_end = token.is_word("END");
    }
}

/// Builds the query that evaluates a condition. It returns one row with one column.
pub fn condition_query(condition: &str) -> String {
    format!("SELECT CAST((\n{condition}\n) AS BOOLEAN) AS holds")
}
