//! Collects what readers discard or change without rejecting a row.
//!
//! A statement has one [`Findings`]. Each reader of a file gets its own from it, and ends the file there, which keeps the file's
//! notes and adds them to the statement's summary. Decoders report once per block, never per row.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use stevedore_types::diagnostic::{Code, Note, Remedy};
use stevedore_types::flattening::SEPARATOR;
use stevedore_types::remedy;

use crate::binding::{Edges, Need, Sighting, Unbound};
use crate::errors::{cut, some_names};
use crate::spec::{ColumnSource, DecodeSpec};

/// The maximum number of names kept per kind. JSON keys can be data, so their number is unbounded.
const MAX_NAMES: usize = 1000;
/// The maximum number of complete notes kept per code.
const MAX_NOTES: usize = 3;

/// A way in which the loaded values differ from those in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    UnmatchedField,
    MissingColumn,
    OtherArrays,
    SimilarArrays,
    OtherElements,
    ParentValues,
    CutNanoseconds,
    RoundedIntegers,
    FieldsByPosition,
    WholeRecords,
    CommentLikeRow,
    Footer,
    RuleOrHeader,
    EmptyRow,
    RowsInQuotes,
    ExtraFields,
    Metadata,
    InventedValue,
}

impl Finding {
    fn describe(self) -> (Code, &'static str) {
        match self {
            Self::UnmatchedField => {
                (Code::UNMATCHED_FIELDS, "fields that match no column of the table were not loaded")
            }
            Self::MissingColumn => (Code::MISSING_COLUMNS, "columns of the table are missing from a file"),
            Self::OtherArrays => (Code::UNREAD_RECORDS, "records outside RECORD_PATH were not read"),
            Self::SimilarArrays => (
                Code::SIMILAR_RECORDS,
                "arrays outside RECORD_PATH have the table's fields, but were not read",
            ),
            Self::OtherElements => (Code::UNREAD_RECORDS, "records other than ROW_TAG were not read"),
            Self::ParentValues => {
                (Code::PARENT_ATTRIBUTES, "values of the elements around the rows were not read")
            }
            Self::CutNanoseconds => (Code::LOST_PRECISION, "nanoseconds were truncated to microseconds in"),
            Self::RoundedIntegers => (Code::LOST_PRECISION, "integers beyond 2^53 were rounded to DOUBLE in"),
            Self::FieldsByPosition => {
                (Code::FIELDS_BY_POSITION, "no field name matched, so fields were loaded by position in")
            }
            Self::WholeRecords => {
                (Code::WHOLE_RECORDS, "no field matched the VARIANT column, so it got the whole records of")
            }
            Self::CommentLikeRow => (
                Code::SKIPPED_ROWS,
                "COMMENT_PREFIX skipped lines that have as many fields as a row, such as",
            ),
            Self::Footer => (Code::SKIPPED_LINES, "footer lines were skipped"),
            Self::RuleOrHeader => (Code::SKIPPED_LINES, "rules or repeated headers were skipped, such as"),
            Self::EmptyRow => (Code::SKIPPED_LINES, "lines of only delimiters were skipped, such as"),
            Self::RowsInQuotes => (
                Code::JOINED_ROWS,
                "quotes joined lines that each look like a row (QUOTE = NONE separates them)",
            ),
            Self::ExtraFields => {
                (Code::EXTRA_FIELDS, "some lines have more fields than the table; the last that fits is")
            }
            Self::InventedValue => (
                Code::INVENTED_VALUES,
                "NOT NULL columns got 0, '', FALSE or 1970-01-01 for a missing value (IMPLICIT_DEFAULTS = FALSE rejects such rows)",
            ),
            Self::Metadata => (Code::SKIPPED_METADATA, "values outside the records were not read"),
        }
    }

    fn note(self, names: &BTreeSet<String>) -> Note {
        let (code, text) = self.describe();
        let names = some_names(names.iter().map(String::as_str));
        Note::suggesting(code, remedy!("{}: {}", Remedy::from_constant(text, "QUOTE = NONE"), names))
    }
}

/// Whether some objects have a field, and whether some lack it.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Presence {
    pub(crate) is_present: bool,
    pub(crate) is_absent: bool,
}

#[derive(Debug, Default)]
struct Found {
    names: BTreeMap<Finding, BTreeSet<String>>,
    notes: Vec<Note>,
    /// The positions of the columns that no JSON or XML record so far has; `None` before the first record.
    absent: Option<Vec<usize>>,
    /// The top-level fields of those records that no column takes.
    unread_fields: BTreeSet<String>,
    /// One for each read of the SELECT, or none.
    paths: Vec<Sighting>,
    edges: Edges,
    /// The skipped lines at the end of the latest file or member.
    footer: Vec<u8>,
    /// The TUPLE fields that are read from JSON objects, by path.
    fields: BTreeMap<String, Presence>,
    /// Whether any record has one of the paths that are selected from `$1`; `None` before the first record.
    has_paths: Option<bool>,
    /// The arrays of objects outside RECORD_PATH, with the fields of their first object.
    arrays: BTreeMap<String, Vec<String>>,
    has_rescued_fields: bool,
    has_unread_parts: bool,
}

impl Found {
    fn add(&mut self, finding: Finding, name: &str) {
        let names = self.names.entry(finding).or_default();
        if names.len() < MAX_NAMES && !names.contains(name) {
            names.insert(name.to_owned());
        }
    }

    fn add_note(&mut self, note: &Note) {
        let alike = self.notes.iter().filter(|known| known.diagnostic.code == note.diagnostic.code);
        if alike.count() < MAX_NOTES && !self.notes.contains(note) {
            self.notes.push(note.clone());
        }
    }

    /// Records may omit optional fields, so a field that all of them lack counts only if it seems renamed, or if they lack
    /// all fields.
    fn conclude_absent(&mut self, spec: &DecodeSpec) {
        let fields = std::mem::take(&mut self.unread_fields).into_iter().collect();
        let mut unbound = Unbound::new(self.absent.take().unwrap_or_default(), fields, spec);
        unbound.paths = std::mem::take(&mut self.paths);
        let named = spec.columns.iter().filter(|column| matches!(column.source, ColumnSource::Name(_)));
        let absent: Vec<usize> =
            unbound.columns.iter().copied().filter(|column| spec.is_expected(*column)).collect();
        let counts = (!absent.is_empty() && absent.len() == named.count())
            || self.has_rescued_fields
            || self.names.contains_key(&Finding::UnmatchedField);
        for (path, presence) in std::mem::take(&mut self.fields) {
            if counts && presence.is_absent && !presence.is_present {
                self.add(Finding::MissingColumn, &cut(&path));
            }
        }
        if !spec.contract.is_of_load()
            && !unbound.columns.is_empty()
            && unbound.columns.len() == spec.columns.len()
        {
            let names = some_names(spec.columns.iter().map(|column| column.name.as_str()));
            self.add_note(&Note::new(
                Code::MISSING_COLUMNS,
                format!("a file has none of the selected fields: {names}"),
            ));
        }
        if self.has_paths == Some(false) {
            let text = "a file has none of the paths that are selected from $1";
            self.add_note(&Note::new(Code::MISSING_COLUMNS, text));
        } else if spec.format.kind.is_json() {
            unbound.notes(spec).iter().for_each(|note| self.add_note(note));
        }
    }

    fn conclude(&mut self, spec: &DecodeSpec) {
        self.conclude_absent(spec);
        if let Some(note) = self.edges.note(spec) {
            self.add_note(&note);
        }
        spec.selection.notes.iter().for_each(|note| self.add_note(note));
        let mut unmatched = self.names.get(&Finding::UnmatchedField).into_iter().flatten();
        if spec.contract.is_of_load()
            && let Some(path) = unmatched.find(|name| name.contains('.'))
        {
            let table = &spec.contract.table;
            let text = format!(
                "the table has no field '{path}'; to load it, run ALTER TABLE {table} ADD COLUMN {path} VARCHAR (or another type)"
            );
            self.add_note(&Note::new(Code::UNMATCHED_FIELDS, text));
        }
        self.conclude_arrays(spec);
    }

    /// Other arrays, such as the links of a page, are no loss to a table unless their objects look like its rows.
    fn conclude_arrays(&mut self, spec: &DecodeSpec) {
        self.has_unread_parts |= !self.arrays.is_empty();
        if !spec.contract.is_of_load() || spec.contract.rules.on_warning.codes.contains(&Code::UNREAD_RECORDS)
        {
            return;
        }
        self.names.remove(&Finding::OtherArrays);
        for (name, fields) in std::mem::take(&mut self.arrays) {
            let known = fields.iter().filter(|field| spec.has_column_for(field)).count();
            self.add(
                if 2 * known > fields.len() { Finding::SimilarArrays } else { Finding::Metadata },
                &name,
            );
        }
    }

    /// Warnings come first.
    fn to_notes(&self) -> Vec<Note> {
        let mut notes = self.notes.clone();
        notes.extend(self.names.iter().map(|(finding, names)| finding.note(names)));
        notes.sort_by_key(|note| !note.diagnostic.code.is_warning());
        notes
    }
}

/// A file's number in its statement, and the offset at which the part that is read begins.
pub type FileKey = (u32, u64);

#[derive(Debug, Clone, Default)]
pub struct FileFindings {
    pub notes: Vec<Note>,
    /// It has archive members, sheets or arrays with data that were not selected.
    pub has_unread_parts: bool,
}

/// The findings of a statement, or of one of its readers. Equal only to itself.
#[derive(Debug, Default)]
pub struct Findings {
    found: Mutex<Found>,
    /// Only files with findings have an entry.
    files: Mutex<HashMap<FileKey, FileFindings>>,
    /// Set for a reader.
    statement: Option<Arc<Findings>>,
}

impl PartialEq for Findings {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Findings {}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Findings {
    pub(crate) fn add(&self, finding: Finding, name: &str) {
        lock(&self.found).add(finding, &cut(name));
    }

    /// Adds a line of a file, in quotes.
    pub(crate) fn add_line(&self, finding: Finding, line: &[u8]) {
        self.add(finding, &format!("'{}'", String::from_utf8_lossy(line).trim_end()));
    }

    /// The text must not name the file, so that equal notes of several files become one.
    pub fn add_note(&self, note: Note) {
        lock(&self.found).add_note(&note);
    }

    pub(crate) fn set_footer(&self, footer: Vec<u8>) {
        lock(&self.found).footer = footer;
    }

    pub(crate) fn take_footer(&self) -> Vec<u8> {
        std::mem::take(&mut lock(&self.found).footer)
    }

    /// Reports a file whose records are loaded whole into one column.
    pub fn add_whole_records(&self, file: &str) {
        self.add(Finding::WholeRecords, file);
    }

    pub(crate) fn add_array(&self, name: &str, fields: Vec<String>) {
        self.add(Finding::OtherArrays, name);
        lock(&self.found).arrays.insert(cut(name).into_owned(), fields);
    }

    pub(crate) fn add_rescued_fields(&self) {
        lock(&self.found).has_rescued_fields = true;
    }

    pub(crate) fn add_unread_parts(&self) {
        lock(&self.found).has_unread_parts = true;
    }

    /// Takes the sorted positions of the columns that no record of a block has.
    pub(crate) fn add_absent(&self, columns: &[usize]) {
        let mut found = lock(&self.found);
        found
            .absent
            .get_or_insert_with(|| columns.to_vec())
            .retain(|column| columns.binary_search(column).is_ok());
    }

    pub(crate) fn add_unread_field(&self, name: &str) {
        let names = &mut lock(&self.found).unread_fields;
        if names.len() < MAX_NAMES && !names.contains(name) {
            names.insert(name.to_owned());
        }
    }

    /// Takes what a block shows of each read of the SELECT.
    pub(crate) fn add_sightings(&self, sightings: Vec<Sighting>) {
        let paths = &mut lock(&self.found).paths;
        paths.resize_with(sightings.len(), Sighting::default);
        paths.iter_mut().zip(sightings).for_each(|(known, new)| known.merge(new));
    }

    pub(crate) fn add_edges(&self, block: Edges) {
        lock(&self.found).edges.merge(block);
    }

    pub(crate) fn add_field(&self, path: String, presence: Presence) {
        let mut found = lock(&self.found);
        let known = found.fields.entry(path).or_default();
        known.is_present |= presence.is_present;
        known.is_absent |= presence.is_absent;
    }

    pub(crate) fn add_paths(&self, has_any: bool) {
        *lock(&self.found).has_paths.get_or_insert(false) |= has_any;
    }

    /// Returns one note for each kind of finding.
    pub fn notes(&self) -> Vec<String> {
        Note::texts(self.typed_notes())
    }

    pub fn typed_notes(&self) -> Vec<Note> {
        lock(&self.found).to_notes()
    }

    /// Complete once the file has ended.
    pub fn of_file(&self, file: FileKey) -> FileFindings {
        lock(&self.files).get(&file).cloned().unwrap_or_default()
    }

    fn add_files(&self, found: &Found, keys: &[FileKey]) {
        let notes = found.to_notes();
        if notes.is_empty() && !found.has_unread_parts {
            return;
        }
        let (mut files, mut summary) = (lock(&self.files), lock(&self.found));
        for key in keys {
            let file = files.entry(*key).or_default();
            file.has_unread_parts |= found.has_unread_parts;
            file.notes.retain(|known| !notes.contains(known));
            file.notes.extend_from_slice(&notes);
        }
        for (finding, names) in &found.names {
            names.iter().for_each(|name| summary.add(*finding, name));
        }
        // The statement itself says what it selects.
        let is_news = |note: &&Note| note.diagnostic.code != Code::UNSELECTED_PARTS;
        found.notes.iter().filter(is_news).for_each(|note| summary.add_note(note));
    }
}

impl DecodeSpec {
    /// The spec for a reader that decodes one file at a time, and calls [`Self::end_files`] after each.
    pub fn for_reader(self: &Arc<Self>) -> Arc<Self> {
        let Some(findings) = &self.findings else { return Arc::clone(self) };
        let statement = Some(Arc::clone(findings.statement.as_ref().unwrap_or(findings)));
        Arc::new(Self {
            findings: Some(Arc::new(Findings { statement, ..Findings::default() })),
            ..Self::clone(self)
        })
    }

    /// Attributes what the reader has found since the last call to each of these files. Without files, discards it.
    pub fn end_files(&self, files: &[FileKey]) {
        let Some(Findings { found, statement: Some(statement), .. }) = self.findings.as_deref() else {
            return;
        };
        let mut found = std::mem::take(&mut *lock(found));
        if !files.is_empty() {
            found.conclude(self);
            statement.add_files(&found, files);
        }
    }

    /// Whether the reader's findings all follow from a header or schema, and so hold for every file that has the same one.
    pub fn has_only_findings_of_columns(&self) -> bool {
        let Some(findings) = &self.findings else { return true };
        if self.may_hold_file() {
            return false;
        }
        let found = lock(&findings.found);
        found.notes.is_empty()
            && found.names.iter().all(|(finding, names)| match finding {
                Finding::MissingColumn | Finding::FieldsByPosition => true,
                // A nested field may come from a JSON string.
                Finding::UnmatchedField => {
                    self.format.kind.says_columns() && names.iter().all(|name| !name.contains('.'))
                }
                _ => false,
            })
    }

    /// Whether a load may refuse a file for what the reader has found so far.
    pub fn may_hold_file(&self) -> bool {
        let Some(findings) = self.findings.as_ref().filter(|_| self.contract.is_of_load()) else {
            return false;
        };
        let found = lock(&findings.found);
        let has_unread = !found.unread_fields.is_empty() || !self.selection.unread_keys.is_empty();
        let on_warning = &self.contract.rules.on_warning;
        (self.of_table && has_unread)
            || on_warning.first_of(&self.selection.notes).is_some()
            || on_warning.first_of(&found.to_notes()).is_some()
    }

    /// Reports that rows take the default of the n-th column, if that is only the zero of its type.
    pub(crate) fn report_defaulted(&self, index: usize) {
        let name = &self.columns[index].name;
        if !self.contract.rules.only_declared_defaults
            && self.contract.need(name) == Need::Required
            && !self.said_elsewhere.contains(name)
        {
            self.report(Finding::InventedValue, name);
        }
    }

    pub(crate) fn report_note(&self, note: Note) {
        if let Some(findings) = &self.findings {
            findings.add_note(note);
        }
    }

    /// Reports a last record that is malformed and has no line break.
    pub(crate) fn report_cut_off(&self) {
        self.report_note(Note::new(
            Code::INCOMPLETE_FILE,
            "a file ends within a record, so it may be truncated",
        ));
    }

    /// Whether a column has the name of a field, or of one of its flattened members.
    fn has_column_for(&self, field: &str) -> bool {
        let field = field.to_lowercase();
        self.columns.iter().any(|column| {
            let name = column.name.to_lowercase();
            name.strip_prefix(&field).is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
        })
    }

    /// Whether a file is allowed to lack the n-th column, but not expected to.
    pub(crate) fn is_expected(&self, index: usize) -> bool {
        let name = &self.columns[index].name;
        self.of_table && self.may_lack(index) && !self.contract.is_optional(name) && !self.is_nested(name)
    }

    /// Whether a load continues if a file lacks the field of the n-th column, and has no other source for it.
    pub(crate) fn may_lack(&self, index: usize) -> bool {
        let column = &self.columns[index];
        self.findings.is_some()
            && matches!(column.source, ColumnSource::Name(_))
            && !self.is_required(column)
            && !self.said_elsewhere.contains(&column.name)
    }

    /// Whether a file is expected to have all nested fields of a column. Schema evolution does not record which it has added.
    pub(crate) fn expects_fields_of(&self, column: &str) -> bool {
        self.of_table && !self.evolves && self.findings.is_some() && !self.contract.is_optional(column)
    }
}
