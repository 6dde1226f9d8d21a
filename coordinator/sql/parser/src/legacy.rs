//! Finds the SQL whose meaning changed in 0.4.0.
//!
//! A query in which [`MARKER`] follows a token is read as 0.3.0 read it. The marker is part of the text, so it survives the split of a
//! script into statements, and a copy through SHOW CREATE.

use crate::lexer::{Tok, Token, tokenize};

pub const MARKER: &str = "/*+ 0.3 */";

/// The functions whose result changed its type for some arguments.
pub(crate) const RETYPED_FUNCTIONS: &[&str] =
    &["ceil", "coalesce", "floor", "ifnull", "nvl", "round", "trunc", "truncate"];

pub(crate) fn is_marked(text: &str, token: &Token) -> bool {
    text.get(token.end..).is_some_and(|rest| rest.trim_start().starts_with(MARKER))
}

/// Adds the marker to each construct whose meaning changed. Any other text is returned unchanged.
pub fn mark(text: &str) -> String {
    let tokens = tokenize(text).unwrap_or_default();
    let has_symbol = |symbol| tokens.iter().any(|token| token.is_sym(symbol));
    let has_ampersand = has_symbol("&");
    let has_star_and_join = has_symbol("*") && tokens.iter().any(|token| token.is_word("JOIN"));
    let mut marked = String::new();
    let mut copied = 0;
    for (index, (token, next)) in tokens.iter().zip(tokens.iter().skip(1)).enumerate() {
        let next_beyond = |symbol| tokens[index + 1..].iter().find(|token| !token.is_sym(symbol));
        let is_retyped = next.is_sym("(") && RETYPED_FUNCTIONS.iter().any(|name| token.is_word(name))
            || is_fraction(token) && next_beyond(")").is_some_and(is_arithmetic)
            || is_arithmetic(token) && next_beyond("(").is_some_and(is_fraction);
        let is_shift = token.is_sym("<<") || token.is_sym(">>");
        let joins_by_name = token.is_word("USING") && next.is_sym("(") || token.is_word("NATURAL");
        let has_changed = token.is_sym("^")
            || is_retyped
            || is_shift && has_ampersand
            || joins_by_name && has_star_and_join
            || token.is_word("SIMILAR") && next.is_word("TO")
            || token.is_word("AT") && next.is_word("TIME");
        if has_changed && !is_marked(text, token) {
            marked.extend([&text[copied..token.end], " ", MARKER]);
            copied = token.end;
        }
    }
    marked + &text[copied..]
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
    if !text.contains('^') || text.contains(MARKER) {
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
    fn a_power_of_fractions_is_not_taken_for_one_of_integers() {
        for text in ["1.5 ^ 2", "a ^ -0.5", "a::DOUBLE ^ 2", "a::DECIMAL(9, 2) ^ 2", "a ^ (1 / 3)", "'^'"] {
            assert!(integer_powers(text).is_empty(), "{text}");
        }
        assert!(integer_powers(&mark("5 ^ 2")).is_empty());
        assert_eq!(integer_powers("SELECT 0.5, t.Flags ^ 2 FROM t"), [["t", "flags"]]);
        assert_eq!(integer_powers("0.5 + (crc32(a) ^ crc32(b)) / 2"), [["crc32", "a", "crc32", "b"]]);
    }
}
