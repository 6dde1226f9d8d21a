//! Decodes blocks of NDJSON and JSON records into batches. A bad field rejects only its row.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use stevedore_types::diagnostic::{Code, Diagnostic, Remedy};
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_format::{EncodingErrorMode, NullFieldAs};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, remedy};

use crate::batches::{BatchAssembler, BatchPlan};
use crate::binding::{Edges, PathSearch, Unbound, report_renamed_column};
use crate::blocks::TextBlock;
use crate::changes::json::is_delete;
use crate::columns::Marks;
use crate::errors::cut;
use crate::fault::{Fault, FaultKind};
use crate::json::floats::FLOATS_ONLY;
use crate::json::unescape::replace_lone_surrogates;
use crate::ndjson::cells::{JsonCells, Sampled};
use crate::ndjson::records::{Names, Problem, Records};
use crate::rescue;
use crate::spec::{ColumnSource, DecodeSpec, ExpectedColumns, OmittedColumns};
use crate::text::{BlockDecoder, EachBatch};

/// The number of spans held at once, small enough to stay in the cache.
const SPAN_BATCH_SIZE: usize = 1 << 14;

/// Decodes blocks of NDJSON or JSON.
#[derive(Debug)]
pub(crate) struct NdjsonDecoder {
    plan: BatchPlan,
    names: Names,
    /// For each column, the slot of its field, or `None` for the whole row.
    slots: Vec<Option<usize>>,
    /// For each slot, whether its field is required.
    required: Vec<bool>,
    omitted: OmittedColumns,
    /// The columns whose absence from a whole file is judged.
    watched: Vec<usize>,
    /// For each column, the format with its own NULL_IF, if it has one.
    column_formats: Vec<Option<Box<FileFormat>>>,
}

impl NdjsonDecoder {
    /// Creates a decoder for a spec.
    ///
    /// # Errors
    /// Invalid input for columns that are not selected by name, or for an unknown time zone.
    pub(crate) fn new(spec: Arc<DecodeSpec>) -> Result<Self> {
        let (mut names, mut known) = (Vec::new(), HashMap::new());
        let mut slots = Vec::new();
        let mut required: Vec<bool> = Vec::new();
        for column in &spec.columns {
            let slot = match &column.source {
                ColumnSource::WholeRow => None,
                ColumnSource::Name(name) => Some(*known.entry(name).or_insert_with(|| {
                    names.push(name.clone());
                    names.len() - 1
                })),
                ColumnSource::Position(_) => {
                    return Err(Error::invalid(format!(
                        "column {} is selected by position, but JSON fields must be selected by name",
                        column.name
                    )));
                }
            };
            required.resize(names.len(), false);
            if let Some(required) = slot.and_then(|slot| required.get_mut(slot)) {
                *required |= spec.is_required(column);
            }
            slots.push(slot);
        }
        let names = Names::new(names, spec.case_sensitive).with_aliases(&spec).with_nested_fields(&spec);
        let mut column_formats = Vec::new();
        for column in 0..spec.columns.len() {
            let markers = spec.null_markers_of(column);
            column_formats.push((!markers.is_empty()).then(|| {
                let null_if = [&spec.format.null_if[..], markers].concat();
                Box::new(FileFormat { null_if, ..spec.format.clone() })
            }));
        }
        Ok(Self {
            column_formats,
            names: if spec.of_table { names.of_table() } else { names },
            slots,
            required,
            omitted: spec.omitted_columns(),
            watched: (0..spec.columns.len()).filter(|column| spec.may_lack(*column)).collect(),
            plan: BatchPlan::new(spec)?,
        })
    }
}

impl NdjsonDecoder {
    /// Where each record of a block is, whether or not it is valid.
    pub(crate) fn bounds<'a>(&'a self, block: &'a TextBlock) -> impl Iterator<Item = Range<usize>> {
        Records::new(&self.names, block, &self.plan.spec, &[]).into_bounds()
    }

    /// The type of the column that takes a field.
    pub(crate) fn type_of_field(&self, name: &str) -> Option<&SqlType> {
        let slot = self.names.slot_of(name)?;
        self.plan.column_type(self.slots.iter().position(|other| *other == Some(slot))?)
    }

    /// The indexes of the columns that take none of these fields.
    pub(crate) fn columns_besides<'a>(
        &self,
        fields: impl Iterator<Item = &'a str>,
    ) -> impl Iterator<Item = usize> {
        let taken: HashSet<usize> = fields.filter_map(|name| self.names.slot_of(name)).collect();
        (0..self.slots.len())
            .filter(move |column| self.slots[*column].is_some_and(|slot| !taken.contains(&slot)))
    }

    /// Removes the columns that one of the records has from `absent`, and reports the rest if that is news.
    fn report_absent(&self, records: &Records<'_>, absent: &mut Vec<usize>, is_first_run: bool) {
        let Some(findings) = self.plan.spec.findings.as_ref().filter(|_| !absent.is_empty()) else { return };
        let before = absent.len();
        let is_absent = |slot| {
            !records.was_in_empty_object(slot)
                && (0..records.rows()).all(|row| records.value(row, slot).is_none())
        };
        absent.retain(|column| self.slots[*column].is_some_and(is_absent));
        if is_first_run || absent.len() < before {
            findings.add_absent(absent);
        }
    }

    /// Reports whether the records have any of the paths, if nothing else is read. Returns whether that is settled for the file.
    fn report_paths(&self, records: &Records<'_>) -> bool {
        let spec = &self.plan.spec;
        let paths = spec.row_paths.as_ref().filter(|paths| paths.count() > 0 && self.slots == [None]);
        let Some((findings, paths)) = spec.findings.as_ref().zip(paths) else { return true };
        let has_any = (0..records.rows()).any(|row| records.paths(row).is_none_or(|at| paths.has_any(at)));
        findings.add_paths(has_any);
        has_any
    }

    /// Reports the fields that were dropped from the accepted rows of a block, and the paths that it has.
    fn report_unbound(&self, records: &Records<'_>, paths: PathSearch<'_>, edges: Option<Edges>) {
        let spec = &self.plan.spec;
        let Some(findings) = &spec.findings else { return };
        findings.add_sightings(paths.sightings);
        if let Some(edges) = edges {
            findings.add_edges(edges);
        }
        for name in records.unmatched().filter(|name| !records.tell_unknown && !self.omitted.contains(name)) {
            findings.add_unread_field(&name);
        }
    }

    /// The fault of a record that lacks a required field.
    fn missing_field(&self, slot: usize, records: &Records<'_>, absent: &[usize]) -> Fault {
        let spec = &self.plan.spec;
        let wants = |column: &usize| self.slots.get(*column) == Some(&Some(slot));
        let required =
            |column: &usize| spec.columns.get(*column).is_some_and(|column| spec.is_required(column));
        let columns = || (0..self.slots.len()).filter(wants);
        let column = columns().find(required).or_else(|| columns().next()).unwrap_or_default();
        let mut fault = self.plan.missing_field(self.names.name(slot), column);
        if self.plan.column_type(0) == Some(&SqlType::Variant) && spec.of_table && self.slots.len() == 1 {
            fault.advise("to load whole records, use COPY INTO … FROM (SELECT $1 FROM …)", None);
        } else if spec.contract.is_of_load() {
            let fields = records.unmatched().map(String::from).collect();
            let mut unbound = Unbound { columns: [absent, &[column]].concat(), fields, paths: Vec::new() };
            unbound.columns.sort_unstable();
            let is_in_other_records = (0..records.rows()).any(|row| records.value(row, slot).is_some());
            let explanation = unbound.explain_required(spec).filter(|_| !is_in_other_records);
            let advice = match explanation {
                _ if spec.columns[column].nullable => {
                    remedy!(
                        "if the field is optional, set `MISSING_FIELD_AS = FIELD_DEFAULT` in the file format"
                    )
                }
                Some(explanation) => Remedy::from(explanation),
                None => remedy!("to set such records aside, use `ON_ERROR = CONTINUE with REJECTS`"),
            };
            fault.advise(advice, None);
        }
        fault
    }
}

impl NdjsonDecoder {
    /// Rejects the given rows if they have NaN or Infinity in a column that is not FLOAT or DOUBLE. The builders of nested
    /// types do their own check.
    #[cold]
    fn reject_misplaced_floats<'a>(
        &self,
        rows: &[usize],
        cells: impl Fn(usize) -> JsonCells<'a>,
        batches: &mut BatchAssembler<'_>,
    ) {
        use SqlType::{Array, Float32, Float64, Map, Tuple, Variant, Vector};
        for column in 0..self.slots.len() {
            let Some(ty) = self.plan.column_type(column) else { continue };
            if matches!(ty, Float32 | Float64 | Array(_) | Map(..) | Tuple(_) | Vector(_)) {
                continue;
            }
            let cells = cells(column);
            for row in rows {
                if let Some(value) = cells.misplaced_float(*row, *ty == Variant) {
                    batches.reject(*row, || self.plan.invalid_value(value, column, FLOATS_ONLY));
                }
            }
        }
    }
}

impl BlockDecoder for NdjsonDecoder {
    fn matched_columns(&self) -> usize {
        self.plan.spec.matched_columns().len()
    }

    fn decode_each(&self, block: TextBlock, each: &mut EachBatch<'_>) -> Result<Option<TextBlock>> {
        let replaces = self.plan.spec.format.encoding_error_mode == EncodingErrorMode::Replace;
        let replaced = replaces.then(|| replace_lone_surrogates(&block.bytes)).flatten();
        let replaced = replaced.map(|bytes| TextBlock { bytes: bytes.into(), ..block.clone() });
        self.decode_converted(&block, replaced.as_ref().unwrap_or(&block), &[], each)
    }
}

impl NdjsonDecoder {
    /// Decodes `json`, which has the same records as `block` on the same lines. Source records and the returned rest refer to
    /// `block`. `failures` lists the records that could not be converted, by index, with the reason.
    pub(crate) fn decode_converted(
        &self,
        block: &TextBlock,
        json: &TextBlock,
        failures: &[(usize, Fault)],
        each: &mut EachBatch<'_>,
    ) -> Result<Option<TextBlock>> {
        let bytes = &json.bytes[..];
        let (mut failures, mut decoded) = (failures.iter().peekable(), 0);
        let spec = &self.plan.spec;
        let rows_at_once = (SPAN_BATCH_SIZE / (2 * self.names.len() + 1)).clamp(1, 256);
        let unit = if block.elements.is_some() { "element" } else { "line" };
        let missing_is_default: Vec<bool> =
            spec.columns.iter().map(|column| spec.missing_is_default(column)).collect();
        let sampled = |i: usize| {
            let ty = spec.columns.get(i).filter(|_| spec.sampled)?.ty.as_ref()?;
            Sampled::of_type(ty)
        };
        let mut records = Records::new(&self.names, json, spec, &self.required);
        let mut bounds = self.bounds(block);
        let has_changes = spec.format.change_format.is_some();
        let expects_all =
            matches!(spec.expected.as_deref(), Some(ExpectedColumns::Shared { all: Some(_), .. }));
        records.tell_unknown =
            expects_all || spec.evolves || spec.of_table && spec.format.error_on_unknown_field;
        let mut batches = BatchAssembler::new(&self.plan, block, self.names.len() * 4)?;
        let mut absent = self.watched.clone();
        let mut paths = PathSearch::new(spec);
        let mut edges = spec.compares_edges().then(Edges::default);
        let mut missing_faults = HashMap::new();
        let (mut is_first_run, mut has_paths) = (true, false);
        loop {
            records.fill(rows_at_once.min(batches.remaining_rows()));
            if let Some((row, name)) = records.unknown().first().filter(|_| spec.evolves) {
                let place = records.lines().get(*row).map_or(String::new(), |line| format!("line {line}: "));
                return Err(unknown_field(name, &place));
            }
            if records.rows() == 0 {
                break;
            }
            while let Some((index, reason)) = failures.next_if(|(index, _)| *index < decoded + records.rows())
            {
                batches.reject(index - decoded, || reason.clone());
            }
            decoded += records.rows();
            self.report_absent(&records, &mut absent, std::mem::take(&mut is_first_run));
            paths.add(&records, bytes);
            if let Some(edges) = &mut edges {
                edges.add(&records, &json.bytes);
            }
            has_paths = has_paths || self.report_paths(&records);
            if block.elements.is_none() && is_cut_off(&records, bytes) {
                spec.report_cut_off();
            }
            if has_changes {
                report_renamed_column(&records, bytes, &self.slots, spec);
            }
            for (row, problem) in records.problems() {
                if has_changes && matches!(problem, Problem::Missing(_)) && is_delete(&records, *row, bytes) {
                    continue;
                }
                batches.reject(*row, || match problem {
                    Problem::Invalid { column, reason } => {
                        Fault::malformed(format!("invalid JSON at byte {column} of the {unit}: {reason}"))
                    }
                    Problem::NotAnObject if unit == "line" => {
                        Fault::malformed("expected one object per line")
                    }
                    Problem::NotAnObject => Fault::malformed("expected an object"),
                    Problem::Null => null_record(),
                    Problem::Collision(key) => records.describe_collision(*key),
                    Problem::Missing(slot) => missing_faults
                        .entry(*slot)
                        .or_insert_with(|| self.missing_field(*slot, &records, &absent))
                        .clone(),
                });
            }
            for (row, name) in records.unknown().iter().filter(|(_, name)| !self.omitted.contains(name)) {
                batches.reject(*row, || {
                    if expects_all { unsampled_field(name) } else { Fault::unknown_field(name) }
                });
            }
            let cells = |i: usize| JsonCells {
                bytes,
                records: &records,
                slot: self.slots[i],
                ty: self.plan.column_type(i).unwrap_or(&SqlType::Variant),
                format: self.column_formats[i].as_deref().unwrap_or(&spec.format),
                day_numbers: spec.cast_of(i).day_numbers(),
                missing_is_default: missing_is_default[i],
                null_is_default: spec.format.null_field_as == NullFieldAs::FieldDefault,
                sampled: sampled(i),
            };
            if !records.with_floats().is_empty() {
                self.reject_misplaced_floats(records.with_floats(), cells, &mut batches);
            }
            batches.locate(bounds.by_ref().take(records.rows()));
            batches.append(records.lines(), |i, builder, marks: &mut Marks<'_>| {
                let cells = cells(i);
                if i == spec.matched_columns().len() {
                    return rescue::append_json(spec, &self.slots, &cells, builder, marks);
                }
                builder.append_json(&cells, marks);
                if cells.drops_attributes() {
                    spec.report_unmatched(&format!("the attributes of {}", marks.column.name), &self.omitted);
                }
            });
            if batches.remaining_rows() == 0 {
                let elements = block.elements.as_deref();
                let scanned = elements.map_or(0, <[_]>::len) - records.elements_left();
                let position = elements.map_or(records.position(), |all| all[scanned - 1].0 as usize);
                if each(batches.finish(position)?)?.is_break() {
                    self.report_unbound(&records, paths, edges);
                    return Ok(block.rest(
                        position,
                        records.line(),
                        batches.input_left(),
                        elements.map(|all| &all[scanned..]),
                    ));
                }
            }
        }
        self.report_unbound(&records, paths, edges);
        batches.finish_block(each)?;
        Ok(None)
    }
}

/// Whether the text ends in an invalid record, without a line break.
fn is_cut_off(records: &Records<'_>, bytes: &[u8]) -> bool {
    matches!(records.problems().last(), Some((row, Problem::Invalid { .. })) if row + 1 == records.rows())
        && records.position() >= bytes.len()
        && bytes.last() != Some(&b'\n')
}

fn null_record() -> Fault {
    let mut fault = Fault::malformed("the record is null");
    fault.advise(
        remedy!("to ignore such records, set `SKIP_NULL_RECORDS = TRUE`"),
        Some("SKIP_NULL_RECORDS = TRUE"),
    );
    fault
}

/// The fault of a record with a field that `SELECT *` would omit.
fn unsampled_field(name: &str) -> Fault {
    let reason =
        format!("field '{}' first appears beyond the records sampled for the columns of *", cut(name));
    let mut fault = Fault::new(FaultKind::UnknownField, reason);
    fault.advise("list the columns, and read this field from $1, the whole row", None);
    fault
}

/// The error for a field that schema evolution has not added, as when its column needs NULL_IF. The file then gets a fix.
fn unknown_field(name: &str, place: &str) -> Error {
    let shown: String = name.chars().take(100).collect();
    Error::bad_data(format!("{place}field '{shown}' is not a column of the table"))
        .diagnosed(Diagnostic::from(Code::UNKNOWN_FIELD).with_value(shown))
        .hint("add the column with ALTER TABLE … ADD COLUMN")
}
