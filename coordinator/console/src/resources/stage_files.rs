//! A selection of files in a stage, and the queries that detect their format and columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use stevedore_coordinator::engine::monitor::Statement;
use stevedore_coordinator::engine::monitor::selection::{SelectedFiles, StageSettings};
use stevedore_sql::load::{
    Column, Detected, Detector, FileReport, FormatOptions, Messages, Request, Source, member_pattern,
    name_patterns,
};
use stevedore_sql::quote::{literal, stage_path};
use stevedore_types::file_format::{Compression, FormatKind};
use stevedore_types::{Error, Result};

use crate::user::User;

/// More than the columns of any table, and than the files that are examined.
const MAX_ROWS: usize = 100_000;
/// A longer pattern is of no use in a hint.
const MAX_HINTED_PATTERN: usize = 500;

pub(super) struct StageFiles<'a> {
    user: &'a User,
    stage: &'a str,
    /// A directory, or a file, in which case the pattern is empty and excludes longer names.
    path: &'a str,
    pattern: Option<String>,
    max_files: usize,
    pub(super) settings: StageSettings,
    pub(super) listed: SelectedFiles,
    notes: Mutex<Vec<String>>,
}

impl<'a> StageFiles<'a> {
    /// Selects a file, or the files below a directory. At most `max_files` are examined.
    pub(super) async fn select(
        user: &'a User,
        stage: &'a str,
        path: &'a str,
        pattern: Option<&str>,
        max_files: usize,
    ) -> Result<Self> {
        let (monitor, who) = (user.monitor(), user.who());
        let settings = monitor.stage_settings(user.name(), &who, stage).await?;
        let (_, name) = split_path(path);
        if let Some(pattern) = pattern
            && !stevedore_sql::pattern::compile(pattern)?.is_match(name)
            && !name.is_empty()
        {
            return Err(Error::invalid(format!("the pattern '{pattern}' does not match the file '{name}'"))
                .hint("remove the pattern, or select a directory"));
        }
        if name.contains(|c: char| c.is_control() || c == '\\') {
            return Err(Error::invalid("a path cannot contain a control character or a backslash")
                .hint("rename the file, or select its directory"));
        }
        let (prefix, pattern) = match name {
            "" => (path, pattern.map(str::to_owned)),
            // Without globs in the URL, the pattern is applied to an empty string.
            _ if settings.names_files => ("", Some(format!("|{}([?].*)?", regex::escape(path)))),
            _ => (path, Some(String::new())),
        };
        let listed =
            monitor.select_files((user.name(), &who), stage, prefix, pattern.clone(), max_files).await?;
        if !name.is_empty() && listed.files.iter().all(|file| file.path != path) {
            return Err(Error::not_found(format!("file not found or empty: '{}'", stage_path(stage, path)))
                .hint("the path of a directory ends in /"));
        }
        let notes = Mutex::new(listed.notes.clone());
        let files = Self { user, stage, path: prefix, pattern, max_files, settings, listed, notes };
        if files.listed.files.is_empty() { Err(files.not_found()) } else { Ok(files) }
    }

    pub(super) fn location(&self) -> String {
        stage_path(self.stage, self.path)
    }

    /// The text after FROM in a COPY.
    pub(super) fn in_copy(&self) -> String {
        let (directory, name) = split_path(self.path);
        let location = literal(&stage_path(self.stage, directory));
        match (name, &self.pattern) {
            ("", None) => location,
            ("", Some(pattern)) => format!("{location}\nPATTERN = {}", literal(pattern)),
            _ => format!("{location}\nFILES = ({})", literal(name)),
        }
    }

    /// The text after FROM in a query.
    pub(super) fn in_query(&self, format: &FormatOptions) -> String {
        format!(
            "{} (file_format => ({}){})",
            literal(&self.location()),
            format.in_sql(),
            self.pattern_argument()
        )
    }

    fn pattern_argument(&self) -> String {
        self.pattern.as_ref().map(|pattern| format!(", pattern => {}", literal(pattern))).unwrap_or_default()
    }

    fn in_function(&self, max_files: usize) -> String {
        format!(
            "location => {}{}, max_file_count => {max_files}",
            literal(&self.location()),
            self.pattern_argument()
        )
    }

    /// Completes the user's options. `table` is the SQL name and the columns of an existing table.
    pub(super) async fn detect(
        &self,
        options: Option<&str>,
        on_error: Option<&str>,
        table: Option<(&str, &[Column])>,
    ) -> Result<Detected> {
        let format_options = &self.with_stage_format(options.unwrap_or_default())?;
        let request = Request { format_options, on_error, ..Request::default() };
        let detected = Detector::new(self, request, table, self.max_files).format().await?;
        detected
            .format
            .check()
            .map_err(|error| Error::invalid(format!("file_format: {}", error.message())))?;
        // An existing table has its types already.
        let applies = |note: &&String| table.is_none() || !note.contains("as text because of");
        detected.guesses.iter().filter(applies).for_each(|note| self.note(note));
        Ok(detected)
    }

    /// Options with a TYPE replace the stage's format, and others amend it.
    fn with_stage_format(&self, options: &str) -> Result<String> {
        let declared = self.settings.file_format.as_ref().map(ToString::to_string).unwrap_or_default();
        let (Some(mut declared), None) =
            (FormatOptions::parse(&declared, None)?, FormatOptions::parse(options, None)?)
        else {
            return Ok(options.to_owned());
        };
        self.note(&format!("the stage declares {}; options with a TYPE replace that", declared.shown()));
        let stated = FormatOptions::parse(options, Some(declared.kind))?
            .unwrap_or(FormatOptions::of_kind(declared.kind));
        // The stage skips the header, so the line after it must not be taken for one.
        if declared.skipped_lines() != "0" && !declared.has_header() {
            declared = match stated.has_header() {
                true => declared.without("SKIP_HEADER"),
                false => declared.or("PARSE_HEADER", "false"),
            };
        }
        Ok(stated.or_all(&declared).shown())
    }

    /// Infers the columns from the first `max_records` of each of the first `max_files`.
    pub(super) async fn columns(
        &self,
        format: &FormatOptions,
        max_files: usize,
        max_records: usize,
    ) -> Result<Vec<Column>> {
        let sql = format!(
            "SELECT column_name, type FROM infer_schema({}, max_records_per_file => {max_records}, file_format => {}) \
             ORDER BY order_id",
            self.in_function(max_files),
            literal(&format.in_sql())
        );
        text_rows(self.user, sql).await.map(Column::list)
    }

    pub(super) fn into_notes(self) -> Vec<String> {
        self.notes.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// A pattern for the files of the commonest type among the `kept` ones. Names are relative to the directory.
    fn pattern_without(&self, odd: &[&str], kept: &[&str]) -> Option<String> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        kept.iter().for_each(|name| *counts.entry(file_type(name)).or_default() += 1);
        let (chosen, _) = counts.into_iter().rev().max_by_key(|(_, count)| *count)?;
        let names = self.listed.files.iter().filter_map(|file| file.path.strip_prefix(self.path));
        let names: Vec<&str> =
            names.filter(|name| file_type(name) == chosen && !odd.contains(name)).collect();
        let extensions: BTreeSet<&str> = names.iter().map(|name| extension(name)).collect();
        // An extension could select files that the current pattern excludes.
        if self.pattern.is_none() && !odd.iter().any(|name| extensions.iter().any(|end| name.ends_with(end)))
        {
            let patterns: Vec<String> =
                extensions.into_iter().map(|end| format!(".*{}", escaped(end))).collect();
            return Some(patterns.join("|"));
        }
        name_patterns(odd, &names)
    }

    fn relative_names<'f>(&self, files: &[&'f FileReport]) -> Vec<&'f str> {
        files.iter().filter_map(|file| file.name.split("!/").next()?.strip_prefix(self.path)).collect()
    }
}

impl Messages for StageFiles<'_> {
    fn note(&self, text: &str) {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner).push(text.to_owned());
    }

    fn with_options(&self, text: &str) -> String {
        text.to_owned()
    }

    fn selection(&self, odd: &[&FileReport], kept: &[&FileReport]) -> String {
        if let Some(option) = member_pattern(odd, kept) {
            return format!("the format option {option}");
        }
        match self.pattern_without(&self.relative_names(odd), &self.relative_names(kept)) {
            Some(pattern) if (1..=MAX_HINTED_PATTERN).contains(&pattern.len()) => {
                format!("a pattern such as {pattern}")
            }
            _ => "a pattern".to_owned(),
        }
    }
}

impl Source for StageFiles<'_> {
    fn kind_by_name(&self) -> Option<FormatKind> {
        let mut kinds = self.listed.files.iter().map(|file| FormatKind::of_path(&file.name));
        kinds.next()?.filter(|first| kinds.all(|kind| kind == Some(*first)))
    }

    async fn sample(&self, asked: Option<&FormatOptions>, max_files: usize) -> Result<Vec<FileReport>> {
        let format =
            asked.map(|asked| format!(", file_format => {}", literal(&asked.shown()))).unwrap_or_default();
        let sql = format!("SELECT * FROM infer_format({}{format})", self.in_function(max_files));
        text_rows(self.user, sql).await?.into_iter().map(FileReport::parse).collect()
    }

    async fn table_definition(&self, table: &str) -> Result<String> {
        let rows = text_rows(self.user, format!("SHOW CREATE TABLE {table}")).await?;
        Ok(rows.concat().pop().unwrap_or_default())
    }

    fn not_found(&self) -> Error {
        let matching =
            self.pattern.as_ref().map(|pattern| format!(" that matches '{pattern}'")).unwrap_or_default();
        Error::not_found(format!("'{}' has no data file{matching}", self.location()))
            .hint("empty files, and names that begin with '_' or '.', are skipped")
    }
}

/// Runs a statement that the user did not write. NULL is an empty string.
pub(super) async fn text_rows(user: &User, sql: String) -> Result<Vec<Vec<String>>> {
    let result = user.query(&Statement::new(sql), MAX_ROWS).await?;
    if result.truncated {
        return Err(
            Error::exhausted("there are too many files or columns to examine").hint("use `stevedore load`")
        );
    }
    Ok(result.rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect())
}

/// The directory with its slash, and the file name. Either can be empty.
pub(super) fn split_path(path: &str) -> (&str, &str) {
    path.split_at(path.rfind('/').map_or(0, |slash| slash + 1))
}

/// `.csv`, `.csv.gz`, or nothing.
pub(super) fn extension(path: &str) -> &str {
    let (_, name) = split_path(path);
    let last = name.rfind('.').unwrap_or(name.len());
    let is_word = |dot: &usize| name[dot + 1..last].chars().all(|c| c.is_ascii_alphabetic());
    let inner =
        name[..last].rfind('.').filter(|dot| Compression::of_path(name) != Compression::None && is_word(dot));
    &name[inner.unwrap_or(last)..]
}

/// `csv` for both `.csv` and `.csv.gz`.
fn file_type(path: &str) -> &str {
    extension(path).split('.').nth(1).unwrap_or_default()
}

/// A regular expression for the text. It avoids `\.`, which SQL strings would double.
pub(super) fn escaped(text: &str) -> String {
    text.split('.').map(regex::escape).collect::<Vec<_>>().join("[.]")
}
