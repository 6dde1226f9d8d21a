//! Converts the dialect's tokens to tokens that `sqlparser` understands.
//!
//! Syntax that the library does not support is replaced with generated names, which are resolved later in the tree:
//! - a location after FROM or JOIN becomes `"__stage_<i>"`;
//! - the type of a cast becomes `__type_<i>`, so that the library need not parse our types;
//! - a path (`:a.b[0]`, `['k']`, `.1`) becomes a cast to `__path_<i>`, which binds as tightly as `::`;
//! - `{key: value}` becomes `MAP {key: value}`, whose keys may be any expressions;
//! - `$n` becomes a quoted name, `?` becomes a numbered placeholder.
//!
//! `AT (…)` after a table and `WITH …` after a stream are removed, and matched up later by the position of the preceding name.
//!
//! Names with these prefixes are rejected in the user's text. This pass also measures the depth of the tree, because dropping
//! and printing a tree use stack space.

use sqlparser::tokenizer::{Location, Span, Token as LibToken, TokenWithSpan};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::flatten;
use super::mutation::TARGET;
use super::suffix::{self, FoundSuffix, Suffix};
use crate::ast::StageSource;
use crate::lexer::{Tok, Token, at_of_string, precedes_expression};
use crate::{legacy, syntax};

/// The maximum depth that an expression may reach by chaining operators.
const MAX_CHAIN: usize = 1000;
/// How many elements a path may have.
const MAX_PATH: usize = 100;

pub(super) const STAGE: &str = "__stage_";
pub(super) const TYPE: &str = "__type_";
pub(super) const PATH: &str = "__path_";
/// Prefixes that are reserved for generated names.
const RESERVED: &[&str] =
    &[STAGE, TYPE, PATH, TARGET, "__rel_", "__cast", "__try_cast", "__variant_get", "__col_"];

/// The tokens for the library, and the meanings of the generated names.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    pub(super) tokens: Vec<TokenWithSpan>,
    pub(super) types: Vec<SqlType>,
    /// Each path as a JSON array.
    pub(super) paths: Vec<String>,
    pub(super) stages: Vec<StageSource>,
    pub(super) suffixes: Vec<FoundSuffix>,
    pub(super) parameters: usize,
    /// The tokens are the query of a view.
    pub(super) is_view: bool,

    /// The texts of the items of the outermost SELECT.
    pub(super) items: Vec<String>,
    /// The position of each token: line, column and byte range.
    pub(super) places: Vec<(u64, u64, std::ops::Range<usize>)>,
}

/// The state for one level of parentheses.
#[derive(Debug, Default)]
struct Frame {
    saw_select: bool,
    in_from: bool,
    /// A relation may appear here.
    expecting: bool,
    /// Inside CAST( … ) and similar functions, AS is followed by a type.
    cast: bool,
    /// The current depth of the expression at this level; `deepest` is the maximum so far.
    depth: usize,
    deepest: usize,
}

struct Walk<'a> {
    text: &'a str,
    tokens: &'a [Token],
    /// The start offsets of the parameters, in text order.
    given: Vec<usize>,
    pos: usize,
    frames: Vec<Frame>,
    frame: Frame,
    /// Whether the previous token ends an operand that `:` or `[` can follow.
    operand: bool,
    out: Prepared,
    /// The number of parentheses that enclose the whole query.
    base: usize,
    /// The number of open parentheses, brackets and braces.
    nesting: usize,
    /// The open map literals.
    maps: Vec<MapLiteral>,
    /// Where the current item of the outermost SELECT began.
    item: ItemState,
}

/// A `{key: value, …}` that is being read.
#[derive(Debug)]
struct MapLiteral {
    /// [`Walk::nesting`] inside of it.
    nesting: usize,
    /// The key of the current entry has ended, so a `:` starts a path.
    in_value: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ItemState {
    Before,
    From(usize),
    Done,
}

/// Prepares the tokens of a query or an expression.
pub(super) fn prepare(text: &str, tokens: &[Token]) -> Result<Prepared> {
    let base = tokens.iter().take_while(|token| token.is_sym("(")).count();
    let is_parameter = |token: &&Token| token.tok == Tok::Param;
    let mut given: Vec<usize> = tokens.iter().filter(is_parameter).map(|token| token.start).collect();
    given.sort_unstable();
    legacy::check_tokens(text, tokens)?;
    let mut walk = Walk {
        text,
        tokens,
        given,
        pos: 0,
        frames: Vec::new(),
        frame: Frame::default(),
        operand: false,
        out: Prepared::default(),
        base,
        nesting: 0,
        maps: Vec::new(),
        item: ItemState::Before,
    };
    while walk.pos < tokens.len() {
        walk.step()?;
    }
    walk.end_item();
    while let Some(parent) = walk.frames.pop() {
        walk.close(parent);
    }
    let deepest = walk.frame.deepest.max(walk.frame.depth);
    if deepest > MAX_CHAIN {
        return Err(walk.too_deep(tokens.first()));
    }
    Ok(walk.out)
}

fn error_at(error: Error, token: Option<&Token>) -> Error {
    match token {
        Some(token) => error.at(token.line, token.column),
        None => error,
    }
}

impl<'a> Walk<'a> {
    fn token(&self, ahead: usize) -> Option<&'a Token> {
        self.tokens.get(self.pos + ahead)
    }

    fn rest_after(&self, ahead: usize) -> &'a [Token] {
        self.tokens.get(self.pos + ahead + 1..).unwrap_or(&[])
    }

    fn too_deep(&self, token: Option<&Token>) -> Error {
        let error = Error::exhausted(format!("an expression chains more than {MAX_CHAIN} operators"))
            .hint("use IN (…) for long lists of alternatives");
        error_at(error, token)
    }

    fn emit(&mut self, token: &Token, lib: LibToken) {
        let start = Location { line: u64::from(token.line), column: u64::from(token.column) };
        self.out.places.push((start.line, start.column, token.start..token.end));
        self.out.tokens.push(TokenWithSpan { token: lib, span: Span { start, end: start } });
    }

    fn deeper(&mut self, token: &Token) -> Result<()> {
        self.frame.depth += 1;
        if self.frame.depth > MAX_CHAIN { Err(self.too_deep(Some(token))) } else { Ok(()) }
    }

    fn reset(&mut self) {
        self.frame.deepest = self.frame.deepest.max(self.frame.depth);
        self.frame.depth = 0;
    }

    fn close(&mut self, mut parent: Frame) {
        let inner = self.frame.deepest.max(self.frame.depth);
        parent.depth = parent.depth.max(inner) + 1;
        self.frame = parent;
    }

    fn end_item(&mut self) {
        if let ItemState::From(start) = self.item {
            self.item_text(start, self.pos);
            self.item = ItemState::Done;
        }
    }

    fn item_text(&mut self, from: usize, to: usize) {
        let (first, last) = (self.tokens.get(from), to.checked_sub(1).and_then(|last| self.tokens.get(last)));
        let text = match (first, last) {
            (Some(first), Some(last)) if from < to => self.text.get(first.start..last.end).unwrap_or(""),
            _ => "",
        };
        self.out.items.push(text.split_whitespace().collect::<Vec<_>>().join(" "));
    }

    fn step(&mut self) -> Result<()> {
        let Some(token) = self.token(0) else { return Ok(()) };
        match &token.tok {
            Tok::Word(word) => self.word(token, word),
            Tok::Quoted(name) => {
                self.check_reserved(token, name)?;
                self.operand(token, LibToken::make_word(name, Some('"')));
                Ok(())
            }
            Tok::Dollar(n) => {
                self.operand(token, LibToken::make_word(&format!("${n}"), Some('"')));
                Ok(())
            }
            Tok::Variable(name) => {
                Err(error_at(Error::not_found(format!("variable '{name}' is not set")), Some(token)))
            }
            Tok::Param => {
                self.out.parameters += 1;
                // The clauses may have been reordered, so number parameters by their position in the user's text.
                let before = self.given.partition_point(|start| *start < token.start);
                let name = format!("${}", before + 1);
                self.operand(token, LibToken::Placeholder(name));
                Ok(())
            }
            Tok::Number(number) => {
                self.operand(token, LibToken::Number(number.clone(), false));
                self.operand = false;
                Ok(())
            }
            Tok::Hex(digits) => {
                self.operand(token, LibToken::HexStringLiteral(digits.clone()));
                self.operand = false;
                Ok(())
            }
            Tok::Str(text) => {
                if self.frame.expecting && (at_of_string(text).is_some() || text.contains("://")) {
                    return self.stage(token);
                }
                self.operand(token, LibToken::SingleQuotedString(text.clone()));
                self.operand = false;
                Ok(())
            }
            Tok::At(_) | Tok::Uri(_) => {
                if self.frame.expecting {
                    return self.stage(token);
                }
                let error = Error::invalid(
                    "a stage is allowed only after FROM or JOIN; elsewhere, write it as a string",
                );
                Err(error_at(error, Some(token)))
            }
            Tok::Sym(symbol) => self.symbol(token, symbol),
        }
    }

    fn operand(&mut self, token: &Token, lib: LibToken) {
        self.emit(token, lib);
        self.frame.expecting = false;
        self.operand = true;
        self.pos += 1;
    }

    fn check_reserved(&self, token: &Token, name: &str) -> Result<()> {
        let lower = name.to_ascii_lowercase();
        // Zero-length tokens are generated, not written by the user.
        if token.start < token.end && RESERVED.iter().any(|prefix| lower.starts_with(prefix)) {
            return Err(error_at(Error::invalid(format!("the name '{name}' is reserved")), Some(token)));
        }
        Ok(())
    }

    fn word(&mut self, token: &'a Token, word: &str) -> Result<()> {
        if word.contains('$') {
            self.operand(token, LibToken::make_word(&word.to_ascii_lowercase(), Some('"')));
            return Ok(());
        }
        self.check_reserved(token, word)?;
        let upper = word.to_ascii_uppercase();
        let at_base = self.frames.len() == self.base;
        let after_period = self
            .pos
            .checked_sub(1)
            .and_then(|before| self.tokens.get(before))
            .is_some_and(|before| before.is_sym("."));
        let mut expecting = false;
        if upper == "AT"
            && !after_period
            && self.token(1).is_some_and(|next| next.is_sym("("))
            && self.token(3).is_some_and(|next| next.is_sym("=>"))
        {
            return self.time_travel(token);
        }
        if !after_period {
            match upper.as_str() {
                "SELECT" => {
                    self.frame.saw_select = true;
                    self.frame.in_from = false;
                    self.reset();
                    if at_base && self.item == ItemState::Before {
                        let quantified =
                            self.token(1).is_some_and(|t| t.is_word("DISTINCT") || t.is_word("ALL"));
                        self.item = if self.token(2).is_some_and(|t| quantified && t.is_word("ON")) {
                            ItemState::Done
                        } else {
                            ItemState::From(self.pos + 1 + usize::from(quantified))
                        };
                    }
                }
                "FROM" if self.frame.saw_select && !self.is_distinct_from() => {
                    self.frame.in_from = true;
                    expecting = true;
                    self.reset();
                    if at_base {
                        self.end_item();
                    }
                }
                "JOIN" if self.frame.in_from => {
                    expecting = true;
                    self.reset();
                }
                // These are always lateral.
                "LATERAL"
                    if self.frame.expecting
                        && self.token(1).is_some_and(|next| {
                            ["UNNEST", "TABLE"]
                                .iter()
                                .chain(&flatten::FUNCTIONS)
                                .any(|word| next.is_word(word))
                        }) =>
                {
                    self.pos += 1;
                    return Ok(());
                }
                "LATERAL" => expecting = self.frame.expecting,
                "WHERE" | "GROUP" | "HAVING" | "ORDER" | "LIMIT" | "OFFSET" | "QUALIFY" | "WINDOW"
                | "FETCH" => {
                    self.frame.in_from = false;
                    self.reset();
                    if at_base {
                        self.end_item();
                    }
                }
                "UNION" | "EXCEPT" | "INTERSECT" | "MINUS" => {
                    // `* EXCEPT (a)` is not a set operation.
                    let wildcard = self.token(1).is_some_and(|next| next.is_sym("("))
                        && self
                            .pos
                            .checked_sub(1)
                            .and_then(|before| self.tokens.get(before))
                            .is_some_and(|before| before.is_sym("*"));
                    if !wildcard {
                        self.frame.in_from = false;
                        if at_base {
                            self.end_item();
                        }
                        // Each set operator adds a level to the tree, regardless of its operands.
                        let depth = self.frame.depth.max(self.frame.deepest);
                        self.frame.deepest = depth + 1;
                        self.frame.depth = 0;
                        if self.frame.deepest > MAX_CHAIN {
                            return Err(self.too_deep(Some(token)));
                        }
                    }
                }
                "AND" | "OR" | "NOT" | "IS" | "IN" | "LIKE" | "ILIKE" | "BETWEEN" | "XOR" | "DIV"
                | "REGEXP" | "RLIKE" | "COLLATE" | "AT" | "CASE" | "INTERVAL" => self.deeper(token)?,
                "AS" if self.frame.cast => {
                    self.emit(token, LibToken::make_word(word, None));
                    self.pos += 1;
                    return self.cast_type();
                }
                // Where a relation is expected, WITH starts a query instead.
                "WITH"
                    if self.frame.in_from
                        && !self.frame.expecting
                        && suffix::reads_stream(self.rest_after(0)) =>
                {
                    let (options, length) = suffix::stream_options(self.rest_after(0))?;
                    return self.suffix(token, Suffix::With(options), 1 + length);
                }
                _ => {}
            }
        }
        self.emit(token, LibToken::make_word(word, None));
        self.frame.expecting = expecting;
        self.operand = after_period || !precedes_expression(word);
        self.pos += 1;
        Ok(())
    }

    /// IS [NOT] DISTINCT FROM.
    fn is_distinct_from(&self) -> bool {
        let before = |n: usize| self.pos.checked_sub(n).and_then(|i| self.tokens.get(i));
        before(1).is_some_and(|token| token.is_word("DISTINCT"))
            && before(2).is_some_and(|token| token.is_word("IS") || token.is_word("NOT"))
    }

    /// Replaces the type of a cast, which starts at the cursor.
    fn cast_type(&mut self) -> Result<()> {
        let rest = self.tokens.get(self.pos..).unwrap_or(&[]);
        let Some(first) = rest.first() else {
            return Err(error_at(
                Error::invalid("expected a type, found the end of the statement"),
                self.tokens.last(),
            ));
        };
        let (ty, length) = syntax::read_type(self.text, rest)?;
        let name = format!("{TYPE}{}", self.out.types.len());
        self.out.types.push(ty);
        self.emit(first, LibToken::make_word(&name, None));
        self.pos += length;
        self.operand = true;
        Ok(())
    }

    /// Records and skips a suffix of `length` tokens after a relation name.
    fn suffix(&mut self, token: &'a Token, suffix: Suffix, length: usize) -> Result<()> {
        let Some((line, column, _)) = self.out.places.last().filter(|_| self.frame.in_from) else {
            let (what, name) = match suffix {
                Suffix::At(_) => ("AT (…)", "a table"),
                Suffix::With(_) => ("WITH …", "a stream"),
            };
            let error = Error::invalid(format!("{what} is allowed only after the name of {name} in FROM"));
            return Err(error_at(error, Some(token)));
        };
        let after = (*line, *column);
        self.out.suffixes.push(FoundSuffix { after, place: (token.line, token.column), suffix });
        self.pos += length;
        self.frame.expecting = false;
        self.operand = false;
        Ok(())
    }

    /// Handles `AT (key => value)` at the cursor.
    fn time_travel(&mut self, token: &'a Token) -> Result<()> {
        let value = suffix::inside(self.rest_after(3), "AT (…)", Some(token))?;
        let at = suffix::time_travel(self.text, self.token(2), value)?;
        self.suffix(token, Suffix::At(at), 4 + value.len() + 1)
    }

    fn stage(&mut self, token: &'a Token) -> Result<()> {
        let rest = self.tokens.get(self.pos..).unwrap_or(&[]);
        let (source, length) = syntax::read_stage_source(self.text, rest)?;
        let name = format!("{STAGE}{}", self.out.stages.len());
        self.out.stages.push(source);
        self.emit(token, LibToken::make_word(&name, Some('"')));
        self.pos += length;
        self.frame.expecting = false;
        self.operand = false;
        Ok(())
    }

    fn symbol(&mut self, token: &'a Token, symbol: &'static str) -> Result<()> {
        match symbol {
            "(" | "[" | "{" => self.nesting += 1,
            ")" | "]" | "}" => self.nesting = self.nesting.saturating_sub(1),
            _ => {}
        }
        match symbol {
            "(" => {
                let before = self.pos.checked_sub(1).and_then(|i| self.tokens.get(i));
                let cast = before.is_some_and(|before| {
                    before.is_word("CAST") || before.is_word("TRY_CAST") || before.is_word("SAFE_CAST")
                });
                let child = Frame {
                    cast,
                    in_from: self.frame.expecting,
                    expecting: self.frame.expecting,
                    ..Frame::default()
                };
                let mut parent = std::mem::replace(&mut self.frame, child);
                parent.expecting = false;
                self.frames.push(parent);
                self.operand = false;
            }
            ")" => {
                if self.frames.len() == self.base {
                    self.end_item();
                }
                let Some(parent) = self.frames.pop() else {
                    let error = Error::invalid("expected the end of the statement, found an unmatched ')'");
                    return Err(error_at(error, Some(token)));
                };
                self.close(parent);
                if self.frame.depth > MAX_CHAIN {
                    return Err(self.too_deep(Some(token)));
                }
                self.operand = true;
            }
            "," => {
                self.reset();
                self.frame.expecting = self.frame.in_from;
                if let Some(map) = self.maps.last_mut().filter(|map| map.nesting == self.nesting) {
                    map.in_value = false;
                }
                if self.frames.len() == self.base
                    && let ItemState::From(start) = self.item
                {
                    self.item_text(start, self.pos);
                    self.item = ItemState::From(self.pos + 1);
                }
                self.operand = false;
            }
            "::" => {
                self.deeper(token)?;
                self.emit(token, LibToken::DoubleColon);
                self.pos += 1;
                return self.cast_type();
            }
            ":" if self.ends_key() => self.operand = false,
            ":" if self.operand && self.name_at(1).is_some() => return self.path(token),
            "[" if self.operand && self.key_at(0).is_some() => {
                self.nesting -= 1;
                return self.path(token);
            }
            "." if self.operand && self.field_at(0).is_some() => return self.path(token),
            "{" => {
                if !self.is_odbc_literal() {
                    self.maps.push(MapLiteral { nesting: self.nesting, in_value: false });
                    let named = self.pos.checked_sub(1).and_then(|before| self.tokens.get(before));
                    if !named.is_some_and(|before| before.is_word("MAP")) {
                        self.emit(token, LibToken::make_word("MAP", None));
                    }
                }
                self.operand = false;
            }
            "}" => {
                self.maps.pop_if(|map| map.nesting > self.nesting);
                self.operand = true;
            }
            "]" => self.operand = true,
            "." | ";" | "[" => self.operand = false,
            _ => {
                self.deeper(token)?;
                self.operand = false;
            }
        }
        let lib = library_symbol(symbol).ok_or_else(|| {
            error_at(Error::invalid(format!("unexpected '{symbol}' in a query")), Some(token))
        })?;
        self.emit(token, lib);
        self.pos += 1;
        Ok(())
    }

    /// Whether the `:` here separates the key and the value of a map entry.
    fn ends_key(&mut self) -> bool {
        let nesting = self.nesting;
        match self.maps.last_mut().filter(|map| map.nesting == nesting && !map.in_value) {
            Some(map) => {
                map.in_value = true;
                true
            }
            None => false,
        }
    }

    /// Whether this is an ODBC literal such as `{d '2024-01-01'}`, which drivers generate.
    fn is_odbc_literal(&self) -> bool {
        let is_kind =
            ["d", "t", "ts", "fn"].iter().any(|kind| self.token(1).is_some_and(|t| t.is_word(kind)));
        is_kind && self.token(2).is_some_and(|next| matches!(next.tok, Tok::Str(_) | Tok::Word(_)))
    }

    /// The n of `.n`.
    fn field_at(&self, ahead: usize) -> Option<u64> {
        let (dot, number) = (self.token(ahead)?, self.token(ahead + 1)?);
        match &number.tok {
            Tok::Number(n) if dot.is_sym(".") && dot.end == number.start => n.parse().ok(),
            _ => None,
        }
    }

    /// The name of a path's element.
    fn name_at(&self, ahead: usize) -> Option<&'a str> {
        match self.token(ahead).map(|token| &token.tok) {
            Some(Tok::Word(name) | Tok::Quoted(name)) => Some(name),
            _ => None,
        }
    }

    fn key_at(&self, ahead: usize) -> Option<&'a str> {
        let closed = self.token(ahead + 2).is_some_and(|token| token.is_sym("]"));
        match self.token(ahead + 1).map(|token| &token.tok) {
            Some(Tok::Str(key)) if closed => Some(key),
            _ => None,
        }
    }

    /// `[n]`.
    fn index_at(&self, ahead: usize) -> Option<u64> {
        let closed = self.token(ahead + 2).is_some_and(|token| token.is_sym("]"));
        match self.token(ahead + 1).map(|token| &token.tok) {
            Some(Tok::Number(n)) if closed => n.parse().ok(),
            _ => None,
        }
    }

    /// Reads a path such as `:a.b[0]['k']`, `['k'].a` or `.1`. The caller has checked that its first element is at the cursor.
    /// Elements are names, indexes, and `{"field": n}` for `.n`.
    fn path(&mut self, token: &'a Token) -> Result<()> {
        self.deeper(token)?;
        let mut elements: Vec<serde_json::Value> = Vec::new();
        while let Some(next) = self.token(0) {
            let (element, length) = if let Some(field) = self.field_at(0) {
                (serde_json::json!({ "field": field }), 2)
            } else if next.is_sym(":") || (next.is_sym(".") && !elements.is_empty()) {
                match self.name_at(1) {
                    Some(name) => (serde_json::Value::from(name), 2),
                    None => break,
                }
            } else if next.is_sym("[") {
                match (self.key_at(0), self.index_at(0)) {
                    (Some(key), _) => (serde_json::Value::from(key), 3),
                    (None, Some(index)) => (serde_json::Value::from(index), 3),
                    (None, None) => break,
                }
            } else {
                break;
            };
            elements.push(element);
            self.pos += length;
            if elements.len() > MAX_PATH {
                let error = Error::exhausted(format!("a path has more than {MAX_PATH} elements"));
                return Err(error_at(error, Some(token)));
            }
        }
        let name = format!("{PATH}{}", self.out.paths.len());
        self.out.paths.push(serde_json::Value::from(elements).to_string());
        self.emit(token, LibToken::DoubleColon);
        self.emit(token, LibToken::make_word(&name, None));
        self.operand = true;
        Ok(())
    }
}

fn library_symbol(symbol: &str) -> Option<LibToken> {
    Some(match symbol {
        "(" => LibToken::LParen,
        ")" => LibToken::RParen,
        "[" => LibToken::LBracket,
        "]" => LibToken::RBracket,
        "{" => LibToken::LBrace,
        "}" => LibToken::RBrace,
        "," => LibToken::Comma,
        "." => LibToken::Period,
        ":" => LibToken::Colon,
        "::" => LibToken::DoubleColon,
        "=>" => LibToken::RArrow,
        "=" => LibToken::Eq,
        "==" => LibToken::DoubleEq,
        "<>" | "!=" => LibToken::Neq,
        "<" => LibToken::Lt,
        ">" => LibToken::Gt,
        "<=" => LibToken::LtEq,
        ">=" => LibToken::GtEq,
        "<=>" => LibToken::Spaceship,
        "+" => LibToken::Plus,
        "-" => LibToken::Minus,
        "*" => LibToken::Mul,
        "/" => LibToken::Div,
        "//" => LibToken::DuckIntDiv,
        "?" => LibToken::Question,
        "%" => LibToken::Mod,
        "||" => LibToken::StringConcat,
        "->" => LibToken::Arrow,
        "->>" => LibToken::LongArrow,
        "#>" => LibToken::HashArrow,
        "#>>" => LibToken::HashLongArrow,
        "@>" => LibToken::AtArrow,
        "<@" => LibToken::ArrowAt,
        "~" => LibToken::Tilde,
        "~*" => LibToken::TildeAsterisk,
        "!~" => LibToken::ExclamationMarkTilde,
        "!~*" => LibToken::ExclamationMarkTildeAsterisk,
        "<<" => LibToken::ShiftLeft,
        ">>" => LibToken::ShiftRight,
        "&&" => LibToken::Overlap,
        "&" => LibToken::Ampersand,
        "|" => LibToken::Pipe,
        "^" => LibToken::Caret,
        "!" => LibToken::ExclamationMark,
        _ => return None,
    })
}

/// Whether a text contains a generated name.
pub(super) fn mentions_generated(text: &str) -> bool {
    [STAGE, TYPE, PATH].iter().any(|prefix| text.contains(prefix))
}
