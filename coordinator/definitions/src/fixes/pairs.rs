//! Pairs missing columns with new fields, and judges whether each pair is a rename. Values decide; names and places break ties.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use stevedore_types::drift::{Agreement, Field, Profile};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;

use super::Situation;
use super::objects::pair_objects;
use super::similarity::{Name, SIMILAR_PERCENT};

/// These bound the comparisons for a file whose keys are data.
pub(super) const MAX_PAIRED_NAMES: usize = 1_000;
const MAX_LETTER_COMPARISONS: usize = 10_000;

/// Where an unmatched name is: after which matched column, and as which of the unmatched names that follow it.
type Place = (Option<i32>, usize);

/// A wrong alias puts values into the wrong column, whereas a missed one only splits them between two. So a rename needs evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Unrelated,
    /// The evidence is weak, or disagrees.
    Unsure,
    Renamed,
    /// Nobody needs to confirm it.
    Proven,
}

/// A missing column, and a new field that may have replaced it.
#[derive(Clone)]
pub(super) struct Pair<'a> {
    pub(super) column: &'a Column,
    pub(super) field: &'a Field,
    pub(super) is_needed: bool,
    pub(super) is_restyled: bool,
    pub(super) values: Agreement,
    pub(super) verdict: Verdict,
    /// Another column, whose name the file now uses for the values of this one.
    pub(super) shifted_name: Option<&'a str>,
    /// Under FLATTEN_OBJECTS: the name of the new object around the field, if that is what may have been renamed.
    pub(super) new_object: Option<&'a str>,
    similarity: usize,
    /// It suffices to choose a pair, but not to call it a rename.
    resemblance: usize,
    has_other_unit: bool,
    has_same_place: bool,
}

/// Each column and each field is in at most one pair. They are in the order of the columns.
pub(super) fn find_pairs<'a>(
    profile: &'a Profile,
    situation: &Situation<'a>,
    new: &[&'a Field],
) -> Vec<Pair<'a>> {
    let of_objects = pair_objects(profile, situation, new);
    let mut paired_columns: HashSet<i32> = of_objects.iter().map(|pair| pair.column.id).collect();
    let mut paired_fields: HashSet<&String> = of_objects.iter().map(|pair| &pair.field.name).collect();
    let candidates = candidates(profile, situation, new);
    let mut pairs = Vec::new();
    let mut rivals = Vec::new();
    for pair in candidates {
        if paired_columns.contains(&pair.column.id) || paired_fields.contains(&pair.field.name) {
            rivals.push(pair);
        } else {
            paired_columns.insert(pair.column.id);
            paired_fields.insert(&pair.field.name);
            pairs.push(pair);
        }
    }
    rivals.retain(|rival| rival.is_restyled || rival.evidence() != [false; 3]);
    let is_only_change = new.len() == 1 && profile.names.needed.len() == 1;
    let supported: Vec<Pair<'_>> = pairs.iter().filter(|pair| pair.is_supported()).cloned().collect();
    for pair in &mut pairs {
        let is_contested = rivals.iter().any(|rival| rival.contests(pair, &supported));
        pair.shifted_name = pair.find_shifted_name(profile, situation);
        // Rare fields often have similar names, as `devDependencies` and `peerDependencies` do.
        let is_by_chance = situation.rare_columns.contains(&pair.column.name)
            && !pair.is_restyled
            && pair.values < Agreement::Shared;
        pair.verdict = pair.judge(is_contested || is_by_chance, is_only_change);
        if pair.verdict == Verdict::Renamed && pair.has_unique_values(profile, situation) {
            pair.verdict = Verdict::Proven;
        }
    }
    if new.len() == profile.fields.len() {
        judge_together(&mut pairs);
    }
    pairs.extend(of_objects);
    pairs.sort_by_key(|pair| situation.table.columns.iter().position(|column| column.id == pair.column.id));
    pairs
}

/// Whether a file that has none of the table's names still seems to belong to it.
pub(super) fn are_related(pairs: &[Pair<'_>], profile: &Profile, situation: &Situation<'_>) -> bool {
    // A file without a header has the values of its first row as names.
    let has_value_as_name = pairs.iter().any(|pair| {
        let values = situation.loaded_values.get(&pair.column.name);
        let is_number = pair.column.ty.is_numeric() && pair.field.name.parse::<f64>().is_ok();
        pair.has_same_place && (is_number || values.is_some_and(|values| values.could_have(&pair.field.name)))
    });
    let is_plausible = |pair: &&Pair<'_>| {
        pair.is_similar()
            || pair.values >= Agreement::Shared
            || pair.has_same_place && pair.values != Agreement::Different
    };
    let plausible = pairs.iter().filter(is_plausible).count();
    !has_value_as_name
        && 2 * plausible >= profile.fields.len()
        && plausible >= situation.table.columns.len().min(2)
}

/// If all names change, as in a translation, columns that keep their places vouch for each other. But nothing is proven, because the
/// file may belong to another table.
fn judge_together(pairs: &mut [Pair<'_>]) {
    let keep_places = pairs.iter().all(|pair| pair.has_same_place && pair.values != Agreement::Different);
    let have_evidence = pairs.iter().any(|pair| pair.values >= Agreement::Shared);
    for pair in pairs {
        if pair.verdict == Verdict::Proven || keep_places && have_evidence && !pair.has_other_unit {
            pair.verdict = Verdict::Renamed;
        }
    }
}

impl<'a> Pair<'a> {
    /// For a field of an object that is judged as a whole.
    pub(super) fn within(
        new_object: &'a str,
        column: &'a Column,
        field: &'a Field,
        profile: &Profile,
        situation: &Situation<'_>,
    ) -> Self {
        Self {
            column,
            field,
            is_needed: profile.names.needed.contains(&column.name),
            is_restyled: false,
            values: compare_values(column, field, profile, situation),
            verdict: Verdict::Unsure,
            shifted_name: None,
            new_object: Some(new_object),
            similarity: 0,
            resemblance: 0,
            has_other_unit: false,
            has_same_place: true,
        }
    }
}

impl Pair<'_> {
    pub(super) fn is_similar(&self) -> bool {
        self.similarity >= SIMILAR_PERCENT
    }

    /// What speaks for a rename: values, name and place.
    fn evidence(&self) -> [bool; 3] {
        [self.values >= Agreement::Shared, self.is_similar(), self.has_same_place]
    }

    fn is_supported(&self) -> bool {
        self.is_restyled
            || self.values >= Agreement::Shared
            || self.is_similar() && self.values != Agreement::Different
    }

    /// Whether this is another partner for the column or field of `chosen`, with evidence that is not merely a part of that pair's.
    fn contests(&self, chosen: &Self, supported: &[Self]) -> bool {
        let is_taken = if self.column.id == chosen.column.id {
            supported.iter().any(|other| other.field.name == self.field.name)
        } else if self.field.name == chosen.field.name {
            supported.iter().any(|other| other.column.id == self.column.id)
        } else {
            return false;
        };
        if chosen.is_restyled {
            return self.is_restyled;
        }
        // A few words among its numbers give a field other values, so they do not outweigh a name that fits as well.
        if self.values == Agreement::Different && !self.is_restyled {
            let fits_as_well = self.is_similar() && self.similarity >= chosen.similarity;
            return fits_as_well && chosen.values < Agreement::Shared && !is_taken;
        }
        if chosen.values == Agreement::Same && self.values != Agreement::Same {
            return false;
        }
        let (own, of_chosen) = (self.evidence(), chosen.evidence());
        let is_weaker =
            own != of_chosen && own.iter().zip(of_chosen).all(|(own, of_chosen)| of_chosen || !own);
        // Two columns with the same values could as well have been swapped.
        let has_equal_values = own == of_chosen && self.values >= Agreement::Shared;
        !is_weaker && (!is_taken || has_equal_values)
    }

    fn judge(&self, is_contested: bool, is_only_change: bool) -> Verdict {
        if self.is_restyled && !is_contested {
            return Verdict::Proven;
        }
        if self.shifted_name.is_some() {
            return Verdict::Unsure;
        }
        let is_doubtful = is_contested || self.has_other_unit && self.values != Agreement::Same;
        if self.is_supported() {
            return if is_doubtful { Verdict::Unsure } else { Verdict::Renamed };
        }
        let is_possible = match self.values {
            Agreement::Different => false,
            Agreement::Unknown => {
                self.has_same_place || is_only_change || self.resemblance >= SIMILAR_PERCENT
            }
            Agreement::Alike | Agreement::Shared | Agreement::Same => true,
        };
        if is_possible || self.is_similar() { Verdict::Unsure } else { Verdict::Unrelated }
    }

    /// A known field that fits this column better than the pair's field does, and better than it fits its own column.
    fn find_shifted_name<'a>(&self, profile: &Profile, situation: &Situation<'a>) -> Option<&'a str> {
        if self.is_restyled {
            return None;
        }
        let has_taken_over = |other: &&Column| {
            let is_of_other = |field: &&Field| field.name.eq_ignore_ascii_case(&other.name);
            profile.fields.iter().find(is_of_other).is_some_and(|field| {
                let own = compare_values(other, field, profile, situation);
                let taken = compare_values(self.column, field, profile, situation);
                taken >= Agreement::Shared && taken > own.max(self.values) && own != Agreement::Unknown
            })
        };
        situation.table.columns.iter().find(has_taken_over).map(|other| other.name.as_str())
    }

    /// Whether the field has the column's many values, and shares them with no other column or new field.
    fn has_unique_values(&self, profile: &Profile, situation: &Situation<'_>) -> bool {
        let (Some(new), Some(earlier)) =
            (profile.samples.get(&self.field.name), situation.loaded_values.get(&self.column.name))
        else {
            return false;
        };
        let columns =
            situation.loaded_values.values().filter(|other| new.agreement_with(other) == Agreement::Same);
        let fields =
            profile.samples.values().filter(|other| other.agreement_with(earlier) == Agreement::Same);
        self.values == Agreement::Same && !self.has_other_unit && columns.count() == 1 && fields.count() == 1
    }
}

/// The possible pairs, from the best to the worst.
fn candidates<'a>(profile: &'a Profile, situation: &Situation<'a>, new: &[&'a Field]) -> Vec<Pair<'a>> {
    let names = &profile.names;
    let (column_places, field_places) = places(profile, situation);
    let is_retired = |name: &String| situation.retired_columns.contains(name);
    // A column that is only seldom filled can still have its name restyled.
    let optional = names.optional.iter().filter(|name| !is_retired(name) || situation.format.flatten_objects);
    let missing = names.needed.iter().map(|name| (name, true)).chain(optional.map(|name| (name, false)));
    let field_names: Vec<Name> =
        new.iter().map(|field| Name::of_field(&field.name, situation.format)).collect();
    let compares_letters = (names.needed.len() + names.optional.len()) * new.len() <= MAX_LETTER_COMPARISONS;
    let mut candidates = Vec::new();
    for (name, is_needed) in missing.take(MAX_PAIRED_NAMES) {
        let Some(column) = situation.table.column(name) else { continue };
        // The newest alias is what files have called it last.
        let own_names: Vec<Name> = situation
            .field_options
            .aliases
            .names_of(&column.name)
            .map(|name| Name::of_field(name, situation.format))
            .collect();
        let place = column_places.get(column.name.as_str());
        for (field, field_name) in new.iter().zip(&field_names).take(MAX_PAIRED_NAMES) {
            let Some(closest) = own_names
                .iter()
                .filter(|own| own.is_beside(field_name))
                .max_by_key(|own| (own.is_restyled(field_name), own.similarity(field_name)))
            else {
                continue;
            };
            let pair = Pair {
                column,
                field,
                is_needed,
                is_restyled: closest.is_restyled(field_name),
                values: compare_values(column, field, profile, situation),
                verdict: Verdict::Unrelated,
                shifted_name: None,
                new_object: None,
                similarity: closest.similarity(field_name),
                resemblance: if compares_letters { closest.resemblance(field_name) } else { 0 },
                has_other_unit: closest.has_other_unit(field_name),
                has_same_place: place.is_some() && place == field_places.get(field.name.as_str()),
            };
            let is_possible = match situation.rare_columns.contains(name) {
                true => pair.is_supported(),
                false => pair.evidence() != [false; 3] || holds_field(&column.ty, field),
            };
            if is_possible && (pair.is_restyled || !is_retired(name)) {
                candidates.push(pair);
            }
        }
    }
    candidates.sort_by_key(|pair| {
        let if_clear = |percent: usize| if percent >= SIMILAR_PERCENT { percent } else { 0 };
        // Values that are merely alike are worth no more than unknown ones.
        let values = if pair.values == Agreement::Alike { Agreement::Unknown } else { pair.values };
        let names = (if_clear(pair.similarity), pair.has_same_place, if_clear(pair.resemblance));
        Reverse((pair.is_restyled, values, names, pair.is_needed, pair.resemblance))
    });
    candidates
}

pub(super) fn compare_values(
    column: &Column,
    field: &Field,
    profile: &Profile,
    situation: &Situation<'_>,
) -> Agreement {
    let samples = profile.samples.get(&field.name).zip(situation.loaded_values.get(&column.name));
    match samples.map_or(Agreement::Unknown, |(new, earlier)| new.agreement_with(earlier)) {
        Agreement::Unknown if column.ty != SqlType::String && !holds_field(&column.ty, field) => {
            Agreement::Different
        }
        agreement => agreement,
    }
}

/// The places of the columns that are missing, and of the fields that are new.
fn places<'a>(
    profile: &'a Profile,
    situation: &Situation<'a>,
) -> (HashMap<&'a str, Place>, HashMap<&'a str, Place>) {
    let mut ids = HashMap::new();
    for column in &situation.table.columns {
        ids.extend(
            situation
                .field_options
                .aliases
                .names_of(&column.name)
                .map(|name| (name.to_lowercase(), column.id)),
        );
    }
    let fields: Vec<(&str, Option<i32>)> = profile
        .fields
        .iter()
        .map(|field| (field.name.as_str(), ids.get(&field.name.to_lowercase()).copied()))
        .collect();
    let present: HashSet<i32> = fields.iter().filter_map(|(_, id)| *id).collect();
    let mut columns = Vec::new();
    for Column { id, name, .. } in &situation.table.columns {
        let is_missing = profile.names.needed.contains(name) || profile.names.optional.contains(name);
        if present.contains(id) {
            columns.push((name.as_str(), Some(*id)));
        } else if is_missing && !situation.retired_columns.contains(name) {
            columns.push((name.as_str(), None));
        }
    }
    (places_of_unmatched(&columns), places_of_unmatched(&fields))
}

fn places_of_unmatched<'a>(names: &[(&'a str, Option<i32>)]) -> HashMap<&'a str, Place> {
    let mut places = HashMap::new();
    for run in names.chunk_by(|_, (_, id)| id.is_none()) {
        let anchor = run[0].1;
        let unmatched = &run[usize::from(anchor.is_some())..];
        for (number, (name, _)) in unmatched.iter().enumerate() {
            places.insert(*name, (anchor, number));
        }
    }
    places
}

pub(super) fn holds_field(column: &SqlType, field: &Field) -> bool {
    // Many producers quote their numbers.
    let is_number = field.example.as_ref().is_some_and(|example| example.parse::<f64>().is_ok());
    (is_number && column.is_numeric()) || field.ty.as_ref().is_none_or(|ty| is_same_kind(ty, column))
}

fn is_same_kind(one: &SqlType, other: &SqlType) -> bool {
    let is_time = |ty: &SqlType| matches!(ty, SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz);
    one == other || (one.is_numeric() && other.is_numeric()) || (is_time(one) && is_time(other))
}
