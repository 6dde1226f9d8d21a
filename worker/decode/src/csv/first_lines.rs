//! Judges the first lines of a file whose format does not say that it has a header.
//!
//! Such a load is planned by position. A file whose header names the columns loads by name instead, and one whose first lines
//! show that a row would be lost or its values misplaced gets a note that stops it. The verdict depends only on these lines, the
//! table, and the layout of an earlier file.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::field_layout::FieldLayout;
use stevedore_types::file_format::FormatKind;
use stevedore_types::schema::field_options::aliases_clause;

use crate::blocks::TextBlock;
use crate::errors::{cut, some_names};
use crate::names::NameIndex;
use crate::parse::epoch_unit::Epochs;
use crate::spec::{ColumnSource, DecodeSpec};
use crate::text::text_decoder;

/// What a load that is planned by position needs to judge its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ByPosition {
    /// The columns that a header would name. If the load takes whole records, there is one for each field, in order.
    pub columns: Vec<String>,
    /// Otherwise a SELECT reads fields such as `$2`, and the records may have more.
    pub takes_whole_records: bool,
    /// All columns of the table.
    pub table: Arc<Vec<String>>,
    pub layouts: Arc<Layouts>,
}

/// The layouts that the readers of one load share. Equal only to itself.
#[derive(Debug, Default)]
pub struct Layouts {
    earlier: OnceLock<FieldLayout>,
    latest: Mutex<Option<Accepted>>,
}

/// The first lines of a file that gave no reason to stop it.
#[derive(Debug, Clone)]
pub struct Accepted {
    pub layout: FieldLayout,
    /// If the file loads by name: the number of lines that SKIP_HEADER skips above its header.
    pub lines_above_header: Option<u64>,
}

impl PartialEq for Layouts {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Layouts {}

impl Layouts {
    /// Sets the layout that files are compared with. Later calls have no effect.
    pub fn expect(&self, earlier: FieldLayout) {
        self.earlier.get_or_init(|| earlier);
    }

    pub fn latest(&self) -> Option<Accepted> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn accept(&self, accepted: Accepted) {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(accepted);
    }
}

/// A well-formed record.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) fields: Vec<String>,
    pub(crate) text: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderLine {
    /// The last line that SKIP_HEADER skips.
    Skipped,
    /// The first line that is not skipped.
    First,
}

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) header: Option<HeaderLine>,
    pub(crate) is_by_name: bool,
    /// For a SELECT of positions: the number of fields that every record must have.
    pub(crate) record_fields: Option<usize>,
    pub(crate) note: Option<Note>,
}

impl DecodeSpec {
    /// Whether the verdict on a file can depend on the layout of an earlier one.
    pub fn compares_layouts(&self) -> bool {
        self.by_position.as_ref().is_some_and(|load| self.format.skip_header > 0 || !load.takes_whole_records)
    }

    /// The same load by name, if the file that it has accepted last has a header.
    pub fn of_recognized_header(&self) -> Option<Self> {
        self.by_name(self.by_position.as_ref()?.layouts.latest()?.lines_above_header?)
    }

    /// The same load for a file with a header below this many lines. `None` unless it takes whole records by position.
    pub(crate) fn by_name(&self, lines_above_header: u64) -> Option<Self> {
        let load = self.by_position.as_ref().filter(|load| load.takes_whole_records)?;
        let mut spec = self.clone();
        spec.format.parse_header = true;
        spec.format.skip_header = lines_above_header;
        for column in &mut spec.columns {
            if let ColumnSource::Position(position) = column.source {
                column.source = ColumnSource::Name(load.columns.get(position)?.clone());
            }
        }
        Arc::make_mut(&mut spec.selection).positions.clear();
        spec.table = Some(Arc::clone(&load.table));
        spec.of_table = true;
        spec.record_fields = None;
        spec.by_position = None;
        Some(spec)
    }
}

pub(crate) struct Judge<'a> {
    spec: &'a DecodeSpec,
    load: &'a ByPosition,
}

impl<'a> Judge<'a> {
    pub(crate) fn of(spec: &'a DecodeSpec) -> Option<Self> {
        spec.by_position.as_deref().map(|load| Self { spec, load })
    }

    /// `skipped` is the last line that SKIP_HEADER skips, and `first` is the record after it.
    pub(crate) fn verdict(&self, skipped: Option<&Line>, first: Option<&Line>) -> Verdict {
        let mut verdict = Verdict::default();
        if let Some(line) = skipped {
            verdict = self.judge_skipped(line);
        }
        if let Some(line) = first.filter(|_| verdict.header.is_none() && verdict.note.is_none()) {
            verdict = self.judge_first(line);
        }
        let header = match verdict.header {
            Some(HeaderLine::Skipped) => skipped,
            Some(HeaderLine::First) => first,
            None => None,
        };
        let layout = FieldLayout {
            fields: first.map_or(0, |line| line.fields.len()),
            names: header.map_or_default(|line| line.fields.clone()),
        };
        if first.is_none() {
            // Without rows, only a row that was skipped can be lost.
            verdict.note.take_if(|note| note.diagnostic.code != Code::SKIPPED_ROWS);
            return verdict;
        }
        // No delimiter that follows the first field can move it.
        if self.counts_fields() && (self.width() > 1 || layout.fields == 1) {
            verdict.record_fields = Some(layout.fields.max(self.width()));
        }
        if verdict.note.is_none() && !verdict.is_by_name {
            verdict.note = self.compare_with_earlier(&layout);
        }
        let is_telling =
            if self.load.takes_whole_records { header.is_some() } else { layout.fields >= self.width() };
        if verdict.note.is_none() && is_telling {
            let lines_above =
                self.spec.format.skip_header - u64::from(verdict.header == Some(HeaderLine::Skipped));
            let lines_above_header = verdict.is_by_name.then_some(lines_above);
            self.load.layouts.accept(Accepted { layout, lines_above_header });
        }
        verdict
    }

    fn judge_first(&self, line: &Line) -> Verdict {
        let places = self.places_of(&self.load.columns, line);
        let named = places.iter().flatten().count();
        if named == 0 {
            return Verdict::default();
        }
        let names_all = named == places.len();
        if self.is_stated() {
            if names_all && named > 1 && self.is_valid_row(line) {
                let text = "the first line has the names of the columns, but PARSE_HEADER = FALSE reads it as a row; if it is a \
                            header, set PARSE_HEADER = TRUE";
                return stop(Code::LAYOUT_GUESS, text.to_owned());
            }
            return Verdict::default();
        }
        let names_in_table = self.places_of(&self.load.table, line).iter().flatten().count();
        let has_only_names = line.fields.len() > 1 && names_in_table == line.fields.len();
        if names_all || has_only_names || !has_number_or_date(line) && !self.is_valid_row(line) {
            let is_by_name = self.load.takes_whole_records;
            let note = if is_by_name { None } else { self.misplaced_field(line) };
            return Verdict { header: Some(HeaderLine::First), is_by_name, note, ..Verdict::default() };
        }
        if has_number_or_date(line) {
            return Verdict::default();
        }
        let text = format!(
            "the first line ({}) names some columns, so it may be a header or a row; set PARSE_HEADER = TRUE or \
             PARSE_HEADER = FALSE in the file format",
            list(&line.fields)
        );
        stop(Code::LAYOUT_GUESS, text)
    }

    fn judge_skipped(&self, line: &Line) -> Verdict {
        let header = self.has_field_for_each_column(line).then_some(HeaderLine::Skipped);
        if self.is_stated() {
            return Verdict { header, ..Verdict::default() };
        }
        let places = self.places_of(&self.load.columns, line);
        if self.load.takes_whole_records && places.iter().all(Option::is_some) {
            if self.spec.contract.rules.has_column_list && !places.is_sorted() {
                let text = format!(
                    "the column list has another order than the header ({}); to load by name, use {}, and to load by \
                     position, add PARSE_HEADER = FALSE",
                    list(&line.fields),
                    self.header_options()
                );
                return stop(Code::MISPLACED_FIELDS, text);
            }
            return Verdict { header: Some(HeaderLine::Skipped), is_by_name: true, ..Verdict::default() };
        }
        let names_none = places.iter().all(Option::is_none);
        if names_none
            && line.fields.len() >= self.width()
            && has_number_or_date(line)
            && self.is_valid_row(line)
        {
            let text = format!(
                "SKIP_HEADER skips the line ({}), which is a valid row; if the file has no header, remove SKIP_HEADER, and to \
                 skip the line anyway, add PARSE_HEADER = FALSE",
                list(&line.fields)
            );
            return stop(Code::SKIPPED_ROWS, text);
        }
        Verdict { header, note: self.misplaced_field(line), ..Verdict::default() }
    }

    /// The note for a column that takes another field than the one of its own name.
    fn misplaced_field(&self, header: &Line) -> Option<Note> {
        self.spec.selection.positions.iter().find_map(|(column, position)| {
            let taken = header.fields.get(*position).filter(|field| !self.is_name_of(column, field))?;
            let namesake = header.fields.iter().find(|field| self.is_name_of(column, field))?;
            let text = format!(
                "column '{column}' would take the field '{}' by position, although the file has a field '{namesake}'; {}, or \
                 add PARSE_HEADER = FALSE to load by position",
                cut(taken),
                self.advice_for_names(&header.fields)
            );
            Some(Note::new(Code::MISPLACED_FIELDS, text))
        })
    }

    fn compare_with_earlier(&self, layout: &FieldLayout) -> Option<Note> {
        let earlier = self.load.layouts.earlier.get()?;
        if self.counts_fields() && layout.fields != earlier.fields {
            let text = format!(
                "the file has {} fields, but an earlier one had {}, so the SELECT may read other fields; if its positions are \
                 still right, set FIELD_COUNT = {0} in the file format",
                layout.fields, earlier.fields
            );
            return Some(Note::new(Code::MISPLACED_FIELDS, text));
        }
        let (old, new) = self.positions().find_map(|position| {
            let (old, new) = (earlier.names.get(position)?, layout.names.get(position)?);
            let has_moved = layout.names.iter().any(|name| is_same_name(name, old));
            let is_renamed = !self.is_stated() && !self.is_name_at(position, new);
            (!is_same_name(old, new) && (has_moved || is_renamed)).then_some((old, new))
        })?;
        let mut text = format!(
            "the header has '{}' where an earlier file had '{}', so its fields may have moved; {}",
            cut(new),
            cut(old),
            self.advice_for_names(&layout.names)
        );
        if !layout.names.iter().any(|name| is_same_name(name, old)) {
            text += ", or add PARSE_HEADER = FALSE to load by position";
        }
        Some(Note::new(Code::MISPLACED_FIELDS, text))
    }

    /// How a file with these names can load by name.
    fn advice_for_names(&self, fields: &[String]) -> String {
        let is_named = |column: &&String| fields.iter().any(|field| self.is_name_of(column, field));
        match self.load.columns.iter().find(|column| !is_named(column)) {
            _ if !self.load.takes_whole_records => {
                format!("select the fields by name, with {}", self.header_options())
            }
            Some(column) if !self.is_stated() => {
                let statement = self.spec.contract.modify_column(column, &aliases_clause(&["…".to_owned()]));
                format!("to load by name, give each column the name of its field, as with {statement}")
            }
            _ => format!("to load by name, use {}, and ALIASES for other names", self.header_options()),
        }
    }

    /// The options that take the last skipped line for the header.
    fn header_options(&self) -> String {
        match self.spec.format.skip_header {
            0 => "PARSE_HEADER = TRUE".to_owned(),
            1 => "PARSE_HEADER = TRUE instead of SKIP_HEADER".to_owned(),
            lines => format!("SKIP_HEADER = {} PARSE_HEADER = TRUE", lines - 1),
        }
    }

    /// Whether the format says that the file loads by position.
    fn is_stated(&self) -> bool {
        let format = &self.spec.format;
        format.is_explicit("PARSE_HEADER")
            || format.kind == FormatKind::FixedWidth
            || format.field_delimiter.is_empty()
    }

    /// Without names, only the number of fields can show that one was inserted.
    fn counts_fields(&self) -> bool {
        let format = &self.spec.format;
        !self.load.takes_whole_records
            && format.error_on_column_count_mismatch
            && format.field_count == 0
            && format.field_widths.is_empty()
    }

    /// False for a title, which a spreadsheet pads with empty fields, and which fixed widths cut into pieces.
    fn has_field_for_each_column(&self, line: &Line) -> bool {
        let filled = line.fields.iter().filter(|field| !field.is_empty()).count();
        line.fields.len() >= self.width()
            && filled > 1
            && 2 * filled > self.width()
            && self.spec.format.kind != FormatKind::FixedWidth
    }

    /// The positions of the fields that the load reads.
    fn positions(&self) -> impl Iterator<Item = usize> {
        self.spec.columns.iter().filter_map(|column| match column.source {
            ColumnSource::Position(position) => Some(position),
            _ => None,
        })
    }

    fn width(&self) -> usize {
        self.positions().max().map_or(0, |last| last + 1)
    }

    /// For each column, the position of the field that has its name or an alias.
    fn places_of(&self, columns: &[String], line: &Line) -> Vec<Option<usize>> {
        let index = NameIndex::new(line.fields.iter().map(String::as_str));
        let place_of = |column: &String| {
            let mut names = self.spec.contract.names_of(column);
            names.find_map(|name| index.find(name, self.spec.case_sensitive).first().copied())
        };
        columns.iter().map(place_of).collect()
    }

    fn is_name_of(&self, column: &str, field: &str) -> bool {
        self.spec.contract.names_of(column).any(|name| is_same_name(name, field))
    }

    /// Whether this is a name of a column that takes the field at a position.
    fn is_name_at(&self, position: usize, field: &str) -> bool {
        let mut columns = self.spec.selection.positions.iter();
        columns.any(|(column, taken)| *taken == position && self.is_name_of(column, field))
    }

    /// Decodes the line as the load would, without any effect on the load.
    fn is_valid_row(&self, line: &Line) -> bool {
        let mut spec =
            DecodeSpec { findings: None, by_position: None, keeps_records: false, ..self.spec.clone() };
        for cast in spec.column_casts.iter_mut().chain([&mut spec.cast]) {
            if matches!(cast.epochs, Epochs::Inferred(_)) {
                cast.epochs = Epochs::default();
            }
        }
        let block = TextBlock {
            bytes: line.text.clone(),
            first_line: 1,
            last_line: 1,
            input_bytes: 0,
            elements: None,
            header: None,
        };
        let decoded = text_decoder(Arc::new(spec)).and_then(|decoder| decoder.decode_some(block, usize::MAX));
        decoded.is_ok_and(|(batches, _)| batches.iter().all(|batch| batch.errors.is_empty()))
    }
}

fn stop(code: Code, text: String) -> Verdict {
    Verdict { note: Some(Note::new(code, text)), ..Verdict::default() }
}

/// Whether some field has digits and no words, whatever the type of its column.
fn has_number_or_date(line: &Line) -> bool {
    line.fields.iter().any(|field| {
        field.contains(|c: char| c.is_ascii_digit())
            && field.chars().all(|c| c.is_ascii_digit() || "+-.,:/ TZ".contains(c))
            && !field.starts_with(char::is_alphabetic)
    })
}

fn is_same_name(one: &str, other: &str) -> bool {
    one == other || one.to_lowercase() == other.to_lowercase()
}

fn list(fields: &[String]) -> String {
    some_names(fields.iter().map(String::as_str))
}
