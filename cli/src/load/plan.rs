//! What a load does, decided from the files and their format: the table that fits them, the COPY.
//!
//! Comes in: what the user said, the files as statements name them, the table as it is. Goes out: the columns
//! of the table to create, where there is none, and the text of COPY INTO. Changes nothing but [`Scratch`].
//!
//! The server looks at the files (`infer_schema`). Types come from the first records of each file, so the COPY has
//! LOSSLESS: a later value that a type would change fails it, and the types are taken from all records
//! then ([`Depth::Whole`]).

use std::collections::HashMap;

use stevedore_types::{Error, Result};

use super::files::Files;
use super::format::FormatOptions;
use super::scratch::Scratch;
use super::{Load, rows_of};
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

/// Decides how `files` are loaded into `table`, a name in SQL; `known` are its columns, `None` if it does not exist.
///
/// # Errors
/// What is wrong with the request or the files.
pub(super) async fn plan(
    scratch: &Scratch<'_>,
    load: &Load,
    (files, format): (&Files, &FormatOptions),
    table: &str,
    (known, depth): (Option<&[String]>, Depth),
) -> Result<Plan> {
    let work = Work { scratch, files };
    let kind = format.kind;
    let new_columns = match known {
        None => Some(new_columns(&work.columns(format, depth).await?, &files.shown)?),
        Some(_) => None,
    };
    let on_error = match &load.on_error {
        Some(mode) => format!(" ON_ERROR = {}", sql_text::literal(mode)),
        None => String::new(),
    };
    // A new table has the very types of files that say them.
    let lossless = if kind.is_text() || known.is_some() { " LOSSLESS = TRUE" } else { "" };
    let late_fields = super::late_fields::option(format, new_columns.is_some() && depth == Depth::Sample);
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
    scratch: &'a Scratch<'a>,
    files: &'a Files,
}

impl Work<'_> {
    /// The columns of the files in a format.
    async fn columns(&self, format: &FormatOptions, depth: Depth) -> Result<Vec<Column>> {
        let mut arguments = self.files.in_function();
        if depth == Depth::Whole {
            arguments.push_str(&format!(", max_records_per_file => {ALL}, max_file_count => {ALL}"));
        }
        let sql = |format: &str| {
            format!(
                "SELECT column_name, type FROM infer_schema({arguments}, file_format => {format}) ORDER BY order_id"
            )
        };
        let batches = self.scratch.query_with_format(&format.in_sql(), sql).await;
        let batches = batches.map_err(|error| self.files.query_error(error))?;
        let column = |row: Vec<String>| {
            let mut cells = row.into_iter();
            Some(Column { name: cells.next()?, ty: cells.next()? })
        };
        Ok(rows_of(&batches)?.into_iter().filter_map(column).collect())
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
            "the files of '{shown}' have the columns '{first}' and '{second}', but a table's column names \
             cannot differ only in case"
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
