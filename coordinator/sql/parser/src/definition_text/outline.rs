//! Finds the parts of a statement in its text.

use std::collections::HashMap;
use std::ops::Range;

use stevedore_types::Result;
use stevedore_types::options::table;

use super::Key;
use crate::lexer::{Tok, Token, tokenize};

/// Beside the table options. The conditions of a keyed table contain `name = value` too, so only known names count.
const OTHER_OPTIONS: [&str; 5] =
    ["COMMENT", "MAX_DELAY", "CHANGE_RETENTION", "ERROR_INTEGRATION", "WAREHOUSE"];
const ATTRIBUTES: [&str; 5] = ["DEFAULT", "COMMENT", "ALIASES", "NULL_IF", "PROVISIONAL"];

pub(super) struct Element {
    pub(super) key: Key,
    pub(super) span: Range<usize>,
    /// Equal for texts that differ only in layout, quotes and the case of words.
    identity: String,
}

#[derive(Default)]
pub(super) struct Outline {
    /// In the order of the text.
    pub(super) elements: Vec<Element>,
    index_by_key: HashMap<Key, usize>,
    pub(super) tokens: Vec<Token>,
    /// The columns and constraints between the first parentheses.
    pub(super) list_items: Vec<Range<usize>>,
    /// Where another option of the table or pipe belongs.
    pub(super) options_end: usize,
    /// What is between the parentheses of FILE_FORMAT.
    pub(super) format_list: Option<Range<usize>>,
}

impl Outline {
    pub(super) fn new(text: &str) -> Result<Self> {
        let tokens = tokenize(text).map_err(|failed| failed.error)?;
        let mut outline = Self::default();
        // SETTINGS (…) may precede it.
        let start = outer(&tokens).find(|at| tokens[*at].is_word("CREATE") || tokens[*at].is_word("COPY"));
        let statement = without_trailing(&tokens[start.unwrap_or_default()..], ";");
        let kind = statement
            .iter()
            .find(|token| ["COPY", "PIPE", "STAGE", "TABLE"].iter().any(|word| token.is_word(word)));
        match kind {
            Some(token) if token.is_word("COPY") => outline.add_copy(text, statement),
            Some(token) if token.is_word("PIPE") => outline.add_pipe(text, statement),
            Some(token) if token.is_word("STAGE") => outline.add_stage(text, statement),
            Some(_) => outline.add_table(text, statement),
            None => {}
        }
        Ok(Self { tokens, ..outline })
    }

    pub(super) fn find(&self, key: &Key) -> Option<&Element> {
        self.index_by_key.get(key).map(|index| &self.elements[*index])
    }

    pub(super) fn identity(&self, key: &Key) -> Option<&str> {
        self.find(key).map(|element| element.identity.as_str())
    }

    pub(super) fn has_column(&self, name: &str) -> bool {
        self.find(&Key::Column(name.to_owned())).is_some()
    }

    fn add(&mut self, key: Key, tokens: &[Token], identity: String) {
        if !tokens.is_empty() && !self.index_by_key.contains_key(&key) {
            self.index_by_key.insert(key.clone(), self.elements.len());
            self.elements.push(Element { key, span: span_of(tokens), identity });
        }
    }

    fn add_table(&mut self, text: &str, tokens: &[Token]) {
        self.options_end = span_of(tokens).end;
        let mut rest = tokens;
        if let Some(open) = outer(tokens).find(|at| tokens[*at].is_sym("(") || tokens[*at].is_word("FROM"))
            && tokens[open].is_sym("(")
        {
            let end = outer(tokens).find(|at| *at > open).unwrap_or(tokens.len());
            let list = without_trailing(&tokens[open + 1..end], ")");
            let commas: Vec<usize> =
                outer(list).filter(|at| list[*at].is_sym(",")).map(|at| at + 1).collect();
            for item in split_before(list, [0].into_iter().chain(commas)) {
                self.add_list_item(text, item);
            }
            rest = &tokens[end..];
        }
        let is_option = |at: &usize| {
            let mut names = table::OPTIONS.iter().map(|spec| spec.name).chain(OTHER_OPTIONS);
            let is_layout = rest[*at].is_word("PARTITION") || rest[*at].is_word("CLUSTER");
            let has_value = is_assignment(rest, *at)
                || rest.get(at + 1).is_some_and(|next| matches!(next.tok, Tok::Str(_)));
            (is_layout && rest.get(at + 1).is_some_and(|next| next.is_word("BY")))
                || (has_value && names.any(|name| rest[*at].is_word(name)))
        };
        if let Some(start) =
            outer(rest).find(|at| rest[*at].is_word("DELETE") && starts_keyed_clause(rest, *at))
        {
            let is_end = |at: &usize| *at > start + 2 && (is_option(at) || starts_keyed_clause(rest, *at));
            let end = outer(rest).find(is_end).unwrap_or(rest.len());
            // A condition can be added, but not changed.
            self.add(Key::Option("DELETE WHEN".to_owned()), &rest[start..end], "delete when".to_owned());
        }
        for option in split_before(rest, outer(rest).filter(is_option)) {
            self.add(Key::Option(word_of(text, &option[0])), option, identity_of(text, option));
        }
    }

    fn add_list_item(&mut self, text: &str, item: &[Token]) {
        self.list_items.push(span_of(item));
        if starts_check(item, 0) {
            return self.add_check(text, item);
        }
        let column = identity_of(text, &item[..1]);
        self.add(Key::Column(column.clone()), item, String::new());
        let starts = outer(item).filter(|at| *at == 1 || (*at > 1 && starts_attribute(item, *at)));
        for (number, part) in split_before(item, starts).into_iter().enumerate() {
            let name = match ATTRIBUTES.into_iter().find(|name| part[0].is_word(name)) {
                _ if number == 0 => "TYPE",
                Some(name) => name,
                None if part[0].is_word("NOT") => "NOT NULL",
                // It is the default.
                None if part[0].is_word("NULL") => continue,
                None => {
                    self.add_check(text, part);
                    continue;
                }
            };
            self.add(Key::Attribute(column.clone(), name), part, identity_of(text, part));
        }
    }

    fn add_check(&mut self, text: &str, tokens: &[Token]) {
        let open = tokens.iter().position(|token| token.is_sym("(")).unwrap_or_default();
        self.add(Key::Check(identity_of(text, &tokens[open..])), tokens, String::new());
    }

    fn add_pipe(&mut self, text: &str, tokens: &[Token]) {
        let copy =
            outer(tokens).find(|at| *at > 0 && tokens[*at].is_word("COPY") && tokens[at - 1].is_word("AS"));
        let Some(copy) = copy else { return };
        let head = &tokens[..copy - 1];
        self.options_end = span_of(head).end;
        self.add_assignments(text, head, Key::Option);
        self.add_copy(text, &tokens[copy..]);
    }

    fn add_copy(&mut self, text: &str, tokens: &[Token]) {
        // CONNECTION belongs to the location before it.
        let is_option = |at: &usize| is_assignment(tokens, *at) && !tokens[*at].is_word("CONNECTION");
        let first = outer(tokens).find(is_option).unwrap_or(tokens.len());
        self.add(Key::CopySource, &tokens[..first], identity_of(text, &tokens[..first]));
        self.add_load_options(text, &tokens[first..], Key::CopyOption);
    }

    fn add_stage(&mut self, text: &str, tokens: &[Token]) {
        self.options_end = span_of(tokens).end;
        self.add_load_options(text, tokens, Key::Option);
    }

    /// The options of a COPY or stage. Those within FILE_FORMAT and COPY_OPTIONS change independently.
    fn add_load_options(&mut self, text: &str, tokens: &[Token], key_of: fn(String) -> Key) {
        for option in assignments(tokens) {
            match option {
                [name, _, open, list @ .., close] if name.is_word("FILE_FORMAT") && open.is_sym("(") => {
                    self.format_list = Some(open.end..close.start);
                    self.add_assignments(text, list, Key::FormatOption);
                }
                [name, _, open, list @ .., _] if name.is_word("COPY_OPTIONS") && open.is_sym("(") => {
                    self.add_assignments(text, list, Key::CopyOption);
                }
                _ => self.add_assignments(text, option, key_of),
            }
        }
    }

    fn add_assignments(&mut self, text: &str, tokens: &[Token], key_of: fn(String) -> Key) {
        for option in assignments(tokens) {
            self.add(key_of(word_of(text, &option[0])), option, identity_of(text, option));
        }
    }
}

/// The positions of the tokens outside of brackets, and of the brackets that open there.
fn outer(tokens: &[Token]) -> impl Iterator<Item = usize> {
    let mut depth = 0usize;
    (0..tokens.len()).filter(move |at| {
        let is_outer = depth == 0;
        match tokens[*at].tok {
            Tok::Sym("(" | "[" | "{") => depth += 1,
            Tok::Sym(")" | "]" | "}") => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_outer
    })
}

/// The runs of tokens that begin at the `starts`, without the commas between them. None is empty.
fn split_before(tokens: &[Token], starts: impl Iterator<Item = usize>) -> Vec<&[Token]> {
    let bounds: Vec<usize> = starts.chain([tokens.len()]).collect();
    let runs = bounds.windows(2).map(|pair| without_trailing(&tokens[pair[0]..pair[1]], ","));
    runs.filter(|run| !run.is_empty()).collect()
}

fn without_trailing<'a>(tokens: &'a [Token], symbol: &str) -> &'a [Token] {
    match tokens {
        [rest @ .., last] if last.is_sym(symbol) => rest,
        _ => tokens,
    }
}

fn assignments(tokens: &[Token]) -> Vec<&[Token]> {
    split_before(tokens, outer(tokens).filter(|at| is_assignment(tokens, *at)))
}

fn is_assignment(tokens: &[Token], at: usize) -> bool {
    matches!(tokens[at].tok, Tok::Word(_))
        && tokens.get(at + 1).is_some_and(|next| next.is_sym("=") || next.is_sym("=>"))
}

fn starts_keyed_clause(tokens: &[Token], at: usize) -> bool {
    let clauses =
        [("DELETE", "WHEN"), ("SEQUENCE", "BY"), ("WITH", "TIES"), ("RESYNC", "BY"), ("UNCHANGED", "VALUE")];
    let next = tokens.get(at + 1);
    tokens[at].is_word("ON")
        || clauses
            .iter()
            .any(|(first, second)| tokens[at].is_word(first) && next.is_some_and(|next| next.is_word(second)))
}

fn starts_check(tokens: &[Token], at: usize) -> bool {
    let is_word = |at: usize, word: &str| tokens.get(at).is_some_and(|token| token.is_word(word));
    let is_named = at >= 2 && is_word(at - 2, "CONSTRAINT");
    let has_condition = tokens.get(at + 1).is_some_and(|next| next.is_sym("("));
    (is_word(at, "CONSTRAINT") && is_word(at + 2, "CHECK"))
        || (is_word(at, "CHECK") && has_condition && !is_named)
}

fn starts_attribute(tokens: &[Token], at: usize) -> bool {
    let token = &tokens[at];
    if tokens[at - 1].is_word("DEFAULT") || tokens[at - 1].is_word("NOT") {
        return false;
    }
    let is_not_null = token.is_word("NOT") && tokens.get(at + 1).is_some_and(|next| next.is_word("NULL"));
    is_not_null
        || token.is_word("NULL")
        || ATTRIBUTES.iter().any(|name| token.is_word(name))
        || starts_check(tokens, at)
}

fn span_of(tokens: &[Token]) -> Range<usize> {
    tokens.first().map_or(0, |first| first.start)..tokens.last().map_or(0, |last| last.end)
}

fn word_of(text: &str, token: &Token) -> String {
    match &token.tok {
        Tok::Word(word) => word.to_ascii_uppercase(),
        _ => text[token.start..token.end].to_ascii_uppercase(),
    }
}

fn identity_of(text: &str, tokens: &[Token]) -> String {
    let mut words = Vec::new();
    for token in tokens {
        words.push(match &token.tok {
            Tok::Word(word) | Tok::Quoted(word) => word.to_lowercase(),
            Tok::Str(value) => format!("{value:?}"),
            Tok::Number(number) => number.clone(),
            Tok::Sym(symbol) => (*symbol).to_owned(),
            _ => text[token.start..token.end].to_owned(),
        });
    }
    words.join(" ")
}
