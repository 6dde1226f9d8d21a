//! Scripts with several statements.
//!
//! Finds the boundaries between statements, and determines whether a shell's input so far is complete. A `;` ends a statement,
//! except inside the BEGIN … END of a task.

use stevedore_types::error::Position;
use stevedore_types::{Error, Result};

use crate::MAX_STATEMENT_BYTES;
use crate::ast::Statement;
use crate::lexer::{LexError, Tok, Token, tokenize};
use crate::parser::parse_statement;
use crate::session::Session;
use crate::statement_text::{split, text_of, with_stack};
use crate::variables::{self, Variables};

/// Whether a shell's input is ready to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    /// Nothing but white space and comments.
    Empty,
    /// The last statement, string, name or comment is unfinished.
    Incomplete,
    /// The input ends with `;`, or has an error that more input cannot fix.
    Complete,
}

/// Moves an error's position from its statement, which starts at `statement`, to the enclosing script.
pub fn error_in_script(error: Error, statement: Position, statements: usize) -> Error {
    let Some(position) = error.position() else {
        return if statements > 1 {
            error.context(format!("statement at line {}", statement.line))
        } else {
            error
        };
    };
    let mut moved = error.with_text(error.message_with_context());
    if let Some(hint) = error.hint_text() {
        moved = moved.hint(hint);
    }
    let column = if position.line == 1 { statement.column + position.column - 1 } else { position.column };
    moved.at(statement.line + position.line - 1, column)
}

/// Determines whether a shell's input is ready to run.
pub fn completeness(text: &str) -> Completeness {
    match tokenize(text) {
        Ok(tokens) if tokens.is_empty() => Completeness::Empty,
        Ok(tokens) => match split(&tokens).last() {
            Some((_, ended)) if !ended => Completeness::Incomplete,
            _ => Completeness::Complete,
        },
        Err(failed) if failed.unterminated => Completeness::Incomplete,
        Err(_) if text.trim_end().ends_with(';') => Completeness::Complete,
        Err(_) => Completeness::Incomplete,
    }
}

/// Returns the delimiter that is still open at the end of a text: the quote of a string or name, `*` for a comment, or the last
/// bracket.
pub fn open_mark(text: &str) -> Option<char> {
    match tokenize(text) {
        Ok(tokens) => open_bracket(&tokens).and_then(|open| match open.tok {
            Tok::Sym(bracket) => bracket.chars().next(),
            _ => None,
        }),
        Err(failed) if failed.unterminated => match text.get(failed.offset..)?.chars().next()? {
            '/' => Some('*'),
            'x' | 'X' => Some('\''),
            quote => Some(quote),
        },
        Err(_) => None,
    }
}

/// The byte range of each token. Only white space and comments are between them.
pub fn token_ranges(text: &str) -> Result<Vec<std::ops::Range<usize>>> {
    let tokens = tokenize(text).map_err(|failed| failed.error)?;
    Ok(tokens.iter().map(|token| token.start..token.end).collect())
}

/// Whether a statement about a database calls it SCHEMA. The parsed statement does not show that.
pub fn has_schema_keyword(text: &str) -> bool {
    let is_verb = |token: &Token| ["CREATE", "REPLACE", "DROP", "USE"].iter().any(|verb| token.is_word(verb));
    let is_name = |token: &Token| matches!(token.tok, Tok::Word(_) | Tok::Quoted(_));
    let tokens = tokenize(text).unwrap_or_default();
    tokens.windows(3).any(|words| is_verb(&words[0]) && words[1].is_word("SCHEMA") && is_name(&words[2]))
}

/// The last bracket that is not closed.
pub(crate) fn open_bracket(tokens: &[Token]) -> Option<&Token> {
    let mut open = Vec::new();
    for token in tokens {
        match token.tok {
            Tok::Sym("(" | "[" | "{") => open.push(token),
            Tok::Sym(")" | "]" | "}") => drop(open.pop()),
            _ => {}
        }
    }
    open.pop()
}

/// Returns the text of each statement, without its `;`. The statements need not be valid, but their tokens must be.
///
/// # Errors
/// Invalid input, with a position, for a string, name or comment that is not closed, or a stray character.
pub fn split_script(text: &str) -> Result<Vec<String>> {
    let tokens = tokenize(text).map_err(|failed| failed.error)?;
    Ok(split(&tokens).into_iter().map(|(piece, _)| text_of(text, piece).to_owned()).collect())
}

/// Like [`split_script`], but also returns the start position of each statement. A comment with an idempotency key directly
/// before or after a statement is appended to it.
///
/// # Errors
/// As [`split_script`].
pub fn split_script_with_positions(text: &str) -> Result<Vec<(Position, String)>> {
    let tokens = tokenize(text).map_err(|failed| failed.error)?;
    let place = |piece: &[Token]| {
        piece.first().map_or(Position { line: 1, column: 1 }, |token| Position {
            line: token.line,
            column: token.column,
        })
    };
    let with_key = |piece: &[Token]| match key_comment(text, &tokens, piece) {
        Some(comment) => format!("{} {comment}", text_of(text, piece)),
        None => text_of(text, piece).to_owned(),
    };
    Ok(split(&tokens).into_iter().map(|(piece, _)| (place(piece), with_key(piece))).collect())
}

/// The comment `/* idempotency_key … */` between a statement and the tokens around it.
fn key_comment<'t>(text: &'t str, tokens: &[Token], statement: &[Token]) -> Option<&'t str> {
    let (start, end) = (statement.first()?.start, statement.last()?.end);
    let before = tokens[..tokens.partition_point(|token| token.start < start)].last();
    let after = tokens.get(tokens.partition_point(|token| token.start < end));
    let before = text[before.map_or(0, |token| token.end)..start].trim_end();
    let after = text[end..after.map_or(text.len(), |token| token.start)].trim_start();
    // Ignore a key comment that is itself commented out.
    let is_live = |at: &usize| !before[..*at].rsplit('\n').next().is_some_and(|line| line.contains("--"));
    let comments = [
        before.rfind("/*").filter(is_live).map(|at| &before[at..]),
        after.find("*/").map(|at| &after[..at + 2]),
    ];
    comments.into_iter().flatten().find(|comment| {
        let inner = comment.strip_circumfix("/*", "*/");
        inner.is_some_and(|inner| inner.trim_start().starts_with("idempotency_key"))
    })
}

/// Returns the position where a name first appears in a statement, as an identifier, a stage or a string that names an object.
/// An alias definition (`… AS name`) has the lowest priority.
pub fn position_of_name(text: &str, name: &str) -> Option<Position> {
    let tokens = tokenize(text).ok()?;
    let rank = |index: usize, token: &Token| {
        let same = |other: &str| other.eq_ignore_ascii_case(name);
        let given = index.checked_sub(1).and_then(|i| tokens.get(i)).is_some_and(|t| t.is_word("AS"));
        match &token.tok {
            Tok::Word(text) | Tok::Quoted(text) if same(text) => Some(u8::from(given) * 2),
            Tok::At(at) if same(&at.name) => Some(0),
            Tok::Dollar(n) if name.strip_prefix('$').is_some_and(|rest| rest == n.to_string()) => Some(0),
            Tok::Str(text) if same(text) => Some(1),
            _ => None,
        }
    };
    let ranked = tokens.iter().enumerate().filter_map(|(i, token)| Some((rank(i, token)?, i, token)));
    let (_, _, found) = ranked.min_by_key(|(rank, i, _)| (*rank, *i))?;
    Some(Position { line: found.line, column: found.column })
}

/// The stage or URL that a recorded COPY reads. The text may be masked or truncated, so it is not parsed.
pub fn copy_source(text: &str) -> Option<String> {
    let tokens = tokenize(text).unwrap_or_else(|failed| failed.tokens);
    tokens.windows(2).filter(|pair| pair[0].is_word("FROM")).find_map(|pair| match &pair[1].tok {
        Tok::At(_) | Tok::Uri(_) => Some(text_of(text, &pair[1..]).to_owned()),
        Tok::Str(location) if location.starts_with('@') || location.contains("://") => Some(location.clone()),
        _ => None,
    })
}

/// The name as the statement spells it in double quotes, if that is on the right of a comparison or in VALUES, where a
/// string may have been meant.
pub fn double_quoted_operand(text: &str, name: &str) -> Option<String> {
    let tokens = tokenize(text).ok()?;
    let has_values = tokens.iter().any(|token| token.is_word("VALUES"));
    let takes_value = |token: &Token| {
        let is_any = |symbols: &[&str]| symbols.iter().any(|symbol| token.is_sym(symbol));
        is_any(&["=", "<>", "!="]) || token.is_word("LIKE") || (has_values && is_any(&["(", ","]))
    };
    tokens.windows(2).find_map(|pair| match &pair[1].tok {
        Tok::Quoted(spelled) if spelled.eq_ignore_ascii_case(name) && takes_value(&pair[0]) => {
            Some(spelled.clone())
        }
        _ => None,
    })
}

pub(crate) fn parse_one(
    text: &str,
    variables: &Variables,
    session: Option<&Session<'_>>,
) -> Result<Statement> {
    check_length(text.len(), 1, 1)?;
    let tokens = tokenize(text).map_err(|failed: Box<LexError>| failed.error)?;
    let pieces = split(&tokens);
    match pieces.as_slice() {
        [] => Err(Error::invalid("the statement is empty").at(1, 1)),
        [(only, _)] => {
            let mut tokens = variables::resolve(only, variables)?;
            if let Some(session) = session {
                tokens = session.resolve(tokens);
            }
            with_stack(|| parse_statement(text, &tokens))
        }
        [(first, _), (second, _), ..] => {
            // Report an error in the first statement first, because the text after its ';' is then rarely a real second
            // statement.
            let tokens = variables::resolve(first, variables)?;
            with_stack(|| parse_statement(text, &tokens))?;
            let error = Error::invalid("expected one statement, found a second one after ';'");
            Err(match second.first() {
                Some(token) => error.at(token.line, token.column),
                None => error,
            })
        }
    }
}

pub(crate) fn parse_all(text: &str) -> Result<Vec<(String, Statement)>> {
    let tokens = tokenize(text).map_err(|failed| failed.error)?;
    split(&tokens)
        .into_iter()
        .map(|(piece, _)| {
            let own = text_of(text, piece);
            let (line, column) = piece.first().map_or((1, 1), |token| (token.line, token.column));
            check_length(own.len(), line, column)?;
            let tokens = variables::resolve(piece, &Variables::new())?;
            Ok((own.to_owned(), with_stack(|| parse_statement(text, &tokens))?))
        })
        .collect()
}

pub(crate) fn check_length(bytes: usize, line: u32, column: u32) -> Result<()> {
    if bytes > MAX_STATEMENT_BYTES {
        return Err(Error::exhausted(format!(
            "the statement has {bytes} bytes; at most {MAX_STATEMENT_BYTES} are allowed"
        ))
        .hint("put large data into files and load them with COPY INTO")
        .at(line, column));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used)]
    use super::*;

    #[test]
    fn a_statement_keeps_the_comment_with_its_key() {
        let script = "/* idempotency_key = a */\nSELECT 1; SELECT 2 /* idempotency_key = b */; /* other */ SELECT 3;\n\
                      -- /* idempotency_key = c */\nSELECT 4";
        let statements: Vec<String> =
            split_script_with_positions(script).unwrap().into_iter().map(|(_, sql)| sql).collect();
        let keyed = ["SELECT 1 /* idempotency_key = a */", "SELECT 2 /* idempotency_key = b */"];
        assert_eq!(statements, [keyed[0], keyed[1], "SELECT 3", "SELECT 4"]);
    }

    #[test]
    fn a_script_is_cut_at_semicolons_outside_of_strings_comments_and_task_blocks() {
        let script = "SELECT ';'; -- a; b\nSHOW TABLES;;\n CREATE TASK t AS BEGIN INSERT INTO a VALUES (CASE WHEN 1 = 1 \
                      THEN 1 END); SELECT 2; END;\nSELECT 3";
        let pieces = split_script(script).unwrap();
        assert_eq!(pieces.len(), 4, "{pieces:?}");
        assert_eq!(pieces[0], "SELECT ';'");
        assert_eq!(pieces[1], "SHOW TABLES");
        assert!(pieces[2].starts_with("CREATE TASK") && pieces[2].ends_with("SELECT 2; END"));
        assert_eq!(pieces[3], "SELECT 3");
        let parsed = parse_all(script).unwrap();
        assert!(matches!(&parsed[2].1, Statement::CreateTask(create) if create.name == "t"));
    }

    #[test]
    fn errors_of_a_script_point_into_the_whole_text() {
        let error = parse_all("SELECT 1;\nSELECT 2;\n  DROP TABL t").unwrap_err();
        let position = error.position().unwrap();
        assert_eq!((position.line, position.column), (3, 8));
    }

    #[test]
    fn incomplete_input_is_detected() {
        for (text, expected) in [
            ("", Completeness::Empty),
            ("  -- nothing\n", Completeness::Empty),
            ("SELECT 1", Completeness::Incomplete),
            ("SELECT 1;", Completeness::Complete),
            ("SELECT 1; -- done", Completeness::Complete),
            ("SELECT 1; SELECT", Completeness::Incomplete),
            ("SELECT ';", Completeness::Incomplete),
            ("SELECT 1 /* ;", Completeness::Incomplete),
            ("CREATE TASK t AS BEGIN SELECT 1;", Completeness::Incomplete),
            ("CREATE TASK t AS BEGIN SELECT 1; END;", Completeness::Complete),
            ("CREATE TASK t AS BEGIN BEGIN; SELECT 1; COMMIT; END;", Completeness::Complete),
            ("CREATE TASK t AS BEGIN IF (1 = 1) THEN SELECT 1;", Completeness::Incomplete),
            ("CREATE TASK t AS BEGIN IF (1 = 1) THEN SELECT 1; END IF;", Completeness::Incomplete),
            ("CREATE TASK t AS BEGIN IF (1 = 1) THEN SELECT 1; END IF; END;", Completeness::Complete),
            ("CREATE TASK t AS BEGIN CASE 1 WHEN 1 THEN SELECT 1; END CASE; END;", Completeness::Complete),
            ("CREATE TASK t AS DECLARE x INT;", Completeness::Incomplete),
            ("CREATE TASK t AS DECLARE x INT; BEGIN SELECT 1; END;", Completeness::Complete),
            ("CREATE TASK t AS BEGIN BEGIN WORK; SELECT 1; COMMIT WORK; END;", Completeness::Complete),
            ("SELECT 1abc;", Completeness::Complete),
        ] {
            assert_eq!(completeness(text), expected, "{text}");
        }
    }

    #[test]
    fn a_name_is_found_where_it_is_used() {
        let place = |text: &str, name: &str| position_of_name(text, name).map(|p| (p.line, p.column));
        assert_eq!(place("SELECT a AS x,\n  x + 1 FROM t", "x"), Some((2, 3)));
        assert_eq!(place("SELECT 'x', X FROM t", "x"), Some((1, 13)));
        assert_eq!(place("COPY INTO t FROM @landing/a/", "landing"), Some((1, 18)));
        assert_eq!(place("SELECT $1, $2 FROM @s (FILE_FORMAT => 'f')", "f"), Some((1, 39)));
        assert_eq!(place("SELECT $1, $12, $2 FROM @s", "$2"), Some((1, 17)));
        assert_eq!(place("SELECT 1", "y"), None);
    }

    #[test]
    fn single_statement_parser_requires_exactly_one() {
        assert!(parse_one("SELECT 1;;", &Variables::new(), None).is_ok());
        let error = parse_one("SELECT 1; SELECT 2", &Variables::new(), None).unwrap_err();
        assert_eq!(error.position().unwrap().column, 11);
        assert!(parse_one(" ; ", &Variables::new(), None).unwrap_err().to_string().contains("empty"));
        let long = format!("SELECT '{}'", "x".repeat(MAX_STATEMENT_BYTES));
        assert!(parse_one(&long, &Variables::new(), None).unwrap_err().to_string().contains("at most"));
    }

    #[test]
    fn statement_position_maps_to_script_position() {
        let at = |line, column| Position { line, column };
        let moved = |error| error_in_script(error, at(3, 5), 2);
        assert_eq!(moved(Error::invalid("x").at(1, 8)).position(), Some(at(3, 12)));
        assert_eq!(moved(Error::invalid("x").at(2, 8)).position(), Some(at(4, 8)));
        assert_eq!(moved(Error::invalid("x").hint("y")).to_string(), "statement at line 3: x; y");
    }
}
