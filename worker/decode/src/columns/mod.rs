//! Builders that turn the fields of many records into one Arrow array, column by column.
//!
//! A builder takes [`Cells`], the fields of one column over a run of records in any text format. It returns an array with
//! exactly one entry per record. An invalid field becomes NULL and its record is marked in [`Marks`], so that the batch
//! assembler drops the row. The inner loops are monomorphized by type and format, and one dynamic call covers about a thousand
//! fields.

mod bitmap;
pub(crate) mod bytes;
pub(crate) mod nested;
pub(crate) mod paths;
pub(crate) mod primitive;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::ArrayRef;
use primitive::PrimitiveColumn;
use stevedore_types::file_format::BinaryFormat;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::Padded;
use crate::cells::{Cell, Cells, PeekedField};
use crate::csv::cells::CsvCells;
use crate::errors::cut;
use crate::fault::{Fault, FaultKind};
use crate::findings::Findings;
use crate::ndjson::cells::JsonCells;
use crate::parse::datetime::Zone;
use crate::parse::epoch::DayNumbers;
use crate::parse::hints::ColumnHints;
use crate::parse::notation::Notation;
use crate::parse::values::{TextRules, ValueText, WithParser, with_parser};
use crate::parse::{Reason, lossy_head};
use crate::spec::DecodeSpec;

/// Returns the text of a field. If there is none, marks the row as NULL, default or invalid.
#[inline(always)]
fn text_of<'s, C: Cells>(
    cells: &'s C,
    peek: PeekedField<'s>,
    row: usize,
    scratch: &'s mut Vec<u8>,
    marks: &mut Marks<'_>,
) -> Option<Padded<'s>> {
    match peek {
        PeekedField::Text(text) => Some(text),
        PeekedField::Null if marks.column.nullable => None,
        PeekedField::Null | PeekedField::Other => other_text(cells, row, scratch, marks).map(Padded::from),
    }
}

/// Out of line, so that the loops of all types share it.
#[inline(never)]
fn other_text<'s, C: Cells>(
    cells: &'s C,
    row: usize,
    scratch: &'s mut Vec<u8>,
    marks: &mut Marks<'_>,
) -> Option<&'s [u8]> {
    match cells.text(row, scratch) {
        Cell::Text(text) => return Some(text),
        Cell::Null => marks.null(row),
        Cell::Default => marks.default(row),
        Cell::Bad(text, reason) => marks.bad(row, text, reason),
    }
    None
}

/// What a builder needs to know about its column, for messages and NULL handling.
#[derive(Debug)]
pub(crate) struct ColumnInfo {
    /// The 1-based position in the statement's column list.
    pub(crate) number: usize,
    pub(crate) name: String,
    pub(crate) ty: SqlType,
    pub(crate) nullable: bool,
    pub(crate) has_default: bool,
    /// Whether a number, time or boolean that is only white space is NULL.
    pub(crate) takes_blanks: bool,
    /// The encoding of the files.
    pub(crate) encoding: &'static str,
    pub(crate) notation: Notation,
    pub(crate) text: TextSize,
}

impl ColumnInfo {
    pub(crate) fn invalid_value(&self, value: &[u8], reason: &str) -> Fault {
        Fault::invalid_value(&lossy_head(value), &self.ty, reason).in_column(
            self.number,
            &self.name,
            &self.ty,
        )
    }
}

/// The observed bytes per row of a column's variable-width values.
#[derive(Debug, Default)]
pub(crate) struct TextSize(AtomicUsize);

impl TextSize {
    /// Records the total size of a batch. Batches with few rows are not representative.
    pub(crate) fn seen(&self, bytes: usize, rows: usize) {
        if rows >= 32 {
            self.0.store(bytes.div_ceil(rows), Ordering::Relaxed);
        }
    }

    /// Returns the bytes to reserve for a batch of `rows` rows.
    pub(crate) fn expected(&self, rows: usize) -> usize {
        let bytes = self.0.load(Ordering::Relaxed) * rows;
        bytes + bytes / 16
    }
}

/// At most this many errors per block get a full message, unless rejected rows are kept. A load reports only a file's first error.
const DESCRIBED_ERRORS: usize = 1000;

/// The rejected rows of a batch. The first reason for each row is kept.
#[derive(Debug, Default)]
pub(crate) struct Rejects {
    flags: Vec<u64>,
    errors: Vec<(usize, Fault)>,
    described: usize,
    describes_all: bool,
    undescribed: Fault,
    unparsed: UnparsedValues,
}

/// Describes values that failed to parse. Consecutive ones usually have the same column and reason.
#[derive(Debug, Default)]
struct UnparsedValues {
    last: Option<Fault>,
    hints: ColumnHints,
}

impl UnparsedValues {
    fn describe(&mut self, column: &ColumnInfo, value: &[u8], reason: &str) -> Fault {
        let last_column = self.last.as_ref().and_then(|last| last.column.as_ref());
        if last_column.is_some_and(|(number, name)| *number != column.number || *name != column.name) {
            *self = Self::default();
        }
        let hint = self.hints.explain(value, &column.ty, reason, &column.notation);
        let reason = hint.map_or(reason, |hint| hint.text());
        self.last.take_if(|last| last.reason != reason);
        let similar =
            self.last.get_or_insert_with(|| column.invalid_value(b"", reason).with_reason_hint(hint));
        similar.with_value(Some(cut(&lossy_head(value)).into_owned()))
    }
}

impl Rejects {
    pub(crate) fn new(spec: &DecodeSpec) -> Self {
        Self { describes_all: spec.keeps_records, ..Self::default() }
    }

    /// Rejects a row, unless it is already rejected.
    #[cold]
    pub(crate) fn reject(&mut self, row: usize, fault: impl FnOnce() -> Fault) {
        self.reject_with(row, |_| fault());
    }

    fn reject_with(&mut self, row: usize, fault: impl FnOnce(&mut UnparsedValues) -> Fault) {
        let (word, bit) = (row / 64, 1 << (row % 64));
        if self.flags.len() <= word {
            self.flags.resize(word + 1, 0);
        }
        if self.flags[word] & bit != 0 {
            return;
        }
        self.flags[word] |= bit;
        self.described += 1;
        let is_described = self.describes_all || self.described <= DESCRIBED_ERRORS;
        self.errors
            .push((row, if is_described { fault(&mut self.unparsed) } else { self.undescribed.clone() }));
    }

    pub(crate) fn contains(&self, row: usize) -> bool {
        self.flags.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// Takes the rejected rows and their messages, ordered by row. Resets everything except the message count.
    pub(crate) fn take(&mut self) -> Vec<(usize, Fault)> {
        self.flags.clear();
        let mut errors = std::mem::take(&mut self.errors);
        errors.sort_by_key(|(row, _)| *row);
        errors
    }
}

/// Where a builder records NULLs, defaults and invalid values.
pub(crate) struct Marks<'a> {
    pub(crate) column: &'a ColumnInfo,
    /// The batch row of the first cell.
    pub(crate) base: usize,
    pub(crate) rejects: &'a mut Rejects,
    pub(crate) defaulted: &'a mut Vec<usize>,
}

impl Marks<'_> {
    /// Marks a row whose value is invalid.
    #[cold]
    pub(crate) fn bad(&mut self, row: usize, value: &[u8], reason: &str) {
        let column = self.column;
        self.rejects.reject(self.base + row, || column.invalid_value(value, reason));
    }

    /// Like [`Marks::bad`], but also names the options that would read the value.
    #[cold]
    fn unparsed(&mut self, row: usize, value: &[u8], reason: &str) {
        let column = self.column;
        if column.takes_blanks && value.trim_ascii().is_empty() {
            return self.null(row);
        }
        self.rejects.reject_with(self.base + row, |unparsed| unparsed.describe(column, value, reason));
    }

    /// Marks a row whose value is not valid in the file's encoding.
    #[cold]
    pub(crate) fn bad_text(&mut self, row: usize, value: &[u8]) {
        let column = self.column;
        self.rejects.reject(self.base + row, || {
            let mut fault = column.invalid_value(value, &format!("invalid {}", column.encoding));
            (fault.kind, fault.is_invalid_utf8) = (FaultKind::InvalidEncoding, column.encoding == "UTF-8");
            fault
        });
    }

    /// Marks a row whose value is NULL.
    #[inline(always)]
    pub(crate) fn null(&mut self, row: usize) {
        if !self.column.nullable {
            let column = self.column;
            self.rejects
                .reject(self.base + row, || Fault::null_value(column.number, &column.name, &column.ty));
        }
    }

    /// Marks a row that takes the column's default.
    pub(crate) fn default(&mut self, row: usize) {
        if self.column.has_default {
            self.defaulted.push(self.base + row);
        } else {
            self.null(row);
        }
    }
}

/// Builds the array of one column.
pub(crate) trait Builder: Send {
    /// Appends the fields of a run of CSV or TSV records.
    fn append_csv(&mut self, cells: &CsvCells<'_>, marks: &mut Marks<'_>);

    /// Appends the fields of a run of NDJSON records.
    fn append_json(&mut self, cells: &JsonCells<'_>, marks: &mut Marks<'_>);

    /// Appends one validated JSON value. Always appends exactly one entry, even on an error.
    ///
    /// # Errors
    /// The reason why the value does not fit the type.
    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason>;

    fn push_null(&mut self);

    /// The number of entries so far.
    fn len(&self) -> usize;

    /// Returns the array and leaves the builder empty. Marks rows that are only now found to be invalid, counting rows from the
    /// start of the array.
    ///
    /// # Errors
    /// Internal if the builder's buffers are inconsistent.
    fn finish(&mut self, marks: Option<&mut Marks<'_>>) -> Result<ArrayRef>;
}

/// Settings that value parsers take from the statement.
#[derive(Debug, Clone)]
pub(crate) struct ValueRules {
    pub(crate) text: TextRules,
    pub(crate) invalid_json_as_null: bool,
    pub(crate) binary: BinaryFormat,
    pub(crate) max_nesting: usize,
    pub(crate) case_sensitive: bool,
    /// Receives the keys that match no field of a TUPLE.
    pub(crate) findings: Option<Arc<Findings>>,
    /// Whether another column keeps those keys.
    pub(crate) rescues: bool,
    /// Receives which fields of a TUPLE the objects have.
    pub(crate) field_findings: Option<Arc<Findings>>,
    /// The column name, followed by the field names that lead to the value.
    pub(crate) path: String,
}

impl ValueRules {
    /// Reads the settings from a spec.
    ///
    /// # Errors
    /// Invalid input for an unknown time zone.
    pub(crate) fn new(spec: &DecodeSpec) -> Result<Self> {
        Ok(Self {
            text: TextRules {
                zone: Zone::parse(&spec.cast.timezone)?,
                truncate: spec.cast.truncate,
                nan: spec.format.nan_display.as_bytes().to_vec(),
                lossless: spec.cast.lossless,
                notation: Notation::of(&spec.format),
                epochs: spec.cast.epochs.clone(),
                inferred: spec.cast.inferred,
                is_of_load: spec.cast.is_of_load,
                accepts_codes: spec.cast.accepts_codes,
            },
            invalid_json_as_null: spec.cast.invalid_json_as_null,
            binary: spec.format.binary_format,
            max_nesting: spec.max_nesting,
            case_sensitive: spec.case_sensitive,
            findings: spec.findings.clone().filter(|_| spec.table.is_some() && !spec.rescues),
            rescues: spec.rescues,
            field_findings: None,
            path: String::new(),
        })
    }

    /// Returns the rules for the n-th column.
    pub(crate) fn of_column(&self, spec: &DecodeSpec, index: usize) -> Self {
        let (mut rules, cast) = (self.clone(), spec.cast_of(index));
        rules.text.lossless = cast.lossless || spec.sampled;
        rules.text.epochs = cast.epochs.clone();
        rules.text.inferred = cast.inferred;
        rules.text.accepts_codes = cast.accepts_codes;
        rules.path = spec.columns.get(index).map(|column| column.name.clone()).unwrap_or_default();
        rules.field_findings = spec.findings.clone().filter(|_| spec.expects_fields_of(&rules.path));
        rules
    }

    /// Returns the rules for values inside ARRAY, MAP and TUPLE, which are plain in delimited files.
    pub(crate) fn nested(&self) -> Self {
        if self.text.notation.source.is_some_and(|kind| kind.is_json()) {
            return self.clone();
        }
        let text = TextRules { notation: self.text.notation.nested(), ..self.text.clone() };
        Self { text, ..self.clone() }
    }
}

/// The initial capacity of a builder.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Capacity {
    pub(crate) rows: usize,
    /// The total size of variable-width values.
    pub(crate) bytes: usize,
}

/// Creates the column builder for a parser.
struct Column<'a> {
    ty: &'a SqlType,
    day_numbers: DayNumbers,
    rows: usize,
}

impl WithParser for Column<'_> {
    type Output = Box<dyn Builder>;

    fn with<P: ValueText + 'static>(self, parser: P) -> Box<dyn Builder> {
        Box::new(PrimitiveColumn::new(parser, self.ty, self.day_numbers, self.rows))
    }
}

/// Creates a builder for a type.
///
/// # Errors
/// Unsupported for a MAP whose keys are not scalars.
pub(crate) fn builder(ty: &SqlType, rules: &ValueRules, room: Capacity) -> Result<Box<dyn Builder>> {
    let day_numbers = DayNumbers::new(rules.text.is_of_load, &rules.text.epochs);
    if let Some(column) = with_parser(ty, &rules.text, Column { ty, day_numbers, rows: room.rows }) {
        return Ok(column);
    }
    Ok(match ty {
        SqlType::Boolean => Box::new(primitive::BooleanColumn::new(room.rows)),
        SqlType::String => Box::new(bytes::StringColumn::new(room)),
        SqlType::Variant => Box::new(bytes::VariantColumn::new(rules, room)),
        SqlType::Binary => Box::new(bytes::BinaryColumn::new(rules.binary, room)),
        SqlType::Vector(n) => Box::new(nested::VectorColumn::new(*n, rules)),
        SqlType::Array(element) => Box::new(nested::ListColumn::new(ty, element, rules)?),
        SqlType::Tuple(fields) => Box::new(nested::StructColumn::new(ty, fields, rules)?),
        SqlType::Map(key, value) => {
            if matches!(**key, SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_))
            {
                return Err(Error::not_supported(format!("MAP keys of type {key}")));
            }
            Box::new(nested::MapColumn::new(ty, key, value, rules)?)
        }
        other => return Err(Error::internal(format!("{other} has no parser"))),
    })
}
