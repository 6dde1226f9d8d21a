//! `stevedore load --tables`: loads a directory into several tables.
//!
//! One listing is grouped into tables before anything changes. Each table is then an ordinary load with its own format
//! detection and commit. A table that fails does not stop the others, but fails the command.

pub(crate) mod empty;
pub(crate) mod export;
pub(crate) mod format_flags;
pub(crate) mod grouping;
pub(crate) mod pattern;
mod side_by_side;
mod summary;
pub(crate) mod survey;
pub(crate) mod target;
pub(crate) mod workbook;

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use stevedore_detect::dialect::Settled;
use stevedore_parser::parse_table_name;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::{Error, Result};
use tokio::sync::Mutex;

use super::changes::ChangeRule;
use super::interrupt::Interrupt;
use super::scratch::{Scratch, SharedStage};
use super::upload::Uploads;
use super::work::{Member, Work};
use super::{Load, Target, database, job, print_diagnosed, print_note, resolve_target, table_name, watch};
use crate::client::Client;
use crate::load::remedies::{Scope, client_text};
use crate::shell::{Options, print_message};
use export::{Export, ExportListing, ExportRoot, with_trailing_slash};
use format_flags::FormatFlags;
use grouping::{Grouping, TableFiles};
use pattern::TablePattern;
use side_by_side::TableLoad;
use survey::Survey;
use target::{fill_template, table_template, template_database};

#[derive(Debug, Clone)]
pub(crate) struct TablesRequest {
    pub(crate) pattern: String,
    pub(crate) max_tables: Option<usize>,
    pub(crate) flags: FormatFlags,
    /// Files and directories that the command writes, and must not take for tables.
    pub(crate) outputs: Vec<PathBuf>,
}

/// Prints a line for each table to `out`. Progress and notes go to standard error.
pub(crate) async fn run(
    client: &Client,
    load: &Load,
    request: &TablesRequest,
    options: &Options,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    watch::check_options(load)?;
    let [directory] = load.sources.as_slice() else {
        return Err(Error::invalid(client_text!(
            "`--tables` needs exactly one directory, URL or stage, or a workbook"
        ))
        .hint(client_text!("for example: export/ `--tables '{{table}}.csv'`")));
    };
    if load.transaction.is_some() {
        return Err(Error::not_supported(client_text!(
            "`--tables` in a transaction, because each table commits separately"
        ))
        .hint("COMMIT first, or load the tables one by one"));
    }
    let load = &Load { table: table_template(&load.table), ..load.clone() };
    let database = template_database(&load.table, load.database.as_deref())?;
    if let Some(workbook) =
        workbook::Workbook::open(directory, load.format, &request.pattern, request.max_tables).await?
    {
        request.flags.check_tables(&workbook.grouping.names())?;
        report_notes(load, &workbook.grouping.notes)?;
        if let Some(database) = database {
            database::ensure(client, load, &database, out).await?;
        }
        return workbook.load_tables(client, load, &request.flags, options, out).await;
    }
    let pattern = TablePattern::parse(&request.pattern)?;
    let export = Export::open(client, directory, load.connection.as_deref())?;
    let stage = match &export.root {
        ExportRoot::Url(url) => Some(SharedStage::new(client, url.clone())),
        ExportRoot::Stage { .. } => None,
    };
    let loader = Loader {
        client,
        load,
        options,
        flags: &request.flags,
        pattern,
        export,
        stage,
        interrupt: Interrupt::listen(),
        is_server_lost: AtomicBool::new(false),
        shared: Mutex::default(),
    };
    let listing = loader.list(&request.outputs).await?;
    for error in &listing.errors {
        print_diagnosed(Code::SKIPPED_FILE, &error.to_string());
    }
    let grouping = Grouping::new(&loader.pattern, &listing.files, request.max_tables)?;
    request.flags.check_tables(&grouping.names())?;
    if load.key.is_some() {
        grouping.refuse_change_table_names()?;
    }
    report_notes(load, &grouping.notes)?;
    if let Some(database) = database {
        database::ensure(client, load, &database, out).await?;
    }
    let loaded = loader.load_tables(grouping, out).await;
    if let Some(stage) = &loader.stage
        && let Err(error) = stage.clear().await
    {
        print_note(&error.to_string());
    }
    loaded?;
    match listing.errors.into_iter().next() {
        Some(error) => Err(error.context("tables may be missing")),
        None => Ok(()),
    }
}

struct Loader<'a> {
    client: &'a Client,
    /// The options that all tables share.
    load: &'a Load,
    options: &'a Options,
    flags: &'a FormatFlags,
    pattern: TablePattern,
    export: Export<'a>,
    stage: Option<SharedStage<'a>>,
    interrupt: Interrupt,
    is_server_lost: AtomicBool,
    /// Each table holds this while it is prepared. The lock is fair, so they are prepared in order.
    shared: Mutex<Shared>,
}

#[derive(Default)]
struct Shared {
    /// The files that each table has received, by database and table. A keyed table passes its files to another table.
    receivers: HashMap<(String, String), String>,
    /// By the names of the tables. Only a new table needs them.
    dialects: Option<HashMap<String, Settled>>,
}

impl Loader<'_> {
    async fn list(&self, outputs: &[PathBuf]) -> Result<ExportListing> {
        let listing = tokio::select! {
            listing = self.export.list(&self.load.exclude) => listing,
            () = self.interrupt.asked() => Err(Error::cancelled("interrupted; nothing was loaded")),
        };
        self.export.close().await;
        let mut listing = listing?;
        if let Some(root) = self.export.local_directory() {
            let root = root.canonicalize()?;
            let outputs = outputs.iter().filter_map(|output| output.canonicalize().ok());
            for output in outputs.filter(|output| !root.starts_with(output)) {
                listing.files.retain(|file| !root.join(&file.path).starts_with(&output));
            }
        }
        Ok(listing)
    }

    async fn load_tables(&self, grouping: Grouping, out: &mut (dyn Write + Send)) -> Result<()> {
        let Grouping { tables, refused, .. } = grouping;
        let mut loads: Vec<TableLoad<'_>> = Vec::new();
        for (index, table) in tables.iter().enumerate() {
            let directory = with_trailing_slash(&self.load.display_sources());
            let load = Load {
                sources: vec![directory + &self.pattern.display_with(&table.name_in_path)],
                ..self.load.for_table(&table.name, self.flags.of(&table.name))
            };
            loads.push((load.table.clone(), Box::pin(self.attempt(load, index, &tables))));
        }
        for (name, error) in refused {
            loads.push((fill_template(&self.load.table, &name), Box::pin(std::future::ready(Err(error)))));
        }
        side_by_side::load(loads, self.load, out).await
    }

    async fn attempt(&self, load: Load, index: usize, all: &[TableFiles]) -> Result<String> {
        match self.load_table(&load, index, all).await {
            Err(error) if empty::is_no_rows_error(&error) => {
                report_notes(self.load, &[Note::new(Code::EMPTY_FILE, error.to_string())])?;
                Ok(format!("skipped {}: its files have no rows", load.table))
            }
            Err(error) if job::is_lost(&error) && !self.interrupt.is_asked() => {
                if !self.is_server_lost.load(Ordering::Relaxed)
                    && self.client.query("SELECT 1").await.is_err()
                {
                    self.is_server_lost.store(true, Ordering::Relaxed);
                }
                Err(error)
            }
            result => result,
        }
    }

    /// Returns the report.
    async fn load_table(&self, load: &Load, index: usize, all: &[TableFiles]) -> Result<String> {
        let (client, files) = (self.client, &all[index]);
        let mut shared = self.shared.lock().await;
        if self.interrupt.is_asked() {
            return Err(Error::cancelled("not started, because the command was interrupted"));
        }
        if self.is_server_lost.load(Ordering::Relaxed) {
            return Err(Error::unavailable("not started, because the server is unreachable"));
        }
        print_message(&format!("[{}/{}] {}", index + 1, all.len(), load.table));
        let shown = load.display_sources();
        let Target { load, keyed, exists } = &resolve_target(client, load).await?;
        let table = table_name(&load.table, load.database.as_deref())?;
        shared.claim_receiver(&table, &shown)?;
        let is_new = load.create && !exists;
        if is_new && files.files.iter().all(|file| file.size == 0) {
            return Err(empty::no_rows_error(&shown));
        }
        let dialect =
            if is_new { self.dialect_of(files, all, &mut shared).await? } else { Settled::default() };
        let sources = self.export.sources(&files.selection, &shown).await?;
        drop(shared);
        let scratch = Scratch::sharing(client, self.stage.as_ref());
        let uploads = Uploads::new(client, ChangeRule::of(load));
        let work = Work::new(client, load, &table, self.options, &scratch, &uploads, &self.interrupt)
            .feeding(keyed.as_ref())
            .among_tables(Some(Member { dialect: &dialect, scope: Scope::among(all.len(), &files.name) }))
            .for_export(&sources, *exists);
        let mut report: Vec<u8> = Vec::new();
        let result = work.run(&mut report).await;
        work.clean_up().await;
        result?;
        Ok(shown_report(load, &report))
    }

    async fn dialect_of(
        &self,
        table: &TableFiles,
        all: &[TableFiles],
        shared: &mut Shared,
    ) -> Result<Settled> {
        if shared.dialects.is_none() {
            let Self { client, load, .. } = *self;
            // The stage of the listing has been dropped.
            let export = Export::open(client, &load.sources.concat(), load.connection.as_deref())?;
            let survey = Survey { client, export: &export, format: load.format, flags: self.flags };
            let dialects = tokio::select! {
                dialects = survey.run(all) => dialects,
                () = self.interrupt.asked() => Err(Error::cancelled("interrupted; nothing was loaded")),
            };
            export.close().await;
            shared.dialects = Some(dialects?);
        }
        Ok(shared.dialects.as_mut().and_then(|dialects| dialects.remove(&table.name)).unwrap_or_default())
    }
}

impl Shared {
    fn claim_receiver(&mut self, table: &str, shown: &str) -> Result<()> {
        let parsed = parse_table_name(table)?;
        let key = (parsed.database.unwrap_or_else(|| "default".to_owned()), parsed.name);
        match self.receivers.insert(key, shown.to_owned()) {
            Some(earlier) => Err(Error::invalid(format!(
                "'{earlier}' and '{shown}' would both load into the change table {table}"
            ))
            .hint(client_text!("rename one of them, or skip it with `--exclude`"))),
            None => Ok(()),
        }
    }
}

/// Fails instead if `--on-warning` aborts at one of them.
fn report_notes(load: &Load, notes: &[Note]) -> Result<()> {
    if let Some(on_warning) = &load.on_warning {
        on_warning.check(notes)?;
    }
    for note in notes {
        print_diagnosed(note.diagnostic.clone(), &note.text);
    }
    Ok(())
}

/// One line, unless this is a dry run.
fn shown_report(load: &Load, report: &[u8]) -> String {
    let report = String::from_utf8_lossy(report);
    let lines: Vec<&str> = report.lines().collect();
    if load.dry_run { format!("-- {}\n{report}", load.table) } else { lines.join("; ") }
}
