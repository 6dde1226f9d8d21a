//! Decides by name which members of an archive are data.

use regex::Regex;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_format::file_names::{is_archive_name, stem_and_extension};
use stevedore_types::{Error, Result, path_pattern, remedy};

use crate::errors::{cut, member, some_names};
use crate::findings::Findings;

/// The maximum number of names kept for a message.
const MAX_NAMES: usize = 1000;

/// Files that accompany data. `manifest.csv` may be data, so the names count only with the listed extensions.
const TEXT_NAMES: &[&str] = &[
    "license",
    "licence",
    "copying",
    "copyright",
    "notice",
    "changelog",
    "citation",
    "checksums",
    "md5sums",
    "sha1sums",
    "sha256sums",
    "sha512sums",
];
const TEXT_OR_JSON_NAMES: &[&str] = &["manifest", "metadata", "schema", "datapackage"];
const EXTENSIONS: &[&str] = &[
    "md", "rst", "rtf", "htm", "html", "xsd", "md5", "sha1", "sha256", "sha512", "sig", "metadata",
    "manifest", "mf",
];
/// Side files that cannot be read as text.
const BINARY_EXTENSIONS: &[&str] = &["pdf", "doc", "docx", "png", "jpg", "jpeg", "crc"];

/// Files that an operating system adds. They are not worth a note.
fn is_system_file(path: &str) -> bool {
    path.split('/')
        .any(|part| part.starts_with("._") || matches!(part, "__macosx" | ".ds_store" | "thumbs.db"))
}

/// Returns the word that marks a lower-case path as a side file, if any.
fn side_file_word(path: &str) -> Option<&str> {
    let (stem, extension) = stem_and_extension(path);
    let is_hidden = |part: &&str| {
        (part.starts_with('.') && *part != ".") || matches!(*part, "_temporary" | "_spark_metadata")
    };
    let is_side_name = match extension {
        "" if stem.starts_with('_') => true,
        "" | "txt" => TEXT_NAMES.contains(&stem) || TEXT_OR_JSON_NAMES.contains(&stem),
        "json" => TEXT_OR_JSON_NAMES.contains(&stem),
        _ => false,
    };
    if EXTENSIONS.contains(&extension) || BINARY_EXTENSIONS.contains(&extension) {
        Some(extension)
    } else if let Some(hidden) = path.split('/').find(is_hidden) {
        hidden.split('.').find(|word| !word.is_empty())
    } else if is_side_name {
        Some(stem)
    } else {
        stem.split(['.', '_', '-', ' ']).find(|word| *word == "readme")
    }
}

/// Whether a side file could be one of several data files under an unlucky name, such as `metadata.json`.
fn may_be_data(path: &str) -> bool {
    let directory = path.trim_end_matches(|c| c != '/');
    !EXTENSIONS.contains(&stem_and_extension(path).1) && side_file_word(directory).is_none()
}

/// The data format that a lower-case path names, as a regular expression for its extensions.
fn format_of(path: &str) -> Option<&'static str> {
    match stem_and_extension(path).1 {
        "csv" => Some("csv"),
        "tsv" => Some("tsv"),
        "json" | "jsonl" | "ndjson" => Some(JSON),
        "xml" => Some("xml"),
        _ => None,
    }
}

const JSON: &str = "(nd)?jsonl?";

/// A pattern for one path that needs no escaping in SQL or in a shell.
fn pattern_for(path: &str) -> String {
    let literal = |c: char| match c {
        '.' => "[.]".to_owned(),
        c if c.is_alphanumeric() || "/_- ".contains(c) => c.to_string(),
        _ => ".".to_owned(),
    };
    path.chars().map(literal).collect()
}

/// The choice of members in one file, including those of nested archives.
#[derive(Debug, Default)]
pub struct Selection {
    pattern: String,
    /// Compiled for the first member, so that other files do not pay for it.
    regex: Option<Regex>,
    expects_json: bool,
    /// The first member with content, and its format.
    first: Option<(String, Option<&'static str>)>,
    has_selected: bool,
    /// The members that the pattern excludes.
    unmatched: Vec<String>,
    /// Side files and links.
    skipped: Vec<String>,
    /// The first member, if it is a side file that may be data. It is read, but counts as skipped until it is accepted.
    doubtful: Option<String>,
    is_doubtful_accepted: bool,
    /// The number of members with content that their names exclude, including the doubtful one.
    excluded: u64,
}

fn remember(names: &mut Vec<String>, path: &str) {
    if names.len() < MAX_NAMES {
        names.push(cut(path).into_owned());
    }
}

impl Selection {
    pub(super) fn new(format: &FileFormat) -> Self {
        Self {
            pattern: format.member_pattern.clone(),
            expects_json: format.kind.is_json(),
            ..Self::default()
        }
    }

    fn matches(&mut self, path: &str) -> Result<bool> {
        if self.regex.is_none() && !self.pattern.is_empty() {
            self.regex = Some(path_pattern::compile("MEMBER_PATTERN", &self.pattern)?);
        }
        Ok(self.regex.as_ref().is_none_or(|regex| regex.is_match(path)))
    }

    /// Whether to read a member that is not a link.
    pub(super) fn select_member(&mut self, path: &str, size: u64) -> Result<bool> {
        let is_directory = path.is_empty() || path.ends_with('/');
        if !is_directory && size > 0 {
            self.count_content(path);
        }
        Ok(!is_directory && self.select(path)?)
    }

    pub(super) fn skip_link(&mut self, path: &str) -> Result<()> {
        if !is_system_file(&path.to_lowercase()) && self.matches(path)? {
            remember(&mut self.skipped, path);
        }
        Ok(())
    }

    fn select(&mut self, path: &str) -> Result<bool> {
        let lower = path.to_lowercase();
        if is_system_file(&lower) {
            return Ok(false);
        }
        // The pattern applies to the members of a nested archive instead.
        let is_archive = is_archive_name(&lower);
        if !is_archive && !self.matches(path)? {
            remember(&mut self.unmatched, path);
            return Ok(false);
        }
        if path.split('/').any(|part| part == "..") {
            let error = Error::bad_data("its path leads out of the archive").context(member(path));
            return Err(error
                .hint("create the archive without '..' in paths, or select other members with MEMBER_PATTERN")
                .diagnosed(Code::CONTAINER_ERROR));
        }
        if self.is_side_file(&lower) {
            let is_first = !self.has_selected && self.skipped.is_empty();
            let is_doubtful = is_first
                && self.pattern.is_empty()
                && !BINARY_EXTENSIONS.contains(&stem_and_extension(&lower).1);
            if is_doubtful {
                self.doubtful = Some(path.to_owned());
            }
            remember(&mut self.skipped, path);
            return Ok(is_doubtful);
        }
        // It was too large to hold back until this member showed that it is not the only one.
        if self.is_doubtful_accepted
            && let Some(first) = self.doubtful.as_ref().filter(|first| !may_be_data(&first.to_lowercase()))
        {
            let error =
                Error::bad_data(format!("the archive starts with a large side file, {}", member(first)));
            return Err(error
                .suggest(remedy!("skip it with `MEMBER_PATTERN = '.*'`"))
                .diagnosed(Code::CONTAINER_ERROR));
        }
        self.has_selected |= !is_archive;
        Ok(true)
    }

    fn is_side_file(&self, lower: &str) -> bool {
        side_file_word(lower).is_some_and(|word| !self.pattern.to_lowercase().contains(word))
    }

    /// Counts a member that is not empty.
    fn count_content(&mut self, path: &str) {
        let lower = path.to_lowercase();
        let is_matched = is_archive_name(&lower) || self.matches(path) == Ok(true);
        self.excluded += u64::from(!is_system_file(&lower) && (!is_matched || self.is_side_file(&lower)));
    }

    /// Whether a member with content was not read. Side files count, because only their names say that they are not data.
    pub(crate) fn report_to(&self, findings: &Findings) {
        if self.excluded > u64::from(self.is_doubtful_accepted) {
            findings.add_unread_parts();
        }
        if let Some(text) = self.note() {
            let is_table = |path: &String| {
                let path = path.to_lowercase();
                may_be_data(&path) && matches!(format_of(&path), Some("csv" | "tsv"))
            };
            let code =
                if self.skipped.iter().any(is_table) { Code::UNREAD_PARTS } else { Code::SKIPPED_METADATA };
            findings.add_note(Note::new(code, text));
        }
        if !self.unmatched.is_empty() {
            let names = some_names(self.unmatched.iter().map(String::as_str));
            findings.add_note(Note::new(
                Code::UNSELECTED_PARTS,
                format!("MEMBER_PATTERN does not select: {names}"),
            ));
        }
    }

    pub(super) fn is_doubtful(&self, path: &str) -> bool {
        self.doubtful.as_deref() == Some(path)
    }

    /// Whether the doubtful member is the only one so far.
    pub(super) fn has_only_doubtful(&self) -> bool {
        !self.has_selected && self.skipped.len() == 1
    }

    pub(super) fn accept_doubtful(&mut self) {
        (self.has_selected, self.is_doubtful_accepted) = (true, true);
        self.skipped.clear();
    }

    /// Checks a member that has content. Any text can be read as CSV, so members of different types need a pattern.
    pub(super) fn check_type(&mut self, path: &str) -> Result<()> {
        let format = format_of(&path.to_lowercase());
        let (first, first_format) = self.first.get_or_insert_with(|| (path.to_owned(), format));
        if format == *first_format || !self.pattern.is_empty() {
            return Ok(());
        }
        let formats = [*first_format, format].into_iter().flatten();
        let wanted = formats.min_by_key(|format| matches!(*format, JSON | "xml") != self.expects_json);
        Err(Error::bad_data(format!("its file type differs from that of {}", member(first)))
            .suggest(remedy!(
                "select the data with `MEMBER_PATTERN = '(?i).*[.]{}([.].*)?'`",
                wanted.unwrap_or_default()
            ))
            .diagnosed(Code::CONTAINER_ERROR))
    }

    /// Fails if there were members, but none was selected.
    pub(super) fn finish(&self) -> Result<()> {
        let (names, problem) = match self.unmatched.is_empty() {
            true => (&self.skipped, "the archive has only side files and links"),
            false => (&self.unmatched, "MEMBER_PATTERN matches no data member of the archive"),
        };
        let example = names.iter().min_by_key(|name| side_file_word(&name.to_lowercase()).is_some());
        let Some(example) = example.filter(|_| !self.has_selected) else { return Ok(()) };
        Err(Error::bad_data(format!("{problem}: {}", some_names(names.iter().map(String::as_str))))
            .suggest(remedy!(
                "select members by their whole path, as in `MEMBER_PATTERN = '{}'`",
                pattern_for(example)
            ))
            .diagnosed(Code::CONTAINER_ERROR))
    }

    /// Lists the members that were skipped although no option excludes them.
    pub(crate) fn note(&self) -> Option<String> {
        let names = self.skipped.iter().map(String::as_str);
        let skipped = (!self.skipped.is_empty())
            .then(|| format!("archive members that are not data were skipped: {}", some_names(names)));
        let accepted = self.doubtful.as_deref().filter(|_| self.is_doubtful_accepted);
        let accepted =
            accepted.map(|path| format!("{} was loaded although it is named like a side file", member(path)));
        accepted.into_iter().chain(skipped).reduce(|first, second| format!("{first}; {second}"))
    }
}
