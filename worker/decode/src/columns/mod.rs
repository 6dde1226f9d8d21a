//! Builders that turn the fields of many records into one Arrow array, column by column.
//!
//! Comes in: [`Cells`], the fields of one column over a run of records, from any text format. Goes out: an
//! array with exactly one entry a record; a field that cannot be read is NULL there and its record is
//! marked in [`Marks`], so that whoever assembles the batch drops the row. The inner loops are
//! monomorphic in the type and in the format; one dynamic call covers about a thousand fields.

mod bitmap;
pub(crate) mod bytes;
pub(crate) mod nested;
pub(crate) mod primitive;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::ArrayRef;
use primitive::PrimitiveColumn;
use stevedore_types::file_format::BinaryFormat;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use crate::cells::{Cell, Cells, PeekedField};
use crate::csv::cells::CsvCells;
use crate::findings::Findings;
use crate::ndjson::cells::JsonCells;
use crate::parse::datetime::Zone;
use crate::parse::notation::Notation;
use crate::parse::values::{TextRules, ValueText, WithParser, with_parser};
use crate::parse::{Reason, lossy_head};
use crate::spec::DecodeSpec;
use crate::{Padded, errors};

/// The text of a field. Where it has none, the row is marked as what it is.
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

/// What a builder needs to know of its column, for messages and NULLs.
#[derive(Debug)]
pub(crate) struct ColumnInfo {
    /// From 1, in the statement's list.
    pub(crate) number: usize,
    pub(crate) name: String,
    pub(crate) ty: SqlType,
    pub(crate) nullable: bool,
    pub(crate) has_default: bool,
    /// The encoding of the files.
    pub(crate) encoding: &'static str,
    pub(crate) text: TextSize,
}

/// How many bytes the values without a fixed width take in a row of a column, as seen so far.
#[derive(Debug, Default)]
pub(crate) struct TextSize(AtomicUsize);

impl TextSize {
    /// A batch had so many in all. One of few rows says little.
    pub(crate) fn seen(&self, bytes: usize, rows: usize) {
        if rows >= 32 {
            self.0.store(bytes.div_ceil(rows), Ordering::Relaxed);
        }
    }

    /// What a batch of so many rows should have room for.
    pub(crate) fn expected(&self, rows: usize) -> usize {
        let bytes = self.0.load(Ordering::Relaxed) * rows;
        bytes + bytes / 16
    }
}

/// Messages beyond this many in one block are not written out: only the first of a file is ever shown.
const DESCRIBED_ERRORS: usize = 1000;

/// The rejected rows of a batch; the first reason of a row stays.
#[derive(Debug, Default)]
pub(crate) struct Rejects {
    flags: Vec<u64>,
    errors: Vec<(usize, String)>,
    described: usize,
}

impl Rejects {
    /// Rejects a row, unless it is already.
    #[cold]
    pub(crate) fn reject(&mut self, row: usize, message: impl FnOnce() -> String) {
        let (word, bit) = (row / 64, 1 << (row % 64));
        if self.flags.len() <= word {
            self.flags.resize(word + 1, 0);
        }
        if self.flags[word] & bit != 0 {
            return;
        }
        self.flags[word] |= bit;
        self.described += 1;
        let message = if self.described <= DESCRIBED_ERRORS {
            message()
        } else {
            "invalid row; too many errors nearby to describe each".to_owned()
        };
        self.errors.push((row, message));
    }

    /// Whether a row is rejected.
    pub(crate) fn contains(&self, row: usize) -> bool {
        self.flags.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// Whether no row is.
    pub(crate) fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// The rows and messages, by row; nothing stays but the count of messages.
    pub(crate) fn take(&mut self) -> Vec<(usize, String)> {
        self.flags.clear();
        let mut errors = std::mem::take(&mut self.errors);
        errors.sort_by_key(|(row, _)| *row);
        errors
    }
}

/// Where a builder puts what is not a value.
pub(crate) struct Marks<'a> {
    pub(crate) column: &'a ColumnInfo,
    /// The row in the batch of the first cell.
    pub(crate) base: usize,
    pub(crate) rejects: &'a mut Rejects,
    pub(crate) defaulted: &'a mut Vec<usize>,
}

impl Marks<'_> {
    /// The value of a row cannot be read.
    #[cold]
    pub(crate) fn bad(&mut self, row: usize, value: &[u8], reason: &str) {
        let column = self.column;
        self.rejects.reject(self.base + row, || {
            errors::invalid_value(&lossy_head(value), column.number, &column.name, &column.ty, reason)
        });
    }

    /// The bytes of a row's value are no text in the encoding of the file.
    #[cold]
    pub(crate) fn bad_text(&mut self, row: usize, value: &[u8]) {
        let reason = format!("invalid {}", self.column.encoding);
        self.bad(row, value, &reason);
    }

    /// The value of a row is NULL.
    #[inline(always)]
    pub(crate) fn null(&mut self, row: usize) {
        if !self.column.nullable {
            let column = self.column;
            self.rejects
                .reject(self.base + row, || errors::null_value(column.number, &column.name, &column.ty));
        }
    }

    /// The value of a row is the column's default.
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

    /// Appends one validated JSON value. Exactly one entry is appended, also on an error.
    ///
    /// # Errors
    /// Why the value does not fit the type.
    fn push_json(&mut self, raw: &[u8]) -> Result<(), Reason>;

    /// Appends NULL.
    fn push_null(&mut self);

    /// Entries so far.
    fn len(&self) -> usize;

    /// The array; the builder is empty again. Rows that only now turn out bad are marked, with rows
    /// counted from the start of the array.
    ///
    /// # Errors
    /// Internal, if the parts do not fit together.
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
    /// Where keys that no field of a TUPLE takes are reported.
    pub(crate) findings: Option<Arc<Findings>>,
    /// The column, and the fields down to the value.
    pub(crate) path: String,
}

impl ValueRules {
    /// The settings of a specification.
    ///
    /// # Errors
    /// Invalid input for a time zone that does not exist.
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
            },
            invalid_json_as_null: spec.cast.invalid_json_as_null,
            binary: spec.format.binary_format,
            max_nesting: spec.max_nesting,
            case_sensitive: spec.case_sensitive,
            findings: spec.findings.clone().filter(|_| spec.table.is_some()),
            path: String::new(),
        })
    }

    /// Those for the n-th column.
    pub(crate) fn of_column(&self, spec: &DecodeSpec, index: usize) -> Self {
        let (mut rules, cast) = (self.clone(), spec.cast_of(index));
        rules.text.lossless = cast.lossless || spec.sampled;
        rules.text.epochs = cast.epochs.clone();
        rules.text.inferred = cast.inferred;
        rules.path = spec.columns.get(index).map(|column| column.name.clone()).unwrap_or_default();
        rules
    }

    /// Those for values in ARRAY, MAP and TUPLE: a comma stands between them.
    pub(crate) fn nested(&self) -> Self {
        let text = TextRules { notation: Notation::default(), ..self.text.clone() };
        Self { text, ..self.clone() }
    }
}

/// What a builder makes room for at once.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Capacity {
    pub(crate) rows: usize,
    /// Of values without a fixed width, all together.
    pub(crate) bytes: usize,
}

/// Builds the column of a parser.
struct Column<'a> {
    ty: &'a SqlType,
    rows: usize,
}

impl WithParser for Column<'_> {
    type Output = Box<dyn Builder>;

    fn with<P: ValueText + 'static>(self, parser: P) -> Box<dyn Builder> {
        Box::new(PrimitiveColumn::new(parser, self.ty, self.rows))
    }
}

/// A builder for a type.
///
/// # Errors
/// Unsupported, for a MAP whose keys are not scalars.
pub(crate) fn builder(ty: &SqlType, rules: &ValueRules, room: Capacity) -> Result<Box<dyn Builder>> {
    if let Some(column) = with_parser(ty, &rules.text, Column { ty, rows: room.rows }) {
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
