//! `stevedore load`: files into a table in one command, by SQL alone.
//!
//! Comes in: what the user named, the table, a client. Goes out: a table made to fit the files where there
//! is none, a COPY INTO with its progress and report. A stage with a name of its own stands for the files
//! meanwhile; it is dropped in the end, after a failure too, and so is a table that was made for a load that
//! failed. Must never: look into files itself (the server may run elsewhere), leave a table half loaded (COPY
//! INTO is one transaction). Fails as the statements do, without places in texts that nobody wrote.

mod detect;
mod environment;
mod files;
mod format;
mod input;
mod interrupt;
mod job;
mod late_fields;
mod loaded_files;
mod plan;
mod report;
mod scratch;
mod sources;
mod upload;
mod work;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use arrow::array::RecordBatch;
use interrupt::Interrupt;
use scratch::Scratch;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};
use upload::Uploads;
use work::Work;

use crate::client::Client;
use crate::shell::{self, Options, print_message};
use crate::sql_text;

/// Whether the first record of CSV and TSV files names the columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Header {
    /// Found out from the files.
    #[default]
    Auto,
    /// It does.
    Yes,
    /// It does not.
    No,
}

/// What to load.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Load {
    /// Local paths and globs, or URLs of one place; `-` alone is standard input.
    pub sources: Vec<String>,
    /// What standard input is called.
    pub name: Option<String>,
    /// The table, perhaps with its database.
    pub table: String,
    /// The database, where the table does not say it.
    pub database: Option<String>,
    /// The format; `None`: by extension.
    pub format: Option<FormatKind>,
    /// Options of the format, as CREATE FILE FORMAT takes them.
    pub format_options: Option<String>,
    /// Header of CSV and TSV.
    pub header: Header,
    /// Whether a table that does not exist is created.
    pub create: bool,
    /// What PARTITION BY of a created table says between its brackets.
    pub partition_by: Option<String>,
    /// ON_ERROR.
    pub on_error: Option<String>,
    /// The connection that a URL is reached by.
    pub connection: Option<String>,
    /// Two loads with one key are one.
    pub idempotency_key: Option<String>,
    /// Nothing is loaded, only told.
    pub dry_run: bool,
}

impl Load {
    /// Whether ON_ERROR lets the load succeed despite bad rows or files.
    fn tolerates_errors(&self) -> bool {
        self.on_error.as_ref().is_some_and(|mode| !mode.eq_ignore_ascii_case("abort"))
    }

    /// What the user named, for messages.
    fn shown(&self) -> String {
        match self.sources.as_slice() {
            [first, _, _, rest @ ..] if !rest.is_empty() => {
                format!("{first} and {} others", self.sources.len() - 1)
            }
            sources => sources.join(" "),
        }
    }
}

/// `[database.]table` as a name in SQL: as written where it has quotes, else in lower case.
fn table_name(table: &str, database: Option<&str>) -> Result<String> {
    let lower = |text: &str| sql_text::name(&text.to_lowercase());
    let name = match table.contains('"') {
        true => table.to_owned(),
        false => table.split('.').map(lower).collect::<Vec<_>>().join("."),
    };
    let Some(database) = database else { return Ok(name) };
    if stevedore_sql::parse_table_name(&name)?.database.is_some() {
        return Err(Error::invalid(format!("--into {table} and --database {database} both specify a database"))
            .hint("remove one of them"));
    }
    let database = if database.contains('"') { database.to_owned() } else { lower(database) };
    Ok(format!("{database}.{name}"))
}

/// An error of a statement that the user did not write: without the place in it.
fn unplaced(error: Error) -> Error {
    let plain = Error::new(error.kind(), error.message_with_context()).retryable(error.is_retryable());
    match error.hint_text() {
        Some(hint) => plain.hint(hint),
        None => plain,
    }
}

/// The local folders that the files are in, as far as they exist.
///
/// # Errors
/// Invalid input for a path or glob that is none.
pub fn local_folders(sources: &[String], current: &Path) -> Result<Vec<PathBuf>> {
    sources::folders(sources, current)
}

/// Loads, and prints the report of the load; notes go to standard error.
///
/// # Errors
/// What is wrong with the request, the files or their rows: then nothing was loaded. Outcome unknown, if the server
/// is lost.
pub async fn run(
    client: &Client,
    load: &Load,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let table = table_name(&load.table, load.database.as_deref())?;
    let (scratch, uploads) = (Scratch::new(client), Uploads::new(client));
    let interrupt = Interrupt::listen();
    let work = Work {
        client,
        load,
        table: &table,
        options,
        scratch: &scratch,
        uploads: &uploads,
        interrupt: &interrupt,
        started: Instant::now(),
        created: AtomicBool::new(false),
        sends: AtomicBool::new(false),
    };
    let result = work.run(out).await;
    work.clear_scratch().await;
    if let Err(error) = uploads.clear().await {
        print_message(&format!(
            "note: failed to remove the uploaded files from your stage: {error}"
        ));
    }
    result
}

/// The columns of a table; `None` if it does not exist.
async fn known_columns(client: &Client, table: &str) -> Result<Option<Vec<String>>> {
    match client.query(&format!("DESC TABLE {table}")).await {
        Ok(batches) => {
            Ok(Some(rows_of(&batches)?.into_iter().filter_map(|row| row.into_iter().next()).collect()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unplaced(error)),
    }
}

fn rows_of(batches: &[RecordBatch]) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for batch in batches {
        let columns = shell::cells(batch)?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().filter_map(|column| column.get(row).cloned()).collect());
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_literals_survive_sql() {
        let name = |table, database| table_name(table, database).ok();
        assert_eq!(name("Shop.Orders", None).as_deref(), Some("\"shop\".\"orders\""));
        assert_eq!(name("\"My Table\"", None).as_deref(), Some("\"My Table\""));
        assert_eq!(name("\"My.Table\"", Some("Shop")).as_deref(), Some("\"shop\".\"My.Table\""));
        assert_eq!(name("shop.orders", Some("shop")), None);
        assert_eq!(sql_text::literal("it's [^/]*\\.csv"), "'it''s [^/]*\\\\.csv'");
        assert_eq!(sql_text::name("a\"b"), "\"a\"\"b\"");
    }
}
