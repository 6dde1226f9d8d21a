//! Finds the fields that were renamed between the files of a sample, by the rules for a held file.

use std::collections::HashSet;

use stevedore_types::drift::{Field, Profile, Rename, SampleProfile, UnmatchedNames};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;

use super::pairs::{Verdict, find_pairs};
use super::{Loader, Situation};

/// Sets the sample's renames, and removes the values that show them. A field replaces another only if that would be recommended for a
/// held file, no file has both, and the old name does not return.
pub fn add_renames(sample: &mut SampleProfile, kind: FormatKind, flatten_objects: bool) {
    sample.renames = find_renames(sample, &FileFormat { flatten_objects, ..FileFormat::defaults(kind) });
    sample.last_values.clear();
    sample.first_values.clear();
}

fn find_renames(sample: &SampleProfile, format: &FileFormat) -> Vec<Rename> {
    let mut chains: Vec<Vec<String>> = Vec::new();
    for next in 1..sample.layouts.len() {
        let (earlier, later) = sample.layouts.split_at(next);
        for (old, new) in renames_between(sample, format, earlier, later) {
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
    format: &FileFormat,
    earlier: &[Vec<String>],
    later: &[Vec<String>],
) -> Vec<(String, String)> {
    let (Some(before), Some(after)) = (earlier.last(), later.first()) else { return Vec::new() };
    let absent_from = |names: &[String], layouts: &[Vec<String>]| {
        let present: HashSet<&String> = layouts.iter().flatten().collect();
        names.iter().filter(|name| !present.contains(name)).cloned().collect::<Vec<_>>()
    };
    let mut names = UnmatchedNames {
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
    let fields: Vec<Field> = after.iter().filter_map(|name| sample.field(name).cloned()).collect();
    let mut occasional = names.needed.clone();
    occasional.retain(|name| sample.field(name).is_some_and(|field| field.values.is_occasional));
    names.needed.retain(|name| !occasional.contains(name));
    names.optional.clone_from(&occasional);
    let situation = Situation {
        table: &TableSchema { columns: before.iter().zip(1..).map(column).collect() },
        field_options: &FieldOptions::default(),
        format,
        types: &TypePolicy::new([]),
        takes_new_columns: true,
        evolves: true,
        may_rewrite: true,
        key_columns: &[],
        partition_columns: &[],
        retired_columns: &occasional,
        rare_columns: &[],
        stubborn_columns: &[],
        loaded_values: &sample.last_values,
        loader: Loader::Copy,
    };
    let profile = Profile { fields, names, samples: sample.first_values.clone(), ..Profile::default() };
    let new: Vec<&Field> =
        profile.fields.iter().filter(|field| profile.names.new.contains(&field.name)).collect();
    let mut pairs = find_pairs(&profile, &situation, &new);
    pairs.retain(|pair| pair.verdict >= Verdict::Renamed);
    pairs.iter().map(|pair| (pair.column.name.clone(), pair.field.name.clone())).collect()
}
