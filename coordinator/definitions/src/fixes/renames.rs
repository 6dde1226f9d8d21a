//! Finds the fields that were renamed between the files of a sample, by the rules for a held file.

use std::collections::HashSet;

use stevedore_types::drift::{Profile, Rename, SampleProfile, UnmatchedNames};
use stevedore_types::edition::Edition;
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;

use super::Situation;
use super::names::similar_pairs;

/// A field replaces another only if their names are similar, no file has both, and the old name does not return.
pub fn find_renames(sample: &SampleProfile, kind: FormatKind) -> Vec<Rename> {
    let mut chains: Vec<Vec<String>> = Vec::new();
    for next in 1..sample.layouts.len() {
        let (earlier, later) = sample.layouts.split_at(next);
        for (old, new) in renames_between(sample, kind, earlier, later) {
            match chains.iter_mut().find(|chain| chain.last() == Some(&old)) {
                Some(chain) => chain.push(new),
                None => chains.push(vec![old, new]),
            }
        }
    }
    let rename = |names: Vec<String>| Rename {
        is_in_all_files: sample.layouts.iter().all(|layout| names.iter().any(|name| layout.contains(name))),
        names,
    };
    chains.into_iter().map(rename).collect()
}

fn renames_between(
    sample: &SampleProfile,
    kind: FormatKind,
    earlier: &[Vec<String>],
    later: &[Vec<String>],
) -> Vec<(String, String)> {
    let (Some(before), Some(after)) = (earlier.last(), later.first()) else { return Vec::new() };
    let absent_from = |names: &[String], layouts: &[Vec<String>]| {
        let present: HashSet<&String> = layouts.iter().flatten().collect();
        names.iter().filter(|name| !present.contains(name)).cloned().collect::<Vec<_>>()
    };
    let names = UnmatchedNames {
        needed: absent_from(before, later),
        optional: Vec::new(),
        new: absent_from(after, earlier),
    };
    let column = |(name, id): (&String, i32)| Column {
        id,
        name: name.clone(),
        ty: sample.field(name).and_then(|field| field.ty.clone()).unwrap_or(SqlType::String),
        nullable: true,
        default: None,
        comment: None,
    };
    let fields = after.iter().filter_map(|name| sample.field(name).cloned()).collect();
    let situation = Situation {
        table: &TableSchema { columns: before.iter().zip(1..).map(column).collect() },
        field_options: &FieldOptions::default(),
        format: &FileFormat::defaults(kind),
        types: &TypePolicy::new(Edition::First, []),
        takes_new_columns: true,
        evolves: true,
        may_rewrite: true,
        key_columns: &[],
        partition_columns: &[],
        retired_columns: &[],
        stubborn_columns: &[],
    };
    similar_pairs(&Profile { fields, names, ..Profile::default() }, &situation)
}
