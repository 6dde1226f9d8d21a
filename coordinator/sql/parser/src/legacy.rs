//! Finds the SQL whose meaning changed in 0.4.0.
//!
//! Such SQL is refused if [`MARKER`] follows one of its tokens. The marker is part of the text, so it survives the split of a script
//! into statements, and a copy through SHOW CREATE.

use std::collections::BTreeSet;

use stevedore_types::{Error, Result};

use crate::lexer::{Tok, Token, tokenize};

pub const MARKER: &str = "/*+ 0.3 */";

/// The functions whose result changed its type for some arguments.
const RETYPED_FUNCTIONS: &[&str] =
    &["ceil", "coalesce", "floor", "ifnull", "nvl", "round", "trunc", "truncate"];

fn is_marked(text: &str, token: &Token) -> bool {
    text.get(token.end..).is_some_and(|rest| rest.trim_start().starts_with(MARKER))
}

/// The constructs whose meaning changed, each with a description of the change.
fn changed_constructs(tokens: &[Token]) -> impl Iterator<Item = (&Token, String)> {
    let has_symbol = |symbol| tokens.iter().any(|token| token.is_sym(symbol));
    let has_ampersand = has_symbol("&");
    let has_star_and_join = has_symbol("*") && tokens.iter().any(|token| token.is_word("JOIN"));
    tokens.iter().zip(tokens.iter().skip(1)).enumerate().filter_map(move |(index, (token, next))| {
        let next_beyond = |symbol| tokens[index + 1..].iter().find(|token| !token.is_sym(symbol));
        let joins_by_name = token.is_word("USING") && next.is_sym("(") || token.is_word("NATURAL");
        let change = match RETYPED_FUNCTIONS.iter().find(|name| token.is_word(name)) {
            Some(name) if next.is_sym("(") => &format!("{name}() returned another type for some arguments"),
            _ if token.is_sym("^") => "^ was the exclusive or, which is now XOR",
            _ if is_fraction(token) && next_beyond(")").is_some_and(is_arithmetic)
                || is_arithmetic(token) && next_beyond("(").is_some_and(is_fraction) =>
            {
                "arithmetic on a DECIMAL and a literal such as 0.19 returned a DOUBLE"
            }
            _ if has_ampersand && (token.is_sym("<<") || token.is_sym(">>")) => "& came before << and >>",
            _ if has_star_and_join && joins_by_name => {
                "* had the key of USING or NATURAL at another position"
            }
            _ if token.is_word("SIMILAR") && next.is_word("TO") => "SIMILAR TO meant RLIKE",
            _ if token.is_word("AT") && next.is_word("TIME") => "AT TIME ZONE kept the instant",
            _ => return None,
        };
        Some((token, change.to_owned()))
    })
}

/// Adds the marker to each construct whose meaning changed. Any other text is returned unchanged.
pub fn mark(text: &str) -> String {
    let tokens = tokenize(text).unwrap_or_default();
    let mut marked = String::new();
    let mut copied = 0;
    for (token, _) in changed_constructs(&tokens).filter(|(token, _)| !is_marked(text, token)) {
        marked.extend([&text[copied..token.end], " ", MARKER]);
        copied = token.end;
    }
    marked + &text[copied..]
}

/// Fails for marked SQL that would give other results today. The error names the constructs.
pub fn require_current(text: &str) -> Result<()> {
    if text.contains(MARKER) { check_tokens(text, &tokenize(text).unwrap_or_default()) } else { Ok(()) }
}

pub(crate) fn check_tokens(text: &str, tokens: &[Token]) -> Result<()> {
    if !tokens.iter().any(|token| is_marked(text, token)) {
        return Ok(());
    }
    let changes: BTreeSet<String> = changed_constructs(tokens).map(|(_, change)| change).collect();
    if changes.is_empty() {
        return Ok(());
    }
    let changes = Vec::from_iter(changes).join(", and ");
    Err(Error::invalid(format!("the SQL was written for version 0.3 or earlier, in which {changes}")).hint(format!(
        "review each {MARKER} that SHOW CREATE shows, delete those comments, and run the statement with CREATE OR REPLACE"
    )))
}

fn is_arithmetic(token: &Token) -> bool {
    matches!(token.tok, Tok::Sym("+" | "-" | "*" | "/" | "%"))
}

fn is_fraction(token: &Token) -> bool {
    matches!(&token.tok, Tok::Number(number) if number.contains(['.', 'e', 'E']))
}

/// For each `^` whose operands may both be integers, the names that they contain, in lower case.
pub fn integer_powers(text: &str) -> Vec<Vec<String>> {
    /// Bounds the work on deeply nested operands.
    const MAX_POWERS: usize = 20;
    if !text.contains('^') {
        return Vec::new();
    }
    let tokens = tokenize(text).unwrap_or_default();
    let carets = tokens.iter().enumerate().filter(|(_, token)| token.is_sym("^"));
    let mut powers = Vec::new();
    for (index, _) in carets.take(MAX_POWERS) {
        let start = index - operand_length(tokens[..index].iter().rev(), ")", "(");
        let end = index + operand_length(tokens[index + 1..].iter(), "(", ")");
        let operands = &tokens[start..=end];
        let names = operands.iter().filter_map(|token| match &token.tok {
            Tok::Word(name) | Tok::Quoted(name) => Some(name.to_lowercase()),
            _ => None,
        });
        if !operands.iter().any(implies_fraction) {
            powers.push(names.collect());
        }
    }
    powers
}

fn implies_fraction(token: &Token) -> bool {
    const WORDS: [&str; 9] = ["avg", "decimal", "double", "exp", "float", "ln", "numeric", "real", "sqrt"];
    is_fraction(token) || token.is_sym("/") || WORDS.iter().any(|word| token.is_word(word))
}

/// Counts the tokens of the operand that starts the sequence: a value with its parentheses, qualifiers and casts.
fn operand_length<'a>(tokens: impl Iterator<Item = &'a Token>, open: &str, close: &str) -> usize {
    let mut depth = 0;
    let mut expects_value = true;
    let belongs = |token: &&Token| {
        match token.tok {
            Tok::Sym(symbol) if symbol == open => depth += 1,
            Tok::Sym(symbol) if symbol == close && depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            Tok::Sym("." | ":" | "::") => expects_value = true,
            Tok::Sym(symbol) => return expects_value && symbol == "-",
            _ => return std::mem::take(&mut expects_value),
        }
        true
    };
    tokens.take_while(belongs).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_constructs_are_marked() {
        // Each `#` is replaced by the marker.
        for expected in [
            "SELECT a^#2, '^', \"^\" -- ^",
            "SELECT a/#1.19, 0.5# * b, a * 2, IfNull#(a, 0.5), round FROM t WHERE a > 0.5",
            "SELECT a *# (0.19), ((0.5#)) * b, (0.5)",
            "SELECT a << 1, b >> 1",
            "SELECT a & b <<# 1",
            "SELECT * FROM a JOIN b USING# (id) NATURAL# JOIN c",
            "SELECT id FROM a JOIN b USING (id)",
            "MERGE INTO t USING (SELECT * FROM u) s ON true",
            "SELECT s NOT similar# to 'é', ts AT# TIME ZONE 'UTC' FROM t AT (OFFSET => 1)",
            "SELECT 'unclosed ^",
        ] {
            let marked = mark(&expected.replace('#', ""));
            assert_eq!(marked, expected.replace('#', &format!(" {MARKER}")));
            assert_eq!(mark(&marked), marked);
        }
    }

    #[test]
    fn marked_sql_is_refused_if_its_meaning_changed() {
        for text in ["SELECT a ^ 2", "SELECT /*+ 0.3 */ a + 2", "SELECT '/*+ 0.3 */', a ^ 2"] {
            assert!(require_current(text).is_ok(), "{text}");
        }
        let error =
            require_current(&mark("SELECT a ^ 2, b ^ 2, ROUND(a)")).map_err(|error| error.to_string());
        assert!(error.is_err_and(|error| {
            error.contains("which ^ was the exclusive or, which is now XOR, and round() returned")
        }));
    }

    #[test]
    fn a_power_of_fractions_is_not_taken_for_one_of_integers() {
        for text in ["1.5 ^ 2", "a ^ -0.5", "a::DOUBLE ^ 2", "a::DECIMAL(9, 2) ^ 2", "a ^ (1 / 3)", "'^'"] {
            assert!(integer_powers(text).is_empty(), "{text}");
        }
        assert_eq!(integer_powers("SELECT 0.5, t.Flags ^ 2 FROM t"), [["t", "flags"]]);
        assert_eq!(integer_powers("0.5 + (crc32(a) ^ crc32(b)) / 2"), [["crc32", "a", "crc32", "b"]]);
    }
}
