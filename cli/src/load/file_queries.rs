//! Lets a statement read local files, as in `SELECT * FROM 'orders.csv'`.
//!
//! Each path is loaded into a temporary table, so a query sees exactly the columns, types and warnings of a load. The table is
//! named after its file, which makes `orders.id` work, and has a database of its own. The server needs no access to the files.
//! Only the path of a COPY becomes a URL, which the server must be allowed to read.

use std::borrow::Cow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use stevedore_bind::columns::system::CATALOG;
use stevedore_detect::plan::escaped;
use stevedore_parser::file_references::{
    Argument, FileReference, copied_path, copy_to, file_references, previewed_rows,
};
use stevedore_parser::quote;
use stevedore_parser::script::split_script_with_positions;
use stevedore_tables::stores::Stores;
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::scratch_names::PREFIX;
use stevedore_types::{Error, Result};
use tokio::runtime::Handle;
use uuid::Uuid;

use super::interrupt::Interrupt;
use super::scratch::is_abandoned;
use super::tables::grouping::normalize_name;
use super::work::Detail;
use super::{Load, blocking, print_note, rows_of, run_one};
use crate::client::Client;
use crate::shell::Options;
use crate::source::FileSource;

/// The arguments of `read_csv` that mean the same as a format option.
const FORMAT_ARGUMENTS: [(&str, &str); 6] = [
    ("header", "PARSE_HEADER"),
    ("delim", "FIELD_DELIMITER"),
    ("sep", "FIELD_DELIMITER"),
    ("quote", "QUOTE"),
    ("escape", "ESCAPE"),
    ("encoding", "ENCODING"),
];

/// A statement in which tables have taken the place of any files.
pub(crate) struct WithFiles<'a> {
    pub(crate) sql: Cow<'a, str>,
    tables: Option<FileTables>,
}

impl<'a> WithFiles<'a> {
    /// Call [`Self::finish`] once the statement has run.
    pub(crate) async fn load(
        client: &Client,
        sql: &'a str,
        options: &Options,
        is_in_transaction: bool,
    ) -> Result<Self> {
        if let Some(source) = client.reads_files.then(|| copied_path(sql)).flatten() {
            return Ok(Self { sql: with_url(sql, &source, &std::env::current_dir()?)?.into(), tables: None });
        }
        let files = if client.reads_files { file_references(sql) } else { Vec::new() };
        if files.is_empty() {
            return Ok(Self { sql: sql.into(), tables: None });
        }
        // As in `stevedore load`, USE and SET have no effect on how files are read.
        let client = client.new_session().await?;
        let options = options.clone();
        let mut tables =
            FileTables { client, options, is_in_transaction, databases: Vec::new(), tables: Vec::new() };
        match tables.rewrite(sql, files).await {
            Ok(rewritten) => Ok(Self { sql: rewritten.into(), tables: Some(tables) }),
            Err(error) => {
                tables.close().await;
                Err(tables.explain(error.without_position()))
            }
        }
    }

    /// Removes the tables, and passes on the result of the statement.
    pub(crate) async fn finish(self, result: Result<()>) -> Result<()> {
        let Some(tables) = self.tables else { return result };
        tables.close().await;
        result.map_err(|error| tables.explain(error))
    }
}

#[derive(PartialEq, Eq)]
struct FormattedPath {
    path: String,
    format_options: Option<String>,
}

/// The temporary tables of a statement.
struct FileTables {
    client: Client,
    options: Options,
    is_in_transaction: bool,
    databases: Vec<String>,
    /// Paths with their format options, and the SQL names of their tables.
    tables: Vec<(FormattedPath, String)>,
}

impl FileTables {
    async fn rewrite(&mut self, sql: &str, files: Vec<FileReference>) -> Result<String> {
        let mut rewritten = String::new();
        let mut copied = 0;
        for file in files {
            let detail = previewed_rows(sql, &file).map_or(Detail::Hidden, Detail::Preview);
            let FileReference { path, arguments, is_csv, range } = file;
            let is_string = !sql[range.clone()].ends_with(')');
            let file = FormattedPath { path, format_options: format_options(&arguments, is_csv)? };
            let table = match self.tables.iter().find(|(known, _)| *known == file) {
                Some((_, table)) => table.clone(),
                None if is_string && self.is_table(&file.path).await? => continue,
                None => self.load(file, detail).await?,
            };
            rewritten.extend([&sql[copied..range.start], &table]);
            copied = range.end;
        }
        Ok(rewritten + &sql[copied..])
    }

    /// A string has always named a table or view, if there is one.
    async fn is_table(&self, name: &str) -> Result<bool> {
        let sql = format!(
            "SELECT table_name FROM information_schema.tables WHERE table_name = {}",
            quote::literal(name)
        );
        Ok(!self.first_column(&sql).await?.is_empty())
    }

    async fn load(&mut self, file: FormattedPath, detail: Detail) -> Result<String> {
        let path = &file.path;
        // A transaction does not see tables that are newer than it.
        if self.is_in_transaction {
            return Err(Error::not_supported(format!("reading the file '{path}' in a transaction"))
                .hint("read it into a table before BEGIN, with CREATE TABLE … AS"));
        }
        let database = format!("{PREFIX}{}", Uuid::now_v7().simple());
        self.client.query(&format!("CREATE DATABASE {database}")).await?;
        let table = format!("{database}.{}", quote::name(&table_name_of(path)));
        self.databases.push(database);
        let load = Load {
            sources: vec![path.clone()],
            table: table.clone(),
            format_options: file.format_options.clone(),
            create: true,
            // A query reports its doubts, and returns the rows.
            on_warning: Some(OnWarning { action: WarningAction::Continue, ..OnWarning::default() }),
            ..Load::default()
        };
        // The future of a load is not `Send`, but those of the shell's public functions are.
        let (client, options, runtime) = (self.client.clone(), self.options.clone(), Handle::current());
        let loaded = blocking(move || {
            let (interrupt, mut report) = (Interrupt::listen(), std::io::sink());
            runtime.block_on(Box::pin(run_one(
                &client,
                &load,
                &options,
                detail,
                None,
                &interrupt,
                &mut report,
            )))
        })
        .await;
        // The hint may name flags of that command.
        loaded.map_err(|error| error.context("reading files as stevedore load does"))?;
        let table = format!("{CATALOG}.{table}");
        self.tables.push((file, table.clone()));
        Ok(table)
    }

    /// Omits the temporary databases, and the position, which is that of another text.
    fn explain(&self, error: Error) -> Error {
        if self.databases.is_empty() {
            return error;
        }
        let hide = |text: String, database: &String| {
            text.replace(&format!("{CATALOG}.{database}."), "").replace(&format!("{database}."), "")
        };
        error.without_position().reworded(|text| self.databases.iter().fold(text.to_owned(), hide))
    }

    async fn close(&self) {
        if let Err(error) = self.clear().await {
            print_note(&format!("a temporary table stays for a day: {}", error.without_position()));
        }
        self.client.close().await;
    }

    /// Removes the tables with their data, and those that killed commands have left.
    async fn clear(&self) -> Result<()> {
        let mut databases = self.first_column(&format!("SHOW DATABASES LIKE '{PREFIX}%'")).await?;
        databases.retain(|name| self.databases.contains(name) || is_abandoned(name, SystemTime::now()));
        for database in databases {
            for table in self.first_column(&format!("SHOW TABLES FROM {database}")).await? {
                self.client
                    .query(&format!("DROP TABLE IF EXISTS {database}.{}", quote::name(&table)))
                    .await?;
            }
            self.client.query(&format!("VACUUM DROP TABLE FROM {database}")).await?;
            self.client.query(&format!("DROP DATABASE IF EXISTS {database}")).await?;
        }
        Ok(())
    }

    async fn first_column(&self, sql: &str) -> Result<Vec<String>> {
        let rows = rows_of(&self.client.query(sql).await?)?;
        Ok(rows.into_iter().filter_map(|row| row.into_iter().next()).collect())
    }
}

/// Replaces the path of a COPY with the URL that `stevedore load` uses, so that both share the table's history.
fn with_url(sql: &str, FileReference { path, range, .. }: &FileReference, current: &Path) -> Result<String> {
    let FileSource { url, path: prefix, pattern, .. } = FileSource::parse(path, current)?;
    let source = match pattern.as_deref() {
        None => quote::literal(&(url + &prefix)),
        Some("") => format!("{} FILES = ({})", quote::literal(&url), quote::literal(&prefix)),
        Some(rest) => {
            format!("{} PATTERN = {}", quote::literal(&url), quote::literal(&(escaped(&prefix) + rest)))
        }
    };
    Ok([&sql[..range.start], &source, &sql[range.end..]].concat())
}

/// DuckDB's value of an argument, as the value of its format option.
fn option_value<'a>(name: &str, value: &'a str) -> &'a str {
    match (name, value.to_lowercase().as_str()) {
        ("header", "1") => "TRUE",
        ("header", "0") => "FALSE",
        ("quote", "''") => "NONE",
        // A doubled quote needs no option.
        ("escape", "'\"'") => "''",
        ("encoding", "'latin-1'") => "'latin1'",
        _ => value,
    }
}

fn format_options(arguments: &[Argument], is_csv: bool) -> Result<Option<String>> {
    // Detection would read a file with tabs as TSV, which has backslash escapes and no quotes.
    let mut options = Vec::from_iter(is_csv.then(|| "TYPE = CSV".to_owned()));
    let mut unknown = Vec::new();
    for Argument { name, value } in arguments {
        match FORMAT_ARGUMENTS.iter().find(|(known, _)| known == name) {
            Some((_, option)) => options.push(format!("{option} = {}", option_value(name, value))),
            None => unknown.push(name.as_str()),
        }
    }
    if !unknown.is_empty() {
        let known = FORMAT_ARGUMENTS.map(|(name, _)| name).join(", ");
        return Err(Error::not_supported(format!("reading a file with {}", unknown.join(", ")))
            .hint(format!("a query takes {known}; stevedore load takes all format options, and types")));
    }
    Ok((!options.is_empty()).then(|| options.join(" ")))
}

/// The directories of the files that a script reads. An embedded instance that may read them needs no upload.
pub(crate) fn folders(script: &str, current: &Path) -> Vec<PathBuf> {
    let statements = split_script_with_positions(script).unwrap_or_default();
    let reading = statements.into_iter().map(|(_, sql)| copy_to(&sql).map_or(sql, |copy| copy.query));
    let files = reading.flat_map(|sql| file_references(&sql).into_iter().chain(copied_path(&sql)));
    let paths = files.map(|file| file.path);
    super::local_folders(&Vec::from_iter(paths), current).unwrap_or_default()
}

/// Until it is dropped, an embedded instance may read the [`folders`] of one statement. The shell does not know its statements
/// when the instance starts, and must not leave a directory open: other local users can reach the instance's port.
pub(crate) struct FolderAccess(Arc<Stores>);

impl FolderAccess {
    /// Returns `None` with a server, which reads only what its operator allows.
    pub(crate) fn grant(client: &Client, sql: &str) -> Option<Self> {
        let stores = client.embedded_stores.upgrade()?;
        let current = std::env::current_dir().ok()?;
        stores.set_further_fs_roots(folders(sql, &current));
        Some(Self(stores))
    }
}

impl Drop for FolderAccess {
    fn drop(&mut self) {
        self.0.set_further_fs_roots(Vec::new());
    }
}

/// `logs/app-1.json.gz` gives `app_1`.
fn table_name_of(path: &str) -> String {
    let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let stem = normalize_name(name.split('.').next().unwrap_or_default());
    if stem.is_empty() { "files".to_owned() } else { stem }
}
