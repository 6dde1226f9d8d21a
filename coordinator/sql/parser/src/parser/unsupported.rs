//! Statements of the dialect that are not implemented. They are recognised by their first words and reported by name.

use stevedore_types::Result;

use crate::ast::Statement;
use crate::lexer::Tok;
use crate::syntax::Parser;

/// Kinds of objects that CREATE, ALTER and DROP may name.
const OBJECTS: &[&str] = &["FUNCTION", "SEQUENCE", "INDEX", "CATALOG", "DICTIONARY", "TAG", "SHARE"];

/// Kinds of objects whose names have several words.
const LONG_OBJECTS: &[&[&str]] = &[
    &["MATERIALIZED", "VIEW"],
    &["AGGREGATING", "INDEX"],
    &["ASYNC", "AGGREGATING", "INDEX"],
    &["INVERTED", "INDEX"],
    &["NGRAM", "INDEX"],
    &["VECTOR", "INDEX"],
    &["VIRTUAL", "COLUMN"],
    &["EXTERNAL", "TABLE"],
    &["DYNAMIC", "TABLE"],
    &["PASSWORD", "POLICY"],
    &["NETWORK", "POLICY"],
    &["MASKING", "POLICY"],
    &["ROW", "ACCESS", "POLICY"],
    &["WORKLOAD", "GROUP"],
];

impl Parser<'_> {
    /// Recognises `CREATE FUNCTION …` and similar statements. Returns `None` if the kind is unknown.
    pub(super) fn unsupported_object(&mut self, verb: &str, kind: &str) -> Option<Statement> {
        if kind == "PROCEDURE" {
            self.skip_rest();
            return Some(Statement::NotSupported(format!("{verb} PROCEDURE: use CREATE OR ALTER PROCEDURE")));
        }
        if kind == "WAREHOUSE" && self.rest().len() > 1 {
            self.skip_rest();
            return Some(Statement::NotSupported(format!(
                "{verb} WAREHOUSE: a warehouse exists for each group that workers are configured with, as in \
                 `stevedore worker --group NAME`"
            )));
        }
        for words in LONG_OBJECTS {
            if words.iter().enumerate().all(|(i, word)| self.is_kw_at(i, word)) {
                self.skip_rest();
                return Some(Statement::NotSupportedYet(format!("{verb} {}", words.join(" "))));
            }
        }
        let alters = verb == "ALTER" && matches!(kind, "DATABASE" | "SCHEMA");
        if (OBJECTS.contains(&kind) || alters) && self.rest().len() > 1 {
            self.skip_rest();
            return Some(Statement::NotSupportedYet(format!("{verb} {kind}")));
        }
        None
    }

    /// Recognises an unsupported statement by its first word, given in upper case.
    pub(super) fn unsupported(&mut self, word: &str) -> Result<Statement> {
        let more = self.rest().len() > 1;
        let second = |parser: &Self| match parser.peek_at(1).map(|token| &token.tok) {
            Some(Tok::Word(word)) => word.to_ascii_uppercase(),
            _ => String::new(),
        };
        let not_yet = match word {
            "VACUUM" | "ANALYZE" | "REFRESH" | "REPORT" if more => Some(word.to_owned()),
            "UNDROP" | "RENAME" | "EXCHANGE" | "EXECUTE" | "ATTACH" if more => {
                let second = second(self);
                Some(format!("{word} {second}"))
            }
            _ => None,
        };
        if let Some(what) = not_yet {
            self.skip_rest();
            return Ok(Statement::NotSupportedYet(what.trim().to_owned()));
        }
        Err(self.expected(
            "a statement (SELECT, COPY INTO, INSERT, CREATE, DROP, ALTER, SHOW, DESC, LIST, REMOVE, USE, SET, …)",
        ))
    }
}
