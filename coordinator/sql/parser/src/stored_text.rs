//! Inspects the SQL that a pipe, task or view stores. It needs only tokens, so it works on queries, conditions and scripts.

use std::collections::BTreeSet;

use crate::lexer::{Tok, Token, tokenize};
use crate::quote::split_quoted_stage;

/// The text without its comments, and with one space between tokens.
pub fn normalized(text: &str) -> String {
    let Ok(tokens) = tokenize(text) else { return text.to_owned() };
    tokens.iter().filter_map(|token| text.get(token.start..token.end)).collect::<Vec<_>>().join(" ")
}

#[derive(Debug, Default)]
pub struct Mentions {
    pub stages: BTreeSet<String>,
    pub file_formats: BTreeSet<String>,
    /// The names before a dot: catalogs, databases, tables and aliases.
    pub qualifiers: BTreeSet<String>,
}

pub fn mentions(text: &str) -> Mentions {
    let tokens = tokenize(text).unwrap_or_else(|failed| failed.tokens);
    let mut found = Mentions { stages: tokens.iter().filter_map(stage).collect(), ..Mentions::default() };
    for window in tokens.windows(3) {
        let [left, symbol, right] = window else { continue };
        if symbol.is_sym(".") {
            found.qualifiers.extend(name(left));
        } else if (left.is_word("FORMAT_NAME") || left.is_word("FILE_FORMAT"))
            && (symbol.is_sym("=") || symbol.is_sym("=>"))
        {
            found.file_formats.extend(name(right));
        }
    }
    found
}

fn stage(token: &Token) -> Option<String> {
    match &token.tok {
        Tok::At(at) => Some(if at.quoted { at.name.clone() } else { at.name.to_lowercase() }),
        Tok::Str(text) => match split_quoted_stage(text) {
            Some((stage, _)) => Some(stage),
            None => text.strip_prefix('@')?.split('/').next().map(str::to_lowercase),
        },
        _ => None,
    }
}

fn name(token: &Token) -> Option<String> {
    match &token.tok {
        Tok::Quoted(name) => Some(name.clone()),
        Tok::Word(name) | Tok::Str(name) => Some(name.to_lowercase()),
        _ => None,
    }
}
