//! `--tables` for a local workbook: the glob finds the tables in the names of its sheets.
//!
//! Each table is an ordinary load of the workbook that selects the table's sheets.

use std::io::Write;

use stevedore_sql::quote::literal;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};
use stevedore_worker::read::sheet_names;

use super::TablesRequest;
use super::grouping::{DEFAULT_MAX_TABLES, Grouping, ListedFile, TableFiles};
use super::pattern::TablePattern;
use super::side_by_side::{self, TableLoad};
use super::target::fill_template;
use crate::client::Client;
use crate::instance::DEFAULT_MEMORY;
use crate::load::interrupt::Interrupt;
use crate::load::remedies::client_text;
use crate::load::work::Detail;
use crate::load::{Load, blocking, join_options, print_diagnosed, run_one};
use crate::local_files::about;
use crate::shell::{Options, print_message};
use crate::source::format_of;

pub(super) struct Workbook {
    /// Their files are sheets.
    tables: Vec<TableFiles>,
}

impl Workbook {
    /// `None` if the source is not a workbook.
    pub(super) async fn open(load: &Load, request: &TablesRequest) -> Result<Option<Self>> {
        let source = load.sources.concat();
        let path = std::path::PathBuf::from(&source);
        let is_named_so = format_of(&source) == Some(FormatKind::Xlsx) && !source.ends_with('/');
        if path.is_dir() || !(is_named_so || load.format == Some(FormatKind::Xlsx) && path.is_file()) {
            return Ok(None);
        }
        if source.contains("://") || source.starts_with('@') || !path.exists() && source.contains('*') {
            return Err(Error::not_supported(client_text!(
                "`--tables` for the sheets of several or remote workbooks"
            ))
            .hint(client_text!(
                "give one local workbook, or load each table with `--format-options \"SHEET = 'name'\"`"
            )));
        }
        let read = move || sheet_names(&std::fs::read(&path).map_err(about(&path))?, DEFAULT_MEMORY);
        let sheets = blocking(read).await.map_err(|error| error.context(format!("workbook '{source}'")))?;
        let tables = group(&sheets, request)?;
        let is_taken =
            |sheet: &str| tables.iter().flat_map(|table| &table.files).any(|taken| taken.path == sheet);
        let others: Vec<String> =
            sheets.iter().filter(|sheet| !is_taken(sheet)).map(|sheet| literal(sheet)).collect();
        if !others.is_empty() {
            let note =
                Note::new(Code::UNSELECTED_FILES, format!("sheets in no table: {}", others.join(", ")));
            load.on_warning.iter().try_for_each(|rule| rule.check(std::slice::from_ref(&note)))?;
            print_diagnosed(note.diagnostic, &note.text);
        }
        Ok(Some(Self { tables }))
    }

    pub(super) async fn load_tables(
        &self,
        client: &Client,
        shared: &Load,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let interrupt = &Interrupt::listen();
        let mut loads: Vec<TableLoad<'_>> = Vec::new();
        for (index, table) in self.tables.iter().enumerate() {
            let load = Load {
                table: fill_template(&shared.table, &table.name),
                format: Some(FormatKind::Xlsx),
                format_options: Some(
                    join_options(shared.format_options.as_deref().unwrap_or_default(), &selection(table))
                        .trim()
                        .to_owned(),
                ),
                ..shared.clone()
            };
            let name = load.table.clone();
            let attempt = async move {
                if interrupt.is_asked() {
                    return Err(Error::cancelled("not started, because the command was interrupted"));
                }
                print_message(&format!("[{}/{}] {}", index + 1, self.tables.len(), load.table));
                let mut report: Vec<u8> = Vec::new();
                run_one(client, &load, options, Detail::Sheet, interrupt, &mut report).await?;
                Ok(super::shown_report(&load, &report))
            };
            loads.push((name, Box::pin(attempt)));
        }
        side_by_side::load(loads, shared, out).await
    }
}

fn group(sheets: &[String], request: &TablesRequest) -> Result<Vec<TableFiles>> {
    let listed: Vec<ListedFile> =
        sheets.iter().map(|sheet| ListedFile { path: sheet.clone(), size: 1 }).collect();
    // Unlike files, sheets that are named after years or numbers are seldom parts of one table by mistake.
    let max_tables = request.max_tables.or(Some(DEFAULT_MAX_TABLES));
    match Grouping::new(&TablePattern::parse(&request.pattern)?, &listed, max_tables) {
        Err(error) if error.has_code(&Code::NO_MATCHING_FILE) => {
            let message = client_text!(
                "no sheet matches `--tables '{}'`; the sheets are: {}",
                request.pattern,
                sheets.join(", ")
            );
            Err(Error::not_found(message)
                .hint(client_text!("`--tables '{{table}}'` makes a table of each sheet")))
        }
        grouping => Ok(grouping?.tables),
    }
}

/// The format option for the sheets of a table.
fn selection(table: &TableFiles) -> String {
    if let [sheet] = table.files.as_slice() {
        return format!("SHEET = {}", literal(&sheet.path));
    }
    let names: Vec<String> = table.files.iter().map(|sheet| regex::escape(&sheet.path)).collect();
    format!("SHEET_PATTERN = {}", literal(&names.join("|")))
}
