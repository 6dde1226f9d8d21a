//! Functions that extract regular expression matches: `regexp_substr`, `regexp_extract`, `regexp_extract_all`.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, ListBuilder, StringBuilder};
use regex::{Captures, Regex, RegexBuilder};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::call::{Call, Column};
use super::definition::{Definition, Inputs, Kind};
use super::text::{byte_of, cached};

pub(super) fn definitions() -> Vec<Definition> {
    use Kind::{Int, Text};
    let text = |_: &Inputs<'_>| Ok(SqlType::String);
    let texts = |_: &Inputs<'_>| Ok(SqlType::Array(Box::new(SqlType::String)));
    vec![
        Definition::new("regexp_substr", &[Text, Text, Int, Int, Text], text, regexp_substr).optional(3),
        Definition::new("regexp_extract", &[Text, Text, Int], text, regexp_extract).optional(1),
        Definition::new("regexp_extract_all", &[Text, Text, Int], texts, regexp_extract_all).optional(1),
    ]
}

/// The requested group. 0 is the whole match.
fn group_of(call: &Call<'_>, regex: &Regex, group: Option<i64>) -> Result<usize> {
    let group = group.unwrap_or(0);
    let known = regex.captures_len() - 1;
    usize::try_from(group).ok().filter(|group| *group <= known).ok_or_else(|| {
        call.wrong(regex.as_str(), format_args!("there is no group {group}, the pattern has {known}"))
    })
}

fn text_of<'t>(captures: &Captures<'t>, group: usize) -> &'t str {
    captures.get(group).map_or("", |found| found.as_str())
}

/// Returns an empty string if nothing matches.
fn regexp_extract(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, patterns, groups) = (call.text(0)?, call.text(1)?, call.optional_int(2)?);
    let mut known: Option<(String, Regex)> = None;
    call.texts(|row, out| {
        let regex = cached(&mut known, patterns.at(row), |pattern| compile(call, pattern, ""))?;
        let group = group_of(call, regex, groups.as_ref().map(|groups| groups.at(row)))?;
        if let Some(captures) = regex.captures(source.at(row)) {
            out.push_str(text_of(&captures, group));
        }
        Ok(true)
    })
}

fn regexp_extract_all(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, patterns, groups) = (call.text(0)?, call.text(1)?, call.optional_int(2)?);
    let group_at = |row: usize, column: &Option<Column<'_, Int64Array>>| match column {
        Some(column) => column.get(row).map(Some),
        None => Some(None),
    };
    let mut known: Option<(String, Regex)> = None;
    let element = SqlType::String.to_field("element", true);
    let mut builder = ListBuilder::new(StringBuilder::new()).with_field(element);
    for row in 0..call.rows() {
        let (Some(text), Some(pattern), Some(group)) =
            (source.get(row), patterns.get(row), group_at(row, &groups))
        else {
            builder.append_null();
            continue;
        };
        let regex = cached(&mut known, pattern, |pattern| compile(call, pattern, ""))?;
        let group = group_of(call, regex, group)?;
        for captures in regex.captures_iter(text) {
            builder.values().append_value(text_of(&captures, group));
        }
        builder.append(true);
    }
    Ok(Arc::new(builder.finish()))
}

fn regexp_substr(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, patterns) = (call.text(0)?, call.text(1)?);
    let (from, occurrence, flags) = (call.optional_int(2)?, call.optional_int(3)?, call.optional_text(4)?);
    let flags = flags.map(|flags| flags.at(0)).unwrap_or_default();
    let mut known: Option<(String, Regex)> = None;
    call.texts(|row, out| {
        let (text, pattern) = (source.at(row), patterns.at(row));
        let count = |column: &Option<_>, what: &str| {
            let column: &Option<Column<'_, Int64Array>> = column;
            let value = column.as_ref().map_or(1, |column| column.at(row));
            usize::try_from(value)
                .ok()
                .filter(|value| *value > 0)
                .ok_or_else(|| call.wrong(text, format_args!("the {what} {value} is not positive")))
        };
        let start = byte_of(text, count(&from, "position")?);
        let regex = cached(&mut known, pattern, |pattern| compile(call, pattern, flags))?;
        match regex.find_iter(&text[start..]).nth(count(&occurrence, "occurrence")? - 1) {
            Some(found) => {
                out.push_str(found.as_str());
                Ok(true)
            }
            None => Ok(false),
        }
    })
}

/// Flags are as in MySQL: c and i set case sensitivity, m is multi-line, and n lets a dot match any character.
fn compile(call: &Call<'_>, pattern: &str, flags: &str) -> Result<Regex> {
    let mut builder = RegexBuilder::new(pattern);
    for flag in flags.chars() {
        match flag {
            'c' => builder.case_insensitive(false),
            'i' => builder.case_insensitive(true),
            'm' => builder.multi_line(true),
            'n' => builder.dot_matches_new_line(true),
            'u' => &mut builder,
            other => {
                return Err(Error::invalid(format!("'{other}' is not a valid match type for {}", call.name))
                    .hint("valid match types are c, i, m, n, u"));
            }
        };
    }
    builder.build().map_err(|_| call.wrong(pattern, "invalid regular expression"))
}
