//! Examines the first files of every table of an export, and settles their dialect.
//!
//! A table that cannot be examined proves nothing here. Its own load reports why.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use futures::{StreamExt, stream};
use stevedore_detect::dialect::{ExportDialect, Notation, Settled, TableReports};
use stevedore_detect::plan::extension;
use stevedore_detect::remembered::complete_format;
use stevedore_detect::{FIRST_FILES, FileReport, FormatOptions};
use stevedore_files::infer::detect_all;
use stevedore_files::read::WorkerResources;
use stevedore_parser::quote::literal;
use stevedore_proto::v1::FileTask;
use stevedore_storage::{StoragePolicy, StorageSpec, Store, Stores};
use stevedore_types::file_format::FormatKind;
use stevedore_types::location::Location;
use stevedore_types::{Error, Result};

use super::export::{Export, ExportRoot};
use super::format_flags::FormatFlags;
use super::grouping::TableFiles;
use crate::client::{Client, single_value};
use crate::load::rows_of;

/// The size of the tables that are examined together. A worker can keep their small files from one statement to the next.
const CONCURRENT_BYTES: u64 = 16 << 20;
/// Only the first bytes of a few files are read at a time.
const LOCAL_MEMORY_BYTES: u64 = 64 << 20;

/// How many of the tables are examined at a time. Small ones mostly wait for their store.
pub(crate) fn concurrent_tables(tables: &[TableFiles]) -> usize {
    let sizes = tables.iter().map(|table| table.files.iter().map(|file| file.size).sum::<u64>());
    (CONCURRENT_BYTES / sizes.max().unwrap_or_default().max(1)).clamp(4, 32) as usize
}

pub(crate) struct Survey<'a> {
    pub(crate) client: &'a Client,
    pub(crate) export: &'a Export<'a>,
    pub(crate) format: Option<FormatKind>,
    pub(crate) flags: &'a FormatFlags,
}

/// Files on this machine, which the server may not be able to read.
struct LocalFiles {
    store: Store,
    resources: WorkerResources,
}

impl Survey<'_> {
    /// By the names of the tables. Files with another extension come from another program.
    pub(crate) async fn run(&self, tables: &[TableFiles]) -> Result<HashMap<String, Settled>> {
        if self.stage_declares_format().await? {
            return Ok(HashMap::new());
        }
        let local = self.export.local_directory().and_then(|directory| LocalFiles::open(directory).ok());
        let mut groups: BTreeMap<&str, Vec<&TableFiles>> = BTreeMap::new();
        for table in tables {
            let ending = table.files.first().map_or("", |file| extension(&file.path));
            // As in `u.user` and `u.genre`.
            let is_name = ending.trim_start_matches('.') == table.name_in_path;
            groups.entry(if is_name { "" } else { ending }).or_default().push(table);
        }
        let mut settled = HashMap::new();
        for group in groups.into_values() {
            let general = self.flags.general.options();
            let examinations: Vec<_> =
                group.iter().map(|table| self.examine(table, general, local.as_ref())).collect();
            let results = stream::iter(examinations).buffered(concurrent_tables(tables));
            let reports: Vec<TableReports> = results.map(Result::unwrap_or_default).collect().await;
            let dialect = ExportDialect::of(&reports, Notation::OfExport);
            for (table, mut reports) in group.into_iter().zip(reports) {
                let own = self.flags.of(&table.name);
                if own.options() != general {
                    reports = self.examine(table, own.options(), local.as_ref()).await.unwrap_or_default();
                }
                settled.insert(table.name.clone(), dialect.settle(&reports));
            }
        }
        Ok(settled)
    }

    async fn stage_declares_format(&self) -> Result<bool> {
        let ExportRoot::Stage { name, .. } = &self.export.root else { return Ok(false) };
        let rows = self.client.query(&format!("DESC STAGE {name}")).await.map_err(Error::without_position)?;
        Ok(single_value(&rows, "file_format_options")?.contains('='))
    }

    async fn examine(
        &self,
        table: &TableFiles,
        options: &str,
        local: Option<&LocalFiles>,
    ) -> Result<TableReports> {
        let files = table.files.iter().filter(|file| file.size > 0).take(FIRST_FILES);
        let paths: Vec<&str> = files.map(|file| file.path.as_str()).collect();
        let by_name = paths.first().and_then(|path| FormatKind::of_path(path));
        let mut stated = FormatOptions::parse(options, self.format)?;
        if stated.is_none() && !options.trim().is_empty() {
            // As in the planner, options take their type from the extension. Without one, the type is not known yet.
            let Some(kind) = by_name else { return Ok(TableReports::default()) };
            stated = FormatOptions::parse(options, Some(kind))?;
        }
        let kind = stated.as_ref().map(|stated| stated.kind).or(by_name);
        if paths.is_empty() || kind.is_some_and(|kind| !matches!(kind, FormatKind::Csv | FormatKind::Tsv)) {
            return Ok(TableReports::default());
        }
        let rows = match local {
            Some(local) => local.infer_format(&paths, stated.as_ref()).await?,
            None => self.infer_format(table, stated.as_ref()).await?,
        };
        Ok(TableReports { files: rows.into_iter().map(FileReport::parse).collect::<Result<_>>()?, stated })
    }

    async fn infer_format(
        &self,
        table: &TableFiles,
        stated: Option<&FormatOptions>,
    ) -> Result<Vec<Vec<String>>> {
        let mut arguments = self.export.files(&table.selection).await?.in_function();
        if let Some(stated) = stated {
            arguments += &format!(", file_format => {}", literal(&stated.shown()));
        }
        let sql = format!("SELECT * FROM infer_format({arguments}, max_file_count => {FIRST_FILES})");
        rows_of(&self.client.query(&sql).await?)
    }
}

/// Like [`Survey::run`], for the tables of a workbook on this machine. Their files are sheets, which `stated` selects.
pub(super) async fn of_sheets(
    workbook: &Path,
    tables: &[TableFiles],
    stated: &FormatOptions,
) -> Result<HashMap<String, Settled>> {
    let workbook = workbook.canonicalize()?;
    let name = workbook.file_name().unwrap_or_default().to_string_lossy();
    let local = LocalFiles::open(workbook.parent().unwrap_or(&workbook))?;
    let rows = local.infer_format(&[&name], Some(stated)).await?;
    let sheets: Vec<FileReport> = rows.into_iter().map(FileReport::parse).collect::<Result<_>>()?;
    let reports_of = |table: &TableFiles| {
        let is_own =
            |report: &&FileReport| table.files.iter().any(|sheet| report.member() == Some(&sheet.path));
        TableReports { files: sheets.iter().filter(is_own).cloned().collect(), stated: Some(stated.clone()) }
    };
    let reports: Vec<TableReports> = tables.iter().map(reports_of).collect();
    let dialect = ExportDialect::of(&reports, Notation::OfEachTable);
    Ok(tables.iter().zip(&reports).map(|(table, own)| (table.name.clone(), dialect.settle(own))).collect())
}

impl LocalFiles {
    fn open(directory: &Path) -> Result<Self> {
        let root = directory.canonicalize()?;
        let location = Location::parse_root(&format!("fs://{}/", root.display()))?;
        let policy = StoragePolicy { allowed_fs_roots: vec![root], ..StoragePolicy::default() };
        Ok(Self {
            store: Stores::default().get(&StorageSpec::new(location, policy))?,
            resources: WorkerResources::new(1, LOCAL_MEMORY_BYTES)?,
        })
    }

    async fn infer_format(&self, paths: &[&str], stated: Option<&FormatOptions>) -> Result<Vec<Vec<String>>> {
        let mut tasks = Vec::new();
        for path in paths {
            let version = self.store.head(path).await?.version;
            tasks.push(FileTask {
                path: (*path).to_owned(),
                name: (*path).to_owned(),
                size: version.size,
                etag: version.etag.unwrap_or_default(),
                last_modified_ms: version.last_modified_ms,
                parts: 1,
                ..FileTask::default()
            });
        }
        let asked = stated.map(|stated| complete_format(None, &stated.shown())).transpose()?;
        let found = detect_all(tasks, self.store.clone(), asked, self.resources.clone()).await?;
        Ok(found.iter().map(|file| file.row().to_vec()).collect())
    }
}
