//! Compiles the patterns of a call, each once per batch.

use std::collections::HashMap;

use arrow::array::StringArray;
use regex::{Regex, RegexBuilder};
use stevedore_types::{Error, Result};

use crate::functions::call::{Call, Column};

/// The maximum number of compiled patterns that are kept.
const MAX_PATTERNS: usize = 1024;

/// Compiles a pattern with its options.
pub(super) type Compiler = fn(&Call<'_>, &str, &str) -> Result<Regex>;

pub(super) struct Patterns<'a> {
    call: &'a Call<'a>,
    patterns: Column<'a, StringArray>,
    options: Option<Column<'a, StringArray>>,
    compile: Compiler,
    compiled: Vec<Regex>,
    /// Indexes in `compiled`, by pattern and options.
    indexes: HashMap<[&'a str; 2], usize>,
    last: Option<([&'a str; 2], usize)>,
}

impl<'a> Patterns<'a> {
    /// The pattern is the second argument. `options` is the index of its options, which the call may omit.
    pub(super) fn new(call: &'a Call<'a>, options: usize, compile: Compiler) -> Result<Self> {
        let (patterns, options) = (call.text(1)?, call.optional_text(options)?);
        Ok(Self {
            call,
            patterns,
            options,
            compile,
            compiled: Vec::new(),
            indexes: HashMap::new(),
            last: None,
        })
    }

    pub(super) fn options(&self, row: usize) -> &'a str {
        self.options.as_ref().map_or("", |options| options.at(row))
    }

    pub(super) fn at(&mut self, row: usize) -> Result<&Regex> {
        let key = [self.patterns.at(row), self.options(row)];
        let index = match self.last {
            Some((last, index)) if last == key => index,
            _ => self.index_of(key)?,
        };
        self.last = Some((key, index));
        Ok(&self.compiled[index])
    }

    fn index_of(&mut self, key @ [pattern, options]: [&'a str; 2]) -> Result<usize> {
        if let Some(index) = self.indexes.get(&key) {
            return Ok(*index);
        }
        let regex = (self.compile)(self.call, pattern, options)?;
        if self.compiled.len() == MAX_PATTERNS {
            self.compiled.clear();
            self.indexes.clear();
        }
        self.indexes.insert(key, self.compiled.len());
        self.compiled.push(regex);
        Ok(self.compiled.len() - 1)
    }
}

/// Accepts the flags of MySQL (c, i, m, n, u) and those of the `regex` crate, where `-` negates the flags after it.
pub(super) fn compile(call: &Call<'_>, pattern: &str, flags: &str) -> Result<Regex> {
    let mut builder = RegexBuilder::new(pattern);
    let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
    for (flag, on) in set.chars().map(|flag| (flag, true)).chain(cleared.chars().map(|flag| (flag, false))) {
        match flag {
            'c' => builder.case_insensitive(!on),
            'i' => builder.case_insensitive(on),
            'm' => builder.multi_line(on),
            'n' | 's' => builder.dot_matches_new_line(on),
            'u' => builder.unicode(on),
            'x' => builder.ignore_whitespace(on),
            'R' => builder.crlf(on),
            'U' => builder.swap_greed(on),
            other => {
                return Err(Error::invalid(format!("'{other}' is not a valid match type for {}", call.name))
                    .hint("valid match types are c, i, m, n, u, s, x, R, U"));
            }
        };
    }
    builder.build().map_err(|error| invalid(pattern, &error))
}

pub(super) fn invalid(pattern: &str, error: &regex::Error) -> Error {
    let message = error.to_string();
    let reason = message.rsplit("error: ").next().unwrap_or_default();
    Error::invalid(format!("invalid regular expression '{pattern:.100}': {reason}"))
}
