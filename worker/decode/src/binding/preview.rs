//! What a load would do with the fields of its files, for EXPLAIN and for fixes. Reads no rows.

use stevedore_types::drift::UnmatchedNames;
use stevedore_types::file_format::FormatKind;
use stevedore_types::{Error, Result};

use super::mismatch::Mismatch;
use super::{Binding, Unbound, columns_for_old_hive};
use crate::names::NameIndex;
use crate::spec::DecodeSpec;

/// Where a requested column gets its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The field at this position.
    Field(usize),
    WholeRecord,
    /// A `name=value` directory of the file's path.
    Directory,
    Default,
    Null,
    /// The files lack it, which is an error.
    Missing,
    /// The files lack it, and ON_WARNING stops them for that.
    Held,
}

#[derive(Debug)]
pub struct Preview {
    /// One for each of [`DecodeSpec::matched_columns`].
    pub sources: Vec<Source>,
    /// The positions of the fields that no column takes.
    pub unread: Vec<usize>,
}

impl Preview {
    /// `fields` are those of several files together.
    pub fn new(fields: &[&str], spec: &DecodeSpec) -> Self {
        let fields = effective_names(fields, spec);
        let binding = Binding::of_merged_fields(&fields, spec);
        if takes_whole_records(&binding, spec) {
            return Self { sources: vec![Source::WholeRecord], unread: Vec::new() };
        }
        // An unknown field may be in only one of the files, and is then no reason to hold the others.
        let stopping = Unbound { fields: Vec::new(), ..binding.unbound(&fields, spec) }.stopping(spec);
        let mut sources = Vec::new();
        for (index, position) in binding.positions.iter().enumerate() {
            sources.push(match position {
                Some(position) => Source::Field(*position),
                None => source_without_field(index, fields.len(), &stopping, spec),
            });
        }
        Self { sources, unread: binding.unread }
    }

    /// Whether records without names may have this many fields, although the load has more or fewer columns.
    pub fn accepts_field_count(fields: usize, spec: &DecodeSpec) -> bool {
        !spec.format.error_on_column_count_mismatch || spec.format.field_count == fields
    }
}

fn source_without_field(index: usize, fields: usize, stopping: &[Mismatch], spec: &DecodeSpec) -> Source {
    let column = &spec.columns[index];
    if spec.format.is_positional() {
        return if Preview::accepts_field_count(fields, spec) { Source::Default } else { Source::Missing };
    }
    let is_held = stopping.iter().any(|mismatch| match mismatch {
        Mismatch::ProbableRename { missing, .. } | Mismatch::MissingColumns(missing) => {
            missing.contains(&column.name)
        }
        _ => false,
    });
    if spec.said_elsewhere.contains(&column.name) {
        Source::Directory
    } else if spec.is_required(column) {
        Source::Missing
    } else if is_held {
        Source::Held
    } else if column.has_default && spec.missing_is_default(column) {
        Source::Default
    } else {
        Source::Null
    }
}

/// Judges the named fields of one file as its load would.
///
/// # Errors
/// Bad data with the reason why the file would fail or be held.
pub fn check_file(fields: &[&str], spec: &DecodeSpec) -> Result<()> {
    let fields = effective_names(fields, spec);
    let binding = if spec.format.kind.is_json() {
        let binding = Binding::of_merged_fields(&fields, spec);
        if takes_whole_records(&binding, spec) {
            return Ok(());
        }
        binding.check(&fields, spec)?;
        binding
    } else {
        Binding::new(&fields, &NameIndex::new(fields.iter().copied()), spec)?
    };
    let Some(mismatch) = unbound(&binding, &fields, &[], spec).stopping(spec).into_iter().next() else {
        return Ok(());
    };
    let note = mismatch.note(spec);
    Err(Error::bad_data(spec.contract.rules.on_warning.cause(&note)).diagnosed(note.diagnostic))
}

/// The names of one file for which it would fail or be held. The `marked` fields need a column with NULL_IF.
pub fn unmatched_names(fields: &[&str], marked: &[&str], spec: &DecodeSpec) -> UnmatchedNames {
    let fields = effective_names(fields, spec);
    let binding = Binding::of_merged_fields(&fields, spec);
    let mut names = UnmatchedNames::default();
    if fields.is_empty() || spec.format.is_positional() || takes_whole_records(&binding, spec) {
        return names;
    }
    let unbound = unbound(&binding, &fields, marked, spec);
    let mut mismatches = unbound.mismatches(spec);
    mismatches
        .retain(|mismatch| spec.contract.rules.on_warning.applies_to(&mismatch.note(spec).diagnostic.code));
    let mut lacks_read = false;
    let mut needed = Vec::new();
    for mismatch in mismatches {
        match mismatch {
            Mismatch::ProbableRename { missing, new } => {
                names.optional = missing;
                names.new = new;
            }
            Mismatch::MissingColumns(missing) => needed = missing,
            Mismatch::UnknownFields(unknown) if names.new.is_empty() => names.new = unknown,
            Mismatch::MissingRead { .. } => lacks_read = !spec.of_table,
            Mismatch::UnknownFields(_) | Mismatch::OtherShape(_) => {}
        }
    }
    for index in unbound.lacking(spec) {
        let name = spec.field_name(index);
        let is_needed =
            lacks_read || spec.is_required(&spec.columns[index]) || needed.iter().any(|other| other == name);
        if is_needed && let Some(column) = spec.contract.column(name) {
            names.needed.push(column.name.clone());
        }
    }
    names.optional.retain(|column| names.needed.iter().all(|needed| !needed.eq_ignore_ascii_case(column)));
    if !spec.of_table && !names.needed.is_empty() {
        names.new = unbound.fields;
    }
    names
}

fn takes_whole_records(binding: &Binding, spec: &DecodeSpec) -> bool {
    spec.may_take_whole_records() && binding.positions == [None]
}

fn effective_names<'a>(fields: &[&'a str], spec: &'a DecodeSpec) -> Vec<&'a str> {
    let mut names = fields.to_vec();
    if spec.format.kind == FormatKind::Orc {
        for (name, column) in names.iter_mut().zip(columns_for_old_hive(fields, spec)) {
            *name = column;
        }
    }
    names
}

fn unbound(binding: &Binding, fields: &[&str], marked: &[&str], spec: &DecodeSpec) -> Unbound {
    let mut unbound = binding.unbound(fields, spec);
    if spec.evolves {
        // The spec already has the columns that the load adds. The other fields have no values yet, or need a fix for their NULL_IF.
        unbound.fields.retain(|field| marked.contains(&field.as_str()));
    }
    // Readers omit them unless a column takes them.
    unbound.fields.retain(|field| !spec.format.is_optional_change_field(field));
    unbound
}
