//! Locates the values of the requested fields in each record.
//!
//! Fields usually have the same order in every record. So each name is first compared with the one that came next last time,
//! and with a few after it in case fields are omitted. Only then is it looked up. A name matches exactly or, if no field of the
//! record does, ignoring case. The last duplicate wins. A table cannot have two columns that differ only in case, so a table
//! with `id` and `Id_2` loads the field `Id` into `Id_2`. Values of unknown fields are validated and skipped.

mod flattened;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::{ControlFlow, Range};

use stevedore_types::case_variants::unnumbered;

use self::flattened::{Keys, NestedNames};
use super::row_paths::RowPaths;
use super::shape::Shape;
use stevedore_types::file_format::FormatKind;

use crate::blocks::TextBlock;
use crate::json::floats::is_float_word;
use crate::json::paths::Location;
use crate::json::scan::{JsonError, skip_space, skip_string, skip_value_of};
use crate::json::unescape::{LONE_SURROGATE_IN_FILE, unescape};
use crate::names::UNNAMED_FIELD;
use crate::parse::Reason;
use crate::spec::DecodeSpec;
use crate::xml::coerce::is_blank;

/// The names of the requested fields.
#[derive(Debug)]
pub(crate) struct Names {
    names: Vec<String>,
    exact: HashMap<Vec<u8>, usize>,
    /// By lowercase name. Empty if matching is case-sensitive.
    any_case: HashMap<Vec<u8>, Vec<usize>>,
    /// Maps a field name such as `Id` to the slot of a numbered column such as `Id_2`.
    numbered: HashMap<Vec<u8>, usize>,
    /// The slots of each alias as it is declared.
    aliases: HashMap<Vec<u8>, Vec<usize>>,
    /// Only under FLATTEN_OBJECTS.
    nested: Option<NestedNames>,
}

/// The slots that a field name in a file maps to.
#[derive(Debug, Clone, PartialEq, Eq)]
enum FieldTarget {
    Unknown,
    Exact(usize),
    /// The requested names that differ from it only in case.
    AnyCase(Vec<usize>),
    /// The slot of this name with a numeric suffix. If the record also has a field of that name, this acts like `AnyCase`.
    Numbered(usize, Vec<usize>),
}

impl Names {
    pub(crate) fn new(names: Vec<String>, case_sensitive: bool) -> Self {
        let exact = names.iter().enumerate().map(|(slot, name)| (name.as_bytes().to_vec(), slot)).collect();
        let mut any_case: HashMap<Vec<u8>, Vec<usize>> = HashMap::new();
        if !case_sensitive {
            for (slot, name) in names.iter().enumerate() {
                any_case.entry(name.to_lowercase().into_bytes()).or_default().push(slot);
            }
        }
        Self { names, exact, any_case, numbered: HashMap::new(), aliases: HashMap::new(), nested: None }
    }

    /// An alias matches like a name in another case, so the name itself takes precedence.
    pub(crate) fn with_aliases(mut self, spec: &DecodeSpec) -> Self {
        for (slot, name) in self.names.iter().enumerate() {
            for alias in spec.contract.rules.aliases.of_column(name) {
                self.aliases.entry(alias.clone().into_bytes()).or_default().push(slot);
                if !spec.case_sensitive {
                    self.any_case.entry(alias.to_lowercase().into_bytes()).or_default().push(slot);
                }
            }
        }
        // A SELECT may also read an alias under its own name.
        self.exact.retain(|name, slot| self.aliases.get_mut(name).map(|slots| slots.push(*slot)).is_none());
        self
    }

    /// Treats the names as table columns, which enables matching of numbered names.
    pub(crate) fn of_table(self) -> Self {
        let fields =
            self.names.iter().enumerate().filter_map(|(slot, name)| Some((unnumbered(name)?.into(), slot)));
        Self { numbered: fields.rev().collect(), ..self }
    }

    pub(crate) fn with_nested_fields(self, spec: &DecodeSpec) -> Self {
        let nested = spec.format.flatten_objects.then(|| NestedNames::new(&self.names, spec));
        Self { nested, ..self }
    }

    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    pub(crate) fn name(&self, slot: usize) -> &str {
        &self.names[slot]
    }

    /// The first slot that takes a field of this name.
    pub(crate) fn slot_of(&self, name: &str) -> Option<usize> {
        match self.target(name.as_bytes()) {
            FieldTarget::Unknown => None,
            FieldTarget::Exact(slot) | FieldTarget::Numbered(slot, _) => Some(slot),
            FieldTarget::AnyCase(slots) => slots.first().copied(),
        }
    }

    fn target(&self, name: &[u8]) -> FieldTarget {
        // Requested names that differ only in case each take their exact match.
        if let Some(slot) = self.exact.get(name) {
            return FieldTarget::Exact(*slot);
        }
        if let Some(slots) = self.aliases.get(name) {
            return FieldTarget::AnyCase(slots.clone());
        }
        if name.is_empty() {
            // Prefer the last candidate name: it is only assigned if another field has the first.
            let slot = UNNAMED_FIELD.iter().rev().find_map(|name| self.exact.get(name.as_bytes()));
            return slot.map_or(FieldTarget::Unknown, |slot| FieldTarget::AnyCase(vec![*slot]));
        }
        let lower = std::str::from_utf8(name).ok().map(str::to_lowercase);
        match lower.and_then(|lower| self.any_case.get(lower.as_bytes())) {
            Some(slots) => match self.numbered.get(name) {
                Some(slot) => FieldTarget::Numbered(*slot, slots.clone()),
                None => FieldTarget::AnyCase(slots.clone()),
            },
            None => FieldTarget::Unknown,
        }
    }
}

/// An error that affects a whole record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    /// A syntax error. `column` is the 1-based byte position in the line or element.
    Invalid {
        column: usize,
        reason: Reason,
    },
    NotAnObject,
    Null,
    /// A required field is missing.
    Missing(usize),
    /// Another path gives the same name as this key. See [`Records::describe_collision`].
    Collision(usize),
}

/// The span end of a missing field.
const MISSING: u32 = u32::MAX;
/// A flag in a span's end: the value is a string with escapes.
const ESCAPES: u32 = 1 << 31;
/// A flag in a span's start: the name matched only when ignoring case.
const OTHER_CASE: u32 = 1 << 31;

/// The location of a value in the block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) escapes: bool,
}

/// A field name as it appears in the file, with quotes and colon.
#[derive(Debug)]
struct Known {
    text: Vec<u8>,
    /// Unquoted and unescaped.
    name: Vec<u8>,
    target: FieldTarget,
    /// Whether its value matched no column in some record.
    is_unmatched: bool,
}

impl Known {
    fn name(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.name)
    }
}

/// The maximum number of names that are cached in file order.
const REMEMBERED: usize = 4096;
/// After this many consecutive lines of a different shape, the fast path is disabled for the rest of the run.
const OTHER_SHAPES: usize = 4;
/// The number of omitted fields that can be skipped without a lookup.
const AHEAD: usize = 4;

/// Walks the records of a block.
#[derive(Debug)]
pub(crate) struct Records<'a> {
    names: &'a Names,
    bytes: &'a [u8],
    /// For JSON, the bounds of the records not yet scanned. `None` for NDJSON, whose records are lines.
    elements: Option<&'a [(u32, u32)]>,
    at: usize,
    /// The line at `at`.
    line: u64,
    max_nesting: usize,
    skips_nulls: bool,
    /// For each slot, whether its field is required.
    required: &'a [bool],
    any_required: bool,
    /// Whether to list the records that have fields which match no column.
    pub(crate) tell_unknown: bool,
    /// Whether that list omits the fields whose value is `null`.
    ignores_nulls: bool,
    /// The records were XML, where an empty element has no value either.
    is_xml: bool,
    /// The unmatched fields, each with its record.
    unknown: Vec<(usize, String)>,
    /// The first unmatched field whose name is not cached.
    unremembered: Option<String>,
    /// The current record's fields that match no name exactly: index in `order`, and start and end of the value.
    inexact: Vec<(usize, u32, u32)>,
    order: Vec<Known>,
    by_name: HashMap<Vec<u8>, usize>,
    scratch: Vec<u8>,
    /// For each record, the start and end of each slot's value, followed by those of the record itself.
    spans: Vec<(u32, u32)>,
    lines: Vec<u64>,
    problems: Vec<(usize, Problem)>,
    with_floats: Vec<usize>,
    paths: Option<RowPaths>,
    /// Only under FLATTEN_OBJECTS.
    keys: Keys,
}

impl<'a> Records<'a> {
    pub(crate) fn new(
        names: &'a Names,
        block: &'a TextBlock,
        spec: &DecodeSpec,
        required: &'a [bool],
    ) -> Self {
        Self {
            names,
            bytes: &block.bytes,
            elements: block.elements.as_deref(),
            at: 0,
            line: block.first_line,
            max_nesting: spec.max_nesting,
            skips_nulls: spec.format.skip_null_records,
            required,
            any_required: required.iter().any(|required| *required),
            tell_unknown: false,
            ignores_nulls: spec.evolves,
            is_xml: spec.format.kind == FormatKind::Xml,
            unknown: Vec::new(),
            unremembered: None,
            inexact: Vec::new(),
            order: Vec::new(),
            by_name: HashMap::new(),
            scratch: Vec::new(),
            spans: Vec::new(),
            lines: Vec::new(),
            problems: Vec::new(),
            with_floats: Vec::new(),
            paths: RowPaths::of(spec),
            keys: Keys::default(),
        }
    }

    pub(crate) fn rows(&self) -> usize {
        self.lines.len()
    }

    pub(crate) fn lines(&self) -> &[u64] {
        &self.lines
    }

    pub(crate) fn problems(&self) -> &[(usize, Problem)] {
        &self.problems
    }

    /// The records that contain unquoted NaN or Infinity, which is not valid JSON.
    pub(crate) fn with_floats(&self) -> &[usize] {
        &self.with_floats
    }

    /// If `tell_unknown` is set, the fields that match no column, each with its record.
    pub(crate) fn unknown(&self) -> &[(usize, String)] {
        &self.unknown
    }

    /// The names of the fields that matched no column, across all records so far.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let remembered = self.order.iter().filter(|known| known.is_unmatched).map(Known::name);
        remembered.chain(self.unremembered.as_deref().map(Cow::Borrowed))
    }

    /// For JSON, the number of elements that are not scanned yet.
    pub(crate) fn elements_left(&self) -> usize {
        self.elements.map_or(0, <[_]>::len)
    }

    /// The current offset.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// The physical line at the current offset.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// The value of a slot in a record, if present.
    #[inline(always)]
    pub(crate) fn value(&self, row: usize, slot: usize) -> Option<Span> {
        let (start, end) = self.spans[row * (self.names.len() + 1) + slot];
        (end != MISSING).then_some(Span {
            start: (start & !OTHER_CASE) as usize,
            end: (end & !ESCAPES) as usize,
            escapes: end & ESCAPES != 0,
        })
    }

    /// The span of the whole record, or `None` if it is invalid.
    pub(crate) fn record(&self, row: usize) -> Option<Span> {
        self.value(row, self.names.len())
    }

    /// The locations of the spec's row paths in a record, or `None` if it must be read as a whole row.
    #[inline]
    pub(crate) fn paths(&self, row: usize) -> Option<&[Location]> {
        self.record(row).and(self.paths.as_ref())?.of_row(row)
    }

    /// The locations within the flattened arrays of all current records.
    pub(crate) fn element_paths(&self) -> &[Location] {
        self.paths.as_ref().map(RowPaths::elements).unwrap_or_default()
    }

    /// Returns where each remaining record is in the block, whether or not it is valid.
    pub(crate) fn into_bounds(mut self) -> impl Iterator<Item = Range<usize>> {
        let (bytes, skips_nulls) = (self.bytes, self.skips_nulls);
        std::iter::from_fn(move || self.next_record()).filter_map(move |(start, end, _)| {
            let is_skipped =
                skip_space(&bytes[..end], start) == end || skips_nulls && is_null(&bytes[start..end]);
            (!is_skipped).then_some(start..end)
        })
    }

    /// Replaces the current records with up to `rows` next ones. Leaves none at the end of the block.
    pub(crate) fn fill(&mut self, rows: usize) {
        self.lines.clear();
        self.problems.clear();
        self.unknown.clear();
        self.with_floats.clear();
        self.spans.clear();
        self.paths.iter_mut().for_each(RowPaths::clear);
        let (mut shape, mut others) = (None, 0);
        while self.lines.len() < rows {
            if let Some(shape) = shape.as_ref().filter(|_| others < OTHER_SHAPES) {
                let before = self.lines.len();
                self.fill_same_shape(shape, rows);
                others = if self.lines.len() > before { 1 } else { others + 1 };
                if self.lines.len() == rows {
                    break;
                }
            }
            let Some((start, end, line)) = self.next_record() else { break };
            let first = skip_space(&self.bytes[..end], start);
            if first == end || self.skips_nulls && is_null(&self.bytes[first..end]) {
                continue;
            }
            let slots = self.names.len();
            let row = self.spans.len();
            self.spans.resize(row + slots + 1, (0, MISSING));
            let is_valid = self.paths.as_mut().is_some_and(|paths| paths.add(self.bytes, first..end));
            let is_done = is_valid && slots == 0 && !self.tell_unknown;
            let mut walked = if is_done { Ok(0) } else { self.record_at::<false>(first, end, row) };
            if let Err(error) = &walked
                && self.bytes.get(error.at..end).is_some_and(is_float_word)
            {
                walked = self.record_with_floats(first, end, row);
            }
            let problem = match walked {
                Ok(_) if self.keys.collision.is_some() => self.keys.collision.take().map(Problem::Collision),
                Ok(0) => None,
                Ok(_) if !self.any_required => None,
                Ok(_) => {
                    let spans = self.spans[row..row + slots].iter().zip(self.required);
                    let missing =
                        spans.enumerate().find(|(_, (span, required))| span.1 == MISSING && **required);
                    missing.map(|(slot, _)| Problem::Missing(slot))
                }
                Err(_) if is_null(&self.bytes[first..end]) => Some(Problem::Null),
                Err(error) if error.reason == NOT_AN_OBJECT => Some(Problem::NotAnObject),
                Err(error) => {
                    // Invalid JSON has no fields to report.
                    self.keys.collision = None;
                    self.unknown.retain(|(record, _)| *record != self.lines.len());
                    self.spans[row..row + slots].fill((0, MISSING));
                    Some(Problem::Invalid { column: error.at.min(end) - start + 1, reason: error.reason })
                }
            };
            match problem {
                Some(problem @ (Problem::Invalid { .. } | Problem::NotAnObject | Problem::Null)) => {
                    self.problems.push((self.lines.len(), problem));
                }
                problem => {
                    self.spans[row + slots] = (first as u32, end as u32);
                    self.problems.extend(problem.map(|problem| (self.lines.len(), problem)));
                }
            }
            if self.lines.is_empty()
                && problem.is_none()
                && self.elements.is_none()
                && self.paths.is_none()
                && self.names.nested.is_none()
                && self.unknown.is_empty()
                && !(self.ignores_nulls && self.unmatched().next().is_some())
            {
                shape = self.shape_of_first(start, end);
            }
            self.lines.push(line);
        }
        self.at = self.at.min(self.bytes.len());
    }

    /// Returns the shape of the run's first line, which must be valid.
    fn shape_of_first(&self, start: usize, end: usize) -> Option<Shape<'a>> {
        let place = |slot| Some((self.value(0, slot)?.start - start, slot));
        let mut slots: Vec<(usize, usize)> = (0..self.names.len()).filter_map(place).collect();
        slots.sort_unstable();
        Shape::of(self.bytes.get(start..=end)?, &slots, self.max_nesting)
    }

    /// Consumes lines while they match `shape`, up to `rows` records.
    #[inline(never)]
    fn fill_same_shape(&mut self, shape: &Shape<'_>, rows: usize) {
        let slots = self.names.len();
        while self.lines.len() < rows {
            let row = self.spans.len();
            self.spans.resize(row + slots + 1, (0, MISSING));
            let spans = &mut self.spans[row..];
            let next = shape.walk(self.bytes, self.at, self.max_nesting, |slot, start, end, escapes| {
                spans[slot] = (start as u32, end as u32 | if escapes { ESCAPES } else { 0 });
            });
            let Some(next) = next else { return self.spans.truncate(row) };
            spans[slots] = (self.at as u32, next as u32 - 1);
            self.lines.push(self.line);
            (self.at, self.line) = (next, self.line + 1);
        }
    }

    /// Returns the start, end and line of the next record.
    #[inline(always)]
    fn next_record(&mut self) -> Option<(usize, usize, u64)> {
        if let Some(elements) = self.elements {
            return self.next_element(elements);
        }
        if self.at >= self.bytes.len() {
            return None;
        }
        let start = self.at;
        let end = memchr::memchr(b'\n', &self.bytes[start..]).map_or(self.bytes.len(), |n| start + n);
        self.at = end + 1;
        self.line += 1;
        Some((start, end, self.line - 1))
    }

    fn next_element(&mut self, elements: &'a [(u32, u32)]) -> Option<(usize, usize, u64)> {
        let Some(((start, end), rest)) = elements.split_first() else {
            self.at = self.bytes.len();
            return None;
        };
        self.elements = Some(rest);
        let (start, end) = (*start as usize, *end as usize);
        self.line += memchr::memchr_iter(b'\n', &self.bytes[self.at..start]).count() as u64;
        self.at = start;
        Some((start, end, self.line))
    }

    /// Like [`Records::record_at`], for a record that was found to contain NaN or Infinity.
    #[cold]
    #[inline(never)]
    fn record_with_floats(&mut self, at: usize, line_end: usize, row: usize) -> Result<usize, JsonError> {
        let slots = self.names.len();
        self.spans[row..row + slots].fill((0, MISSING));
        self.with_floats.push(self.lines.len());
        self.record_at::<true>(at, line_end, row)
    }

    /// Scans the object at `at` and writes its spans. Returns the number of slots without a value.
    #[inline(always)]
    fn record_at<const FLOATS: bool>(
        &mut self,
        mut at: usize,
        line_end: usize,
        row: usize,
    ) -> Result<usize, JsonError> {
        let bytes = &self.bytes[..line_end];
        let mut missing = self.names.len();
        self.inexact.clear();
        if bytes[at] != b'{' {
            let (end, _) = skip_value_of::<FLOATS>(bytes, at, self.max_nesting)?;
            let end = skip_space(bytes, end);
            return Err(if end == line_end { not_an_object(at) } else { trailing(end) });
        }
        let names = self.names;
        at = skip_space(bytes, at + 1);
        if bytes.get(at) == Some(&b'}') {
            at += 1;
        } else if let Some(nested) = &names.nested {
            at = self.flattened_record::<FLOATS>(bytes, at, row, nested)?;
        } else {
            let mut next = 0;
            loop {
                let known;
                (at, known) = self.name_at(bytes, at, next)?;
                at = skip_space(bytes, at);
                let start = at;
                let escapes;
                (at, escapes) = skip_value_of::<FLOATS>(bytes, at, self.max_nesting)?;
                next = known.map_or(next, |index| index + 1);
                missing -= self.assign(known, Span { start, end: at, escapes }, row);
                match after_member(bytes, at)? {
                    ControlFlow::Continue(key) => at = key,
                    ControlFlow::Break(end) => {
                        at = end;
                        break;
                    }
                }
            }
        }
        if !self.inexact.is_empty() {
            missing -= self.resolve_inexact(row);
        }
        at = skip_space(bytes, at);
        match bytes.get(at) {
            None => Ok(missing),
            Some(b'{') => Err(JsonError { at, reason: SEVERAL_OBJECTS }),
            Some(_) => Err(trailing(at)),
        }
    }

    /// Gives a field's value to its slots, or notes that it has none. Returns the number of slots that got their first value.
    #[inline(always)]
    fn assign(&mut self, known: Option<usize>, value: Span, row: usize) -> usize {
        let start = value.start;
        let end = value.end as u32 | if value.escapes { ESCAPES } else { 0 };
        let Some(index) = known else { return self.assign_unremembered(start, end, row) };
        let mut filled = 0;
        match &self.order[index].target {
            FieldTarget::Exact(slot) => filled = exact_case(&mut self.spans[row + slot], start, end),
            FieldTarget::Unknown
                if self.ignores_nulls && self.is_empty_value(&self.bytes[start..value.end]) => {}
            FieldTarget::Unknown if self.tell_unknown => self.note_unknown(index),
            FieldTarget::Unknown => {}
            FieldTarget::AnyCase(slots) => {
                for slot in slots {
                    filled += other_case(&mut self.spans[row + slot], start, end);
                }
                self.inexact.push((index, start as u32, end));
            }
            FieldTarget::Numbered(..) => self.inexact.push((index, start as u32, end)),
        }
        filled
    }

    /// The name cache is full, so the field's name is in `scratch`.
    #[cold]
    fn assign_unremembered(&mut self, start: usize, end: u32, row: usize) -> usize {
        match self.names.target(&self.scratch) {
            FieldTarget::Exact(slot) => exact_case(&mut self.spans[row + slot], start, end),
            FieldTarget::Unknown if self.tell_unknown || self.unremembered.is_none() => {
                let name = String::from_utf8_lossy(&self.scratch).into_owned();
                self.unknown.extend(self.tell_unknown.then(|| (self.lines.len(), name.clone())));
                self.unremembered.get_or_insert(name);
                0
            }
            FieldTarget::Unknown => 0,
            FieldTarget::Numbered(slot, _) => other_case(&mut self.spans[row + slot], start, end),
            FieldTarget::AnyCase(slots) => {
                slots.into_iter().map(|slot| other_case(&mut self.spans[row + slot], start, end)).sum()
            }
        }
    }

    #[inline(always)]
    fn is_empty_value(&self, value: &[u8]) -> bool {
        value[0] == b'n' || self.is_xml && is_blank(value)
    }

    /// Assigns fields to numbered columns, and finds the fields that lost their column to one that differs in case. Returns the
    /// number of slots that got their first value.
    fn resolve_inexact(&mut self, row: usize) -> usize {
        let mut filled = 0;
        for (index, start, end) in &self.inexact {
            if let FieldTarget::Numbered(own, others) = &self.order[*index].target {
                let (first, last) = self.spans[row + own];
                let is_free = last == MISSING || first & OTHER_CASE != 0;
                for slot in if is_free { std::slice::from_ref(own) } else { others } {
                    filled += other_case(&mut self.spans[row + slot], *start as usize, *end);
                }
            }
        }
        for field in 0..self.inexact.len() {
            let (index, start, _) = self.inexact[field];
            let has_it = |slot: &usize| self.spans[row + slot].0 == start | OTHER_CASE;
            let is_taken = match &self.order[index].target {
                FieldTarget::AnyCase(slots) => slots.iter().any(has_it),
                FieldTarget::Numbered(own, others) => has_it(own) || others.iter().any(has_it),
                FieldTarget::Exact(_) | FieldTarget::Unknown => true,
            };
            // The last duplicate wins.
            if !is_taken && self.inexact[field + 1..].iter().all(|(later, ..)| *later != index) {
                self.order[index].is_unmatched = true;
                if self.tell_unknown {
                    self.note_unknown(index);
                }
            }
        }
        filled
    }

    #[cold]
    fn note_unknown(&mut self, index: usize) {
        self.unknown.push((self.lines.len(), self.order[index].name().into_owned()));
    }

    /// Reads the name at `at`. Returns the offset of its value, after the colon, and its index among the cached names.
    #[inline(always)]
    fn name_at(&mut self, bytes: &[u8], at: usize, next: usize) -> Result<(usize, Option<usize>), JsonError> {
        if let Some(known) = self.order.get(next)
            && bytes[at..].starts_with(&known.text)
        {
            return Ok((at + known.text.len(), Some(next)));
        }
        self.name_slowly(bytes, at, next)
    }

    fn name_slowly(
        &mut self,
        bytes: &[u8],
        at: usize,
        next: usize,
    ) -> Result<(usize, Option<usize>), JsonError> {
        for (ahead, name) in self.order.iter().enumerate().take(next + AHEAD).skip(next + 1) {
            if bytes[at..].starts_with(&name.text) {
                return Ok((at + name.text.len(), Some(ahead)));
            }
        }
        self.scratch.clear();
        let (end, colon) = read_key(bytes, at, &mut self.scratch)?;
        Ok((colon + 1, self.remember_name(&bytes[at..end])))
    }

    /// Returns the index of the name in `scratch`, unless the cache is full. `written` is how the file has it.
    fn remember_name(&mut self, written: &[u8]) -> Option<usize> {
        if let Some(index) = self.by_name.get(&self.scratch) {
            return Some(*index);
        }
        if self.order.len() == REMEMBERED {
            return None;
        }
        let (text, name) = ([written, b":"].concat(), self.scratch.clone());
        let target = self.names.target(&self.scratch);
        self.by_name.insert(self.scratch.clone(), self.order.len());
        self.order.push(Known { text, name, is_unmatched: target == FieldTarget::Unknown, target });
        Some(self.order.len() - 1)
    }
}

/// Appends the unescaped key at `at` to `out`. Returns the offsets of its end and of its colon.
fn read_key(bytes: &[u8], at: usize, out: &mut Vec<u8>) -> Result<(usize, usize), JsonError> {
    if bytes.get(at) != Some(&b'"') {
        return Err(JsonError { at, reason: "expected a field name in quotes" });
    }
    let (end, escapes) = skip_string(bytes, at + 1)?;
    let content = &bytes[at + 1..end - 1];
    let colon = skip_space(bytes, end);
    if bytes.get(colon) != Some(&b':') {
        return Err(JsonError { at: colon, reason: "expected ':'" });
    }
    if escapes {
        unescape(content, out).map_err(|_| JsonError { at, reason: LONE_SURROGATE_IN_FILE })?;
    } else {
        out.extend_from_slice(content);
    }
    Ok((end, colon))
}

/// Reads what follows a member's value. Returns the offset of the next key or, if the object ends, of its end.
#[inline(always)]
fn after_member(bytes: &[u8], mut at: usize) -> Result<ControlFlow<usize, usize>, JsonError> {
    if bytes.get(at) != Some(&b',') {
        at = skip_space(bytes, at);
    }
    match bytes.get(at) {
        Some(b',') => Ok(ControlFlow::Continue(skip_space(bytes, at + 1))),
        Some(b'}') => Ok(ControlFlow::Break(at + 1)),
        None => Err(JsonError { at, reason: "unexpected end of the record" }),
        Some(_) => Err(JsonError { at, reason: "expected ',' or '}'" }),
    }
}

const NOT_AN_OBJECT: Reason = "not an object";
pub(crate) const SEVERAL_OBJECTS: Reason = "the line has several objects; use TYPE = JSON to read them";

pub(crate) fn is_null(record: &[u8]) -> bool {
    record.trim_ascii() == b"null"
}

fn not_an_object(at: usize) -> JsonError {
    JsonError { at, reason: NOT_AN_OBJECT }
}

fn trailing(at: usize) -> JsonError {
    JsonError { at, reason: "unexpected text after the value" }
}

/// Stores a value whose name matches exactly. Returns whether the slot was empty.
#[inline(always)]
fn exact_case(span: &mut (u32, u32), start: usize, end: u32) -> usize {
    let first = span.1 == MISSING;
    *span = (start as u32, end);
    usize::from(first)
}

/// Stores a value whose name matches only when ignoring case, unless there is an exact match. Returns whether the slot was
/// empty.
fn other_case(span: &mut (u32, u32), start: usize, end: u32) -> usize {
    let first = span.1 == MISSING;
    if first || span.0 & OTHER_CASE != 0 {
        *span = (start as u32 | OTHER_CASE, end);
    }
    usize::from(first)
}
