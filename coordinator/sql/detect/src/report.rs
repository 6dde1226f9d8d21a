//! One row of `infer_format`.

use std::collections::BTreeSet;

use regex::Regex;
use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::uploaded_file::split_upload_path;
use stevedore_types::{Error, Result};

use crate::format::FormatOptions;

/// Whether the first record is a header, from least to most certain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FoundHeader {
    No,
    Likely,
    Yes,
}

/// What the server detected in one file.
#[derive(Debug, Clone)]
pub struct FileReport {
    pub name: String,
    /// `sure`, `likely` or `unsure`.
    pub confidence: String,
    pub(crate) format: FormatOptions,
    pub(crate) header: FoundHeader,
    pub(crate) notes: Vec<Note>,
    /// The options that its values prove.
    required: FormatOptions,
    /// The first fields of the first record that is not skipped; for JSON, the keys.
    pub first_record: Vec<String>,
    /// Those that are not empty, normalized for comparison with column names.
    names: Vec<String>,
    /// The total number of fields, or 0 for a file without records.
    pub(crate) field_count: usize,
    /// Why the file is not tabular, with a remedy.
    pub(crate) problem: Option<Note>,
}

impl FileReport {
    /// Reads a row of `infer_format`.
    pub fn parse(row: Vec<String>) -> Result<Self> {
        let mut row = row.into_iter();
        let [
            name,
            format,
            confidence,
            header,
            _reasons,
            _notes,
            first_record,
            field_count,
            _problem,
            diagnostics,
        ] = std::array::from_fn(|_| row.next().unwrap_or_default());
        let format = FormatOptions::parse(&format, None)?
            .ok_or_else(|| Error::internal("infer_format returned no type"))?;
        let mut notes: Vec<Note> = serde_json::from_str(&diagnostics).map_err(|error| {
            Error::internal(format!("infer_format returned invalid diagnostics: {error}"))
        })?;
        let problem = notes.extract_if(.., |note| note.diagnostic.code == Code::NOT_TABULAR).next();
        let required = notes.extract_if(.., |note| note.diagnostic.code == Code::REQUIRED_OPTION);
        let required: Vec<String> = required.filter_map(|note| note.diagnostic.option).collect();
        let first_record: Vec<String> = serde_json::from_str(&first_record).unwrap_or_default();
        let names = first_record.iter().map(|name| name.trim().to_lowercase());
        Ok(Self {
            name,
            confidence,
            required: FormatOptions::parse(&required.join(" "), Some(format.kind))?
                .unwrap_or(FormatOptions::of_kind(format.kind)),
            format,
            header: match header.as_str() {
                "yes" => FoundHeader::Yes,
                "likely" => FoundHeader::Likely,
                _ => FoundHeader::No,
            },
            notes,
            names: names.filter(|name| !name.is_empty()).collect(),
            first_record,
            field_count: field_count.parse().unwrap_or_default(),
            problem,
        })
    }

    /// Detection reports a file without text as CSV.
    pub(crate) fn is_empty(&self) -> bool {
        self.format.kind.is_delimited() && self.field_count == 0 && self.problem.is_none()
    }

    /// The only value of DATE_ORDER or DECIMAL_SEPARATOR that reads the file, as SQL. `None` if the file is ambiguous.
    pub(crate) fn required(&self, option: &str) -> Option<&str> {
        self.required.get(option)
    }

    /// Why the file is not tabular, without the remedy.
    pub(crate) fn finding(&self) -> Option<&str> {
        self.problem.as_ref().map(|problem| problem.diagnostic.value.as_deref().unwrap_or(&problem.text))
    }

    /// The name without its directory, and without the hashes of an upload. For a member, that of its archive.
    pub fn base_name(&self) -> &str {
        let path = self.name.split("!/").next().unwrap_or_default();
        split_upload_path(path).map_or_else(|| path.rsplit('/').next().unwrap_or_default(), |(_, name)| name)
    }

    /// Its name within an archive or a workbook of which several members were examined.
    pub fn member(&self) -> Option<&str> {
        self.name.split_once("!/").map(|(_, path)| path)
    }

    /// Whether the first record has this many fields, and then ends with a delimiter.
    pub(crate) fn has_open_end_after(&self, fields: usize) -> bool {
        self.field_count == fields + 1 && self.first_record.get(fields).is_none_or(String::is_empty)
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// The first record, formatted for a message.
    pub(crate) fn display_record(&self) -> String {
        const MAX_CHARS: usize = 60;
        let text = self.first_record.join(", ");
        let shown: String =
            text.chars().take(MAX_CHARS).map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect();
        format!("'{shown}{}'", if text.chars().count() > MAX_CHARS { "…" } else { "" })
    }

    /// Whether the name is typical of the files that accompany exported data, such as a README or a checksum list.
    pub(crate) fn is_side_file(&self) -> bool {
        const NAMES: &[&str] = &["readme", "license", "manifest", "md5sums", "sha256sums", "checksums"];
        const EXTENSIONS: &[&str] = &["md", "md5", "sha1", "sha256", "sha512", "crc", "metadata", "manifest"];
        let name = self.name.rsplit('/').next().unwrap_or_default().to_lowercase();
        name.split('.').any(|part| NAMES.contains(&part))
            || name.rsplit_once('.').is_some_and(|(_, extension)| EXTENSIONS.contains(&extension))
    }
}

/// The MEMBER_PATTERN or SHEET_PATTERN for the kept members, if all odd files are members or sheets with other names.
pub(crate) fn member_pattern(odd: &[&FileReport], kept: &[&FileReport]) -> Option<String> {
    let odd: Vec<&str> = odd.iter().map(|file| file.member()).collect::<Option<_>>()?;
    let pattern = name_patterns(&odd, &kept.iter().filter_map(|file| file.member()).collect::<Vec<_>>())?;
    let are_sheets = kept.iter().all(|file| file.format.kind == FormatKind::Xlsx);
    let option = if are_sheets { "SHEET_PATTERN" } else { "MEMBER_PATTERN" };
    Some(format!("{option} = {}", literal(&pattern)))
}

/// A regular expression that matches the `kept` names and no `odd` one.
pub fn name_patterns(odd: &[&str], kept: &[&str]) -> Option<String> {
    let exact = |name: &str| regex::escape(name).replace(r"\.", "[.]");
    // Numbered files may not all have been examined.
    let digits = Regex::new("[0-9]+").ok()?;
    let general = |name: &str| digits.replace_all(&exact(name), "[0-9]+").into_owned();
    let taken: BTreeSet<String> = odd.iter().copied().map(general).collect();
    let pattern =
        |name: &&str| Some(general(name)).filter(|own| !taken.contains(own)).unwrap_or_else(|| exact(name));
    let patterns: BTreeSet<String> = kept.iter().map(pattern).collect();
    (!patterns.is_empty() && !odd.iter().any(|name| patterns.contains(&exact(name))))
        .then(|| Vec::from_iter(patterns).join("|"))
}
