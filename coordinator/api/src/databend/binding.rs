//! Substitutes a request's parameters, and the file to load, into its statement.
//!
//! A value must never be interpreted as SQL: each one is written as a single literal.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use stevedore_parser::MAX_STATEMENT_BYTES;
use stevedore_parser::ast::{CopySource, LocationRef, Statement};
use stevedore_parser::placeholders::{Placeholder, open_ended, placeholders};
use stevedore_parser::variables::text_literal;
use stevedore_types::{Error, Result};

/// The directory of the user stage where drivers put a file for one load.
pub(super) const LOAD_FOLDER: &str = "client/load/";
/// The maximum nesting of lists in a parameter.
const MAX_DEPTH: usize = 16;

/// A staged file that contains the rows of an INSERT.
#[derive(Deserialize)]
pub(super) struct Attachment {
    location: String,
    file_format_options: Option<BTreeMap<String, String>>,
    copy_options: Option<BTreeMap<String, String>>,
}

/// The statement of a request, ready for the engine.
pub(super) fn bound(
    sql: &str,
    parameters: Option<&RawValue>,
    attachment: Option<&Attachment>,
) -> Result<String> {
    check_length(sql)?;
    let sql = match attachment {
        Some(attachment) => with_attachment(sql, attachment)?,
        None => purging(sql).unwrap_or_else(|| sql.to_owned()),
    };
    match parameters {
        Some(parameters) => with_parameters(&sql, parameters.get()),
        None => Ok(sql),
    }
}

fn check_length(text: &str) -> Result<()> {
    if text.len() > MAX_STATEMENT_BYTES {
        return Err(Error::exhausted(format!(
            "the statement with its parameters is longer than {MAX_STATEMENT_BYTES} bytes"
        ))
        .hint("send many rows as a file: stream_load, load_file or COPY INTO"));
    }
    Ok(())
}

/// Replaces each placeholder for which `fill` returns a value.
fn filled(sql: &str, mut fill: impl FnMut(Placeholder) -> Result<Option<String>>) -> Result<String> {
    check_length(sql)?;
    let (mut text, mut done) = (String::new(), 0);
    for (range, placeholder) in placeholders(sql)? {
        let Some(value) = fill(placeholder)? else { continue };
        text.push_str(sql.get(done..range.start).unwrap_or_default());
        done = range.end;
        // A value must not merge with adjacent tokens.
        let before = if text.ends_with([' ', '(', ',']) { "" } else { " " };
        let after =
            if matches!(sql.as_bytes().get(done), None | Some(b' ' | b')' | b',')) { "" } else { " " };
        text.extend([before, &value, after]);
        check_length(&text)?;
    }
    Ok(text + sql.get(done..).unwrap_or_default())
}

fn read<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T> {
    serde_json::from_str(json).map_err(|e| Error::invalid(format!("the field 'params' cannot be read: {e}")))
}

fn with_parameters(sql: &str, json: &str) -> Result<String> {
    check_length(json)?;
    let (listed, named): (Vec<&RawValue>, BTreeMap<String, &RawValue>) =
        if json.starts_with('{') { (Vec::new(), read(json)?) } else { (read(json)?, BTreeMap::new()) };
    let mut wanted = 0;
    let text = filled(sql, |placeholder| {
        let value =
            match placeholder {
                Placeholder::Next => {
                    wanted += 1;
                    listed.get(wanted - 1)
                }
                Placeholder::Named(name) if !named.is_empty() => Some(named.get(&name).ok_or_else(|| {
                    Error::invalid(format!("no value was given for the parameter :{name}"))
                })?),
                Placeholder::Named(_) | Placeholder::SentFile => None,
            };
        value.map(|value| literal(value.get(), 0)).transpose()
    })?;
    if wanted != listed.len() {
        return Err(Error::invalid(format!(
            "the statement has {wanted} parameters, but {} values were given",
            listed.len()
        ))
        .hint("give one value for each ?"));
    }
    Ok(text)
}

/// Converts a JSON value to a SQL literal. Numbers keep their exact digits.
fn literal(json: &str, depth: usize) -> Result<String> {
    Ok(match json.as_bytes().first() {
        Some(b'"') => text_literal(&read::<String>(json)?),
        Some(b'{') => format!("parse_json({})", text_literal(json)),
        Some(b'[') if depth == MAX_DEPTH => {
            return Err(Error::invalid(format!(
                "a parameter has more than {MAX_DEPTH} levels of nested lists"
            )));
        }
        Some(b'[') => {
            let items = read::<Vec<&RawValue>>(json)?.into_iter().map(|item| literal(item.get(), depth + 1));
            format!("[{}]", items.collect::<Result<Vec<_>>>()?.join(", "))
        }
        // The parentheses make a following cast apply to the sign too.
        Some(b'-') => format!("({json})"),
        _ => json.to_owned(),
    })
}

fn options(options: Option<&BTreeMap<String, String>>) -> Result<String> {
    let pair = |(name, value): (&String, &String)| {
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return Err(Error::invalid(format!("the stage attachment has an unknown option '{name}'")));
        }
        Ok(format!(" {name} = {}", text_literal(value)))
    };
    options.into_iter().flatten().map(pair).collect()
}

fn with_attachment(sql: &str, attachment: &Attachment) -> Result<String> {
    let mut format = attachment.file_format_options.clone().unwrap_or_default();
    if !format
        .keys()
        .any(|name| name.eq_ignore_ascii_case("type") || name.eq_ignore_ascii_case("format_name"))
    {
        format.insert("type".to_owned(), "CSV".to_owned());
    }
    Ok(format!(
        "{} FROM {} FILE_FORMAT = ({}){}",
        open_ended(sql)?,
        text_literal(&attachment.location),
        options(Some(&format))?.trim_start(),
        options(attachment.copy_options.as_ref())?
    ))
}

/// Adds PURGE to an INSERT from a file that a driver uploaded for it, because drivers never remove these files.
fn purging(sql: &str) -> Option<String> {
    // This check avoids parsing most statements a second time.
    if !sql.contains(LOAD_FOLDER) {
        return None;
    }
    let Ok(Statement::CopyIntoTable(copy)) = stevedore_parser::parse(sql) else { return None };
    let CopySource::Location(LocationRef::UserStage { path }) = &copy.source else { return None };
    // Drivers use a timestamp as the file name.
    let is_of_driver = path.strip_prefix(LOAD_FOLDER)?.parse::<u64>().is_ok();
    let statement = open_ended(sql).ok()?;
    (is_of_driver && copy.is_insert && copy.options.purge.is_none())
        .then(|| format!("{statement} PURGE = true"))
}

/// Rewrites the statement of a streaming load to read `path` in the user stage.
pub(super) fn with_sent_file(sql: &str, path: &str) -> Result<String> {
    let text =
        filled(sql, |placeholder| Ok((placeholder == Placeholder::SentFile).then(|| format!("@~/{path}"))))?;
    if text == sql {
        return Err(Error::invalid("the statement of a streaming load must read from @_databend_load")
            .hint("write INSERT INTO t FROM @_databend_load FILE_FORMAT = (TYPE = CSV)"));
    }
    Ok(text)
}
