//! Finds a field that is renamed within a JSON file, by comparing the file's first records with its last ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stevedore_types::diagnostic::Note;
use stevedore_types::flattening::SEPARATOR;

use super::mismatch::Mismatch;
use super::{Need, Read};
use crate::ndjson::records::Records;
use crate::spec::DecodeSpec;
use crate::variant::scan;

/// The records that are compared at each end. With fewer, optional fields would often look renamed by chance.
pub(crate) const EDGE_RECORDS: usize = 8;
const MAX_RECORD_BYTES: usize = 64 << 10;
const MAX_DEPTH: usize = 8;

/// The first and the last records of a block or file.
#[derive(Debug, Default)]
pub(crate) struct Edges {
    /// By line, and offset in their block. Blocks end in any order.
    records: BTreeMap<(u64, usize), Bytes>,
}

impl Edges {
    /// Takes the next run of a block's records.
    pub(crate) fn add(&mut self, records: &Records<'_>, block: &Bytes) {
        let head = records.rows().min(EDGE_RECORDS.saturating_sub(self.records.len()));
        let tail = records.rows().saturating_sub(EDGE_RECORDS).max(head);
        for row in (0..head).chain(tail..records.rows()) {
            if let Some(span) = records.record(row).filter(|span| span.end - span.start <= MAX_RECORD_BYTES) {
                self.insert((records.lines()[row], span.start), block.slice(span.start..span.end));
            }
        }
    }

    /// Copies the records of a block, so that its memory can be freed.
    pub(crate) fn merge(&mut self, block: Self) {
        for (position, record) in block.records {
            self.insert(position, Bytes::copy_from_slice(&record));
        }
    }

    fn insert(&mut self, position: (u64, usize), record: Bytes) {
        self.records.insert(position, record);
        if self.records.len() > 2 * EDGE_RECORDS
            && let Some(middle) = self.records.keys().nth(EDGE_RECORDS).copied()
        {
            self.records.remove(&middle);
        }
    }

    /// The note has a line, unlike those about a field that the whole file lacks.
    pub(crate) fn note(&self, spec: &DecodeSpec) -> Option<Note> {
        let (_, first) = self.records.first_key_value()?;
        let (_, last) = self.records.last_key_value()?;
        if self.records.len() < 2 * EDGE_RECORDS || paths_of(first) == paths_of(last) {
            return None;
        }
        let head = Edge::of(self.records.iter().take(EDGE_RECORDS));
        let tail = Edge::of(self.records.iter().skip(EDGE_RECORDS));
        // Some files have their newest records first.
        [(&head, &tail, "last"), (&tail, &head, "first")].into_iter().find_map(|(old, new, end)| {
            let mismatch = renamed_column(old, new, spec).or_else(|| renamed_read(old, new, spec))?;
            let note = mismatch.note(spec);
            Some(Note::new(
                note.diagnostic.with_line(new.line),
                format!("in its {end} records, {}", note.text),
            ))
        })
    }
}

/// The paths in the records at one end, written like a [`Read`].
#[derive(Default)]
struct Edge {
    line: u64,
    /// The number of records that have each path.
    counts: BTreeMap<String, usize>,
}

impl Edge {
    fn of<'a>(records: impl Iterator<Item = (&'a (u64, usize), &'a Bytes)>) -> Self {
        let mut edge = Self::default();
        for ((line, _), record) in records {
            edge.line = *line;
            for path in paths_of(record) {
                *edge.counts.entry(path).or_default() += 1;
            }
        }
        edge
    }

    /// The paths that all of these records have, and none of the others.
    fn own_paths<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a String> {
        let common = self.counts.iter().filter(|(_, count)| **count == EDGE_RECORDS);
        common.map(|(path, _)| path).filter(|path| !other.counts.contains_key(*path))
    }

    fn has_path(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.counts.keys().any(|path| is_wanted(path))
    }
}

/// A column that ends where one that schema evolution adds begins.
fn renamed_column(old: &Edge, new: &Edge, spec: &DecodeSpec) -> Option<Mismatch> {
    let contract = &spec.contract;
    let field_name = |path: &str| match spec.format.flatten_objects {
        true => path.replace('.', SEPARATOR),
        false => path.to_owned(),
    };
    let mut added: Vec<String> = new.own_paths(old).map(|path| field_name(path)).collect();
    added.retain(|name| matches!(contract.need(name), Need::New(_)));
    if added.is_empty() || !spec.of_table {
        return None;
    }
    let has_ended = |column: &&str| {
        let is_source =
            |path: &str| contract.names_of(column).any(|name| name.eq_ignore_ascii_case(&field_name(path)));
        contract.need(column) <= Need::Optional
            && old.own_paths(new).any(|path| is_source(path))
            && !new.has_path(is_source)
    };
    let columns = (0..spec.matched_columns().len()).map(|column| spec.field_name(column));
    let missing: Vec<String> = columns.filter(has_ended).map(str::to_owned).collect();
    let has_vanished = |object: &str| !new.has_path(|path| field_name(path).eq_ignore_ascii_case(object));
    Mismatch::probable_rename(missing, added, &has_vanished, spec)
}

/// A path of the SELECT that ends where an unread field begins beside it, or beside one of its parents.
fn renamed_read(old: &Edge, new: &Edge, spec: &DecodeSpec) -> Option<Mismatch> {
    let reads: Vec<(&Read, String)> =
        spec.selection.reads.iter().map(|read| (read, read.to_string())).collect();
    let is_source = |(read, written): &(&Read, String), path: &str| match read.is_column {
        true => spec.contract.names_of(written).any(|name| name.eq_ignore_ascii_case(path)),
        false => written == path,
    };
    reads.iter().find_map(|candidate| {
        let (read, written) = candidate;
        let mut alternatives = reads.iter().filter(|(other, _)| other.group == read.group);
        if read.group.is_none()
            || !old.own_paths(new).any(|path| is_source(candidate, path))
            || alternatives.any(|other| new.has_path(|path| is_source(other, path)))
        {
            return None;
        }
        let unread = new.own_paths(old).filter_map(|path| {
            let (parent, name) = path.split_at(path.rfind('.').map_or(0, |dot| dot + 1));
            let prefix = format!("{path}.");
            let is_read = reads.iter().any(|other| is_source(other, path) || other.1.starts_with(&prefix));
            (written.starts_with(parent) && !is_read).then(|| name.to_owned())
        });
        let unread: Vec<String> = unread.collect();
        (!unread.is_empty()).then(|| Mismatch::MissingRead { read: Read::clone(read), unread })
    })
}

fn paths_of(record: &[u8]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    add_paths(std::str::from_utf8(record).unwrap_or_default().trim_start(), "", 0, &mut paths);
    paths
}

/// Follows only the first element of an array.
fn add_paths(value: &str, parent: &str, depth: usize, paths: &mut BTreeSet<String>) {
    if depth == MAX_DEPTH {
        return;
    }
    if value.starts_with('{') {
        for (name, member) in scan::members(value) {
            let separator = if depth == 0 { "" } else { "." };
            let path = format!("{parent}{separator}{}", scan::unescape(name));
            add_paths(member, &path, depth + 1, paths);
            paths.insert(path);
        }
    } else if let Some(element) = scan::elements(value).next() {
        add_paths(element, &format!("{parent}[]"), depth + 1, paths);
    }
}

impl DecodeSpec {
    /// Whether a load would accept the new name of a field, as one that the SELECT skips or that evolution adds.
    pub(crate) fn compares_edges(&self) -> bool {
        self.contract.is_of_load() && (!self.selection.reads.is_empty() || self.contract.has_new_columns())
    }
}
