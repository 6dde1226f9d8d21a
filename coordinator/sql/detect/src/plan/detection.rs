//! Runs format detection on the files of a plan.

use futures::{StreamExt, TryStreamExt};
use stevedore_types::diagnostic::{Code, Diagnostic, Note, Remedy};
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, ErrorKind, Result};

use super::{Audience, Choice, Files, Planner, TableDescription, exclusion, is_manifest_name};
use crate::compare::mismatch;
use crate::detector::FormatDetector;
use crate::notes::suggested;
use crate::{Detected, FileReport, FormatOptions, Messages, Request, Source};

const QUERY_CONCURRENCY: usize = 4;

impl Planner<'_> {
    /// Completes the user's options. `table` is `None` for a new one.
    pub async fn detect(&self, table: Option<&TableDescription>) -> Result<Detected> {
        let known = table.map(|table| table.columns.as_slice());
        let stated = self.with_stage_format()?;
        let format_options = &self.with_change_format(stated, known.unwrap_or_default()).await?;
        let request = Request { format_options, ..self.request.for_detection() };
        let detected = FormatDetector::new(self, request, table, self.request.max_files);
        let detected = detected.naming(&self.request.columns).format().await;
        let mut detected = detected.map_err(|error| match self.findings().mismatch.take() {
            Some(mismatch) if error.kind() == ErrorKind::BadData => error.diagnosed(mismatch),
            _ => error,
        })?;
        detected.format.check().map_err(|error| error.without_position().context("file_format"))?;
        self.add_flattening(&mut detected, table)?;
        // An existing table has its types already.
        let applies = |note: &&Note| known.is_none() || note.diagnostic.code != Code::TEXT_BECAUSE_OF_VALUE;
        self.findings()
            .notes
            .extend(detected.notes.iter().filter(applies).map(|note| Self::graded(note, &detected)));
        Ok(detected)
    }

    fn graded(note: &Note, detected: &Detected) -> Note {
        if is_about_generations(note) {
            let Diagnostic { file, value, .. } = &note.diagnostic;
            let text = format!(
                "'{}' and '{}' have mostly different columns; their names differ only in a date, so they count as one table",
                value.as_deref().unwrap_or_default(),
                file.as_deref().unwrap_or_default()
            );
            return Note::new(Code::LOAD_PLAN, text);
        }
        grade_separator(note, detected)
    }

    /// Options with a TYPE replace the stage's format, and others amend it.
    fn with_stage_format(&self) -> Result<String> {
        let (declared, options) = (&self.settings.file_format, self.request.format_options.as_str());
        let (Some(mut declared), None) =
            (FormatOptions::parse(declared, None)?, FormatOptions::parse(options, self.request.format)?)
        else {
            return Ok(options.to_owned());
        };
        if self.is_reviewed() || !options.is_empty() {
            self.note(&format!("the stage declares {}; options with a TYPE replace that", declared.shown()));
        }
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

    async fn infer_format(
        &self,
        files: &Files,
        asked: Option<&FormatOptions>,
        max_files: usize,
    ) -> Result<Vec<FileReport>> {
        let start =
            format!("SELECT * FROM infer_format({}, max_file_count => {max_files}", files.in_function());
        let with_format = |format: &str| format!("{start}, file_format => {format})");
        let rows = match asked {
            Some(asked) => self.server.query_with_format(&asked.shown(), &with_format).await,
            None => self.server.query(format!("{start})")).await,
        };
        let reports = match rows {
            // All files of one group may be empty.
            Err(error) if error.kind() == ErrorKind::NotFound && *files != self.request.files => Vec::new(),
            rows => rows?.into_iter().map(FileReport::parse).collect::<Result<_>>()?,
        };
        self.findings().may_have_manifest |= reports.iter().any(|file| is_manifest_name(&file.name));
        Ok(reports)
    }
}

/// Whether the note compares the columns of two files whose names differ only in their digits, and have a year.
fn is_about_generations(note: &Note) -> bool {
    let Diagnostic { code, file: Some(file), value: Some(other), .. } = &note.diagnostic else {
        return false;
    };
    let has_year = |name: &str| {
        name.split(|c: char| !c.is_ascii_digit())
            .any(|digits| digits.len() >= 4 && (digits.starts_with("19") || digits.starts_with("20")))
    };
    let without_digits = |name: &str| name.replace(|c: char| c.is_ascii_digit(), "");
    *code == Code::FILES_DIFFER
        && has_year(file)
        && has_year(other)
        && without_digits(file) == without_digits(other)
}

/// A guess about the point in 1.840 can change values by a factor of 1,000. It is a warning unless earlier loads confirm it.
fn grade_separator(note: &Note, detected: &Detected) -> Note {
    const SEPARATOR: &str = "DECIMAL_SEPARATOR";
    let is_remembered = detected.format.has_option(SEPARATOR) && detected.to_remember.is_none();
    let mut note = note.clone();
    if note.diagnostic.code == Code::FORMAT_GUESS && suggested(&note, SEPARATOR).is_some() && !is_remembered {
        note.diagnostic.code = Code::AMBIGUOUS_NUMBERS;
    }
    note
}

impl Messages for Planner<'_> {
    fn note(&self, text: &str) {
        self.findings().notes.push(Note::new(Code::LOAD_PLAN, text));
    }

    fn warn(&self, note: Note) {
        self.findings().notes.push(note);
    }

    fn with_options(&self, text: &str) -> String {
        text.to_owned()
    }

    fn tables_flag(&self) -> Option<&'static str> {
        (self.request.audience == Audience::Cli).then_some("--tables")
    }

    fn selection(&self, odd: &[&FileReport], kept: &[&FileReport]) -> String {
        self.selection_remedy(odd, kept).text().to_owned()
    }

    fn selection_remedy(&self, odd: &[&FileReport], kept: &[&FileReport]) -> Remedy {
        self.findings().mismatch = odd.first().zip(kept.first()).map(|(odd, kept)| mismatch(odd, kept));
        match self.request.audience {
            Audience::Sql => exclusion::for_sql(&self.request.files, &self.listing, odd, kept).into(),
            Audience::Cli => exclusion::for_cli(odd, kept),
        }
    }
}

impl Source for Planner<'_> {
    fn kind_by_name(&self) -> Option<FormatKind> {
        let names: Vec<&String> = match &self.request.files.choice {
            Choice::Named(names) => names.iter().collect(),
            _ => self.listing.files.iter().map(|(path, _)| path).collect(),
        };
        // The name of a URL includes its query.
        let mut kinds = names
            .into_iter()
            .map(|name| FormatKind::of_path(name).or_else(|| FormatKind::of_path(name.split_once('?')?.0)));
        kinds
            .next()
            .unwrap_or(self.settings.kind_by_name)
            .filter(|first| kinds.all(|kind| kind == Some(*first)))
    }

    async fn sample(&self, asked: Option<&FormatOptions>, max_files: usize) -> Result<Vec<FileReport>> {
        self.infer_format(&self.request.files, asked, max_files).await
    }

    fn needs_several_queries(&self) -> bool {
        self.request.files.groups().len() > 1
    }

    async fn all(&self, format: &FormatOptions, max_files: usize) -> Result<Vec<FileReport>> {
        let groups = self.request.files.groups();
        let queries: Vec<_> =
            groups.iter().map(|files| self.infer_format(files, Some(format), max_files)).collect();
        futures::stream::iter(queries).buffered(QUERY_CONCURRENCY).try_concat().await
    }

    fn not_found(&self) -> Error {
        let files = &self.request.files;
        let matching = match &files.choice {
            Choice::All => String::new(),
            Choice::Pattern(pattern) => format!(" that matches '{pattern}'"),
            Choice::Named(_) => " with one of these names".to_owned(),
        };
        Error::not_found(format!("'{}' has no data file{matching}", files.location))
            .hint("empty files, and names that begin with '_' or '.', are skipped")
            .diagnosed(Code::NO_MATCHING_FILE)
    }
}
