//! FLATTEN_OBJECTS: finds the values of nested fields in the one scan of a record, without rewriting it.
//!
//! The scan enters only objects that have columns below them. Any other object is one field, so its keys cost no memory. Each key
//! remembers the one that followed it, which usually spares the lookup.

use std::collections::HashMap;
use std::ops::ControlFlow;

use stevedore_types::flattening::{FlatColumns, MAX_DEPTH, SEPARATOR, enclosing_objects};
use stevedore_types::sql_type::SqlType;

use super::{FieldTarget, REMEMBERED, Records, Span, after_member, read_key};
use crate::errors::cut;
use crate::fault::{Fault, FaultKind};
use crate::json::scan::{JsonError, for_each_entry, skip_space, skip_value_of};
use crate::spec::{ColumnSource, DecodeSpec};
use crate::xml::TEXT_KEY;

/// The index of the record itself among the keys.
const RECORD: usize = 0;
/// The index of the current key, if the cache is full and no column needs it.
const UNCACHED: usize = 1;

#[derive(Debug)]
pub(super) struct NestedNames {
    columns: FlatColumns,
    /// By the name of an object in lower case.
    slots_within: HashMap<String, Vec<usize>>,
    null_if: Vec<String>,
}

impl NestedNames {
    /// `names` has the name of each slot.
    pub(super) fn new(names: &[String], spec: &DecodeSpec) -> Self {
        let kind = spec.format.kind;
        let mut columns = FlatColumns::default();
        if spec.of_table && spec.contract.is_of_load() {
            // An object that only a WHERE reads is not stored, so its new fields still need columns.
            columns = spec.contract.flat_columns(kind);
        } else {
            for column in &spec.columns {
                let ColumnSource::Name(name) = &column.source else { continue };
                let ty = column.ty.as_ref().unwrap_or(&SqlType::Variant);
                columns.add(name, ty, &spec.contract.rules.aliases, kind);
            }
        }
        let mut slots_within: HashMap<String, Vec<usize>> = HashMap::new();
        for (slot, name) in names.iter().enumerate() {
            for name in spec.contract.names_of(name) {
                columns.add_objects_around(name);
                for object in enclosing_objects(&name.to_lowercase()) {
                    slots_within.entry(object.to_owned()).or_default().push(slot);
                }
            }
        }
        Self { columns, slots_within, null_if: spec.format.null_if.clone() }
    }
}

/// A key of the object that has a certain path.
#[derive(Debug, Default)]
struct Key {
    /// As in the file, with its quotes and colon.
    text: Vec<u8>,
    /// The name of its field.
    name: Vec<u8>,
    parent: usize,
    /// The first key of its object, and the key after it, when they were last seen. Until then, [`RECORD`].
    first_member: usize,
    next: usize,
    /// Its index among the cached names of fields, once it has had a value.
    field: Option<usize>,
    has_slot: bool,
    has_columns_within: bool,
    /// Its slot also gets an object that the scan enters.
    takes_object: bool,
    /// A column takes it whole.
    is_whole: bool,
    /// The same for an object around it, so its value needs no other column.
    is_within_whole: bool,
    /// It has had an object without values.
    was_empty: bool,
    /// The number of the last record in which it filled its slot.
    last_record: u64,
    /// The other keys that fill this slot under the same name.
    namesakes: Vec<usize>,
}

/// The keys of a block.
#[derive(Debug, Default)]
pub(super) struct Keys {
    all: Vec<Key>,
    /// By the index of the parent, followed by the key.
    by_path: HashMap<Vec<u8>, usize>,
    /// Those with a slot.
    by_name: HashMap<Vec<u8>, Vec<usize>>,
    records: u64,
    /// For each slot, whether an object around it has been `null` or empty. Empty until one has.
    is_in_empty_object: Vec<bool>,
    /// A key of the current record whose slot another path has filled too.
    pub(super) collision: Option<usize>,
}

impl Keys {
    /// The key of the record that leads to this one.
    fn outermost(&self, mut key: usize) -> &Key {
        while self.all[key].parent != RECORD {
            key = self.all[key].parent;
        }
        &self.all[key]
    }

    /// Orders the keys of one name as inference does: the least is the one that has most of the name as it is written.
    fn object_name_lengths(&self, key: usize) -> impl Iterator<Item = usize> {
        let ancestors = std::iter::successors(Some(self.all[key].parent), |key| Some(self.all[*key].parent));
        ancestors.take_while(|key| *key != RECORD).map(|key| self.all[key].name.len())
    }
}

impl Records<'_> {
    /// Whether a record has shown that the field of this slot is NULL, because an object around it was `null` or empty.
    pub(crate) fn was_in_empty_object(&self, slot: usize) -> bool {
        self.keys.is_in_empty_object.get(slot) == Some(&true)
    }

    pub(crate) fn describe_collision(&self, key: usize) -> Fault {
        let name = String::from_utf8_lossy(&self.keys.all[key].name);
        let object = String::from_utf8_lossy(&self.keys.outermost(key).name);
        let reason = format!("two fields of the record have the name '{}'", cut(&name));
        let mut fault = Fault::new(FaultKind::UnknownField, reason);
        fault.advise(
            format!("to keep both, add a VARIANT column '{}', which takes that object whole", cut(&object)),
            None,
        );
        fault
    }

    /// Scans a record from its first key. Returns the offset of its end.
    #[inline(never)]
    pub(super) fn flattened_record<const FLOATS: bool>(
        &mut self,
        bytes: &[u8],
        at: usize,
        row: usize,
        nested: &NestedNames,
    ) -> Result<usize, JsonError> {
        if self.keys.all.is_empty() {
            self.keys.all.extend([Key::default(), Key::default()]);
        }
        self.keys.records += 1;
        self.keys.collision = None;
        self.members::<FLOATS>(bytes, at, RECORD, self.max_nesting, row, nested)
    }

    /// Scans an object from its first key. Recurses only as deep as the names of columns go.
    fn members<const FLOATS: bool>(
        &mut self,
        bytes: &[u8],
        mut at: usize,
        parent: usize,
        max_nesting: usize,
        row: usize,
        nested: &NestedNames,
    ) -> Result<usize, JsonError> {
        let mut previous = None;
        let mut key = self.keys.all[parent].first_member;
        loop {
            let text = &self.keys.all[key].text;
            if key != RECORD && bytes[at..].starts_with(text) {
                at += text.len();
            } else {
                (at, key) = self.find_key(bytes, at, parent, previous, nested)?;
            }
            let start = skip_space(bytes, at);
            if self.keys.all[key].has_columns_within && bytes.get(start) == Some(&b'{') && max_nesting > 0 {
                at = skip_space(bytes, start + 1);
                if bytes.get(at) == Some(&b'}') {
                    at += 1;
                    self.note_empty_object(key, nested);
                } else {
                    at = self.members::<FLOATS>(bytes, at, key, max_nesting - 1, row, nested)?;
                }
                if self.keys.all[key].takes_object {
                    self.fill_slot(key, Span { start, end: at, escapes: false }, row);
                }
            } else {
                let escapes;
                (at, escapes) = skip_value_of::<FLOATS>(bytes, start, max_nesting)?;
                let value = Span { start, end: at, escapes };
                let Key { has_slot, has_columns_within, .. } = self.keys.all[key];
                if has_slot && !has_columns_within {
                    self.fill_slot(key, value, row);
                } else {
                    self.take_other_value(key, value, row, nested);
                }
            }
            match after_member(bytes, at)? {
                ControlFlow::Continue(next) => at = next,
                ControlFlow::Break(end) => return Ok(end),
            }
            previous = Some(key);
            key = self.keys.all[key].next;
        }
    }

    #[inline(always)]
    fn fill_slot(&mut self, key: usize, value: Span, row: usize) {
        if self.keys.all[key].namesakes.is_empty() || self.wins_slot(key) {
            self.keys.all[key].last_record = self.keys.records;
            self.assign_key(key, value, row);
        }
    }

    #[inline(always)]
    fn assign_key(&mut self, key: usize, value: Span, row: usize) {
        let field = self.keys.all[key].field.or_else(|| self.remember_field(key));
        self.assign(field, value, row);
    }

    #[cold]
    fn remember_field(&mut self, key: usize) -> Option<usize> {
        self.scratch.clone_from(&self.keys.all[key].name);
        self.keys.all[key].field = self.remember_name(b"");
        self.keys.all[key].field
    }

    /// Of two values for one slot, one that is also stored within a whole object yields. If neither is, the record is bad.
    #[cold]
    fn wins_slot(&mut self, key: usize) -> bool {
        let keys = &self.keys;
        let mut wins = true;
        let mut collision = None;
        for other in keys.all[key].namesakes.iter().copied() {
            if keys.all[other].last_record != keys.records {
                continue;
            }
            let is_deeper = keys.object_name_lengths(key).gt(keys.object_name_lengths(other));
            match (keys.all[key].is_within_whole, keys.all[other].is_within_whole) {
                (false, false) => collision = Some(if is_deeper { key } else { other }),
                (true, false) => wins = false,
                (true, true) => wins &= !is_deeper,
                (false, true) => {}
            }
        }
        if let Some(deeper) = collision {
            self.keys.collision = collision;
            if self.tell_unknown {
                let object = String::from_utf8_lossy(&self.keys.outermost(deeper).name).into_owned();
                self.unknown.push((self.lines.len(), object));
            }
        }
        wins
    }

    /// For a key without a slot, or one whose object is expected.
    fn take_other_value(&mut self, key: usize, value: Span, row: usize, nested: &NestedNames) {
        let text = &self.bytes[value.start..value.end];
        let Key { has_slot, has_columns_within, is_within_whole, .. } = self.keys.all[key];
        let is_empty_object = has_columns_within && self.is_null_value(text, nested);
        if is_empty_object {
            self.note_empty_object(key, nested);
        }
        if has_slot {
            self.fill_slot(key, value, row);
        } else if !is_empty_object && !is_within_whole && self.needs_column(text, MAX_DEPTH, nested) {
            self.assign_key(key, value, row);
        }
    }

    fn is_null_value(&self, value: &[u8], nested: &NestedNames) -> bool {
        let is_listed = matches!(value, [b'"', content @ .., b'"'] if nested.null_if.iter().any(|null| null.as_bytes() == content));
        is_listed || self.is_empty_value(value)
    }

    /// Whether a valid value is a field, or has one. Empty objects are not fields.
    fn needs_column(&self, value: &[u8], depth: usize, nested: &NestedNames) -> bool {
        if value[0] != b'{' {
            return !(self.ignores_nulls && self.is_null_value(value, nested));
        }
        let mut is_needed = depth == 0;
        // The value was validated.
        let _ = for_each_entry(value, |_, member| {
            is_needed = is_needed || self.needs_column(member, depth - 1, nested);
        });
        is_needed
    }

    fn note_empty_object(&mut self, key: usize, nested: &NestedNames) {
        if std::mem::replace(&mut self.keys.all[key].was_empty, true) {
            return;
        }
        let name = String::from_utf8_lossy(&self.keys.all[key].name).to_lowercase();
        self.keys.is_in_empty_object.resize(self.names.len(), false);
        for slot in nested.slots_within.get(&name).into_iter().flatten() {
            self.keys.is_in_empty_object[*slot] = true;
        }
    }

    /// Reads a key other than the expected one. Returns the offset after its colon, and its index.
    #[inline(never)]
    fn find_key(
        &mut self,
        bytes: &[u8],
        at: usize,
        parent: usize,
        previous: Option<usize>,
        nested: &NestedNames,
    ) -> Result<(usize, usize), JsonError> {
        self.scratch.clear();
        self.scratch.extend_from_slice(&parent.to_le_bytes());
        let (end, colon) = read_key(bytes, at, &mut self.scratch)?;
        let key = match self.keys.by_path.get(&self.scratch) {
            Some(key) => *key,
            None => self.add_key(&bytes[at..end], parent, nested),
        };
        if key != UNCACHED {
            match previous {
                None => self.keys.all[parent].first_member = key,
                Some(previous) if previous != UNCACHED => self.keys.all[previous].next = key,
                Some(_) => {}
            }
        }
        Ok((colon + 1, key))
    }

    /// Its path is in `scratch`.
    #[cold]
    fn add_key(&mut self, written: &[u8], parent: usize, nested: &NestedNames) -> usize {
        let own_name = &self.scratch[size_of::<usize>()..];
        let object = &self.keys.all[parent];
        let is_within_whole = object.is_whole || object.is_within_whole;
        let is_own_text = self.is_xml && parent != RECORD && own_name == TEXT_KEY.as_bytes();
        let name = match parent {
            RECORD => own_name.to_vec(),
            _ if is_own_text => object.name.clone(),
            _ => [&object.name, SEPARATOR.as_bytes(), own_name].concat(),
        };
        let text = String::from_utf8_lossy(&name);
        let is_whole = nested.columns.takes_whole(&text);
        let is_requested = self.names.target(&name) != FieldTarget::Unknown;
        let has_slot = is_requested && !(is_own_text && object.takes_object);
        let key = Key {
            text: [written, b":"].concat(),
            parent,
            has_slot,
            has_columns_within: !is_own_text && nested.columns.has_columns_within(&text),
            takes_object: has_slot && (is_whole || !self.is_xml),
            is_whole,
            is_within_whole,
            name,
            ..Key::default()
        };
        if self.keys.all.len() >= REMEMBERED && !key.has_slot && !key.has_columns_within {
            self.keys.all[UNCACHED] = key;
            return UNCACHED;
        }
        let index = self.keys.all.len();
        self.keys.by_path.insert(self.scratch.clone(), index);
        self.keys.all.push(key);
        if has_slot {
            let namesakes = self.keys.by_name.entry(self.keys.all[index].name.clone()).or_default();
            for other in namesakes.iter().copied().filter(|other| *other != parent) {
                self.keys.all[other].namesakes.push(index);
                self.keys.all[index].namesakes.push(other);
            }
            namesakes.push(index);
        }
        index
    }
}
