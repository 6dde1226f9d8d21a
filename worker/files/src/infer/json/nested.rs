//! FLATTEN_OBJECTS: collects the members of objects as fields. [`crate::infer::nesting`] decides which of them become columns.

use std::collections::HashMap;

use stevedore_types::flattening::{MAX_DEPTH, SEPARATOR, XML_TEXT_KEY};

use super::{ColumnType, Members, Objects};

/// Bounds the memory for maps of objects, until they are recognized.
const MAX_NESTED_FIELDS: usize = 100_000;
/// The keys with which MongoDB's Extended JSON writes one value.
const EXTENDED_KEYS: [&str; 17] = [
    "$binary",
    "$code",
    "$date",
    "$dbPointer",
    "$maxKey",
    "$minKey",
    "$numberDecimal",
    "$numberDouble",
    "$numberInt",
    "$numberLong",
    "$oid",
    "$regex",
    "$regularExpression",
    "$symbol",
    "$timestamp",
    "$undefined",
    "$uuid",
];

impl Objects {
    /// Adds a value of the field `index`, whose name is `path`. `depth` objects are around it, and `parent` is the innermost.
    pub(super) fn add_nested_value(
        &mut self,
        index: usize,
        parent: Option<&str>,
        value: &str,
        path: &mut String,
        depth: usize,
        has_float_words: bool,
    ) {
        let field = &mut self.spellings[index];
        field.ty.nesting_mut().count += 1;
        field.ty.nesting_mut().add_parent(parent);
        // The field without a name gets one later, which its members would lack.
        let may_flatten = value.starts_with('{') && depth < MAX_DEPTH && !path.is_empty();
        if may_flatten && field.ty.nesting().has_too_many_keys {
            return;
        }
        let members = if may_flatten { Members::of(value) } else { Vec::new() };
        let is_extended = members.first().is_some_and(|(key, _)| EXTENDED_KEYS.contains(&key.as_ref()));
        if !may_flatten || is_extended {
            return self.add_plain_value(index, value, has_float_words);
        }
        let nesting = field.ty.nesting_mut();
        nesting.is_object = true;
        nesting.objects += u64::from(!members.is_empty());
        nesting.members += members.len() as u64;
        nesting.most_members = nesting.most_members.max(members.len());
        let object = path.clone();
        for (key, member) in members {
            if self.is_xml && key == XML_TEXT_KEY {
                self.add_plain_value(index, member.get(), has_float_words);
                continue;
            }
            path.truncate(object.len());
            path.extend([SEPARATOR, &key]);
            let Some(child) = self.nested_index(path, index) else { return };
            self.note_spelling(child);
            self.add_nested_value(child, Some(&object), member.get(), path, depth + 1, has_float_words);
        }
    }

    fn add_plain_value(&mut self, index: usize, value: &str, has_float_words: bool) {
        let ty = self.type_of_member(value, has_float_words);
        let field = &mut self.spellings[index].ty;
        field.nesting_mut().has_nulls |= ty == ColumnType::default();
        field.add(ty);
    }

    /// The index of a field of the object `parent`. `None` if it is new, and that object has too many.
    pub(super) fn nested_index(&mut self, name: &str, parent: usize) -> Option<usize> {
        if let Some(index) = self.index_by_name.get(name) {
            return Some(*index);
        }
        let object = &mut self.spellings[parent];
        let nesting = object.ty.nesting_mut();
        nesting.has_too_many_keys |= self.nested_fields >= MAX_NESTED_FIELDS;
        if !nesting.admits_key(&mut object.keys) {
            return None;
        }
        self.nested_fields += 1;
        Some(self.spelling_index(name))
    }

    /// Marks the fields that occur less often than another one of their object, or of the record.
    pub(super) fn mark_occasional_fields(&mut self) {
        let mut highest_counts: HashMap<Option<&str>, u64> = HashMap::new();
        for field in &self.spellings {
            let highest = highest_counts.entry(field.ty.nesting().parent()).or_default();
            *highest = field.ty.nesting().count.max(*highest);
        }
        let fields = self.spellings.iter();
        let marks: Vec<bool> = fields
            .map(|field| field.ty.nesting().count < highest_counts[&field.ty.nesting().parent()])
            .collect();
        for (field, _) in self.spellings.iter_mut().zip(marks).filter(|(_, is_occasional)| *is_occasional) {
            field.ty.nesting_mut().is_occasional = true;
        }
    }
}
