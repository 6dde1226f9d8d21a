//! One program writes all tables of an export, so the tables that prove an option settle it for those that cannot. Does no I/O.
//!
//! What the user states comes first, then a table's own evidence, then the export's.

#[cfg(test)]
mod tests;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::remedy;

use crate::format::{FormatOptions, Header, join_options};
use crate::notes::{REGIONAL_OPTIONS, is_regional, suggested};
use crate::report::{FileReport, FoundHeader};

/// The options of a dialect that change values, and that a later file may not show. A table remembers them.
pub(crate) const VALUE_OPTIONS: &[&str] = &["NULL_IF", "NULL_DISPLAY", "ESCAPE", "QUOTE", "EMPTY_FIELD_AS"];
/// A header or delimiter is settled if this many tables prove it for each one that proves another.
const MAJORITY: usize = 4;
const TAB: &str = r"'\t'";

/// The first files of one table.
#[derive(Debug, Default)]
pub struct TableReports {
    pub files: Vec<FileReport>,
    /// The options with which they were examined, which nothing overrides.
    pub stated: Option<FormatOptions>,
}

/// What the export adds to the user's options for one table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settled {
    pub header: Header,
    /// Always with the type, which other options would otherwise take from the extension.
    pub format: Option<FormatOptions>,
    pub notes: Vec<Note>,
}

impl Settled {
    /// Completes the user's options.
    pub fn apply(&self, format_options: &mut String, header: &mut Header) {
        if let Some(format) = &self.format {
            *format_options = join_options(&format.shown(), format_options);
        }
        if *header == Header::Auto {
            *header = self.header;
        }
    }
}

/// Whether the order of dates and the decimal separator are settled too, which changes the types of columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notation {
    OfEachTable,
    OfExport,
}

/// Returns one result for each table.
pub fn settle(tables: &[TableReports], notation: Notation) -> Vec<Settled> {
    let evidence: Vec<Option<Evidence<'_>>> = tables.iter().map(|table| Evidence::of(&table.files)).collect();
    let dialect = dialect_of(&evidence.iter().flatten().collect::<Vec<_>>(), notation);
    let writes_empty_fields = evidence.iter().flatten().any(|table| table.proven("EMPTY_FIELD_AS").is_some());
    let settle_table = |(table, own): (&TableReports, &Option<Evidence<'_>>)| {
        let Some(own) = own else { return Settled::default() };
        let mut dialect = dialect.clone();
        if let Some(word) = own.proven("NULL_IF") {
            dialect = dialect.without("NULL_IF").or("NULL_IF", word);
        }
        let mut settled = own.settled(&dialect, table.stated.as_ref());
        if writes_empty_fields && own.has_empty_lines() && table.stated.is_none() {
            settled.format = Some(FormatOptions::of_kind(FormatKind::Tsv).or("EMPTY_FIELD_AS", "NULL"));
        }
        settled
    };
    tables.iter().zip(&evidence).map(settle_table).collect()
}

/// Whether a table's LOAD_FORMAT says how values are written.
pub(crate) fn is_dialect(remembered: &FormatOptions) -> bool {
    remembered.kind == FormatKind::Tsv
        || remembered.kind == FormatKind::Csv && remembered.has_any(VALUE_OPTIONS)
}

/// The options with which later files are read like a table's first ones. `None` if they need none.
pub(crate) fn of_later_load(
    remembered: &FormatOptions,
    files: &[FileReport],
    stated: Option<&FormatOptions>,
) -> Option<FormatOptions> {
    let own = Evidence::of(files)?;
    if own.has_proven_delimiter() && own.delimiter() != remembered.delimiter() {
        return None;
    }
    let dialect = remembered.only(VALUE_OPTIONS).or("FIELD_DELIMITER", remembered.delimiter());
    let format = own.settled(&dialect, stated).format?;
    Some(stated.map_or(format.clone(), |stated| stated.clone().or_all(&format)))
}

/// Makes a warning of a note that says that values may keep their escapes or their words for NULL.
pub fn grade_doubt(note: &mut Note) {
    let is_about_values = suggested(note, "NULL_IF").is_some()
        || suggested(note, "TYPE") == Some("TSV") && suggested(note, "EMPTY_FIELD_AS").is_none()
        || suggested(note, "ESCAPE").is_some_and(|escape| escape != "''");
    if note.diagnostic.code == Code::FORMAT_GUESS && is_about_values {
        note.diagnostic.code = Code::DOUBTFUL_DIALECT;
    }
}

fn dialect_of(tables: &[&Evidence<'_>], notation: Notation) -> FormatOptions {
    let count = |test: &dyn Fn(&Evidence<'_>) -> bool| tables.iter().filter(|table| test(table)).count();
    let proving = |option: &str| count(&|table| table.proven(option).is_some());
    let delimiters =
        tables.iter().filter(|table| table.has_proven_delimiter()).map(|table| table.delimiter());
    let delimiter = majority(delimiters, MAJORITY);
    let has_tabs = delimiter == Some(TAB);
    let word = majority(tables.iter().filter_map(|table| table.proven("NULL_IF")), 1)
        .filter(|_| proving("NULL_IF") >= count(&|table| table.writes_null_otherwise()));

    let against_escapes = count(&|table| table.contradicts_tsv());
    let may_have_escapes =
        count(&|table| table.suggests("TYPE") == Some("TSV") && !table.has_empty_lines()) > 0;
    // Clients that print NULL as a word and separate by tabs never quote. Some of them escape.
    let is_client_output = has_tabs && word.is_some() && proving("QUOTE") == 0;
    let is_tsv = has_tabs && count(&|table| table.kind() == FormatKind::Tsv) > against_escapes
        || is_client_output && may_have_escapes && against_escapes == 0;

    let mut dialect = FormatOptions::of_kind(if is_tsv { FormatKind::Tsv } else { FormatKind::Csv });
    let mut options = vec![("FIELD_DELIMITER", delimiter), ("NULL_IF", word)];
    let headers = tables.iter().filter_map(|table| table.proven_header());
    options.push(("PARSE_HEADER", majority(headers, MAJORITY).map(|has| if has { "true" } else { "false" })));
    if is_client_output {
        options.push(("QUOTE", Some("NONE")));
    }
    if count(&|table| table.detected("ESCAPE").is_some()) > proving("ESCAPE") {
        options.push(("ESCAPE", majority(tables.iter().filter_map(|table| table.detected("ESCAPE")), 1)));
    }
    // Without quotes, a writer that has a marker for NULL writes nothing for the empty string.
    let has_marker = word.is_some() || proving("NULL_DISPLAY") > 0;
    if (is_tsv || is_client_output) && has_marker && proving("EMPTY_FIELD_AS") == 0 {
        options.push(("EMPTY_FIELD_AS", Some("STRING")));
    }
    let writes_empty_fields = !is_tsv && !has_marker && proving("EMPTY_FIELD_AS") > 0;
    if writes_empty_fields {
        options.push(("NULL_DISPLAY", tables.iter().find_map(|table| table.suggests("NULL_DISPLAY"))));
    }
    if notation == Notation::OfExport {
        for option in REGIONAL_OPTIONS {
            options
                .push((option, majority(tables.iter().filter_map(|table| table.proven(option)), usize::MAX)));
        }
    }
    for (option, value) in options {
        dialect = value.into_iter().fold(dialect, |dialect, value| dialect.or(option, value));
    }
    dialect
}

/// The value that occurs at least `ratio` times as often as all others together.
fn majority<T: Copy + PartialEq>(values: impl Iterator<Item = T>, ratio: usize) -> Option<T> {
    let values: Vec<T> = values.collect();
    values.iter().copied().find(|candidate| {
        let votes = values.iter().filter(|value| *value == candidate).count();
        votes >= (values.len() - votes).saturating_mul(ratio)
    })
}

/// The files of a table that have records. All are CSV or TSV.
struct Evidence<'a> {
    first: &'a FileReport,
    files: Vec<&'a FileReport>,
}

impl<'a> Evidence<'a> {
    fn of(files: &'a [FileReport]) -> Option<Self> {
        let files: Vec<&FileReport> = files.iter().filter(|file| !file.is_empty()).collect();
        let is_plain_table = |file: &&FileReport| {
            matches!(file.format.kind, FormatKind::Csv | FormatKind::Tsv)
                && file.problem.is_none()
                && !file.format.has_any(&["CHANGE_FORMAT", "HEADER_PREFIX", "BRACKET_QUOTES"])
        };
        let first = *files.first()?;
        files.iter().all(is_plain_table).then_some(Self { first, files })
    }

    fn kind(&self) -> FormatKind {
        let is_tsv = self.files.iter().any(|file| file.format.kind == FormatKind::Tsv);
        if is_tsv { FormatKind::Tsv } else { FormatKind::Csv }
    }

    fn delimiter(&self) -> &'a str {
        self.first.format.delimiter()
    }

    fn proven(&self, option: &str) -> Option<&'a str> {
        self.files.iter().find_map(|file| file.required(option))
    }

    fn detected(&self, option: &str) -> Option<&'a str> {
        self.files.iter().find_map(|file| file.format.get(option))
    }

    fn notes(&self) -> impl Iterator<Item = &'a Note> {
        self.files.iter().flat_map(|file| &file.notes)
    }

    fn suggests(&self, option: &str) -> Option<&'a str> {
        self.notes().find_map(|note| suggested(note, option))
    }

    /// Whether it has a single column, whose empty lines may be NULLs.
    fn has_empty_lines(&self) -> bool {
        self.first.field_count == 1 && self.suggests("EMPTY_FIELD_AS").is_some()
    }

    /// The commas in a single column of names also split it, but not its header.
    fn has_proven_delimiter(&self) -> bool {
        let has_lone_title = self.suggests("SKIP_HEADER").is_some() && self.first.header != FoundHeader::Yes;
        let is_guessed = self.suggests("FIELD_DELIMITER").is_some() && self.delimiter().len() < "'+|'".len();
        let may_be_names = self.first.field_count == 2
            && self.suggests("TRIM_SPACE").is_some()
            && self.first.header != FoundHeader::Yes;
        self.first.field_count > 1 && !has_lone_title && !is_guessed && !may_be_names
    }

    fn proven_header(&self) -> Option<bool> {
        let is_row = |file: &&FileReport| {
            file.header == FoundHeader::No
                && file.notes.iter().all(|note| note.diagnostic.code != Code::HEADER_GUESS)
        };
        if self.files.iter().any(|file| file.header == FoundHeader::Yes) {
            return Some(true);
        }
        self.files.iter().any(is_row).then_some(false)
    }

    fn writes_null_otherwise(&self) -> bool {
        self.proven("NULL_IF").is_none()
            && self.proven("NULL_DISPLAY").or(self.proven("EMPTY_FIELD_AS")).is_some()
    }

    fn contradicts_tsv(&self) -> bool {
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

    fn settled(&self, dialect: &FormatOptions, stated: Option<&FormatOptions>) -> Settled {
        let is_stated = |option: &str| stated.is_some_and(|stated| stated.has_option(option));
        let other_delimiter = dialect.get("FIELD_DELIMITER").filter(|delimiter| {
            *delimiter != self.delimiter() && !self.has_proven_delimiter() && !is_stated("FIELD_DELIMITER")
        });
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
        let mut settled = Settled { format: is_needed.then_some(format), ..Settled::default() };
        if other_delimiter.is_some() && self.first.field_count > 1 {
            let option = format!("FIELD_DELIMITER = {}", self.delimiter());
            let text = remedy!(
                "fields are separated by {}, as in the other tables; if they are not, use `{}`",
                delimiter,
                option
            );
            settled.notes.push(Note::suggesting(Code::FORMAT_GUESS, text));
        }
        let is_header_open = other_delimiter.is_some() || self.proven_header().is_none();
        if dialect.has_option("PARSE_HEADER")
            && is_header_open
            && shares_delimiter
            && !is_stated("PARSE_HEADER")
        {
            settled.header = if dialect.has_header() { Header::Yes } else { Header::No };
            if other_delimiter.is_none() && dialect.has_header() != (self.first.header != FoundHeader::No) {
                settled.notes.push(header_note(self.first, dialect.has_header()));
            }
        }
        settled
    }
}

/// For a first line that looks otherwise than the export says.
fn header_note(file: &FileReport, has_header: bool) -> Note {
    let (reading, option) =
        if has_header { ("the header", "PARSE_HEADER = FALSE") } else { ("a row", "PARSE_HEADER = TRUE") };
    let text = remedy!(
        "the first line ({}) is read as {}, as in the other tables; if it is not, use `{}`",
        file.display_record(),
        reading,
        option
    );
    Note::suggesting(Code::HEADER_GUESS, text)
}
