//! Completion for partly typed SQL.
//!
//! Takes the text and the cursor position, and returns the keywords and the kinds of names that fit there. The caller looks up
//! the names. It suggests no keywords where a name is required, and nothing where a new name is being defined. It works on
//! tokens rather than the grammar, because the statement is incomplete.

mod words;

use stevedore_types::options::{names_of, pipe};

use crate::ast::{CopyOptions, ObjectRef};
pub use crate::keywords::keywords;
use crate::lexer::{Tok, Token, is_name_part, tokenize};
use crate::statement_text::split;

/// The kinds of names that can be suggested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Names {
    /// Tables and streams of the given database, or of the current one if `None`.
    Tables(Option<String>),
    Databases,
    /// Stages, without their `@`.
    Stages,
    /// Stages with their `@`.
    Locations,
    /// Tables and streams of the current database, and stages with their `@`.
    Relations,
    Streams,
    Connections,
    FileFormats,
    Tasks,
    Users,
    /// Columns of these tables, plus functions if the flag is `true`.
    Columns(Vec<ObjectRef>, bool),
    Pipes,
}

/// The suggestions for a cursor position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Expected {
    /// The byte offset of the word that is being typed.
    pub start: usize,
    /// Keywords, in upper case.
    pub words: Vec<&'static str>,
    pub names: Option<Names>,
}

impl Expected {
    fn names(names: Names) -> Self {
        Self { names: Some(names), ..Self::default() }
    }

    fn words(lists: &[&[&'static str]]) -> Self {
        Self { words: lists.concat(), ..Self::default() }
    }

    fn and(mut self, words: &[&'static str]) -> Self {
        self.words.extend(words);
        self
    }
}

/// The names of the dialect's table functions, such as `copy_history`.
pub fn table_functions() -> impl Iterator<Item = &'static str> {
    crate::query::OWN_FUNCTIONS.iter().copied()
}

/// Returns the suggestions for the byte offset `position` in a text.
pub fn expected(text: &str, position: usize) -> Expected {
    let before = text.get(..position).unwrap_or(text);
    let typed = |part: fn(char) -> bool| before.len() - before.trim_end_matches(part).len();
    let stage = before.len() - typed(|c| is_name_part(c) || c == '-');
    if let Some(head) = before.get(..stage).and_then(|head| head.strip_suffix('@')) {
        let names = tokenize(head).is_ok().then_some(Names::Stages);
        return Expected { start: stage, names, ..Expected::default() };
    }
    let start = before.len() - typed(is_name_part);
    let nothing = Expected { start, ..Expected::default() };
    let (head, word) = before.split_at(start);
    // Suggest nothing inside a stage path, a URL or a number.
    if head.ends_with(['/', '~']) || word.starts_with(|c: char| c.is_ascii_digit()) {
        return nothing;
    }
    let Ok(tokens) = tokenize(head) else { return nothing };
    let begun = match split(&tokens).pop() {
        Some((piece, false)) => piece,
        _ => &[],
    };
    // Tables may be named after the cursor: `SELECT | FROM t`.
    let all = tokenize(text).unwrap_or_else(|failed| failed.tokens);
    let from = begun.first().map_or(start, |token| token.start);
    let whole = split(&all).into_iter().map(|(piece, _)| piece);
    let whole = whole.filter(|piece| piece.first().is_some_and(|first| first.start >= from)).take(1);
    let tables = whole.flat_map(named_tables).collect();
    Expected { start, ..CursorContext { tables }.after(begun) }
}

/// A table that a statement refers to, and its alias.
struct Named {
    table: ObjectRef,
    alias: Option<String>,
}

/// Returns a name's text, lower-cased unless it is quoted.
fn name(token: &Token) -> Option<String> {
    match &token.tok {
        Tok::Word(word) => Some(word.to_lowercase()),
        Tok::Quoted(name) => Some(name.clone()),
        _ => None,
    }
}

fn keyword(token: &Token) -> Option<String> {
    match &token.tok {
        Tok::Word(word) => Some(word.to_ascii_uppercase()),
        _ => None,
    }
}

fn is_one_of(token: &Token, words: &[&str]) -> bool {
    words.iter().any(|word| token.is_word(word))
}

/// The tables after FROM, JOIN, INTO, UPDATE and TABLE, and after the commas of FROM.
fn named_tables(tokens: &[Token]) -> Vec<Named> {
    let mut tables = Vec::new();
    let mut in_from = false;
    for (index, token) in tokens.iter().enumerate() {
        let names = is_one_of(token, &["FROM", "JOIN", "INTO", "UPDATE", "TABLE", "USING"]);
        if names || is_one_of(token, words::CLAUSES) {
            in_from = token.is_word("FROM");
        }
        if !(names || in_from && token.is_sym(",")) {
            continue;
        }
        let mut rest = tokens.get(index + 1..).unwrap_or(&[]);
        let Some(mut table) = rest.first().and_then(name) else { continue };
        let mut database = None;
        while let [_, dot, next, ..] = rest
            && dot.is_sym(".")
            && let Some(next) = name(next)
        {
            database = Some(std::mem::replace(&mut table, next));
            rest = rest.get(2..).unwrap_or(&[]);
        }
        rest = rest.get(1..).unwrap_or(&[]);
        if rest.first().is_some_and(|token| token.is_word("AS")) {
            rest = rest.get(1..).unwrap_or(&[]);
        }
        let alias = rest.first().filter(|token| !is_one_of(token, words::CLAUSES)).and_then(name);
        tables.push(Named { table: ObjectRef { database, name: table }, alias });
    }
    tables
}

/// Returns the tokens outside closed brackets. Each closing bracket is kept and acts as an operand.
fn outermost(tokens: &[Token]) -> Vec<&Token> {
    let mut kept: Vec<&Token> = Vec::new();
    for token in tokens {
        if matches!(token.tok, Tok::Sym(")" | "]" | "}"))
            && let Some(open) = kept.iter().rposition(|t| matches!(t.tok, Tok::Sym("(" | "[" | "{")))
        {
            kept.truncate(open);
        }
        kept.push(token);
    }
    kept
}

/// The tokens of the COPY in `CREATE … AS COPY …`.
fn copy_of_pipe(tokens: &[Token]) -> Option<&[Token]> {
    let (head, copy) = tokens.split_at(tokens.iter().position(|token| token.is_word("AS"))? + 1);
    (head.first()?.is_word("CREATE") && copy.first()?.is_word("COPY")).then_some(copy)
}

struct CursorContext {
    tables: Vec<Named>,
}

impl CursorContext {
    fn columns(&self) -> Expected {
        let tables = self.tables.iter().map(|named| named.table.clone()).collect();
        Expected::names(Names::Columns(tables, true))
    }

    /// What may follow the tokens of a statement.
    fn after(&self, tokens: &[Token]) -> Expected {
        let flat = outermost(copy_of_pipe(tokens).unwrap_or(tokens));
        if let [before @ .., qualifier, dot] = flat.as_slice()
            && dot.is_sym(".")
        {
            return self.after_dot(before, qualifier);
        }
        match flat.iter().rposition(|token| token.is_sym("(")) {
            Some(open) => {
                let (outside, inside) = flat.split_at(open);
                self.in_brackets(outside, inside.get(1..).unwrap_or(&[]))
            }
            None => self.in_statement(&flat),
        }
    }

    fn after_dot(&self, before: &[&Token], qualifier: &Token) -> Expected {
        let Some(qualifier) = name(qualifier) else { return Expected::default() };
        let owned: Vec<Token> = before.iter().map(|token| (*token).clone()).collect();
        match self.after(&owned).names {
            Some(Names::Tables(None) | Names::Relations) => Expected::names(Names::Tables(Some(qualifier))),
            Some(Names::Columns(..)) => {
                let called = |named: &&Named| {
                    named.alias.as_ref() == Some(&qualifier) || named.table.name == qualifier
                };
                let tables = self.tables.iter().filter(called).map(|named| named.table.clone());
                Expected::names(Names::Columns(tables.collect(), false))
            }
            _ => Expected::default(),
        }
    }

    fn in_brackets(&self, outside: &[&Token], inside: &[&Token]) -> Expected {
        if inside.first().is_some_and(|first| is_one_of(first, &["SELECT", "WITH"])) {
            return self.in_statement(inside);
        }
        let words: Vec<String> = outside.iter().filter_map(|token| keyword(token)).collect();
        let last = words.last().map_or("", String::as_str);
        // `CREATE TABLE t (` or `INSERT INTO t (`, with no earlier column list.
        let names_columns = |intro: &str| {
            outside.iter().any(|token| token.is_word(intro)) && !outside.iter().any(|token| token.is_sym(")"))
        };
        match (words.first().map_or("", String::as_str), last) {
            (_, "FILE_FORMAT") => options(inside, &words::format_options()),
            (_, "CONNECTION" | "COPY_OPTIONS" | "CREDENTIALS" | "ENCRYPTION" | "FILES") => {
                Expected::default()
            }
            ("CREATE", _) if names_columns("TABLE") && !words.iter().any(|word| word == "AS") => {
                let column = inside.rsplit(|token| token.is_sym(",")).next().unwrap_or(&[]);
                match column.len() {
                    0 => Expected::default(),
                    1 => Expected::words(&[words::TYPES]),
                    _ => Expected::words(&[words::COLUMN]),
                }
            }
            ("INSERT" | "REPLACE", _) if outside.len() <= 5 && names_columns("INTO") && last != "VALUES" => {
                let tables = self.tables.iter().take(1).map(|named| named.table.clone()).collect();
                Expected::names(Names::Columns(tables, false))
            }
            _ if outside.last().is_some_and(|token| matches!(token.tok, Tok::At(_))) => {
                options(inside, &["FILES", "FILE_FORMAT", "PATTERN"])
            }
            _ if inside.is_empty() => self.columns().and(words::OPERANDS).and(&["SELECT"]),
            _ if inside.last().is_some_and(|last| last.is_word("AS")) => Expected::words(&[words::TYPES]),
            _ if awaits_operand(inside) => self.columns().and(words::OPERANDS),
            _ if last == "OVER" => Expected::words(&[&["ORDER BY", "PARTITION BY"]]),
            _ => Expected::words(&[words::after_operand("").0]),
        }
    }

    fn in_statement(&self, flat: &[&Token]) -> Expected {
        let Some(last) = flat.last() else { return Expected::words(&[words::STATEMENTS]) };
        let words: Vec<String> = flat.iter().filter_map(|token| keyword(token)).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let first = words.first().copied().unwrap_or("");
        if flat.len() == words.len()
            && first != "SELECT"
            && let Some(expected) = after_beginning(&words)
        {
            return expected;
        }
        if last.is_sym("=") || last.is_sym("=>") {
            let option = flat.iter().rev().nth(1).and_then(|token| keyword(token)).unwrap_or_default();
            let values = match (option.as_str(), words.contains(&"NOTIFICATION")) {
                ("TYPE", true) => &["AZURE_QUEUE", "HTTP", "PUBSUB", "SQS", "WEBHOOK"],
                _ => words::values(&option),
            };
            if !values.is_empty() || matches!(first, "COPY" | "CREATE" | "ALTER") {
                return Expected::words(&[values]);
            }
        }
        if let Some(expected) = in_pipe(&words) {
            return expected;
        }
        let clause = flat.iter().rev().find(|token| is_one_of(token, words::CLAUSES));
        let clause = clause.and_then(|token| keyword(token)).unwrap_or_default();
        let previous = words.iter().rev().nth(1).copied().unwrap_or("");
        let is_listing = last.is_sym(",") && clause == "FROM";
        match keyword(last).unwrap_or_default().as_str() {
            "FROM"
                if previous == "DISTINCT"
                    && words.iter().rev().nth(2).is_some_and(|w| matches!(*w, "IS" | "NOT")) =>
            {
                self.columns().and(words::OPERANDS)
            }
            "FROM" if first == "COPY" => Expected::names(Names::Locations),
            "FROM" if first == "SHOW" && previous == "COLUMNS" => Expected::names(Names::Tables(None)),
            "FROM" if first == "SHOW" => Expected::names(Names::Databases),
            "FROM" | "JOIN" => Expected::names(Names::Relations),
            "INTO" if first == "COPY" => Expected::names(Names::Relations),
            "INTO" | "UPDATE" | "USING" | "TABLE" => Expected::names(Names::Tables(None)),
            "AS" if first == "CREATE" => Expected::words(&[&["SELECT", "WITH"]]),
            "AS" | "LIMIT" | "OFFSET" => Expected::default(),
            "IS" => Expected::words(&[&["DISTINCT FROM", "NOT NULL", "NULL"]]),
            "GROUP" | "ORDER" | "PARTITION" => Expected::words(&[&["BY"]]),
            "LEFT" | "RIGHT" | "FULL" | "INNER" | "CROSS" => Expected::words(&[&["JOIN"]]),
            "UNION" => Expected::words(&[&["ALL", "SELECT"]]),
            "ALL" if previous == "UNION" => Expected::words(&[&["SELECT"]]),
            _ if is_listing => Expected::names(Names::Relations),
            _ if first == "COPY" && clause == "FROM" => Expected::words(&[&names_of(CopyOptions::specs())]),
            _ if first == "COPY" && clause == "INTO" => Expected::words(&[&["FROM"]]),
            _ if first == "CREATE" && !words.contains(&"SELECT") => created(&words),
            _ if awaits_operand(flat) => {
                let distinct: &[&str] = if last.is_word("SELECT") { &["DISTINCT"] } else { &[] };
                self.columns().and(words::OPERANDS).and(distinct)
            }
            _ => {
                let (near, next) = words::after_operand(&clause);
                Expected::words(&[near, next])
            }
        }
    }
}

/// `KEY = value …`, separated by white space or commas.
fn options(inside: &[&Token], keys: &[&'static str]) -> Expected {
    match inside {
        [.., key, equals] if equals.is_sym("=") || equals.is_sym("=>") => {
            Expected::words(&[words::values(&keyword(key).unwrap_or_default())])
        }
        _ => Expected::words(&[keys]),
    }
}

/// Whether the tokens end with an operator, comma or keyword that needs an operand.
fn awaits_operand(flat: &[&Token]) -> bool {
    match flat {
        [] => true,
        [before @ .., last] => match &last.tok {
            Tok::Word(_) => is_one_of(last, words::AWAIT_OPERAND),
            // `SELECT *` and `count(*` are complete, but `a *` is not.
            Tok::Sym("*") => !awaits_operand(before),
            Tok::Sym(sym) => !matches!(*sym, ")" | "]" | "}"),
            _ => false,
        },
    }
}

/// Returns the suggestions after a statement's first words, if those words alone determine them.
fn after_beginning(words: &[&str]) -> Option<Expected> {
    let is_new = matches!(words, ["CREATE", .., "NOT", "EXISTS"]);
    let words: Vec<&str> = match words {
        [before @ .., "IF", "EXISTS"] | [before @ .., "IF", "NOT", "EXISTS"] => before.to_vec(),
        [first, "OR", "ALTER" | "REPLACE", kind @ ..] if !kind.is_empty() => {
            std::iter::once(*first).chain(kind.iter().copied()).collect()
        }
        _ => words.to_vec(),
    };
    if let Some((_, next)) = words::AFTER.iter().find(|(begun, _)| *begun == words) {
        let expected = Expected::words(&[*next]);
        return Some(if words == ["DESC"] {
            Expected { names: Some(Names::Tables(None)), ..expected }
        } else {
            expected
        });
    }
    let names = match words.as_slice() {
        _ if is_new => return Some(Expected::default()),
        ["DROP" | "ALTER" | "DESC" | "TRUNCATE" | "OPTIMIZE" | "UNDROP" | "RENAME", "TABLE"] => {
            Names::Tables(None)
        }
        ["CREATE", "TABLE" | "DATABASE" | "STAGE" | "CONNECTION" | "STREAM" | "TASK" | "USER" | "ROLE"]
        | ["CREATE", "PIPE"]
        | ["CREATE", "FILE", "FORMAT"]
        | ["CREATE", "NOTIFICATION", "INTEGRATION"]
        | ["SET" | "UNSET" | "WITH"] => return Some(Expected::default()),
        ["DESCRIBE"] => Names::Tables(None),
        ["USE"] | ["DROP", "DATABASE"] => Names::Databases,
        ["LIST" | "LS" | "REMOVE" | "RM" | "GET" | "PRESIGN"] => Names::Locations,
        ["DROP" | "ALTER" | "DESC", "STAGE"] | ["SHOW", "CREATE", "STAGE"] => Names::Stages,
        ["DROP" | "DESC", "STREAM"] => Names::Streams,
        ["DROP" | "DESC", "CONNECTION"] => Names::Connections,
        ["DROP", "FILE", "FORMAT"] => Names::FileFormats,
        ["DROP" | "ALTER" | "DESC" | "EXECUTE", "TASK"] | ["SHOW", "CREATE", "TASK"] => Names::Tasks,
        ["DROP" | "ALTER" | "DESC", "PIPE"] => Names::Pipes,
        ["DROP" | "ALTER", "USER"] => Names::Users,
        _ => return None,
    };
    Some(Expected::names(names))
}

/// Returns the suggestions after the name in CREATE PIPE or ALTER PIPE.
fn in_pipe(words: &[&str]) -> Option<Expected> {
    let has = |word| words.contains(&word);
    let options = names_of(pipe::OPTIONS);
    Some(Expected::words(match words {
        ["CREATE", "PIPE", ..] | ["CREATE", "OR", _, "PIPE", ..] => {
            if !has("AS") {
                return Some(Expected::words(&[&options, &["AS"]]));
            }
            &[&["COPY INTO"]]
        }
        ["ALTER", "PIPE", ..] if has("SET") || has("UNSET") => return Some(Expected::words(&[&options])),
        ["ALTER", "PIPE", ..] if has("REFRESH") => &[&["MODIFIED_AFTER", "PREFIX"]],
        ["ALTER", "PIPE", ..] if has("RETRY") || has("DISMISS") => &[&["FILES"]],
        ["ALTER", "PIPE", ..] if has("RELOAD") => &[&["DRY RUN", "PATTERN"]],
        ["ALTER", "PIPE", ..] => &[&["DISMISS", "REFRESH", "RELOAD", "RETRY", "SET", "UNSET"]],
        _ => return None,
    }))
}

/// Returns the suggestions after the object name in a CREATE statement.
fn created(words: &[&str]) -> Expected {
    let words = words.strip_prefix(&["CREATE", "OR", "ALTER"]).unwrap_or(words);
    match words.iter().find(|word| !matches!(**word, "CREATE" | "OR" | "REPLACE")) {
        Some(&"TABLE") => Expected::words(&[&["AS", "FROM CHANGES", "PARTITION BY"]]),
        Some(&"STREAM") if words.last() == Some(&"ON") => Expected::words(&[&["TABLE"]]),
        Some(&"STREAM") => Expected::words(&[&["ON TABLE", "APPEND_ONLY", "COMMENT"]]),
        Some(&("STAGE" | "CONNECTION")) => Expected::words(&[words::STORAGE_OPTIONS]),
        Some(&"FILE") => Expected::words(&[&words::format_options()]),
        _ => Expected::default(),
    }
}

#[cfg(test)]
mod tests;
