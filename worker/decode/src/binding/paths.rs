//! Looks for the paths that a SELECT reads, in JSON records and in schemas.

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

/// What a file shows of a path. A NULL on the way shows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub(super) is_present: bool,
    /// Some object lacks the next step.
    pub(super) is_absent: bool,
    /// Some value on the way cannot have the next step, such as a number in place of an object. Only for a strict table.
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

    /// Follows a path from its step `depth`.
    fn follow<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        match read.path.get(depth) {
            None => self.is_present = true,
            Some(Step::Element) if node.is_array() => {
                node.elements().for_each(|element| self.follow(element, read, depth + 1, spec))
            }
            Some(Step::Element) if checks_shape(read, spec) => {
                // FLATTEN also takes the values of an object.
                let Some(members) = node.members() else {
                    return self.add_other_shape(node, read, depth, spec);
                };
                members.for_each(|(_, value)| self.follow(value, read, depth + 1, spec));
            }
            Some(Step::Element) => {}
            Some(Step::Field(_)) => {
                let Some(mut members) = node.members() else {
                    return self.add_other_shape(node, read, depth, spec);
                };
                match members.find(|(name, _)| is_step(name, read, depth, spec)) {
                    Some((_, value)) => self.follow(value, read, depth + 1, spec),
                    None => self.add_absence(node, &read.path[..depth], spec),
                }
            }
        }
    }

    fn add_other_shape<'a>(&mut self, node: impl Node<'a>, read: &Read, depth: usize, spec: &DecodeSpec) {
        // An expression that also reads the value itself expects several shapes.
        let reads_value = |other: &Read| other.target == read.target && other.path[..] == read.path[..depth];
        if checks_shape(read, spec) && node.shows_shape() && !spec.selection.reads.iter().any(reads_value) {
            self.is_absent = true;
            self.has_other_shape = true;
        }
    }

    fn add_absence<'a>(&mut self, object: impl Node<'a>, parents: &[Step], spec: &DecodeSpec) {
        self.is_absent = true;
        if !self.unread.is_empty() {
            return;
        }
        let is_read = |name: &str| {
            let mut reads = spec.selection.reads.iter();
            reads.any(|read| read.path.starts_with(parents) && is_step(name, read, parents.len(), spec))
        };
        let unread = object.members().into_iter().flatten().filter(|(name, _)| !is_read(name));
        self.unread.extend(unread.take(MAX_UNREAD_NAMES).map(|(name, _)| name.into_owned()));
    }
}

fn checks_shape(read: &Read, spec: &DecodeSpec) -> bool {
    read.is_direct && spec.contract.is_strict()
}

fn is_step(name: &str, read: &Read, depth: usize, spec: &DecodeSpec) -> bool {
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

    /// False for what stands for a missing value, and for a type that may hold any value.
    fn shows_shape(self) -> bool;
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

    fn shows_shape(self) -> bool {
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

    fn shows_shape(self) -> bool {
        self.is_numeric() || matches!(self, DataType::List(_) | DataType::LargeList(_))
    }
}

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
            let Some(Step::Field(key)) =
                read.path.last().filter(|_| is_checked_path(read) && !sighting.is_present)
            else {
                continue;
            };
            // Writers may escape other characters.
            let plain_start =
                key.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
            let key = Finder::new(plain_start);
            for (row, span) in (0..records.rows()).filter_map(|row| records.record(row)).enumerate() {
                let is_sampled = row < sample_size;
                if sighting.is_present || !(is_sampled || sighting.is_absent) {
                    break;
                }
                let record = &block[span.start..span.end];
                if (is_sampled || key.find(record).is_some())
                    && let Ok(record) = std::str::from_utf8(record)
                {
                    sighting.follow(record.trim_start(), read, 0, self.spec);
                }
            }
        }
    }
}
