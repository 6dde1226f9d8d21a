//! `stevedore load`: loads files into a table with one command, using only SQL.
//!
//! Takes the user's arguments, a table name and a client. Creates a table that fits the files if there is none, runs a COPY
//! INTO, and prints its progress and report. A uniquely named temporary stage points to the files and is dropped at the end,
//! even after a failure. A table that was created for a failed load is dropped too.
//!
//! Never parses data files itself, because the server may run elsewhere. Never leaves a table half loaded, because COPY INTO is
//! one transaction. Errors are those of the statements, without positions, since the user did not write the SQL.

pub(crate) mod access;
mod aws_profile;
mod changes;
mod client_facts;
mod database;
mod dry_run;
pub(crate) mod environment;
pub(crate) mod file_queries;
mod input;
mod interrupt;
mod job;
pub(crate) mod keyed;
mod keyed_warnings;
mod last_name;
mod links;
mod loaded_files;
mod manifest;
mod mark;
mod plan;
mod questions;
mod rejects;
mod rejects_file;
pub(crate) mod remedies;
mod replacement;
mod report;
pub(crate) mod scratch;
pub(crate) mod selection;
pub(crate) mod session;
mod sources;
mod table_options;
pub(crate) mod tables;
pub(crate) mod target_description;
mod upload;
pub(crate) mod watch;
mod work;

use std::io::Write;
use std::path::{Path, PathBuf};

use arrow::array::RecordBatch;
use interrupt::Interrupt;
pub use keyed::KeyOptions;
use keyed::Keyed;
use remedies::client_text;
pub(crate) use report::{counted, json_fields};
use scratch::Scratch;
use stevedore_detect::Header;
use stevedore_detect::Request;
use stevedore_detect::plan::{Audience, ColumnTypes, Shorthands, TableDescription};
use stevedore_parser::quote;
use stevedore_types::diagnostic::{Diagnostic, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::file_identity::OnChange;
use stevedore_types::load_rules::{OnWarning, SKIP_DELIVERY};
use stevedore_types::schema::Column;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};
use tables::format_flags::StatedFormat;
use upload::Uploads;
use work::{Detail, Member, Work};

use crate::client::Client;
use crate::json_output;
use crate::shell::{self, Options, print_message};

/// What to load.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Load {
    /// Local paths and globs, URLs in one location, or a stage. `-` alone is standard input.
    pub sources: Vec<String>,
    /// The file name for standard input.
    pub name: Option<String>,
    /// The table, optionally qualified with its database.
    pub table: String,
    /// The database, if `table` is unqualified.
    pub database: Option<String>,
    /// The format, or `None` to detect it.
    pub format: Option<FormatKind>,
    /// Format options, as in CREATE FILE FORMAT.
    pub format_options: Option<String>,
    pub header: Header,
    /// Whether to create the table if it does not exist.
    pub create: bool,
    /// The text between the parentheses of PARTITION BY for a new table.
    pub partition_by: Option<String>,
    /// The ON_ERROR mode.
    pub on_error: Option<String>,
    /// The name of the connection to use for a URL.
    pub connection: Option<String>,
    /// Loads with the same key run only once.
    pub idempotency_key: Option<String>,
    /// Report what would be loaded, without loading it.
    pub dry_run: bool,
    /// `None` fails at a changed file. Standard input without a name is never a changed file.
    pub on_change: Option<OnChange>,
    /// Whether to load files that are already loaded.
    pub force: bool,
    /// The local CSV file to which rejected rows are appended. `on_error` must tolerate them.
    pub rejects: Option<PathBuf>,
    /// Lists of `column=TYPE`, which replace the inferred types of a new table.
    pub types: Vec<String>,
    /// Globs for files to skip.
    pub exclude: Vec<String>,
    /// Digests that identify standard input in place of its SHA-256. The first is recorded, and all are looked up.
    pub content_ids: Vec<[u8; 32]>,
    pub on_warning: Option<OnWarning>,
    pub rescued_data_column: Option<String>,
    pub allow_unrelated_files: bool,
    pub key: Option<KeyOptions>,
    /// The id of an open transaction of the same user, which the load joins if it can.
    pub transaction: Option<String>,
    pub shorthands: Shorthands,
    pub evolve: bool,
    /// Whether the files replace all rows of the table.
    pub replace: bool,
    /// Whether a keyed table must order `name` after the files that it has loaded.
    pub sorts_last: bool,
    pub flatten: bool,
    /// The names of the fields of files without a header.
    pub columns: Vec<String>,
}

impl Load {
    fn check(&self) -> Result<()> {
        if self.shorthands.edition == Some(1) {
            return Err(Error::invalid(client_text!(
                "`--edition` no longer accepts 1, because all tables follow the same rules"
            ))
            .hint(client_text!(
                "remove it, and state what a load may accept, such as `--on-change append`, `--on-warning continue`, \
                 `PARSE_HEADER = FALSE`, `MISSING_FIELD_AS = FIELD_DEFAULT` or `ERROR_ON_UNKNOWN_FIELD = FALSE`"
            )));
        }
        ColumnTypes::parse(&self.types, Audience::Cli)?;
        selection::Exclusions::parse(&self.exclude)?;
        if self.sources == ["-"] && !self.exclude.is_empty() {
            return Err(Error::invalid(client_text!("`--exclude` does not apply to standard input")));
        }
        if self.on_error.as_ref().is_some_and(|mode| mode.eq_ignore_ascii_case(SKIP_DELIVERY)) {
            return Err(Error::not_supported(client_text!("`--on-error skip_delivery`"))
                .hint(client_text!("without `--on-error` and --watch, all files load or none; for many deliveries, use COPY INTO or a pipe")));
        }
        if self.rejects.is_some() && !self.tolerates_errors() {
            return Err(Error::invalid(client_text!(
                "`--rejects` keeps no rows with `--on-error abort`, because the first bad row fails the load"
            ))
            .hint(client_text!("use `--on-error continue` or `--on-error skip_file`")));
        }
        if self.transaction.is_some() && self.idempotency_key.is_some() {
            return Err(Error::not_supported("an idempotency key in a transaction")
                .hint("omit the key: after a rollback, it would prevent loading the files again"));
        }
        replacement::check_options(self)?;
        match self.on_change {
            Some(OnChange::Replace) if self.sources == ["-"] && self.name.is_none() => {
                Err(Error::invalid(client_text!("`--on-change replace` needs `--name` for standard input"))
                    .hint(client_text!(
                        "`--name stdin` replaces the rows of all earlier input that had no name"
                    )))
            }
            Some(mode) if self.force && !mode.loads() => Err(Error::invalid(client_text!(
                "`--force` loads changed files, which contradicts `--on-change {}`",
                mode.as_str()
            ))),
            _ => Ok(()),
        }
    }

    /// The load of one table of `--tables`.
    fn for_table(&self, name: &str, stated: StatedFormat) -> Self {
        Self {
            table: tables::target::fill_template(&self.table, name),
            header: stated.header,
            format_options: stated.options,
            columns: stated.columns,
            ..self.clone()
        }
    }

    /// Whether standard input holds a data frame or dicts.
    fn is_converted_by_python(&self) -> bool {
        self.sorts_last || !self.content_ids.is_empty()
    }

    fn tolerates_errors(&self) -> bool {
        Request { on_error: self.on_error.as_deref(), ..Request::default() }.tolerates_errors()
    }

    /// An HTTP URL is itself the stage, so there is no directory to list.
    fn is_listable(&self) -> bool {
        !matches!(StoreKind::of_uri(&self.display_sources()), Ok(StoreKind::Http | StoreKind::Https))
    }

    /// The error of `--no-create`.
    fn missing_table(&self) -> Error {
        Error::not_found(format!("table '{}' does not exist", self.table))
            .hint(client_text!("create it first, or omit `--no-create`"))
    }

    fn hidden_table(&self) -> Error {
        Error::already_exists(format!(
            "'{}' already exists, but is not a table on which you have a privilege",
            self.table
        ))
        .hint("a load needs INSERT on the table, or SELECT on a keyed table and INSERT on its change table")
    }

    /// The user's arguments, for messages.
    fn display_sources(&self) -> String {
        match self.sources.as_slice() {
            [first, _, _, rest @ ..] if !rest.is_empty() => {
                format!("{first} and {} others", self.sources.len() - 1)
            }
            sources => sources.join(" "),
        }
    }
}

/// Converts `[database.]table` to a SQL name: unchanged if it has quotes, otherwise in lower case.
pub(crate) fn table_name(table: &str, database: Option<&str>) -> Result<String> {
    let lower = |text: &str| quote::name(&text.to_lowercase());
    let name = match table.contains('"') {
        true => table.to_owned(),
        false => table.split('.').map(lower).collect::<Vec<_>>().join("."),
    };
    let Some(database) = database else { return Ok(name) };
    if stevedore_parser::parse_table_name(&name)?.database.is_some() {
        return Err(Error::invalid(client_text!(
            "`--into` {} and `--database` {} both specify a database",
            table,
            database
        ))
        .hint("remove one of them"));
    }
    let database = if database.contains('"') { database.to_owned() } else { lower(database) };
    Ok(format!("{database}.{name}"))
}

/// Returns the existing local directories that contain the files.
///
/// # Errors
/// Invalid input for a malformed path or glob.
pub(crate) fn local_folders(sources: &[String], current: &Path) -> Result<Vec<PathBuf>> {
    sources::folders(sources, current)
}

/// Runs the load and prints its report. Notes go to standard error.
///
/// # Errors
/// Outcome unknown, if the connection to the server is lost. After an error in the request, the files or their rows, nothing
/// was loaded. A storage error may report that the load committed, but its rejected rows were not saved. An error may
/// also report that the files are loaded, but their keyed table is not refreshed.
pub async fn run(
    client: &Client,
    load: &Load,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    load.check()?;
    run_one(client, load, options, Detail::Full, None, &Interrupt::listen(), out).await
}

async fn run_one(
    client: &Client,
    load: &Load,
    options: &Options,
    detail: Detail,
    member: Option<Member<'_>>,
    interrupt: &Interrupt,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let Target { load, keyed, .. } = &resolve_target(client, load).await?;
    let table = table_name(&load.table, load.database.as_deref())?;
    let (scratch, uploads) = (Scratch::new(client), Uploads::new(client, changes::ChangeRule::of(load)));
    let work = Work::new(client, load, &table, options, &scratch, &uploads, interrupt)
        .feeding(keyed.as_ref())
        .among_tables(member)
        .showing(detail);
    let result = work.run(out).await;
    work.clean_up().await;
    result
}

/// The table that receives the rows of a load.
struct Target<'a> {
    /// The load into that table, with its defaults.
    load: Load,
    /// The keyed table that follows it.
    keyed: Option<Keyed<'a>>,
    exists: bool,
}

async fn resolve_target<'a>(client: &'a Client, load: &'a Load) -> Result<Target<'a>> {
    let (mut redirected, keyed, description) = find_target(client, load).await?;
    let table = table_name(&redirected.table, redirected.database.as_deref())?;
    if load.replace {
        replacement::check_table(load, &table, keyed.is_some())?;
        redirected.force = true;
        redirected.on_change = Some(OnChange::Append);
    }
    if let Some(name) = load.name.as_deref().filter(|_| load.sorts_last && keyed.is_some()) {
        redirected.name = Some(last_name::after_loaded_files(client, &table, name).await?);
    }
    if let Some(existing) = &description {
        table_options::apply(client, &redirected, &table, existing).await?;
    }
    // Spares the upload of a changed file, which the server would refuse.
    let has_names = load.sources != ["-"] || load.name.is_some();
    if has_names && load.on_change.is_none() && !redirected.force {
        redirected.on_change = Some(OnChange::Error);
    }
    Ok(Target { load: redirected, keyed, exists: description.is_some() })
}

/// Like [`resolve_target`], but changes nothing. Also describes the table that receives the rows, if it exists.
async fn find_target<'a>(
    client: &'a Client,
    load: &'a Load,
) -> Result<(Load, Option<Keyed<'a>>, Option<TableDescription>)> {
    let mut description = client.find_table(&table_name(&load.table, load.database.as_deref())?).await?;
    let (redirected, keyed) = Keyed::resolve(client, load, description.as_ref()).await?;
    if let Some(keyed) = &keyed {
        description = keyed.find_change_table().await?;
    }
    Ok((redirected, keyed, description))
}

/// Whether a SQL name has a catalog.
fn is_external(table: &str) -> Result<bool> {
    Ok(stevedore_parser::parse_table_name(table)?.database.is_some_and(|name| name.contains('.')))
}

pub(crate) fn print_note(text: &str) {
    print_diagnosed(Diagnostic::default(), text);
}

/// Renders the diagnostic's remedies in `text`.
pub(crate) fn print_diagnosed(diagnostic: impl Into<Diagnostic>, text: &str) {
    let mut note = Note::new(diagnostic, text);
    note.text = remedies::render_text(text, &note.diagnostic.remedies);
    json_output::warn(&note);
    print_message(&format!("{}: {note}", json_output::label(&note)));
}

pub(crate) fn rows_of(batches: &[RecordBatch]) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for batch in batches {
        let columns = shell::cells(batch)?;
        for row in 0..batch.num_rows() {
            rows.push(columns.iter().filter_map(|column| column.get(row).cloned()).collect());
        }
    }
    Ok(rows)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| Error::internal(format!("accessing local files failed: {e}")))?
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
        assert_eq!(quote::literal("it's [^/]*\\.csv"), "'it''s [^/]*\\\\.csv'");
        assert_eq!(quote::name("a\"b"), "\"a\"\"b\"");
    }
}
