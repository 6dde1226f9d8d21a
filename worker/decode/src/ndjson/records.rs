//! Where the values of the wanted fields are, record by record.
//!
//! Fields mostly come in the same order from record to record, so each name is first compared with the
//! one that followed the last time (and the few after it, for fields that are left out); only then is it
//! looked up. A name matches exactly, or, where no field of the record does, in any case. Of equal names
//! the last one counts. A table has no two columns that differ only in case, so one with `id` and `Id_2` takes
//! the field `Id` in the latter. Values of unknown fields are checked and skipped.

use std::borrow::Cow;
use std::collections::HashMap;

use stevedore_types::case_variants::unnumbered;

use super::shape::Shape;
use crate::blocks::TextBlock;
use crate::json::floats::is_float_word;
use crate::json::scan::{JsonError, skip_space, skip_string, skip_value_of};
use crate::json::unescape::unescape;
use crate::names::UNNAMED_FIELD;
use crate::parse::Reason;

/// The names of the wanted fields.
#[derive(Debug)]
pub(crate) struct Names {
    names: Vec<String>,
    exact: HashMap<Vec<u8>, usize>,
    /// By lower-case name; empty if the case matters.
    any_case: HashMap<Vec<u8>, Vec<usize>>,
    /// The slots of names like `Id_2` by their fields, `Id`.
    numbered: HashMap<Vec<u8>, usize>,
}

/// What a name in a file stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum FieldTarget {
    Unknown,
    Exact(usize),
    /// Wanted names that differ from it in case only.
    AnyCase(Vec<usize>),
    /// The name that it has with a number, unless the record has that field too; then as `AnyCase`.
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
        Self { names, exact, any_case, numbered: HashMap::new() }
    }

    /// The same for the columns of a table.
    pub(crate) fn of_table(self) -> Self {
        let fields =
            self.names.iter().enumerate().filter_map(|(slot, name)| Some((unnumbered(name)?.into(), slot)));
        Self { numbered: fields.rev().collect(), ..self }
    }

    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    pub(crate) fn name(&self, slot: usize) -> &str {
        &self.names[slot]
    }

    fn target(&self, name: &[u8]) -> FieldTarget {
        // Wanted names that differ in case only are each served by their own.
        if let Some(slot) = self.exact.get(name) {
            return FieldTarget::Exact(*slot);
        }
        if name.is_empty() {
            // The last of its names is one that it got because another field has the first.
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

/// What is wrong with a line as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Problem {
    /// The grammar; the byte counts from 1, in the line or in the element.
    Invalid { column: usize, reason: Reason },
    /// Some other JSON value.
    NotAnObject,
    /// A wanted field is not there.
    Missing(usize),
}

/// The end of the span of a field that is not there.
const MISSING: u32 = u32::MAX;
/// In the end of a span: the value is a string with escapes.
const ESCAPES: u32 = 1 << 31;
/// In the start of a span: the name matched in another case.
const OTHER_CASE: u32 = 1 << 31;

/// A value in the block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) escapes: bool,
}

/// A name as it stands in the file, with quotes and colon.
#[derive(Debug)]
struct Known {
    text: Vec<u8>,
    target: FieldTarget,
    /// Whether its value went to no column in some record.
    is_unmatched: bool,
}

impl Known {
    fn name(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.text.get(1..self.text.len().saturating_sub(2)).unwrap_or_default())
    }
}

/// Names that are remembered in the order of the file.
const REMEMBERED: usize = 4096;
/// Lines of another shape in a row, after which no more of the same run of records are tried.
const OTHER_SHAPES: usize = 4;
/// How many fields left out are bridged without a look-up.
const AHEAD: usize = 4;

/// Walks the records of a block.
#[derive(Debug)]
pub(crate) struct Records<'a> {
    names: &'a Names,
    bytes: &'a [u8],
    /// JSON: where the records are that were not walked yet. NDJSON: they are the lines.
    elements: Option<&'a [(u32, u32)]>,
    at: usize,
    /// The line at `at`.
    line: u64,
    max_nesting: usize,
    /// For each slot whether its field must be there.
    required: &'a [bool],
    any_required: bool,
    /// Whether the records with fields that no column takes are listed.
    pub(crate) tell_unknown: bool,
    /// Those fields, each with its record.
    unknown: Vec<(usize, String)>,
    /// The first such field whose name is not remembered.
    unremembered: Option<String>,
    /// The fields of the current record that match no name exactly: place in `order`, start and end of the value.
    inexact: Vec<(usize, u32, u32)>,
    order: Vec<Known>,
    by_name: HashMap<Vec<u8>, usize>,
    scratch: Vec<u8>,
    /// For each record start and end of each slot's value, then those of the record itself.
    spans: Vec<(u32, u32)>,
    lines: Vec<u64>,
    problems: Vec<(usize, Problem)>,
    with_floats: Vec<usize>,
}

impl<'a> Records<'a> {
    pub(crate) fn new(
        names: &'a Names,
        block: &'a TextBlock,
        max_nesting: usize,
        required: &'a [bool],
    ) -> Self {
        Self {
            names,
            bytes: &block.bytes,
            elements: block.elements.as_deref(),
            at: 0,
            line: block.first_line,
            max_nesting,
            required,
            any_required: required.iter().any(|required| *required),
            tell_unknown: false,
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

    /// The records that hold NaN or Infinity without quotes, which is no JSON.
    pub(crate) fn with_floats(&self) -> &[usize] {
        &self.with_floats
    }

    /// Under `tell_unknown`: the fields that no column takes, each with its record.
    pub(crate) fn unknown(&self) -> &[(usize, String)] {
        &self.unknown
    }

    /// The names of the fields that no column took, in all records so far.
    pub(crate) fn unmatched(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let remembered = self.order.iter().filter(|known| known.is_unmatched).map(Known::name);
        remembered.chain(self.unremembered.as_deref().map(Cow::Borrowed))
    }

    /// How far it is.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    /// The physical line there.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// JSON: the elements behind it.
    pub(crate) fn elements_left(&self) -> Option<&'a [(u32, u32)]> {
        self.elements
    }

    /// The value of a slot in a record, if it is there.
    #[inline(always)]
    pub(crate) fn value(&self, row: usize, slot: usize) -> Option<Span> {
        let (start, end) = self.spans[row * (self.names.len() + 1) + slot];
        (end != MISSING).then_some(Span {
            start: (start & !OTHER_CASE) as usize,
            end: (end & !ESCAPES) as usize,
            escapes: end & ESCAPES != 0,
        })
    }

    /// The record itself; `None` if it is not valid.
    pub(crate) fn record(&self, row: usize) -> Option<Span> {
        self.value(row, self.names.len())
    }

    /// Replaces what is held by the next records, `rows` at most; none at the end of the block.
    pub(crate) fn fill(&mut self, rows: usize) {
        self.lines.clear();
        self.problems.clear();
        self.unknown.clear();
        self.with_floats.clear();
        self.spans.clear();
        let (mut shape, mut others) = (None, 0);
        while self.lines.len() < rows {
            if let Some(shape) = shape.as_ref().filter(|_| others < OTHER_SHAPES) {
                let before = self.lines.len();
                self.fill_alike(shape, rows);
                others = if self.lines.len() > before { 1 } else { others + 1 };
                if self.lines.len() == rows {
                    break;
                }
            }
            let Some((start, end, line)) = self.next_record() else { break };
            let first = skip_space(&self.bytes[..end], start);
            if first == end {
                continue;
            }
            let slots = self.names.len();
            let row = self.spans.len();
            self.spans.resize(row + slots + 1, (0, MISSING));
            let mut walked = self.record_at::<false>(first, end, row);
            if let Err(error) = &walked
                && self.bytes.get(error.at..end).is_some_and(is_float_word)
            {
                walked = self.record_with_floats(first, end, row);
            }
            let problem = match walked {
                Ok(0) => None,
                Ok(_) if !self.any_required => None,
                Ok(_) => {
                    let spans = self.spans[row..row + slots].iter().zip(self.required);
                    let missing =
                        spans.enumerate().find(|(_, (span, required))| span.1 == MISSING && **required);
                    missing.map(|(slot, _)| Problem::Missing(slot))
                }
                Err(error) if error.reason == NOT_AN_OBJECT => Some(Problem::NotAnObject),
                Err(error) => {
                    // What is no JSON has no fields.
                    self.unknown.retain(|(record, _)| *record != self.lines.len());
                    self.spans[row..row + slots].fill((0, MISSING));
                    Some(Problem::Invalid { column: error.at.min(end) - start + 1, reason: error.reason })
                }
            };
            match problem {
                Some(problem @ (Problem::Invalid { .. } | Problem::NotAnObject)) => {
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
                && self.unknown.is_empty()
            {
                shape = self.shape_of_first(start, end);
            }
            self.lines.push(line);
        }
        self.at = self.at.min(self.bytes.len());
    }

    /// The shape of the first line that is held, which is good.
    fn shape_of_first(&self, start: usize, end: usize) -> Option<Shape<'a>> {
        let place = |slot| Some((self.value(0, slot)?.start - start, slot));
        let mut slots: Vec<(usize, usize)> = (0..self.names.len()).filter_map(place).collect();
        slots.sort_unstable();
        Shape::of(self.bytes.get(start..=end)?, &slots, self.max_nesting)
    }

    /// Takes lines while they have a shape, until there are `rows`.
    #[inline(never)]
    fn fill_alike(&mut self, shape: &Shape<'_>, rows: usize) {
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

    /// Where the next record begins and ends, and its line.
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

    /// As [`Records::record_at`], for a record that turned out to hold NaN or Infinity.
    #[cold]
    #[inline(never)]
    fn record_with_floats(&mut self, at: usize, line_end: usize, row: usize) -> Result<usize, JsonError> {
        let slots = self.names.len();
        self.spans[row..row + slots].fill((0, MISSING));
        self.with_floats.push(self.lines.len());
        self.record_at::<true>(at, line_end, row)
    }

    /// Walks the object that begins at `at` and writes spans; answers how many slots have no value.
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
        at = skip_space(bytes, at + 1);
        if bytes.get(at) == Some(&b'}') {
            at += 1;
        } else {
            let mut next = 0;
            loop {
                let known;
                (at, known) = self.name_at(bytes, at, next)?;
                at = skip_space(bytes, at);
                let start = at;
                let escapes;
                (at, escapes) = skip_value_of::<FLOATS>(bytes, at, self.max_nesting)?;
                let end = at as u32 | if escapes { ESCAPES } else { 0 };
                match known {
                    Some(index) => {
                        next = index + 1;
                        match &self.order[index].target {
                            FieldTarget::Exact(slot) => {
                                let span = &mut self.spans[row + slot];
                                missing -= usize::from(span.1 == MISSING);
                                *span = (start as u32, end);
                            }
                            FieldTarget::Unknown if self.tell_unknown => self.note_unknown(index),
                            FieldTarget::Unknown => {}
                            FieldTarget::AnyCase(slots) => {
                                for slot in slots {
                                    missing -= other_case(&mut self.spans[row + slot], start, end);
                                }
                                self.inexact.push((index, start as u32, end));
                            }
                            FieldTarget::Numbered(..) => self.inexact.push((index, start as u32, end)),
                        }
                    }
                    // Too many names to remember: `name_at` left it in `scratch`.
                    None => match self.names.target(&self.scratch) {
                        FieldTarget::Exact(slot) => {
                            let span = &mut self.spans[row + slot];
                            missing -= usize::from(span.1 == MISSING);
                            *span = (start as u32, end);
                        }
                        FieldTarget::Unknown if self.tell_unknown || self.unremembered.is_none() => {
                            let name = String::from_utf8_lossy(&self.scratch).into_owned();
                            self.unknown.extend(self.tell_unknown.then(|| (self.lines.len(), name.clone())));
                            self.unremembered.get_or_insert(name);
                        }
                        FieldTarget::Unknown => {}
                        FieldTarget::Numbered(slot, _) => {
                            missing -= other_case(&mut self.spans[row + slot], start, end)
                        }
                        FieldTarget::AnyCase(slots) => {
                            for slot in slots {
                                missing -= other_case(&mut self.spans[row + slot], start, end);
                            }
                        }
                    },
                }
                if bytes.get(at) != Some(&b',') {
                    at = skip_space(bytes, at);
                }
                match bytes.get(at) {
                    Some(b',') => at = skip_space(bytes, at + 1),
                    Some(b'}') => {
                        at += 1;
                        break;
                    }
                    None => return Err(JsonError { at, reason: "unexpected end of the record" }),
                    Some(_) => return Err(JsonError { at, reason: "expected ',' or '}'" }),
                }
            }
        }
        if !self.inexact.is_empty() {
            missing -= self.settle_inexact(row);
        }
        at = skip_space(bytes, at);
        if at == line_end { Ok(missing) } else { Err(trailing(at)) }
    }

    /// Places the fields of numbered columns, and finds those that lost their column to a field in another case.
    /// Returns how many slots got their first value.
    fn settle_inexact(&mut self, row: usize) -> usize {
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
            // Of equal names the last one counts.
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

    /// The name that begins at `at`: where its value begins, after the colon, and which known name it is.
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
        for ahead in next + 1..(next + AHEAD).min(self.order.len()) {
            if bytes[at..].starts_with(&self.order[ahead].text) {
                return Ok((at + self.order[ahead].text.len(), Some(ahead)));
            }
        }
        if bytes.get(at) != Some(&b'"') {
            return Err(JsonError { at, reason: "expected a field name in quotes" });
        }
        let (end, escapes) = skip_string(bytes, at + 1)?;
        let content = &bytes[at + 1..end - 1];
        let colon = skip_space(bytes, end);
        if bytes.get(colon) != Some(&b':') {
            return Err(JsonError { at: colon, reason: "expected ':'" });
        }
        self.scratch.clear();
        if escapes {
            unescape(content, &mut self.scratch).map_err(|reason| JsonError { at, reason })?;
        } else {
            self.scratch.extend_from_slice(content);
        }
        if let Some(index) = self.by_name.get(&self.scratch) {
            return Ok((colon + 1, Some(*index)));
        }
        if self.order.len() == REMEMBERED {
            return Ok((colon + 1, None));
        }
        // A name with escapes is remembered by what it means; its text will not match, its look-up will.
        let mut text = vec![b'"'];
        text.extend_from_slice(&self.scratch);
        text.extend_from_slice(b"\":");
        let target = self.names.target(&self.scratch);
        self.by_name.insert(self.scratch.clone(), self.order.len());
        self.order.push(Known { text, is_unmatched: target == FieldTarget::Unknown, target });
        Ok((colon + 1, Some(self.order.len() - 1)))
    }
}

const NOT_AN_OBJECT: Reason = "not an object";

fn not_an_object(at: usize) -> JsonError {
    JsonError { at, reason: NOT_AN_OBJECT }
}

fn trailing(at: usize) -> JsonError {
    JsonError { at, reason: "unexpected text after the value" }
}

/// Writes a value whose name matches in another case only, unless the exact name is there; answers
/// whether the slot had none.
fn other_case(span: &mut (u32, u32), start: usize, end: u32) -> usize {
    let first = span.1 == MISSING;
    if first || span.0 & OTHER_CASE != 0 {
        *span = (start as u32 | OTHER_CASE, end);
    }
    usize::from(first)
}
