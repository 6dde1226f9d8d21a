//! Finds a value that a COPY without a column list would put into another column once the table's columns change.
//!
//! A shift can take two statements, such as DROP COLUMN and ADD COLUMN, between which the COPY fails. The table's earlier
//! schemas show where the values went before.

use std::cmp::Reverse;

use iceberg::spec::{NestedFieldRef, TableMetadata};
use stevedore_parser::ast::{CopyInto, CopySource, TransformItem};
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_format::FileFormat;

/// The column that a value went into, and the one that it would go into.
pub struct Shift {
    pub from: String,
    pub to: String,
}

/// Which columns a COPY without a column list fills by position.
pub enum Positions {
    /// A SELECT with this many expressions, which runs only while the table has as many columns.
    Expressions(usize),
    /// The fields of a file, and the expressions before and after the `*` that selects them.
    Fields { leading: usize, trailing: usize, are_matched_by_name: bool },
}

impl Positions {
    pub fn of_copy(copy: &CopyInto, format: &FileFormat) -> Self {
        let has_names = !format.is_positional();
        let CopySource::Transform(transform) = &copy.source else {
            return Self::Fields { leading: 0, trailing: 0, are_matched_by_name: has_names };
        };
        let Some(items) = &transform.items else {
            return Self::Fields { leading: 0, trailing: 0, are_matched_by_name: has_names };
        };
        match items.iter().position(TransformItem::is_star) {
            Some(star) => Self::Fields {
                leading: star,
                trailing: items.len() - star - 1,
                are_matched_by_name: has_names,
            },
            None => Self::Expressions(items.len()),
        }
    }

    /// The first shift if the table gets the columns `new`, for a COPY that was stored at `defined_on_ms`.
    pub fn find_shift(
        &self,
        metadata: &TableMetadata,
        new: &[String],
        defined_on_ms: UnixMillis,
    ) -> Option<Shift> {
        let versions = versions_newest_first(metadata);
        let current = metadata.current_schema().as_struct().fields();
        let pairs: Vec<(&NestedFieldRef, &String)> = match *self {
            Self::Expressions(count) if count != new.len() => return None,
            Self::Expressions(count) => {
                let old = versions.iter().find(|columns| columns.len() == count)?;
                old.iter().zip(new).collect()
            }
            Self::Fields { leading, trailing, are_matched_by_name } => {
                let mut old = current;
                if !are_matched_by_name && !had_current_schema_at(metadata, defined_on_ms) {
                    old = versions
                        .iter()
                        .copied()
                        .find(|columns| columns.len() >= new.len())
                        .unwrap_or(current);
                }
                let front = if are_matched_by_name { leading } else { new.len().saturating_sub(trailing) };
                let front = front.min(old.len().saturating_sub(trailing));
                let from_end = current.iter().rev().zip(new.iter().rev()).take(trailing);
                old.iter().zip(new).take(front).chain(from_end).collect()
            }
        };
        let (old, new) = pairs.into_iter().find(|(old, new)| !has_had_name(&versions, old.id, new))?;
        Some(Shift { from: old.name.clone(), to: new.clone() })
    }
}

/// The columns of each of the table's schemas.
fn versions_newest_first(metadata: &TableMetadata) -> Vec<&[NestedFieldRef]> {
    let mut schemas: Vec<_> = metadata.schemas_iter().collect();
    // A table that returns to an earlier schema uses its id again.
    let current_id = metadata.current_schema_id();
    schemas.sort_by_key(|schema| (schema.schema_id() != current_id, Reverse(schema.schema_id())));
    schemas.into_iter().map(|schema| schema.as_struct().fields()).collect()
}

/// Schemas have no times, so only a snapshot can show that.
fn had_current_schema_at(metadata: &TableMetadata, time_ms: UnixMillis) -> bool {
    let current_id = Some(metadata.current_schema_id());
    metadata
        .snapshots()
        .any(|snapshot| snapshot.schema_id() == current_id && snapshot.timestamp_ms() <= time_ms)
}

/// A column of that name is the same column, or replaces it on purpose.
fn has_had_name(versions: &[&[NestedFieldRef]], field_id: i32, name: &str) -> bool {
    let mut fields = versions.iter().copied().flatten();
    fields.any(|field| field.id == field_id && field.name.eq_ignore_ascii_case(name))
}
