//! What the first files of one table prove.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;

use super::{TAB, VALUE_OPTIONS};
use crate::format::FormatOptions;
use crate::notes::{REGIONAL_OPTIONS, is_about_syntax, is_regional, suggested};
use crate::report::{FileReport, FoundHeader};

/// The files of a table that have records. All are CSV, TSV or sheets.
pub(super) struct Evidence<'a> {
    pub(super) first: &'a FileReport,
    files: Vec<&'a FileReport>,
}

impl<'a> Evidence<'a> {
    pub(super) fn of(files: &'a [FileReport]) -> Option<Self> {
        let files: Vec<&FileReport> = files.iter().filter(|file| !file.is_empty()).collect();
        let is_plain_table = |file: &&FileReport| {
            matches!(file.format.kind, FormatKind::Csv | FormatKind::Tsv | FormatKind::Xlsx)
                && file.problem.is_none()
                && !file.format.has_any(&["CHANGE_FORMAT", "HEADER_PREFIX", "BRACKET_QUOTES"])
        };
        let first = *files.first()?;
        files.iter().all(is_plain_table).then_some(Self { first, files })
    }

    pub(super) fn kind(&self) -> FormatKind {
        let is_tsv = self.files.iter().any(|file| file.format.kind == FormatKind::Tsv);
        if is_tsv { FormatKind::Tsv } else { FormatKind::Csv }
    }

    pub(super) fn delimiter(&self) -> &'a str {
        self.first.format.delimiter()
    }

    pub(super) fn proven(&self, option: &str) -> Option<&'a str> {
        self.files.iter().find_map(|file| file.required(option))
    }

    pub(super) fn detected(&self, option: &str) -> Option<&'a str> {
        self.files.iter().find_map(|file| file.format.get(option))
    }

    fn notes(&self) -> impl Iterator<Item = &'a Note> {
        self.files.iter().flat_map(|file| &file.notes)
    }

    pub(super) fn suggests(&self, option: &str) -> Option<&'a str> {
        self.notes().find_map(|note| suggested(note, option))
    }

    /// Whether it has a single column, whose empty lines may be NULLs.
    pub(super) fn has_empty_lines(&self) -> bool {
        self.first.field_count == 1 && self.suggests("EMPTY_FIELD_AS").is_some()
    }

    /// A title that is not skipped may be the only record with one field.
    pub(super) fn is_split(&self) -> bool {
        self.first.field_count > 1 || self.first.format.get("FIELD_DELIMITER").is_some_and(|own| own != "''")
    }

    /// The delimiter that detection asks about.
    pub(super) fn proposed_delimiter(&self) -> Option<&'a str> {
        let mut doubts = self.notes().filter(|note| note.diagnostic.code == Code::LAYOUT_GUESS);
        doubts.find_map(|note| suggested(note, "FIELD_DELIMITER"))
    }

    /// The commas in a single column of names also split it, but not its header.
    pub(super) fn has_proven_delimiter(&self) -> bool {
        let has_lone_title = self.suggests("SKIP_HEADER").is_some() && self.first.header != FoundHeader::Yes;
        let is_guessed = self.suggests("FIELD_DELIMITER").is_some() && self.delimiter().len() < "'+|'".len();
        let may_be_names = self.first.field_count == 2
            && self.suggests("TRIM_SPACE").is_some()
            && self.first.header != FoundHeader::Yes;
        let is_doubtful = has_lone_title || is_guessed || may_be_names || self.proposed_delimiter().is_some();
        self.first.field_count > 1 && (!is_doubtful || self.proven("FIELD_DELIMITER").is_some())
    }

    pub(super) fn proven_header(&self) -> Option<bool> {
        let is_row = |file: &&FileReport| {
            file.header == FoundHeader::No && !file.notes.iter().any(is_about_first_line)
        };
        let doubts_title = |note: &Note| {
            note.diagnostic.code == Code::LAYOUT_GUESS && suggested(note, "SKIP_HEADER").is_some()
        };
        if self.notes().any(|note| is_about_syntax(note) || doubts_title(note)) {
            return None;
        }
        if self.files.iter().any(|file| file.header == FoundHeader::Yes) {
            return Some(true);
        }
        self.files.iter().any(is_row).then_some(false)
    }

    pub(super) fn writes_null_otherwise(&self) -> bool {
        self.proven("NULL_IF").is_none()
            && self.proven("NULL_DISPLAY").or(self.proven("EMPTY_FIELD_AS")).is_some()
    }

    pub(super) fn contradicts_tsv(&self) -> bool {
        self.proven("QUOTE").or(self.proven("ESCAPE")).is_some()
    }

    fn contradicts(&self, option: &str) -> bool {
        match option {
            "NULL_IF" => self.writes_null_otherwise(),
            "DATE_ORDER" | "DECIMAL_SEPARATOR" => {
                self.proven(option).is_some() || !self.notes().any(is_regional)
            }
            _ => self.proven(option).is_some(),
        }
    }

    /// The delimiter of `dialect`, if it replaces the detected one.
    pub(super) fn other_delimiter<'d>(
        &self,
        dialect: &'d FormatOptions,
        stated: Option<&FormatOptions>,
    ) -> Option<&'d str> {
        let is_open = !self.has_proven_delimiter()
            && !stated.is_some_and(|stated| stated.has_option("FIELD_DELIMITER"));
        dialect.get("FIELD_DELIMITER").filter(|delimiter| is_open && *delimiter != self.delimiter())
    }

    /// The options with which the table is read in `dialect`. `None` if it needs none.
    pub(super) fn format_in(
        &self,
        dialect: &FormatOptions,
        stated: Option<&FormatOptions>,
    ) -> Option<FormatOptions> {
        if self.is_sheet() {
            return None;
        }
        let is_stated = |option: &str| stated.is_some_and(|stated| stated.has_option(option));
        let other_delimiter = self.other_delimiter(dialect, stated);
        let delimiter = other_delimiter.unwrap_or(self.delimiter());
        let shares_delimiter = dialect.get("FIELD_DELIMITER").is_none_or(|usual| usual == delimiter);
        let takes_tsv = dialect.kind == FormatKind::Tsv && delimiter == TAB && !self.contradicts_tsv();
        let kind = stated.map_or(if takes_tsv { FormatKind::Tsv } else { self.kind() }, |stated| stated.kind);

        let mut format = FormatOptions::of_kind(kind);
        for option in VALUE_OPTIONS.iter().chain(&REGIONAL_OPTIONS) {
            let is_own = *option == "NULL_IF" && self.proven(option).is_some();
            let is_decided = is_stated(option) || *option == "NULL_IF" && is_stated("NULL_DISPLAY");
            if let Some(value) = dialect.get(option)
                && !is_decided
                && (is_own || shares_delimiter && !self.contradicts(option))
            {
                format = format.or(option, value);
            }
        }
        let is_needed = other_delimiter.is_some()
            || format != FormatOptions::of_kind(kind)
            || self.files.iter().any(|file| file.format.kind != kind);
        if other_delimiter.is_some() || self.has_proven_delimiter() && delimiter != format.delimiter() {
            format = format.or("FIELD_DELIMITER", delimiter);
        }
        is_needed.then_some(format)
    }

    pub(super) fn is_sheet(&self) -> bool {
        self.first.format.kind == FormatKind::Xlsx
    }
}

/// Whether a note doubts that the first line is a row of the table.
fn is_about_first_line(note: &Note) -> bool {
    note.diagnostic.code == Code::HEADER_GUESS
        || note.diagnostic.code == Code::LAYOUT_GUESS && suggested(note, "PARSE_HEADER").is_some()
}
