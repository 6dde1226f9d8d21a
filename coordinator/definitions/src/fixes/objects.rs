//! FLATTEN_OBJECTS: finds an object that has vanished where one with the same keys has appeared. Its fields share one verdict.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use stevedore_types::drift::{Agreement, Field, Profile};
use stevedore_types::flattening::{enclosing_objects, is_within, renamed_paths, split_name};

use super::Situation;
use super::pairs::{MAX_PAIRED_NAMES, Pair, Verdict};
use super::similarity::{Name, SIMILAR_PERCENT};

/// Each object is renamed at most once.
pub(super) fn pair_objects<'a>(
    profile: &'a Profile,
    situation: &Situation<'a>,
    new: &[&'a Field],
) -> Vec<Pair<'a>> {
    if !situation.format.flatten_objects {
        return Vec::new();
    }
    let aliases = &situation.field_options.aliases;
    let is_in_use = |name: &str| situation.retired_columns.iter().all(|retired| retired != name);
    let missing = profile.names.needed.iter().chain(&profile.names.optional).filter(|name| is_in_use(name));
    let mut candidates = Vec::new();
    for ((old, new_object), pairs) in candidate_objects(profile, situation, new) {
        let old_keys = missing
            .clone()
            .filter(|column| aliases.names_of(column).any(|name| is_within(name, old)))
            .count();
        let new_keys = new.iter().filter(|field| is_within(&field.name, new_object)).count();
        let has_same_keys = 2 * pairs.len() >= new_keys.max(old_keys);
        if has_same_keys && old_keys > 0 && is_in_use(old) {
            candidates.push((judge(old, new_object, &pairs), old, new_object, pairs));
        }
    }
    candidates.sort_by_key(|(verdict, .., pairs)| Reverse((*verdict, pairs.len())));
    let mut chosen: Vec<Pair<'a>> = Vec::new();
    let mut taken: HashSet<&str> = HashSet::new();
    for (verdict, old, new_object, pairs) in &candidates {
        if taken.contains(old) || taken.contains(new_object) {
            continue;
        }
        taken.extend([*old, *new_object]);
        let mut equals = candidates
            .iter()
            .filter(|other| other.0 == *verdict && (other.1 == *old) != (other.2 == *new_object));
        let verdict = if equals.next().is_some() { Verdict::Unsure.min(*verdict) } else { *verdict };
        for mut pair in pairs.iter().cloned() {
            pair.verdict = verdict;
            chosen.push(pair);
        }
    }
    chosen
}

/// The fields that two objects have in common, by the names of the one that the file lacks, and the one that the table lacks.
fn candidate_objects<'a>(
    profile: &'a Profile,
    situation: &Situation<'a>,
    new: &[&'a Field],
) -> BTreeMap<(&'a str, &'a str), Vec<Pair<'a>>> {
    let aliases = &situation.field_options.aliases;
    let in_file = objects_around(profile.fields.iter().map(|field| field.name.as_str()));
    let in_table =
        objects_around(situation.table.columns.iter().flat_map(|column| aliases.names_of(&column.name)));
    let mut candidates: BTreeMap<_, Vec<Pair<'a>>> = BTreeMap::new();
    for name in profile.names.needed.iter().chain(&profile.names.optional).take(MAX_PAIRED_NAMES) {
        let Some(column) = situation.table.column(name) else { continue };
        for field in new.iter().take(MAX_PAIRED_NAMES) {
            // The newest alias is what files have called it last.
            let renames = aliases.names_of(&column.name).filter_map(|name| renamed_paths(name, &field.name));
            let Some((old, new_object)) = renames.filter(|(_, path)| *path != field.name).last() else {
                continue;
            };
            if !in_file.contains(&old.to_lowercase()) && !in_table.contains(&new_object.to_lowercase()) {
                let pair = Pair::within(new_object, column, field, profile, situation);
                candidates.entry((old, new_object)).or_default().push(pair);
            }
        }
    }
    candidates
}

/// In lower case.
fn objects_around<'a>(names: impl Iterator<Item = &'a str>) -> HashSet<String> {
    names.flat_map(enclosing_objects).map(str::to_lowercase).collect()
}

/// Objects of one kind, such as a sender and a receiver, have equal keys and values. So only a name can prove a rename.
fn judge(old: &str, new: &str, pairs: &[Pair<'_>]) -> Verdict {
    let old_key = Name::new(split_name(old).1);
    let new_key = Name::new(split_name(new).1);
    if old_key.is_restyled(&new_key) {
        return Verdict::Proven;
    }
    let is_similar = old_key.similarity(&new_key) >= SIMILAR_PERCENT && !old_key.has_other_unit(&new_key);
    let different = pairs.iter().filter(|pair| pair.values == Agreement::Different).count();
    let shared = pairs.iter().filter(|pair| pair.values >= Agreement::Shared).count();
    if different == 0 && is_similar || shared > different {
        Verdict::Renamed
    } else if 2 * different > pairs.len() && !is_similar {
        Verdict::Unrelated
    } else {
        Verdict::Unsure
    }
}
