//! Determines the format of a load: the user's options, completed by `infer_format`.
//!
//! A COPY INTO has a single format. It is detected from the first files, and every file is then checked against it before
//! anything is created. `compare` makes these decisions, `report` parses the server's rows, and `notes` prints each uncertain
//! guess with the flag that overrides it.

mod compare;
mod notes;
mod report;

use compare::{Expected, HeaderChoice};
use futures::{StreamExt, TryStreamExt};
use report::FileReport;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::files::Files;
use super::format::FormatOptions;
use super::scratch::Scratch;
use super::{Header, Load, print_message, rows_of};
use crate::client::Client;

/// Number of files that the format is detected from.
const FIRST_FILES: usize = 4;
/// Maximum number of files that one `infer_format` call reads.
const MAX_FILES: usize = 100_000;
/// Number of files to check when COPY INTO itself rejects mismatched files. Reloading a large directory must not read every
/// file.
const MAX_FILES_WITH_TABLE: usize = 1_000;
const QUERY_CONCURRENCY: usize = 4;

/// Detects the format of a set of files.
pub(super) struct Detector<'a> {
    pub(super) client: &'a Client,
    pub(super) scratch: &'a Scratch<'a>,
    pub(super) load: &'a Load,
    pub(super) files: &'a Files,
    /// The columns of the table; `None` if it does not exist.
    pub(super) known: Option<&'a [String]>,
}

impl Detector<'_> {
    /// Returns the format that reads all files, and prints it with its notes.
    ///
    /// # Errors
    /// Invalid options; a file that is not a table, or that differs from the others.
    pub(super) async fn format(&self) -> Result<FormatOptions> {
        let asked = self.asked()?;
        let by_name = self.files.format().filter(|kind| kind.says_columns()).map(FormatOptions::of_kind);
        // Only delimited text has options that must be detected from its contents.
        if let Some(format) = asked.clone().or(by_name).filter(|format| !format.kind.is_delimited()) {
            self.check_header_flag(format.kind)?;
            if format.kind.is_json() {
                self.check_json(&format).await?;
            }
            return Ok(format);
        }
        let first = self.first_files(asked.clone()).await?;
        let is_stated = self.is_format_stated(asked.as_ref())?;
        if !is_stated {
            compare::reject_non_tabular(&first)?;
        }
        let format = compare::common_format(&first)?.ok_or_else(|| self.files.not_found())?;
        self.check_header_flag(format.kind)?;
        let has_more = first.len() > 1 || self.files.groups().len() > 1;
        if !format.kind.is_delimited() {
            if format.kind.is_json() {
                if has_more {
                    self.check_json(&format).await?;
                }
                notes::print(&format, &first, None);
            }
            return Ok(format);
        }
        let header = match asked.unwrap_or(FormatOptions::of_kind(format.kind)).with_header(self.load.header)
        {
            stated if stated.has_option("PARSE_HEADER") => HeaderChoice::Stated(stated.has_header()),
            _ => compare::header(&first, self.known),
        };
        let format = match header {
            _ if header.has_header() => format.with_header(Header::Yes),
            HeaderChoice::Stated(_) => format.with_header(Header::No),
            _ => format.without("PARSE_HEADER"),
        };
        if has_more {
            self.check_delimited(&format, &first, header, is_stated).await?;
        }
        notes::print(&format, &first, Some(header));
        Ok(format)
    }

    /// Returns the format specified by `--format` and `--format-options`.
    fn asked(&self) -> Result<Option<FormatOptions>> {
        let text = self.load.format_options.as_deref().unwrap_or_default();
        if self.load.format.is_none() && text.trim().is_empty() {
            return Ok(None);
        }
        let kind = self.load.format.or(self.files.format()).unwrap_or(FormatKind::Csv);
        let asked = FormatOptions::parse(text, Some(kind))?;
        match (self.load.format, &asked) {
            (Some(chosen), Some(asked)) if chosen != asked.kind => Err(Error::invalid(format!(
                "--format-options has TYPE = {}, but --format is {chosen}",
                asked.kind
            ))),
            _ => Ok(asked),
        }
    }

    /// Whether the user specified the type or the delimiter, which forces any text to be loaded.
    fn is_format_stated(&self, asked: Option<&FormatOptions>) -> Result<bool> {
        let text = self.load.format_options.as_deref().unwrap_or_default();
        Ok(self.load.format.is_some()
            || FormatOptions::parse(text, None)?.is_some()
            || asked.is_some_and(|asked| asked.has_option("FIELD_DELIMITER")))
    }

    fn check_header_flag(&self, kind: FormatKind) -> Result<()> {
        if self.load.header != Header::Auto && !kind.is_delimited() {
            return Err(Error::invalid(format!("{kind} files have no header; --header is for CSV and TSV")));
        }
        Ok(())
    }

    /// Examines the first files. `--header` determines which lines can be titles, but it can be sent only together with a type.
    async fn first_files(&self, asked: Option<FormatOptions>) -> Result<Vec<FileReport>> {
        let files = std::slice::from_ref(self.files);
        let asked = match asked {
            Some(asked) => asked,
            None => {
                let first = self.infer(files, None, FIRST_FILES).await?;
                if self.load.header == Header::Auto
                    || first.iter().any(|file| !file.format.kind.is_delimited())
                {
                    return Ok(first);
                }
                let has_escapes = first.iter().any(|file| file.format.kind == FormatKind::Tsv);
                FormatOptions::of_kind(if has_escapes { FormatKind::Tsv } else { FormatKind::Csv })
            }
        };
        self.infer(files, Some(&asked.with_header(self.load.header)), FIRST_FILES).await
    }

    /// Checks that the files have keys in common. If the table exists, COPY INTO compares them with it instead.
    async fn check_json(&self, format: &FormatOptions) -> Result<()> {
        if self.known.is_some() {
            return Ok(());
        }
        let files = self.all_files(format, MAX_FILES).await?;
        let accepts_other_text = self.load.tolerates_errors() || self.is_format_stated(None)?;
        compare::check_json(&files, accepts_other_text)
    }

    /// Checks that every file starts as `format` expects.
    async fn check_delimited(
        &self,
        format: &FormatOptions,
        first: &[FileReport],
        header: HeaderChoice,
        is_stated: bool,
    ) -> Result<()> {
        let skips_bad_files = self.known.is_some() && self.load.tolerates_errors();
        // COPY INTO compares each header with the table, and reports the files that ON_ERROR skips.
        if skips_bad_files && header.has_header() {
            return Ok(());
        }
        // With these options fixed, the reported first record of each file is the one that COPY INTO will read first.
        let mut fixed = format.clone().or("COMMENT_PREFIX", "''");
        if first.iter().any(|file| file.field_count > 1) {
            fixed = fixed.or("FIELD_DELIMITER", format.delimiter());
        }
        if !matches!(header, HeaderChoice::Stated(_)) {
            fixed = fixed.without("PARSE_HEADER");
        }
        if header.has_header() {
            fixed = fixed.or("SKIP_HEADER", "0");
        } else if !self.asked()?.is_some_and(|asked| asked.has_option("SKIP_HEADER")) {
            fixed = fixed.without("SKIP_HEADER");
        }
        let is_checked_by_copy = self.known.is_some() && header.has_header();
        let max_files = if is_checked_by_copy { MAX_FILES_WITH_TABLE } else { MAX_FILES };
        let files = match self.all_files(&fixed, max_files).await {
            Err(error) if skips_bad_files && error.kind() == ErrorKind::BadData => first.to_vec(),
            files => files?,
        };
        if !is_stated && !skips_bad_files {
            compare::reject_non_tabular(&files)?;
        }
        let allows_ragged = format
            .get("ERROR_ON_COLUMN_COUNT_MISMATCH")
            .is_some_and(|value| value.eq_ignore_ascii_case("false"));
        let expected =
            Expected { format, header, table: self.known, same_width: !allows_ragged && !skips_bad_files };
        compare::check_delimited(&files, &expected)
    }

    async fn all_files(&self, format: &FormatOptions, max_files: usize) -> Result<Vec<FileReport>> {
        let files = self.infer(&self.files.groups(), Some(format), max_files).await?;
        if files.len() >= MAX_FILES {
            print_message(&format!(
                "note: only the first {MAX_FILES} files were checked for the same format"
            ));
        }
        Ok(files)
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
        rows.into_iter().map(FileReport::parse).collect()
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
            Err(error) => Err(notes::with_flags_in_hint(self.files.query_error(error))),
        }
    }
}
