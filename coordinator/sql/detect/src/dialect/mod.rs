//! One program writes all tables of an export, so the tables that prove an option settle it for those that cannot. Does no I/O.
//!
//! Only tables with the same delimiter are evidence for each other, because a description of the columns may lie beside them.
//! What the user states comes first, then a table's own evidence, then the export's.

mod evidence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::file_format::FormatKind;
use stevedore_types::remedy;

use self::evidence::Evidence;
use crate::format::{FormatOptions, Header, join_options};
use crate::notes::{REGIONAL_OPTIONS, suggested};
use crate::plan::LoadRequest;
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
    /// Completes the user's options. Returns the notes about what it has added.
    pub fn apply(&self, request: &mut LoadRequest) -> Vec<Note> {
        if let Some(format) = &self.format {
            request.format_options = join_options(&format.shown(), &request.format_options);
        }
        let mut notes = self.notes.clone();
        if request.header == Header::Auto && request.columns.is_empty() {
            request.header = self.header;
        } else {
            notes.retain(|note| suggested(note, "PARSE_HEADER").is_none());
        }
        notes
    }
}

/// Whether the order of dates and the decimal separator are settled too, which changes the types of columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notation {
    OfEachTable,
    OfExport,
}

/// What the tables of an export have in common.
#[derive(Debug)]
pub struct ExportDialect {
    /// The delimiter that most tables prove, as SQL.
    usual_delimiter: Option<String>,
    /// By their delimiter. The tables that show none and cannot take the usual one have the empty key.
    groups: BTreeMap<String, Group>,
}

/// What the tables with one delimiter prove.
#[derive(Debug)]
struct Group {
    options: FormatOptions,
    writes_empty_fields: bool,
    /// Whether only one table proves the delimiter, or the header. It may be a description of the others.
    has_one_witness: bool,
}

impl ExportDialect {
    pub fn of(tables: &[TableReports], notation: Notation) -> Self {
        let evidence: Vec<Evidence<'_>> =
            tables.iter().filter_map(|table| Evidence::of(&table.files)).collect();
        let proven = evidence.iter().filter(|table| table.has_proven_delimiter()).map(Evidence::delimiter);
        let mut export =
            Self { usual_delimiter: majority(proven, MAJORITY).map(str::to_owned), groups: BTreeMap::new() };
        let mut members: BTreeMap<String, Vec<&Evidence<'_>>> = BTreeMap::new();
        for table in &evidence {
            members.entry(export.delimiter_of(table).to_owned()).or_default().push(table);
        }
        for (delimiter, tables) in members {
            let group = Group::of(&tables, &delimiter, notation);
            export.groups.insert(delimiter, group);
        }
        export
    }

    /// The key of the table's group.
    fn delimiter_of<'a>(&'a self, table: &Evidence<'a>) -> &'a str {
        let usual = self.usual_delimiter.as_deref().filter(|_| !table.has_proven_delimiter());
        match (usual, table.proposed_delimiter()) {
            (Some(usual), proposed) if proposed.is_none_or(|proposed| proposed == usual) => usual,
            (_, None) if table.is_split() => table.delimiter(),
            _ => "",
        }
    }

    /// `table` may have been examined again with options of its own, which are no evidence for the others.
    pub fn settle(&self, table: &TableReports) -> Settled {
        let Some(own) = Evidence::of(&table.files) else { return Settled::default() };
        let stated = table.stated.as_ref();
        let is_stated = stated.is_some_and(|stated| stated.has_option("FIELD_DELIMITER"));
        let delimiter = if is_stated { own.delimiter() } else { self.delimiter_of(&own) };
        match self.groups.get(delimiter) {
            Some(group) => group.settle(&own, stated),
            None => Group::of(&[&own], delimiter, Notation::OfEachTable).settle(&own, stated),
        }
    }
}

impl Group {
    fn of(tables: &[&Evidence<'_>], delimiter: &str, notation: Notation) -> Self {
        let is_split = |table: &&&Evidence<'_>| table.first.field_count > 1 && table.delimiter() == delimiter;
        let has_split_tables = tables.iter().any(|table| is_split(&table));
        let witnesses = tables.iter().filter(|table| is_split(table) || !has_split_tables);
        let headers: Vec<bool> = witnesses.filter_map(|table| table.proven_header()).collect();
        let mut options = dialect_of(tables, notation);
        if let Some(has_header) = majority(headers.iter().copied(), MAJORITY) {
            options = options.with_header(if has_header { Header::Yes } else { Header::No });
        }
        Self {
            options,
            writes_empty_fields: tables.iter().any(|table| table.proven("EMPTY_FIELD_AS").is_some()),
            has_one_witness: headers.len() == 1,
        }
    }

    fn settle(&self, own: &Evidence<'_>, stated: Option<&FormatOptions>) -> Settled {
        let mut dialect = self.options.clone();
        if let Some(word) = own.proven("NULL_IF") {
            dialect = dialect.without("NULL_IF").or("NULL_IF", word);
        }
        let other_delimiter = own.other_delimiter(&dialect, stated);
        let mut settled = Settled { format: own.format_in(&dialect, stated), ..Settled::default() };
        if self.writes_empty_fields && own.has_empty_lines() && stated.is_none() {
            settled.format = Some(FormatOptions::of_kind(FormatKind::Tsv).or("EMPTY_FIELD_AS", "NULL"));
        }
        if let Some(delimiter) = other_delimiter.filter(|_| own.is_split()) {
            let text = remedy!(
                "fields are separated by {}, as in the other tables; if they are not, use `FIELD_DELIMITER = {}`",
                delimiter,
                own.delimiter()
            );
            let code = if self.has_one_witness { Code::LAYOUT_GUESS } else { Code::FORMAT_GUESS };
            settled.notes.push(Note::suggesting(code, text));
        }
        let is_header_open = other_delimiter.is_some() || own.proven_header().is_none();
        if dialect.has_option("PARSE_HEADER")
            && is_header_open
            && !stated.is_some_and(|stated| stated.has_option("PARSE_HEADER"))
        {
            let has_header = dialect.has_header();
            settled.header = if has_header { Header::Yes } else { Header::No };
            let is_single_column = !own.is_split() && own.proposed_delimiter().is_none();
            let is_reversed =
                other_delimiter.is_none() && has_header != (own.first.header != FoundHeader::No);
            if self.has_one_witness && has_header && (is_reversed || is_single_column) {
                settled.notes.push(header_note(Code::LAYOUT_GUESS, own.first, has_header));
            } else if is_reversed {
                settled.notes.push(header_note(Code::HEADER_GUESS, own.first, has_header));
            }
        }
        settled
    }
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
    let format = own.format_in(&dialect, stated)?;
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

/// For a first line that does not show itself what the export says.
fn header_note(code: Code, file: &FileReport, has_header: bool) -> Note {
    let (reading, option) =
        if has_header { ("the header", "PARSE_HEADER = FALSE") } else { ("a row", "PARSE_HEADER = TRUE") };
    let text = remedy!(
        "the first line ({}) is read as {}, as in the other tables; if it is not, use `{}`",
        file.display_record(),
        reading,
        option
    );
    Note::suggesting(code, text)
}
