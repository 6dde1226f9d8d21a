//! Determines the format of a load: the user's options, completed by `infer_format`.
//!
//! A COPY INTO has a single format. It is detected from the first files, and every file is then checked against it before
//! anything is created. `compare` makes these decisions, `report` parses the server's rows, and `notes` prints each uncertain
//! guess with the flag that overrides it. `remembered` resolves ambiguous values as earlier loads did.

mod compare;
mod exclude;
mod notes;
pub(super) mod remembered;
mod report;

use compare::{Expected, HeaderChoice};
use futures::{StreamExt, TryStreamExt};
use report::FileReport;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::files::Files;
use super::format::FormatOptions;
use super::scratch::Scratch;
use super::{Header, Load, manifest, print_message, rows_of};
use crate::client::Client;

/// Number of files that the format is detected from.
const FIRST_FILES: usize = 4;
/// Maximum number of files that one `infer_format` call reads.
const MAX_FILES: usize = 100_000;
/// Number of files to check when COPY INTO itself rejects mismatched files. Reloading a large directory must not read every
/// file.
const MAX_FILES_WITH_TABLE: usize = 1_000;
const QUERY_CONCURRENCY: usize = 4;

/// Options under which the same text has different values.
const REGIONAL_OPTIONS: [&str; 2] = ["DATE_ORDER", "DECIMAL_SEPARATOR"];
/// Options that a later file may need, and that change nothing in the others.
const ADDITIVE_OPTIONS: &[&str] = &["FOOTER_PATTERN", "SKIP_REPEATED_HEADERS", "SKIP_RULE_LINES"];

pub(super) struct Detected {
    pub(super) format: FormatOptions,
    /// What to [`remembered::save`] after the load.
    pub(super) to_remember: Option<FormatOptions>,
}

/// The format of some files, before earlier loads are considered.
struct Examined {
    format: FormatOptions,
    /// The files that the format was detected from.
    first: Vec<FileReport>,
    /// The files that were checked against it.
    checked: Vec<FileReport>,
    /// `None` unless the format is delimited.
    header: Option<HeaderChoice>,
}

impl Examined {
    fn new(format: FormatOptions, first: Vec<FileReport>) -> Self {
        Self { format, first, checked: Vec::new(), header: None }
    }
}

/// Detects the format of a set of files.
pub(super) struct Detector<'a> {
    pub(super) client: &'a Client,
    pub(super) scratch: &'a Scratch<'a>,
    pub(super) load: &'a Load,
    pub(super) files: &'a Files,
    /// The columns of the table; `None` if it does not exist.
    pub(super) known: Option<&'a [String]>,
    /// The table, as a SQL name.
    pub(super) table: &'a str,
    /// Whether to fail for a file that is named like a manifest, so that the caller checks it.
    pub(super) may_have_manifests: bool,
}

impl Detector<'_> {
    /// Returns the format that reads all files, and prints it with its notes.
    ///
    /// # Errors
    /// Invalid options; a file that is not a table, or that differs from the others.
    pub(super) async fn format(&self) -> Result<Detected> {
        let asked = self.asked().await?;
        let Examined { mut format, first, checked, header } = self.examine(asked.as_ref()).await?;
        if !format.kind.is_text() {
            return Ok(Detected { format, to_remember: None });
        }
        let files = if checked.is_empty() { &first } else { &checked };
        let is_asked = |option| asked.as_ref().is_some_and(|asked| asked.has_option(option));
        let mut earlier = None;
        if let Some(known) = self.known {
            if format.has_option("BRACKET_QUOTES")
                && !is_asked("BRACKET_QUOTES")
                && self.has_split_times(files).await?
            {
                format = format.without("BRACKET_QUOTES");
                if !is_asked("NULL_IF") {
                    format = format.without("NULL_IF");
                }
            }
            if format.allows_ragged_rows()
                && !format.has_header()
                && !is_asked("ERROR_ON_COLUMN_COUNT_MISMATCH")
            {
                compare::reject_wider(files, known.len())?;
            }
            earlier = remembered::read(self.client, self.table).await?;
        }
        if let Some(earlier) = &earlier {
            format = remembered::apply(earlier, format, asked.as_ref(), files)?;
        }
        // Otherwise only the impossible values of a contradicting file would be rejected, and the rest misread.
        if self.known.is_some()
            && self.load.tolerates_errors()
            && !self.load.on_error.as_ref().is_some_and(|mode| mode.eq_ignore_ascii_case("skip_file"))
        {
            for option in REGIONAL_OPTIONS {
                if let Some(value) = format.get(option).filter(|_| !is_asked(option)) {
                    compare::require_agreement(files, option, value, |file| {
                        file.required(option) == Some(value)
                    })?;
                }
            }
        }
        if self.known.is_none() {
            for note in REGIONAL_OPTIONS.iter().filter_map(|option| notes::disagreement(files, option)) {
                print_message(&format!("note: {note}"));
            }
        }
        if !first.is_empty() {
            notes::print(&format, &first, header, self.load.dry_run);
        }
        Ok(Detected { to_remember: remembered::updated(earlier.as_ref(), &format, files), format })
    }

    /// Whether the table has two text columns for a log's `[time zone]`.
    async fn has_split_times(&self, files: &[FileReport]) -> Result<bool> {
        let columns = super::known_columns(self.client, self.table).await?.unwrap_or_default();
        let is_generated = columns.iter().zip(1..).all(|(column, n)| column.name == format!("c{n}"));
        Ok(files.iter().filter(|file| !file.is_empty()).all(|file| {
            let time = file.first_record.iter().position(|field| field.starts_with('['));
            time.and_then(|time| columns.get(time)).is_some_and(|column| column.ty == "VARCHAR")
                && (file.field_count + 1 == columns.len() || is_generated && file.field_count < columns.len())
        }))
    }

    async fn examine(&self, asked: Option<&FormatOptions>) -> Result<Examined> {
        let by_name = self.files.format().filter(|kind| kind.says_columns()).map(FormatOptions::of_kind);
        if let Some(format) = asked.cloned().or(by_name).filter(|format| !format.kind.is_delimited()) {
            self.check_header_flag(format.kind)?;
            return match format.kind.is_json() {
                true => self.examine_stated_json(format).await,
                false => Ok(Examined::new(format, Vec::new())),
            };
        }
        let first = self.first_files(asked.cloned()).await?;
        if !self.is_format_stated(asked)? {
            compare::reject_non_tabular(&first)?;
        }
        let format = compare::common_format(&first)?.ok_or_else(|| self.files.not_found())?;
        self.check_header_flag(format.kind)?;
        let has_more = first.len() > 1 || self.files.groups().len() > 1;
        if !format.kind.is_delimited() {
            let format = self.for_table(format, &first);
            if format.kind.is_json() && has_more {
                self.check_json(&format).await?;
            }
            return Ok(Examined::new(format, first));
        }
        let header =
            match asked.cloned().unwrap_or(FormatOptions::of_kind(format.kind)).with_header(self.load.header)
            {
                stated if stated.has_option("PARSE_HEADER") => HeaderChoice::Stated(stated.has_header()),
                _ => compare::header(&first, self.known),
            };
        let mut format = match header {
            _ if header.has_header() => format.with_header(Header::Yes),
            HeaderChoice::Stated(_) => format.with_header(Header::No),
            _ => format.without("PARSE_HEADER").without("SKIP_REPEATED_HEADERS"),
        };
        let checked =
            if has_more { self.check_delimited(&format, &first, header, asked).await? } else { Vec::new() };
        for file in checked.iter().filter(|file| file.format.has_any(ADDITIVE_OPTIONS)) {
            let merged = format.clone().merged(file.format.only(ADDITIVE_OPTIONS));
            format = merged.filter(|merged| *merged != format && merged.check().is_ok()).unwrap_or(format);
        }
        Ok(Examined { format, first, checked, header: Some(header) })
    }

    /// Completes a JSON or XML format. Files that detection cannot read are left to the load.
    async fn examine_stated_json(&self, asked: FormatOptions) -> Result<Examined> {
        let mut first = match self.load.format {
            Some(FormatKind::Ndjson) => Vec::new(),
            _ => self
                .infer(std::slice::from_ref(self.files), Some(&asked), FIRST_FILES)
                .await
                .unwrap_or_default(),
        };
        first.retain(|file| file.format.kind.is_json());
        let detected = compare::common_format(&first).ok().flatten();
        let format = detected
            .and_then(|detected| {
                let detected = self.for_table(detected, &first).only(&["RECORD_PATH", "ROW_TAG", "ENCODING"]);
                asked.clone().merged(detected)
            })
            .unwrap_or(asked);
        self.check_json(&format).await?;
        Ok(Examined::new(format, first))
    }

    /// Drops a detected RECORD_PATH if the table is one for the outer objects.
    fn for_table(&self, detected: FormatOptions, files: &[FileReport]) -> FormatOptions {
        let key = detected.get("RECORD_PATH").and_then(|path| path.trim_matches('\'').split('.').next());
        let Some((key, known)) = key.zip(self.known) else { return detected };
        let is_column = |key: &str| known.iter().any(|name| name.to_lowercase() == key.to_lowercase());
        let inner: Vec<String> = files.iter().flat_map(FileReport::names).collect();
        // A single VARIANT column takes any record.
        let fits_inner = known.len() == 1 || inner.is_empty() || inner.iter().any(|key| is_column(key));
        let fits_outer = is_column(key) && !inner.contains(&key.to_lowercase());
        if fits_inner && !fits_outer { detected } else { detected.without("RECORD_PATH") }
    }

    /// Returns the format specified by `--format` and `--format-options`. If neither has a type, the files decide it.
    async fn asked(&self) -> Result<Option<FormatOptions>> {
        let text = self.load.format_options.as_deref().unwrap_or_default();
        if let Some(asked) = FormatOptions::parse(text, self.load.format)? {
            return match self.load.format.filter(|chosen| *chosen != asked.kind) {
                Some(chosen) => Err(Error::invalid(format!(
                    "--format-options has TYPE = {}, but --format is {chosen}",
                    asked.kind
                ))),
                None => Ok(Some(asked)),
            };
        }
        let by_name = self.files.format();
        let asked = FormatOptions::parse(text, by_name.or(Some(FormatKind::Csv)))?;
        let Some(asked) = asked.filter(|_| !text.trim().is_empty()) else { return Ok(None) };
        let mut by_content = None;
        if by_name.is_none() && !asked.has_option("FIELD_DELIMITER") {
            // With only this option, the server still detects the type.
            let members =
                Some(asked.only(&["MEMBER_PATTERN"])).filter(|format| format.has_option("MEMBER_PATTERN"));
            let first = self.first_with_records(members.as_ref()).await.unwrap_or_default();
            by_content = compare::common_format(&first).ok().flatten().map(|format| format.kind);
        }
        // An option such as FIELD_WIDTHS or QUOTE implies the type of delimited text.
        let implied =
            [FormatKind::Csv, FormatKind::FixedWidth].into_iter().filter(|_| asked.kind.is_delimited());
        let mut formats =
            by_content.into_iter().chain(by_name).chain(implied).map(|kind| asked.with_kind(kind));
        Ok(Some(
            formats
                .find(|format| format.check().is_ok())
                .unwrap_or_else(|| asked.with_kind(by_content.unwrap_or(asked.kind))),
        ))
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
            return Err(Error::invalid(format!(
                "{kind} files have no header; --header is for CSV and TSV, fixed-width text and Excel"
            )));
        }
        Ok(())
    }

    /// Examines the first files. `--header` determines which lines can be titles, but it can be sent only together with a type.
    async fn first_files(&self, asked: Option<FormatOptions>) -> Result<Vec<FileReport>> {
        let files = std::slice::from_ref(self.files);
        let asked = match asked {
            Some(asked) => asked,
            None => {
                let first = match self.first_with_records(None).await {
                    // With a type, the server reports text that is not a table instead of failing, so it can be compared with other files.
                    Err(error) if error.kind() == ErrorKind::BadData => {
                        let all = self
                            .infer(files, Some(&FormatOptions::of_kind(FormatKind::Csv)), FIRST_FILES)
                            .await
                            .unwrap_or_default();
                        if all.iter().any(|file| file.problem.is_none()) {
                            compare::reject_non_tabular(&all)?;
                        }
                        return Err(error);
                    }
                    first => first?,
                };
                if self.load.header == Header::Auto
                    || first.iter().any(|file| !file.format.kind.is_delimited())
                {
                    return Ok(first);
                }
                let mut kinds = first.iter().map(|file| file.format.kind);
                FormatOptions::of_kind(kinds.find(|kind| *kind != FormatKind::Csv).unwrap_or(FormatKind::Csv))
            }
        };
        self.first_with_records(Some(&asked.with_header(self.load.header))).await
    }

    /// Examines more files if the first ones are empty, as many parts of a small export are.
    async fn first_with_records(&self, asked: Option<&FormatOptions>) -> Result<Vec<FileReport>> {
        let mut count = FIRST_FILES;
        loop {
            let mut files = self.infer(std::slice::from_ref(self.files), asked, count).await?;
            if files.len() < count || count == MAX_FILES || !files.iter().all(FileReport::is_empty) {
                if count > FIRST_FILES {
                    files.sort_by_key(FileReport::is_empty);
                    files.truncate(FIRST_FILES);
                }
                return Ok(files);
            }
            count = MAX_FILES.min(count * 8);
        }
    }

    /// Checks that the files have keys in common. If the table exists, COPY INTO compares them with it instead.
    async fn check_json(&self, format: &FormatOptions) -> Result<()> {
        if self.known.is_some() {
            return Ok(());
        }
        let mut files = self.all_files(format, MAX_FILES).await?;
        // The keys to compare are those that the load will read.
        if !format.has_option("RECORD_PATH") && files.iter().any(|file| file.format.has_option("RECORD_PATH"))
        {
            files = self.all_files(&format.clone().or("RECORD_PATH", "''"), MAX_FILES).await?;
        }
        let accepts_other_text = self.load.tolerates_errors() || self.is_format_stated(None)?;
        compare::check_json(&files, accepts_other_text)
    }

    /// Checks that every file starts as `format` expects, and returns the files.
    async fn check_delimited(
        &self,
        format: &FormatOptions,
        first: &[FileReport],
        header: HeaderChoice,
        asked: Option<&FormatOptions>,
    ) -> Result<Vec<FileReport>> {
        let is_stated = self.is_format_stated(asked)?;
        let skips_bad_files = self.known.is_some() && self.load.tolerates_errors();
        // COPY INTO compares each header with the table, and reports the files that ON_ERROR skips.
        let is_left_to_copy = skips_bad_files && header.has_header();
        // A date order or decimal separator, whether detected or remembered, must still suit every file.
        let is_regional = format.has_any(&REGIONAL_OPTIONS)
            || first
                .iter()
                .flat_map(|file| &file.notes)
                .any(|note| REGIONAL_OPTIONS.iter().any(|option| note.contains(option)));
        if is_left_to_copy && !is_regional {
            return Ok(Vec::new());
        }
        // With these options fixed, the reported first record of each file is the one that COPY INTO will read first.
        let mut fixed = format.clone().or("COMMENT_PREFIX", "''");
        if first.iter().any(|file| file.field_count > 1) {
            fixed = fixed.or("FIELD_DELIMITER", format.delimiter());
        }
        if !matches!(header, HeaderChoice::Stated(_)) {
            fixed = fixed.without("PARSE_HEADER").without("SKIP_REPEATED_HEADERS");
        }
        if header.has_header() {
            fixed = fixed.or("SKIP_HEADER", "0");
        } else if !asked.is_some_and(|asked| asked.has_option("SKIP_HEADER")) {
            fixed = fixed.without("SKIP_HEADER");
        }
        let is_checked_by_copy = self.known.is_some() && header.has_header();
        let max_files = if is_checked_by_copy { MAX_FILES_WITH_TABLE } else { MAX_FILES };
        let files = match self.all_files(&fixed, max_files).await {
            Err(error) if skips_bad_files && error.kind() == ErrorKind::BadData => first.to_vec(),
            files => files?,
        };
        if is_left_to_copy {
            return Ok(files);
        }
        if !is_stated && !skips_bad_files {
            compare::reject_non_tabular(&files)?;
        }
        let expected = Expected {
            format,
            header,
            table: self.known,
            same_width: !format.allows_ragged_rows() && !skips_bad_files,
        };
        compare::check_delimited(&files, &expected)?;
        Ok(files)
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
