//! What a load does, decided from the files: their format, the table that fits them, the COPY.
//!
//! Comes in: what the user said, the files as statements name them, the table as it is. Goes out: the columns
//! of the table to create, where there is none, and the text of COPY INTO. Changes nothing but [`Scratch`].
//!
//! The server looks at the files (`infer_format`, `infer_schema`); what the user said holds. Types come from the first
//! records of each file, so the COPY has LOSSLESS: a later value that a type would change fails it, and the types are
//! taken from all records then ([`Depth::Whole`]).

use std::collections::HashMap;

use stevedore_common::file_format::FormatKind;
use stevedore_common::{Error, ErrorKind, Result};

use super::files::Files;
use super::format::FormatOptions;
use super::scratch::Scratch;
use super::{Header, Load, rows_of, tell, unplaced};
use crate::client::Client;
use crate::sql_text;

/// More records and files than there are.
const ALL: u64 = 1 << 40;

/// How much of text files the types of a new table come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// The first records.
    Sample,
    /// All of them.
    Whole,
}

/// What is to be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    /// The columns of the table that has to be created, as CREATE TABLE has them; `None`: it exists.
    pub(super) new_columns: Option<String>,
    /// Whether the types of these are those of a sample.
    pub(super) is_sampled: bool,
    /// The whole COPY INTO.
    pub(super) copy: String,
}

/// A column as infer_schema tells it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Column {
    name: String,
    ty: String,
}

/// What the server found in the files.
struct Found {
    format: FormatOptions,
    /// Whether it is more than the user has said.
    is_news: bool,
    /// The first line was taken for names by its form alone.
    is_header_likely: bool,
}

/// Decides how `files` are loaded into `table`, a name in SQL; `known` are its columns, `None` if it does not exist.
///
/// # Errors
/// What is wrong with the request or the files.
pub(super) async fn plan(
    client: &Client,
    scratch: &Scratch<'_>,
    load: &Load,
    files: &Files,
    table: &str,
    (known, depth): (Option<&[String]>, Depth),
) -> Result<Plan> {
    let work = Work { client, scratch, load, files };
    let found = work.format().await?;
    let kind = found.format.kind;
    let is_delimited = kind.is_delimited();
    if load.header != Header::Auto && !is_delimited {
        return Err(Error::invalid(format!("{kind} files have no header; --header is for CSV and TSV")));
    }
    let mut format = found.format.with_header(load.header);
    if let Some(known) = known
        && found.is_header_likely
        && load.header == Header::Auto
        && !names_one_of(&work.columns(&format, Depth::Sample).await?, known)
    {
        // Words that name no column of the table are its first row.
        format = format.with_header(Header::No);
    }
    if found.is_news && kind.is_text() && depth == Depth::Sample {
        tell(&format!("format: {}", format.shown()));
    }
    let new_columns = match known {
        None => Some(new_columns(&work.columns(&format, depth).await?, &files.shown)?),
        Some(_) => None,
    };
    let on_error = match &load.on_error {
        Some(mode) => format!(" ON_ERROR = {}", sql_text::literal(mode)),
        None => String::new(),
    };
    // A new table has the very types of files that say them.
    let lossless = if kind.is_text() || known.is_some() { " LOSSLESS = TRUE" } else { "" };
    let late_fields = super::late_fields::option(&format, new_columns.is_some() && depth == Depth::Sample);
    let copy = format!(
        "COPY INTO {table} FROM {} FILE_FORMAT = ({}{late_fields}){on_error}{lossless}",
        files.in_copy(),
        format.in_sql()
    );
    Ok(Plan {
        is_sampled: new_columns.is_some() && kind.is_text() && depth == Depth::Sample,
        new_columns,
        copy,
    })
}

/// A load of some files.
struct Work<'a> {
    client: &'a Client,
    scratch: &'a Scratch<'a>,
    load: &'a Load,
    files: &'a Files,
}

impl Work<'_> {
    /// The format: the user's, with what the files show beside it.
    async fn format(&self) -> Result<Found> {
        let by_name = self.files.format();
        let text = self.load.format_options.as_deref().unwrap_or_default();
        let is_asked = self.load.format.is_some() || !text.trim().is_empty();
        if !is_asked
            && let Some(kind) = by_name.filter(|kind| kind.says_columns())
            && let Some(format) = FormatOptions::parse("", Some(kind))?
        {
            return Ok(Found { format, is_news: false, is_header_likely: false });
        }
        let mut arguments = self.files.in_function();
        if is_asked {
            let kind = self.load.format.or(by_name).unwrap_or(FormatKind::Csv);
            let asked = FormatOptions::parse(text, Some(kind))?;
            let asked = asked.ok_or_else(|| Error::internal("a format without a type"))?;
            if let Some(chosen) = self.load.format.filter(|chosen| *chosen != asked.kind) {
                return Err(Error::invalid(format!(
                    "--format-options says TYPE = {}, --format says {chosen}",
                    asked.kind
                )));
            }
            // Only delimited text has options that its bytes show.
            if !asked.kind.is_delimited() {
                return Ok(Found { format: asked, is_news: false, is_header_likely: false });
            }
            let name = self.scratch.file_format(&asked.shown()).await?;
            arguments.push_str(&format!(", file_format => {}", sql_text::literal(&name)));
        }
        let sql = format!("SELECT filename, file_format, header, notes FROM infer_format({arguments})");
        let rows = rows_of(&self.client.query(&sql).await.map_err(|error| self.not_found(error))?)?;
        self.merged(rows)
    }

    /// One format for all files that were looked at.
    fn merged(&self, rows: Vec<Vec<String>>) -> Result<Found> {
        let mut merged: Option<(FormatOptions, String)> = None;
        let mut is_header_likely = false;
        let mut told: Vec<String> = Vec::new();
        for row in rows {
            let [name, text, header, notes] = <[String; 4]>::try_from(row)
                .map_err(|row| Error::internal(format!("infer_format answered {} columns", row.len())))?;
            let format = FormatOptions::parse(&text, None)?
                .ok_or_else(|| Error::internal("infer_format answered no type"))?;
            is_header_likely |= header == "likely";
            for note in notes.lines().filter(|note| !note.is_empty() && *note != "NULL") {
                if !told.iter().any(|known| known == note) {
                    told.push(note.to_owned());
                }
            }
            merged = Some(match merged {
                None => (format, name),
                Some((known, first)) => match known.clone().merged(format.clone()) {
                    Some(both) => (both, first),
                    None => {
                        return Err(Error::bad_data(format!(
                            "the files differ: '{first}' is {}, '{name}' is {}",
                            known.shown(),
                            format.shown()
                        ))
                        .hint("load them one kind at a time, or say the format with --format and --format-options"));
                    }
                },
            });
        }
        told.iter().for_each(|note| tell(&format!("note: {note}")));
        let (format, _) = merged.ok_or_else(|| self.nothing())?;
        Ok(Found { format, is_news: true, is_header_likely })
    }

    /// The columns of the files in a format.
    async fn columns(&self, format: &FormatOptions, depth: Depth) -> Result<Vec<Column>> {
        let name = self.scratch.file_format(&format.in_sql()).await?;
        let mut arguments =
            format!("{}, file_format => {}", self.files.in_function(), sql_text::literal(&name));
        if depth == Depth::Whole {
            arguments.push_str(&format!(", max_records_per_file => {ALL}, max_file_count => {ALL}"));
        }
        let sql = format!("SELECT column_name, type FROM infer_schema({arguments}) ORDER BY order_id");
        let batches = self.client.query(&sql).await.map_err(|error| self.not_found(error))?;
        let column = |row: Vec<String>| {
            let mut cells = row.into_iter();
            Some(Column { name: cells.next()?, ty: cells.next()? })
        };
        Ok(rows_of(&batches)?.into_iter().filter_map(column).collect())
    }

    fn nothing(&self) -> Error {
        Error::not_found(format!("no file that holds anything matches '{}'", self.files.shown))
            .hint("the path is looked for by the server")
    }

    fn not_found(&self, error: Error) -> Error {
        if error.kind() == ErrorKind::NotFound { self.nothing() } else { unplaced(error) }
    }
}

/// The columns in CREATE TABLE.
fn new_columns(columns: &[Column], shown: &str) -> Result<String> {
    if columns.is_empty() {
        return Err(
            Error::bad_data(format!("the files of '{shown}' have no columns")).hint("create the table first")
        );
    }
    if let Some((first, second)) = alike(columns) {
        return Err(Error::bad_data(format!(
            "the files of '{shown}' have the columns '{first}' and '{second}', and a table has no two columns whose \
             names differ in case only"
        ))
        .hint(
            "create the table first, and load with COPY INTO t FROM (SELECT $1:a, $1:A, … FROM …), where $1 is \
             the whole row",
        ));
    }
    let list: Vec<String> =
        columns.iter().map(|column| format!("{} {}", sql_text::name(&column.name), column.ty)).collect();
    Ok(list.join(", "))
}

/// Two columns whose names differ in case only.
fn alike(columns: &[Column]) -> Option<(&str, &str)> {
    let mut names: HashMap<String, &str> = HashMap::new();
    columns.iter().find_map(|column| {
        let before = names.insert(column.name.to_lowercase(), &column.name)?;
        Some((before, column.name.as_str()))
    })
}

/// Whether some column has the name of one that the table has.
fn names_one_of(columns: &[Column], known: &[String]) -> bool {
    columns.iter().any(|column| known.iter().any(|name| name.eq_ignore_ascii_case(&column.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(columns: &[(&str, &str)]) -> Vec<Column> {
        columns.iter().map(|(name, ty)| Column { name: (*name).into(), ty: (*ty).into() }).collect()
    }

    #[test]
    fn two_columns_of_one_name_are_found() {
        assert_eq!(alike(&columns(&[("a", "INT"), ("b", "INT"), ("A", "INT")])), Some(("a", "A")));
        assert_eq!(alike(&columns(&[("a", "INT"), ("b", "INT")])), None);
    }
}
