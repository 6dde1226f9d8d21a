//! Parses the header record (PARSE_HEADER) and locates the requested columns in a file's records.
//!
//! The block splitter removes the header from the top of a file and attaches it to each block. This module turns it into a
//! `Layout`, which is the same for all blocks of the file. Names match as in other formats: exactly, or else ignoring case
//! unless the load is case-sensitive. If a file's columns do not match the requested ones, the error lists the names.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use stevedore_types::diagnostic::Note;
use stevedore_types::{Error, Result, remedy};

use super::cells::{CsvCells, FieldRules};
use super::dialect::Dialect;
use super::tokens::{FieldCount, Tokeniser, Tokens};
use crate::binding::{Binding, newly_repeated_name};
use crate::cells::{Cell, Cells};
use crate::changes::{self, delimited::ChangeLayout};
use crate::charset::BOM;
use crate::errors::some_names;
use crate::names::NameIndex;
use crate::rescue::RescuedFields;
use crate::spec::{ColumnSource, DecodeSpec, ExpectedColumns, merge_hint};

const MAX_FIELDS: usize = 100_000;

/// The column names of a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Header {
    /// The names without quotes and surrounding whitespace. Some may be empty or duplicates.
    fields: Vec<String>,
    /// The physical line on which the header starts.
    pub(crate) line: u64,
    /// The physical line after the header.
    next_line: u64,
    /// The header and the skipped lines above it, in the form that [`comparable`] returns.
    pub(crate) texts: Vec<Vec<u8>>,
    /// For a SELECT of positions: the number of fields that every record must have.
    pub(crate) record_fields: Option<usize>,
    /// Why these lines stop a load by position.
    pub(crate) note: Option<Note>,
}

/// Removes what may differ between the copies of a header in concatenated files: a byte order mark and outer whitespace.
pub(crate) fn comparable(line: &[u8]) -> &[u8] {
    line.strip_prefix(BOM).unwrap_or(line).trim_ascii()
}

impl Header {
    /// The header of a file whose first lines are only skipped. It has no names and precedes no line.
    pub(crate) fn unnamed(texts: Vec<Vec<u8>>) -> Self {
        Self { fields: Vec::new(), line: 0, next_line: 0, texts, record_fields: None, note: None }
    }

    /// Parses the text after HEADER_PREFIX. CloudFront separates the names with spaces, but the values with tabs.
    ///
    /// # Errors
    /// Same as [`Header::parse`].
    pub(crate) fn parse_directive(
        dialect: &Dialect,
        names: &[u8],
        line: u64,
        next_line: u64,
    ) -> Result<Self> {
        let (names, mut dialect) = (names.trim_ascii(), dialect.clone());
        if memchr::memmem::find(names, &dialect.delimiter).is_none() {
            dialect.delimiter = b" ".to_vec();
        }
        Self::parse(&dialect, names, line, next_line)
    }

    /// Whether a line is a copy of the header or of a skipped line above it.
    pub(crate) fn is_repeated_by(&self, line: &[u8]) -> bool {
        let line = comparable(line);
        self.texts.iter().any(|text| text == line)
    }

    /// Whether a whole line of `records` is a copy of the header. In a single column, the name may also be a value.
    pub(crate) fn is_repeated_in(&self, records: &[u8], record_end: u8) -> bool {
        let Some(text) = self.texts.last().filter(|text| self.fields.len() > 1 && !text.is_empty()) else {
            return false;
        };
        memchr::memmem::find(records, text).is_some()
            && records.split(|byte| *byte == record_end).any(|line| comparable(line) == text)
    }

    /// Parses the record that starts on physical line `line`. The next record starts on `next_line`.
    ///
    /// # Errors
    /// Bad data if the record is malformed.
    pub(crate) fn parse(dialect: &Dialect, record: &[u8], line: u64, next_line: u64) -> Result<Self> {
        let mut count = 0;
        dialect.walk(record, 0, |_| count += 1);
        if count > MAX_FIELDS {
            return Err(Error::bad_data(format!(
                "line {line}: the header has {count} fields; the maximum is {MAX_FIELDS}"
            )));
        }
        let mut tokens = Tokens::new(count, None, 1);
        Tokeniser::new(dialect, record, line, false).fill(&mut tokens, 1);
        if let Some((_, problem)) = tokens.problems.first() {
            return Err(Error::bad_data(format!(
                "line {line}: the header cannot be read: {}",
                problem.describe()
            )));
        }
        if tokens.rows() == 0 {
            return Err(Error::bad_data(format!("line {line}: the header has no names")));
        }
        let rules = FieldRules::plain();
        let mut scratch = Vec::new();
        let fields = (0..count)
            .map(|position| {
                let cells = CsvCells {
                    bytes: record,
                    tokens: &tokens,
                    dialect,
                    rules: &rules,
                    position,
                    is_string: true,
                };
                match cells.text(0, &mut scratch) {
                    Cell::Text(text) | Cell::Bad(text, _) => trimmed_name(&String::from_utf8_lossy(text)),
                    Cell::Null | Cell::Default => String::new(),
                }
            })
            .collect();
        Ok(Self { fields, line, next_line, ..Self::unnamed(Vec::new()) })
    }

    /// The names as they appear in the file, without surrounding whitespace.
    pub fn fields(&self) -> &[String] {
        &self.fields
    }

    /// Whether the records below both have the same fields in the same places.
    pub(crate) fn has_layout_of(&self, other: &Self) -> bool {
        self.fields == other.fields && self.record_fields == other.record_fields
    }

    /// Whether the records that start on this physical line are the first in the file.
    pub(crate) fn is_before(&self, line: u64) -> bool {
        self.next_line == line
    }

    fn named_fields(&self) -> usize {
        self.fields.len() - usize::from(self.has_open_end())
    }

    /// Compares the header with FIELD_COUNT, if that is set.
    fn check_count(&self, declared: usize) -> Result<()> {
        let found = self.named_fields();
        if [0, found, self.fields.len()].contains(&declared) {
            return Ok(());
        }
        Err(Error::bad_data(format!("the header has {found} fields, but FIELD_COUNT is {declared}"))
            .hint("check whether the source added or dropped a column"))
    }

    /// Whether the header has a trailing delimiter, which some writers add to every line.
    fn has_open_end(&self) -> bool {
        self.fields.len() > 1 && self.fields.last().is_some_and(String::is_empty)
    }
}

/// A program that joins the columns of several files may leave their byte order marks before later names.
fn trimmed_name(name: &str) -> String {
    name.trim_start_matches('\u{feff}').trim().to_owned()
}

/// Returns `columns` non-empty, unique names based on those in a header: `id`, `c2`, `ID_2`.
pub fn column_names(given: &[String], columns: usize, case_sensitive: bool) -> Vec<String> {
    let key = |name: &str| if case_sensitive { name.to_owned() } else { name.to_lowercase() };
    // For each name in use, the next suffix to try for a duplicate.
    let mut taken: HashMap<String, usize> = HashMap::with_capacity(columns);
    let name = |place: usize| {
        let given = given.get(place).filter(|name| !name.is_empty());
        let plain = given.cloned().unwrap_or_else(|| format!("c{}", place + 1));
        let Some(mut number) = taken.get(&key(&plain)).copied() else {
            taken.insert(key(&plain), 2);
            return plain;
        };
        let numbered = loop {
            let numbered = format!("{plain}_{number}");
            number += 1;
            if let Entry::Vacant(free) = taken.entry(key(&numbered)) {
                free.insert(2);
                break numbered;
            }
        };
        taken.insert(key(&plain), number);
        numbered
    };
    (0..columns).map(name).collect()
}

/// The positions of the requested columns in a file's records.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The field index of each requested column, or `None` if the file lacks it.
    pub(crate) positions: Vec<Option<usize>>,
    /// The number of fields to read from each record, up to the last requested one.
    pub(crate) width: usize,
    /// The required field count, or `None` for any.
    pub(crate) expected: Option<FieldCount>,
    /// Whether the fields beyond `width` are lost, rather than rejected, rescued or not selected.
    pub(crate) drops_extra_fields: bool,
    pub(crate) rescued: Option<RescuedFields>,
    /// The warnings for a file that has rows.
    pub(crate) notes: Vec<Note>,
    /// The positions and names of unknown fields that are harmless while they have no value.
    pub(crate) presumed_empty: Vec<(usize, String)>,
    pub(crate) changes: Option<ChangeLayout>,
}

impl Layout {
    /// Builds the layout for files whose columns are matched by position. `first_fields` is the number of fields that a SELECT
    /// expects of one file.
    ///
    /// # Errors
    /// Invalid input for columns that have no position.
    pub(crate) fn by_position(spec: &DecodeSpec, first_fields: Option<usize>) -> Result<Self> {
        let position = |column: &crate::spec::OutputColumn| match &column.source {
            ColumnSource::Position(position) => Ok(Some(*position)),
            _ => Err(Error::invalid(format!(
                "column {} must be selected by position; {} files have field names only with PARSE_HEADER = TRUE",
                column.name, spec.format.kind
            ))),
        };
        let positions = spec.matched_columns().iter().map(position).collect::<Result<_>>()?;
        let expected = match spec.format.field_count {
            0 => spec.record_fields.or(first_fields).filter(|_| spec.format.error_on_column_count_mismatch),
            declared => Some(declared),
        };
        let layout = Self::new(positions, expected.map(FieldCount::exactly));
        Ok(match spec.record_fields {
            Some(fields) => layout.accounting_for(&column_names(&[], fields, true), spec),
            None => layout,
        })
    }

    /// Builds the layout for a file with a header.
    ///
    /// # Errors
    /// Bad data if the file lacks a required column, or has none of the table's columns.
    pub(crate) fn of_header(header: &Header, spec: &DecodeSpec) -> Result<Self> {
        header.check_count(spec.format.field_count)?;
        if spec.matched_columns().iter().any(|column| column.source == ColumnSource::WholeRow) {
            return Err(Error::invalid(format!(
                "{} files do not support $1 as the whole row",
                spec.format.kind
            )));
        }
        let unique_names = column_names(&header.fields, header.fields.len(), spec.case_sensitive);
        let mut names: Vec<&str> = unique_names.iter().map(String::as_str).collect();
        let mut changes =
            spec.format.change_format.map(|_| ChangeLayout::new(&header.fields, &spec.format)).transpose()?;
        let envelope: Vec<usize> = changes.iter().flat_map(ChangeLayout::envelope_positions).collect();
        if changes.is_some() {
            names.extend(changes::FIELDS.map(|(name, _)| name));
        }
        let mut index = NameIndex::new(names.iter().copied());
        for (place, name) in header.fields.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
            index.add_spelling(name, place);
        }
        check_assumed_header(&names, spec)?;
        let mut binding = Binding::new(&names, &index, spec)?;
        binding.unread.retain(|position| *position < header.named_fields() && !envelope.contains(position));
        let presumed_empty = take_presumed_empty(&mut binding.unread, header, spec);
        if let Some(changes) = &changes {
            binding.unread.extend(changes.unread_fields(&binding.positions));
        }
        check_shared_columns(&names, &index, &binding.unread, spec)?;
        let unbound = binding.unbound(&names, spec);
        unbound.refuse_unknown_fields(spec)?;
        let mut positions = binding.positions;
        if let Some(changes) = &mut changes {
            changes.take_columns(&mut positions, spec);
        }
        let mut expected = None;
        if spec.format.error_on_column_count_mismatch {
            let fields = header.fields.len();
            expected = Some(match header.has_open_end() {
                // The unnamed last column was requested anyway.
                true if positions.contains(&Some(fields - 1)) => FieldCount::or_one_less(fields),
                true => FieldCount::or_open_end(fields - 1),
                false => FieldCount::or_open_end(fields),
            });
        }
        let mut layout = Self::new(positions, expected);
        layout.changes = changes;
        layout.width = envelope.iter().map(|position| position + 1).fold(layout.width, usize::max);
        layout.notes = unbound.notes(spec);
        layout.notes.extend(spec.selection.misplaced_field(&names));
        layout.notes.extend(newly_repeated_name(&header.fields, &unique_names, spec));
        for position in presumed_empty {
            layout.width = layout.width.max(position + 1);
            layout.presumed_empty.push((position, unique_names[position].clone()));
        }
        let wants_all = spec.table.is_some()
            || matches!(spec.expected.as_deref(), Some(ExpectedColumns::Shared { all: Some(_), .. }));
        let fields = header.named_fields().max(layout.width).min(unique_names.len());
        Ok(if wants_all { layout.accounting_for(&unique_names[..fields], spec) } else { layout })
    }

    /// For a reader that wants whole records, of which it knows these fields.
    fn accounting_for(mut self, names: &[String], spec: &DecodeSpec) -> Self {
        if self.expected.is_none_or(|expected| expected.fields > names.len()) {
            self.width = self.width.max(names.len());
            self.drops_extra_fields = !spec.rescues;
        }
        self.rescued = spec.rescues.then(|| RescuedFields::new(names, &self.positions, spec));
        if let (Some(rescued), Some(changes)) = (&mut self.rescued, &self.changes) {
            changes.envelope_positions().for_each(|position| rescued.exclude(position));
        }
        self
    }

    fn new(positions: Vec<Option<usize>>, expected: Option<FieldCount>) -> Self {
        let width = positions.iter().flatten().max().map_or(0, |last| last + 1);
        Self { positions, width, expected, ..Self::default() }
    }
}

/// A SELECT of positions would take any first row for the header, and lose it.
fn check_assumed_header(names: &[&str], spec: &DecodeSpec) -> Result<()> {
    let has_name = |column: &str| names.iter().any(|name| name.eq_ignore_ascii_case(column));
    let is_stated = !spec.assumes_header() || spec.format.is_explicit("SKIP_HEADER");
    if is_stated
        || spec.columns.iter().any(|column| matches!(column.source, ColumnSource::Name(_)))
        || names.iter().all(|name| spec.contract.column(name).is_some())
        || spec.selection.positions.iter().filter(|(column, _)| has_name(column)).count() * 2
            > spec.selection.positions.len()
    {
        return Ok(());
    }
    Err(Error::bad_data(format!(
        "the first line ({}) may be a header or a row",
        some_names(names.iter().copied())
    ))
    .suggest(remedy!("set `PARSE_HEADER = TRUE` or `PARSE_HEADER = FALSE` in the file format")))
}

/// Spreadsheets pad a header with unnamed fields, and schema evolution adds a column only once a value shows its type.
fn take_presumed_empty(unread: &mut Vec<usize>, header: &Header, spec: &DecodeSpec) -> Vec<usize> {
    if !spec.of_table || spec.rescues || spec.findings.is_none() {
        return Vec::new();
    }
    let last_named = header.fields.iter().rposition(|name| !name.is_empty());
    unread.extract_if(.., |position| spec.evolves || Some(*position) > last_named).collect()
}

/// Refuses an `unread` field that is not in the file that defines the columns of `*`.
fn check_shared_columns(
    names: &[&str],
    index: &NameIndex<'_>,
    unread: &[usize],
    spec: &DecodeSpec,
) -> Result<()> {
    let Some(ExpectedColumns::Shared { of, all: Some(all) }) = spec.expected.as_deref() else {
        return Ok(());
    };
    let known: HashSet<&usize> =
        all.iter().filter_map(|name| index.find(name, spec.case_sensitive).first()).collect();
    let Some(new) = unread.iter().find(|position| !known.contains(position)) else { return Ok(()) };
    let message = format!("column '{}' is not in file '{of}', which defines the columns of *", names[*new]);
    Err(Error::bad_data(message).suggest(merge_hint()))
}
