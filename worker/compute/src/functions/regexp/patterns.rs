//! Compiles the patterns of a call, and keeps constant ones for later batches.

use std::collections::HashMap;

use arrow::array::StringArray;
use parking_lot::Mutex;
use regex_automata::util::syntax;
use stevedore_types::{Error, Result};

use super::matcher::Matcher;
use crate::functions::call::{Call, Column};

/// The maximum number of compiled patterns that are kept.
const MAX_PATTERNS: usize = 1024;
/// Limits on [`IDLE`].
const MAX_IDLE: usize = 256;
const MAX_IDLE_BYTES: usize = 16 << 20;

/// The matchers that no call is using, oldest first. Compiling a pattern and building its automaton can take longer than
/// searching a batch.
static IDLE: Mutex<Vec<Idle>> = Mutex::new(Vec::new());

struct Idle {
    /// The function, the pattern and its options.
    key: [String; 3],
    matcher: Box<Matcher>,
    bytes: usize,
}

fn take_idle(key: [&str; 3]) -> Option<Matcher> {
    let mut idle = IDLE.lock();
    let index = idle.iter().rposition(|idle| idle.key == key)?;
    Some(*idle.remove(index).matcher)
}

fn keep_idle(key: [&str; 3], matcher: Matcher) {
    let bytes = matcher.memory_bytes() + key.map(str::len).iter().sum::<usize>();
    let mut idle = IDLE.lock();
    idle.push(Idle { key: key.map(str::to_owned), matcher: Box::new(matcher), bytes });
    while idle.len() > MAX_IDLE || idle.iter().map(|idle| idle.bytes).sum::<usize>() > MAX_IDLE_BYTES {
        idle.remove(0);
    }
}

/// Compiles a pattern with its options.
pub(super) type Compiler = fn(&Call<'_>, &str, &str) -> Result<Matcher>;

pub(super) struct Patterns<'a> {
    call: &'a Call<'a>,
    patterns: Column<'a, StringArray>,
    options: Option<Column<'a, StringArray>>,
    is_constant: bool,
    compile: Compiler,
    compiled: Vec<Matcher>,
    /// Indexes in `compiled`, by pattern and options.
    indexes: HashMap<[&'a str; 2], usize>,
    last: Option<([&'a str; 2], usize)>,
}

impl<'a> Patterns<'a> {
    /// The pattern is the second argument. `options` is the index of its options, which the call may omit.
    pub(super) fn new(call: &'a Call<'a>, options: usize, compile: Compiler) -> Result<Self> {
        let is_constant = call.is_constant(1) && call.is_constant(options);
        let (patterns, options) = (call.text(1)?, call.optional_text(options)?);
        Ok(Self {
            call,
            patterns,
            options,
            is_constant,
            compile,
            compiled: Vec::new(),
            indexes: HashMap::new(),
            last: None,
        })
    }

    pub(super) fn options(&self, row: usize) -> &'a str {
        self.options.as_ref().map_or("", |options| options.at(row))
    }

    pub(super) fn at(&mut self, row: usize) -> Result<&mut Matcher> {
        if self.is_constant && !self.compiled.is_empty() {
            return Ok(&mut self.compiled[0]);
        }
        let key = [self.patterns.at(row), self.options(row)];
        let index = match self.last {
            Some((last, index)) if last == key => index,
            _ => self.index_of(key)?,
        };
        self.last = Some((key, index));
        Ok(&mut self.compiled[index])
    }

    fn index_of(&mut self, key @ [pattern, options]: [&'a str; 2]) -> Result<usize> {
        if let Some(index) = self.indexes.get(&key) {
            return Ok(*index);
        }
        let idle = self.is_constant.then(|| take_idle([self.call.name, pattern, options])).flatten();
        let matcher = idle.map_or_else(|| (self.compile)(self.call, pattern, options), Ok)?;
        if self.compiled.len() == MAX_PATTERNS {
            self.compiled.clear();
            self.indexes.clear();
        }
        self.indexes.insert(key, self.compiled.len());
        self.compiled.push(matcher);
        Ok(self.compiled.len() - 1)
    }
}

impl Drop for Patterns<'_> {
    fn drop(&mut self) {
        if self.is_constant
            && let Some(matcher) = self.compiled.pop()
        {
            keep_idle([self.call.name, self.patterns.at(0), self.options(0)], matcher);
        }
    }
}

/// Accepts the flags of MySQL (c, i, m, n, u) and those of the `regex` crate, where `-` negates the flags after it.
pub(super) fn compile(call: &Call<'_>, pattern: &str, flags: &str) -> Result<Matcher> {
    let mut config = syntax::Config::new();
    let (set, cleared) = flags.split_once('-').unwrap_or((flags, ""));
    for (flag, on) in set.chars().map(|flag| (flag, true)).chain(cleared.chars().map(|flag| (flag, false))) {
        config = match flag {
            'c' => config.case_insensitive(!on),
            'i' => config.case_insensitive(on),
            'm' => config.multi_line(on),
            'n' | 's' => config.dot_matches_new_line(on),
            'u' => config.unicode(on),
            'x' => config.ignore_whitespace(on),
            'R' => config.crlf(on),
            'U' => config.swap_greed(on),
            other => {
                return Err(Error::invalid(format!("'{other}' is not a valid match type for {}", call.name))
                    .hint("valid match types are c, i, m, n, u, s, x, R, U"));
            }
        };
    }
    Matcher::new(pattern, &config).map_err(|error| invalid(pattern, &error))
}

pub(super) fn invalid(pattern: &str, error: &regex::Error) -> Error {
    let message = error.to_string();
    let reason = message.rsplit("error: ").next().unwrap_or_default();
    Error::invalid(format!("invalid regular expression '{pattern:.100}': {reason}"))
}
