//! `regexp_replace` in its two forms.
//!
//! As in PostgreSQL, `(s, pattern, new[, flags])` replaces the first match, or all of them with the flag `g`. As in Databend,
//! `(s, pattern, new, position[, occurrence[, flags]])` replaces all matches, unless an occurrence other than 0 is given.

use arrow::array::ArrayRef;
use regex_automata::util::iter::Searcher;
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::matcher::Matcher;
use super::patterns::{Patterns, compile};
use super::positive;
use crate::functions::bounded::check_size;
use crate::functions::call::Call;
use crate::functions::text::{byte_of, with_text};

pub(super) fn regexp_replace(call: &Call<'_>) -> Result<ArrayRef> {
    let has_position = call.count() > 4 || call.count() == 4 && call.raw(3)?.0.data_type().is_numeric();
    let call =
        &with_text(call)?.read_as(3, |_| if has_position { SqlType::Int64 } else { SqlType::String })?;
    let (source, templates, occurrences) = (call.text(0)?, call.text(2)?, call.optional_int(4)?);
    let positions = has_position.then(|| call.int(3)).transpose()?;
    let flags = if has_position { 5 } else { 3 };
    let mut patterns =
        Patterns::new(call, flags, |call, pattern, flags| compile(call, pattern, &flags.replace('g', "")))?;
    let mut replacer = Replacer { call, written: "", template: String::new(), references: 0, added: 0 };
    call.texts(|row, out| {
        let text = source.at(row);
        let position =
            positive(call, text, "position", positions.as_ref().map_or(1, |column| column.at(row)))?;
        let occurrence = match occurrences.as_ref().map(|column| column.at(row)) {
            Some(0) => None,
            Some(number) => Some(positive(call, text, "occurrence", number)?),
            None => (!has_position && !patterns.options(row).contains('g')).then_some(1),
        };
        let (before, rest) = text.split_at(byte_of(text, position));
        out.push_str(before);
        let regex = patterns.at(row)?;
        if position == 1 || !rest.is_empty() {
            replacer.set_template(templates.at(row));
            replacer.replace(regex, rest, occurrence, out)?;
        }
        Ok(true)
    })
}

struct Replacer<'a> {
    call: &'a Call<'a>,
    written: &'a str,
    /// `written` in the syntax of the `regex` crate.
    template: String,
    /// An upper bound of its references to groups.
    references: usize,
    /// An upper bound of the bytes that were inserted in this batch.
    added: usize,
}

impl<'a> Replacer<'a> {
    /// `\1` and `\\1` become `${1}`.
    fn set_template(&mut self, written: &'a str) {
        if std::mem::replace(&mut self.written, written) == written {
            return;
        }
        self.template.clear();
        let mut rest = written;
        while let Some((before, after)) = rest.split_once('\\') {
            let number = after.strip_prefix('\\').unwrap_or(after);
            rest = match number.split_at(number.bytes().take_while(u8::is_ascii_digit).count()) {
                ("", _) => {
                    self.template.extend([before, "\\"]);
                    after
                }
                (group, after) => {
                    self.template.extend([before, "${", group, "}"]);
                    after
                }
            };
        }
        self.template.push_str(rest);
        self.references = self.template.matches('$').count();
    }

    /// Appends the text with one occurrence replaced, or all of them.
    fn replace(
        &mut self,
        regex: &mut Matcher,
        text: &str,
        occurrence: Option<usize>,
        out: &mut String,
    ) -> Result<()> {
        let (skipped, count) = occurrence.map_or((0, usize::MAX), |number| (number - 1, 1));
        let (mut searcher, mut end) = (Searcher::new(text.into()), 0);
        std::iter::from_fn(|| regex.advance(&mut searcher, false)).take(skipped).for_each(drop);
        for _ in 0..count {
            let Some(found) = regex.advance(&mut searcher, self.references > 0) else { break };
            self.added += self.template.len() + self.references * found.len();
            check_size(self.call.name, self.added, self.call.rows())?;
            out.push_str(&text[end..found.start()]);
            if self.references == 0 {
                out.push_str(&self.template);
            } else {
                regex.expand(text, &self.template, out);
            }
            end = found.end();
        }
        out.push_str(&text[end..]);
        Ok(())
    }
}
