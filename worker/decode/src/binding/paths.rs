//! Finds out whether a file has the paths that a SELECT reads, such as `$1:customer.id`.
//!
//! A missing path reads as NULL, so a renamed field would go unnoticed. The search runs on the schema of a columnar file, or on
//! JSON records, and yields one [`Sighting`] for each path. `mismatch.rs` judges them when the file ends.

use std::borrow::Cow;
use std::collections::BTreeSet;

use arrow::datatypes::{DataType, Fields};
use memchr::memmem::Finder;

use super::{Read, Step};
use crate::ndjson::records::Records;
use crate::spec::DecodeSpec;
use crate::variant::scan;

/// The records at the start of a block in which every path is followed. So is the first one of each later run.
const SAMPLED_RECORDS: usize = 32;
const MAX_UNREAD_NAMES: usize = 20;

/// What is known about one path in one file. A NULL on the way proves neither that the path exists nor that it is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(super) is_present: bool,
    /// Some object lacks the next step.
    pub(super) is_absent: bool,
    /// Some value on the way cannot have the next step, such as a number in place of an object. Only for a load.
    pub(super) has_other_shape: bool,
    /// The fields of those objects that the SELECT does not read.
    pub(super) unread: BTreeSet<String>,
}

impl Sighting {
    pub(crate) fn merge(&mut self, other: Self) {
        self.is_present |= other.is_present;
        self.is_absent |= other.is_absent;
        self.has_other_shape |= other.has_other_shape;
        self.unread.extend(other.unread);
        while self.unread.len() > MAX_UNREAD_NAMES {
            self.unread.pop_last();
        }
    }

    /// `node` is what the first `depth` steps of the path lead to.
    fn follow<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        match read.path.get(depth) {
            None => self.is_present = true,
            Some(Step::Element) => self.follow_elements(node, read, depth, spec),
            Some(Step::Field(_)) => self.follow_field(node, read, depth, spec),
        }
    }

    fn follow_elements<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        if node.is_array() {
            for element in node.elements() {
                self.follow(element, read, depth + 1, spec);
            }
            return;
        }
        if !checks_shape(read, spec) {
            return;
        }
        let Some(members) = node.members() else { return self.record_other_shape(node, read, depth, spec) };
        // FLATTEN also takes the values of an object.
        for (_, value) in members {
            self.follow(value, read, depth + 1, spec);
        }
    }

    fn follow_field<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        let Some(mut members) = node.members() else {
            return self.record_other_shape(node, read, depth, spec);
        };
        match members.find(|(name, _)| matches_step(name, read, depth, spec)) {
            Some((_, value)) => self.follow(value, read, depth + 1, spec),
            None => self.record_absence(node, &read.path[..depth], spec),
        }
    }

    fn record_other_shape<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        if checks_shape(read, spec) && node.has_definite_shape() && !expects_several_shapes(read, depth, spec)
        {
            self.is_absent = true;
            self.has_other_shape = true;
        }
    }

    /// `parents` is the path to `object`.
    fn record_absence<'a>(&mut self, object: impl Node<'a>, parents: &[Step], spec: &DecodeSpec) {
        self.is_absent = true;
        // One object's names are enough to suggest the new name, and this may run for every record.
        if !self.unread.is_empty() {
            return;
        }
        let names = object.members().into_iter().flatten().map(|(name, _)| name);
        let unread = names.filter(|name| !is_read_below(parents, name, spec));
        self.unread.extend(unread.take(MAX_UNREAD_NAMES).map(Cow::into_owned));
    }
}

/// Whether the same expression also reads the value at `depth` itself, as `coalesce($1:id.value, $1:id)` does.
fn expects_several_shapes(read: &Read, depth: usize, spec: &DecodeSpec) -> bool {
    spec.selection
        .reads
        .iter()
        .any(|other| other.target == read.target && other.path[..] == read.path[..depth])
}

/// Whether the SELECT reads the field `name` of the object at `parents`.
fn is_read_below(parents: &[Step], name: &str, spec: &DecodeSpec) -> bool {
    let mut reads = spec.selection.reads.iter();
    reads.any(|read| read.path.starts_with(parents) && matches_step(name, read, parents.len(), spec))
}

/// A query reads a value of another shape as NULL.
fn checks_shape(read: &Read, spec: &DecodeSpec) -> bool {
    read.is_direct && spec.contract.is_of_load()
}

/// A column matches like any column, with aliases and in any case. The keys below it match exactly.
fn matches_step(name: &str, read: &Read, depth: usize, spec: &DecodeSpec) -> bool {
    match read.path.get(depth) {
        Some(Step::Field(column)) if depth == 0 && read.is_column => {
            spec.contract.names_of(column).any(|wanted| wanted.eq_ignore_ascii_case(name))
        }
        Some(Step::Field(wanted)) => wanted == name,
        Some(Step::Element) | None => false,
    }
}

/// A JSON value, or a type in a schema.
trait Node<'a>: Copy {
    /// `None` unless it is an object.
    fn members(self) -> Option<impl Iterator<Item = (Cow<'a, str>, Self)>>;

    fn elements(self) -> impl Iterator<Item = Self>;

    fn is_array(&self) -> bool;

    /// False for the usual placeholders of a missing value, and for a type such as a string, which may contain JSON.
    fn has_definite_shape(self) -> bool;
}

impl<'a> Node<'a> for &'a str {
    fn members(self) -> Option<impl Iterator<Item = (Cow<'a, str>, Self)>> {
        self.starts_with('{').then(|| scan::members(self).map(|(name, value)| (scan::unescape(name), value)))
    }

    fn elements(self) -> impl Iterator<Item = Self> {
        scan::elements(self)
    }

    fn is_array(&self) -> bool {
        self.starts_with('[')
    }

    fn has_definite_shape(self) -> bool {
        !matches!(self.trim_end(), "null" | "\"\"" | "[]")
    }
}

impl<'a> Node<'a> for &'a DataType {
    fn members(self) -> Option<impl Iterator<Item = (Cow<'a, str>, Self)>> {
        let DataType::Struct(fields) = self else { return None };
        Some(fields.iter().map(|field| (Cow::from(field.name()), field.data_type())))
    }

    fn elements(self) -> impl Iterator<Item = Self> {
        let element = match self {
            DataType::List(element) | DataType::LargeList(element) => Some(element.data_type()),
            _ => None,
        };
        element.into_iter()
    }

    fn is_array(&self) -> bool {
        matches!(**self, DataType::List(_) | DataType::LargeList(_))
    }

    fn has_definite_shape(self) -> bool {
        self.is_numeric() || matches!(self, DataType::List(_) | DataType::LargeList(_))
    }
}

/// Plain columns are checked by the binding, and a read without a group may be missing.
fn is_checked_path(read: &Read) -> bool {
    read.group.is_some() && read.as_column().is_none()
}

/// One for each read of the spec, or none if it has no paths.
pub(crate) fn sightings_in_schema(fields: impl FnOnce() -> Fields, spec: &DecodeSpec) -> Vec<Sighting> {
    let reads = &spec.selection.reads;
    if !reads.iter().any(is_checked_path) {
        return Vec::new();
    }
    let record = DataType::Struct(fields());
    let mut sightings = vec![Sighting::default(); reads.len()];
    for (read, sighting) in reads.iter().zip(&mut sightings).filter(|(read, _)| is_checked_path(read)) {
        sighting.follow(&record, read, 0, spec);
    }
    sightings
}

/// Searches one block of JSON records. A path costs nothing once it is found, which is usually in the first record.
pub(crate) struct PathSearch<'a> {
    spec: &'a DecodeSpec,
    pub(crate) sightings: Vec<Sighting>,
    sample_size: usize,
}

impl<'a> PathSearch<'a> {
    pub(crate) fn new(spec: &'a DecodeSpec) -> Self {
        Self {
            spec,
            sightings: vec![Sighting::default(); spec.selection.reads.len()],
            sample_size: SAMPLED_RECORDS,
        }
    }

    /// Takes the next run of records.
    pub(crate) fn add(&mut self, records: &Records<'_>, block: &[u8]) {
        let sample_size = std::mem::replace(&mut self.sample_size, 1);
        for (read, sighting) in self.spec.selection.reads.iter().zip(&mut self.sightings) {
            if is_checked_path(read) && !sighting.is_present {
                let spans = (0..records.rows()).filter_map(|row| records.record(row));
                let texts = spans.map(|span| &block[span.start..span.end]);
                search_records(sighting, texts, sample_size, read, self.spec);
            }
        }
    }
}

/// Parses the first `sample_size` records. If they lack the path, also parses the later ones that contain its last key as text,
/// so that an optional field is found wherever it first appears.
fn search_records<'a>(
    sighting: &mut Sighting,
    records: impl Iterator<Item = &'a [u8]>,
    sample_size: usize,
    read: &Read,
    spec: &DecodeSpec,
) {
    let Some(Step::Field(key)) = read.path.last() else { return };
    let key_finder = Finder::new(never_escaped_prefix(key));
    for (row, record) in records.enumerate() {
        let is_sampled = row < sample_size;
        if sighting.is_present || (!is_sampled && !sighting.is_absent) {
            return;
        }
        // The decoder reports a record that is not UTF-8.
        if (is_sampled || key_finder.find(record).is_some())
            && let Ok(record) = std::str::from_utf8(record)
        {
            sighting.follow(record.trim_start(), read, 0, spec);
        }
    }
}

/// JSON writers may escape any other character, so only this part of a key is certain to appear as it is.
fn never_escaped_prefix(key: &str) -> &str {
    let end = key.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(key.len());
    &key[..end]
}
