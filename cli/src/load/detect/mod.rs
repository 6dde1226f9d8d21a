//! Runs the queries of format detection, and prints its result with flags in place of SQL options.

mod exclude;

use futures::{StreamExt, TryStreamExt};
use stevedore_sql::load::{Column, Detected, Detector, FileReport, FormatOptions, Messages, Source};
use stevedore_sql::quote::literal;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::files::Files;
use super::hints::with_flags;
use super::scratch::Scratch;
use super::{Load, manifest, print_message, rows_of, without_position};
use crate::client::Client;

/// Maximum number of files that one `infer_format` call reads.
const MAX_FILES: usize = 100_000;
const QUERY_CONCURRENCY: usize = 4;
const RELOAD: &str = " and load again with --force --on-change replace";

pub(super) struct Detection<'a> {
    pub(super) client: &'a Client,
    pub(super) scratch: &'a Scratch<'a>,
    pub(super) files: &'a Files,
    /// Whether to fail for a file that is named like a manifest, so that the caller checks it.
    pub(super) may_have_manifests: bool,
}

impl Detection<'_> {
    /// Returns the format that reads all files, and prints it with its notes.
    pub(super) async fn run(&self, load: &Load, table: Option<(&str, &[Column])>) -> Result<Detected> {
        let detected = Detector::new(self, load.request(), table, MAX_FILES).format().await?;
        for note in &detected.guesses {
            let is_reported_by_job =
                !load.dry_run && note.starts_with("only sheet ") && !detected.format.has_option("SHEET");
            let is_loaded_total = !load.dry_run && note.contains("if it is a total, use ");
            if !is_reported_by_job {
                self.note(&format!("{}{}", with_flags(note), if is_loaded_total { RELOAD } else { "" }));
            }
        }
        if !detected.sample.is_empty() {
            print_message(&format!("format: {}", detected.format.shown()));
        }
        Ok(detected)
    }

    /// Runs `infer_format` on each group of files.
    async fn infer(
        &self,
        groups: &[Files],
        asked: Option<&FormatOptions>,
        max_files: usize,
    ) -> Result<Vec<FileReport>> {
        let queries: Vec<_> = groups.iter().map(|files| self.rows(files, asked, max_files)).collect();
        let rows: Vec<_> = futures::stream::iter(queries).buffered(QUERY_CONCURRENCY).try_concat().await?;
        let files = rows.into_iter().map(FileReport::parse).collect::<Result<Vec<_>>>()?;
        match files.iter().find(|file| self.may_have_manifests && manifest::is_manifest_name(&file.name)) {
            Some(file) => Err(Error::bad_data(format!("file '{}' may be a manifest", file.name))),
            None => Ok(files),
        }
    }

    async fn rows(
        &self,
        files: &Files,
        asked: Option<&FormatOptions>,
        max_files: usize,
    ) -> Result<Vec<Vec<String>>> {
        let start =
            format!("SELECT * FROM infer_format({}, max_file_count => {max_files}", files.in_function());
        let with_format = |format: &str| format!("{start}, file_format => {format})");
        let batches = match asked {
            Some(asked) => self.scratch.query_with_format(&asked.shown(), with_format).await,
            None => self.client.query(&format!("{start})")).await,
        };
        match batches {
            Ok(batches) => rows_of(&batches),
            // All files of one group may be empty.
            Err(error) if error.kind() == ErrorKind::NotFound && files != self.files => Ok(Vec::new()),
            Err(error) => Err(self.files.query_error(error)),
        }
    }
}

impl Messages for Detection<'_> {
    fn note(&self, text: &str) {
        print_message(&format!("note: {text}"));
    }

    fn with_options(&self, text: &str) -> String {
        with_flags(text)
    }

    fn selection(&self, odd: &[&FileReport], kept: &[&FileReport]) -> String {
        format!("a glob, or add {}", exclude::flags(odd, kept))
    }
}

impl Source for Detection<'_> {
    fn kind_by_name(&self) -> Option<FormatKind> {
        self.files.format()
    }

    async fn sample(&self, asked: Option<&FormatOptions>, max_files: usize) -> Result<Vec<FileReport>> {
        self.infer(std::slice::from_ref(self.files), asked, max_files).await
    }

    fn needs_several_queries(&self) -> bool {
        self.files.groups().len() > 1
    }

    async fn all(&self, format: &FormatOptions, max_files: usize) -> Result<Vec<FileReport>> {
        self.infer(&self.files.groups(), Some(format), max_files).await
    }

    async fn table_definition(&self, table: &str) -> Result<String> {
        table_definition(self.client, table).await
    }

    fn not_found(&self) -> Error {
        self.files.not_found()
    }
}

pub(super) async fn table_definition(client: &Client, table: &str) -> Result<String> {
    let batches = client.query(&format!("SHOW CREATE TABLE {table}")).await.map_err(without_position)?;
    Ok(rows_of(&batches)?.pop().and_then(|mut row| row.pop()).unwrap_or_default())
}

/// Saves the format for later loads. A failure is only a note, because the load has committed.
pub(super) async fn remember(client: &Client, table: &str, format: &FormatOptions) {
    let sql = format!("ALTER TABLE {table} SET OPTIONS (load_format = {})", literal(&format.shown()));
    // Older clusters do not have the option.
    if let Err(error) = client.query(&sql).await
        && !matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
    {
        print_message(&format!("note: the format was not saved for later loads: {}", error.message()));
    }
}
