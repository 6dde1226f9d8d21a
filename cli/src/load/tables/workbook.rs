//! `--tables` for a local workbook: the glob finds the tables in the names of its sheets.
//!
//! Each table is an ordinary load of the workbook that selects the table's sheets.

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;

use stevedore_detect::FormatOptions;
use stevedore_detect::dialect::Settled;
use stevedore_files::read::sheet_names;
use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use super::format_flags::{FormatFlags, StatedFormat};
use super::grouping::{DEFAULT_MAX_TABLES, Grouping, ListedFile, TableFiles};
use super::pattern::TablePattern;
use super::side_by_side::{self, TableLoad};
use super::survey;
use crate::client::Client;
use crate::instance::DEFAULT_MEMORY;
use crate::load::interrupt::Interrupt;
use crate::load::remedies::{Scope, client_text};
use crate::load::work::{Detail, Member};
use crate::load::{Load, blocking, run_one};
use crate::local_files::about;
use crate::shell::{Options, print_message};
use crate::source::format_of;

pub(crate) struct Workbook {
    path: PathBuf,
    /// The files of its tables are sheets.
    pub(crate) grouping: Grouping,
}

impl Workbook {
    /// `None` if the source is not a workbook. `pattern` is the glob of `--tables`.
    pub(crate) async fn open(
        source: &str,
        format: Option<FormatKind>,
        pattern: &str,
        max_tables: Option<usize>,
    ) -> Result<Option<Self>> {
        let path = PathBuf::from(source);
        let is_named_so = format_of(source) == Some(FormatKind::Xlsx) && !source.ends_with('/');
        // Programs also export text under the extension `.xls`, so it names no format elsewhere.
        let is_legacy = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xls"));
        let is_expected = format.map_or(is_legacy, |format| format == FormatKind::Xlsx);
        if path.is_dir() || !(is_named_so || is_expected && path.is_file()) {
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
        let file = path.clone();
        let read = move || sheet_names(&std::fs::read(&file).map_err(about(&file))?, DEFAULT_MEMORY);
        let sheets = blocking(read).await.map_err(|error| error.context(format!("workbook '{source}'")))?;
        let mut grouping = group(&sheets, pattern, max_tables)?;
        let taken = || grouping.tables.iter().flat_map(|table| &table.files);
        let others = sheets.iter().filter(|sheet| taken().all(|taken| taken.path != **sheet));
        let others: Vec<String> = others.map(|sheet| literal(sheet)).collect();
        let note = Note::new(Code::UNSELECTED_FILES, format!("sheets in no table: {}", others.join(", ")));
        grouping.notes = if others.is_empty() { Vec::new() } else { vec![note] };
        Ok(Some(Self { path, grouping }))
    }

    /// The flags of a table, with the option that selects its sheets.
    pub(crate) fn stated_format(&self, table: &str, flags: &FormatFlags) -> StatedFormat {
        let mut stated = flags.of(table);
        let tables = self.grouping.tables.iter().filter(|own| own.name == table);
        stated.add_options(&selection(tables));
        stated
    }

    /// What the sheets settle for each other, by the names of the tables. A table with options of its own gets nothing, because
    /// they may select other cells.
    pub(crate) async fn dialects(&self, flags: &FormatFlags) -> HashMap<String, Settled> {
        let tables = &self.grouping.tables;
        let mut all = flags.general.clone();
        all.add_options(&selection(tables.iter()));
        let mut dialects = match FormatOptions::parse(all.options(), Some(FormatKind::Xlsx)) {
            Ok(Some(stated)) if tables.len() > 1 => {
                survey::of_sheets(&self.path, tables, &stated).await.unwrap_or_default()
            }
            _ => HashMap::new(),
        };
        dialects.retain(|table, _| flags.of(table).options == flags.general.options);
        dialects
    }

    pub(super) async fn load_tables(
        &self,
        client: &Client,
        shared: &Load,
        flags: &FormatFlags,
        options: &Options,
        out: &mut (dyn Write + Send),
    ) -> Result<()> {
        let interrupt = &Interrupt::listen();
        let (tables, dialects) = (&self.grouping.tables, self.dialects(flags).await);
        let unsettled = Settled::default();
        let mut loads: Vec<TableLoad<'_>> = Vec::new();
        for (index, table) in tables.iter().enumerate() {
            let stated = self.stated_format(&table.name, flags);
            let load = Load { format: Some(FormatKind::Xlsx), ..shared.for_table(&table.name, stated) };
            let dialect = dialects.get(&table.name).unwrap_or(&unsettled);
            let member = Member { dialect, scope: Scope::among(tables.len(), &table.name) };
            let name = load.table.clone();
            let attempt = async move {
                if interrupt.is_asked() {
                    return Err(Error::cancelled("not started, because the command was interrupted"));
                }
                print_message(&format!("[{}/{}] {}", index + 1, tables.len(), load.table));
                let mut report: Vec<u8> = Vec::new();
                run_one(client, &load, options, Detail::Sheet, Some(member), interrupt, &mut report).await?;
                Ok(super::shown_report(&load, &report))
            };
            loads.push((name, Box::pin(attempt)));
        }
        side_by_side::load(loads, shared, out).await
    }
}

fn group(sheets: &[String], pattern: &str, max_tables: Option<usize>) -> Result<Grouping> {
    let listed: Vec<ListedFile> =
        sheets.iter().map(|sheet| ListedFile { path: sheet.clone(), size: 1 }).collect();
    // Unlike files, sheets that are named after years or numbers are seldom parts of one table by mistake.
    let max_tables = max_tables.or(Some(DEFAULT_MAX_TABLES));
    match Grouping::new(&TablePattern::parse(pattern)?, &listed, max_tables) {
        Err(error) if error.has_code(&Code::NO_MATCHING_FILE) => {
            let message = client_text!(
                "no sheet matches `--tables '{}'`; the sheets are: {}",
                pattern,
                sheets.join(", ")
            );
            Err(Error::not_found(message)
                .hint(client_text!("`--tables '{{table}}'` makes a table of each sheet")))
        }
        grouping => grouping?.require_all(),
    }
}

/// The format option for the sheets of some tables.
fn selection<'a>(tables: impl Iterator<Item = &'a TableFiles>) -> String {
    let sheets: Vec<&ListedFile> = tables.flat_map(|table| &table.files).collect();
    if let [sheet] = sheets.as_slice() {
        return format!("SHEET = {}", literal(&sheet.path));
    }
    let names: Vec<String> = sheets.iter().map(|sheet| regex::escape(&sheet.path)).collect();
    format!("SHEET_PATTERN = {}", literal(&names.join("|")))
}
