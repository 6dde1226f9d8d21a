//! The changes for a file that lacks columns or has new fields.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Answer, Change, Field, Fix, Profile, Question};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{InferredType, Route};

use super::{Situation, listed, quoted_names};

/// The share of letter pairs, in percent, from which two names are alike.
const SIMILAR_PERCENT: usize = 60;
const MIN_ABBREVIATION: usize = 3;
/// The other new fields that a question offers as a column's new name.
const MAX_OTHER_NAMES: usize = 4;
/// More pairs than this, which only their types or places suggest, share one question.
const MAX_SEPARATE_GUESSES: usize = 3;
/// These bound the comparisons for a file whose keys are data.
const MAX_PAIRED_NAMES: usize = 1_000;
const MAX_LETTER_COMPARISONS: usize = 10_000;
const MAX_COMPARED_LETTERS: usize = 64;

/// Where an unmatched name is: after which matched column, as which of how many unmatched names in a row.
type Place = (Option<i32>, usize, usize);

/// A missing column, and a new field that may have replaced it.
struct Pair<'a> {
    column: &'a Column,
    field: &'a Field,
    is_needed: bool,
    /// In percent. At 100, the names differ only in case and punctuation.
    similarity: usize,
    /// As `similarity`, but by single letters. It suffices to choose a pair, but not to call it likely.
    resemblance: usize,
    has_same_place: bool,
    /// Its neighbours are matched, on both sides.
    is_alone_in_place: bool,
    has_same_kind: bool,
}

pub(super) fn decide(profile: &Profile, situation: &Situation<'_>, fix: &mut Fix) -> Option<()> {
    let names = &profile.names;
    let mut new: Vec<&Field> = profile
        .fields
        .iter()
        .filter(|field| names.new.iter().any(|name| name.eq_ignore_ascii_case(&field.name)))
        .collect();
    let repeated = possibly_repeated_fields(profile, situation);
    new.retain(|field| !repeated.contains(field));
    fix.questions.extend(repetition_question(&repeated, situation));
    let mut needed: Vec<&Column> =
        names.needed.iter().filter_map(|name| situation.table.column(name)).collect();
    let pairs = best_pairs(profile, situation, &new);
    let is_unrelated = !new.is_empty() && new.len() == profile.fields.len();
    if is_unrelated && 2 * pairs.iter().filter(|pair| pair.similarity >= SIMILAR_PERCENT).count() < new.len()
    {
        return None;
    }
    let is_only_change = needed.len() == 1 && new.len() == 1;
    new.retain(|field| pairs.iter().all(|pair| pair.field.name != field.name));
    needed.retain(|column| pairs.iter().all(|pair| pair.column.id != column.id));

    // One answer suffices if a producer has changed the style of its names.
    let (restyled, others): (Vec<Pair<'_>>, Vec<Pair<'_>>) =
        pairs.into_iter().partition(|pair| pair.similarity == 100);
    if !restyled.is_empty() {
        fix.questions.push(rename_question(&restyled, true, situation));
    }
    let candidates: Vec<&Field> = new.iter().copied().chain(others.iter().map(|pair| pair.field)).collect();
    let is_likely = |pair: &Pair<'_>| pair.is_likely(is_only_change, situation);
    let (mut guesses, mut others): (Vec<Pair<'_>>, Vec<Pair<'_>>) =
        others.into_iter().partition(|pair| !is_likely(pair) && pair.resemblance < SIMILAR_PERCENT);
    if guesses.len() <= MAX_SEPARATE_GUESSES {
        others.append(&mut guesses);
    }
    for pair in others {
        let other_names = other_name_answers(&pair, &candidates, situation);
        let is_likely = is_likely(&pair);
        let mut question = rename_question(&[pair], is_likely, situation);
        let dismissal = question.answers.len() - 1;
        question.answers.splice(dismissal..dismissal, other_names);
        fix.questions.push(question);
    }
    if !guesses.is_empty() {
        fix.questions.push(rename_question(&guesses, false, situation));
    }
    fix.questions.extend(separated_aliases_question(profile, situation));
    if !needed.is_empty() {
        let changes = needed.iter().map(|column| make_optional(column, situation)).collect::<Option<_>>()?;
        let text = format!(
            "it lacks {}. Was that dropped, or is the file broken?",
            quoted_names(needed.iter().map(|column| column.name.as_str()))
        );
        fix.questions.push(Question::new(
            text,
            vec![Answer::new("dropped: files may lack it, and get NULL", changes)],
        ));
    }
    if situation.takes_new_columns && situation.evolves {
        let doubtful: Vec<&Field> =
            new.extract_if(.., |field| situation.types.has_only_doubtful_markers(field)).collect();
        fix.questions.extend(marker_question(&doubtful, situation));
    }
    if !new.is_empty() && situation.takes_new_columns {
        let changes: Vec<Change> = new.iter().map(|field| add_column(field, situation)).collect();
        if situation.evolves {
            fix.changes.extend(changes);
        } else {
            let fields = listed(new.iter().map(|field| describe_field(field, situation)));
            let text = format!("the table has no column for {fields}. Should it be added?");
            fix.questions
                .push(Question::new(text, vec![Answer::new("add it; earlier rows get NULL", changes)]));
        }
    }
    Some(())
}

/// The missing columns and new fields that have similar names and types. Nobody confirms these, and a place alone proves too little.
pub(super) fn similar_pairs(profile: &Profile, situation: &Situation<'_>) -> Vec<(String, String)> {
    let names = &profile.names;
    let new: Vec<&Field> = profile.fields.iter().filter(|field| names.new.contains(&field.name)).collect();
    let mut pairs = best_pairs(profile, situation, &new);
    pairs.retain(Pair::is_similar);
    pairs.iter().map(|pair| (pair.column.name.clone(), pair.field.name.clone())).collect()
}

impl Pair<'_> {
    fn is_similar(&self) -> bool {
        self.similarity >= SIMILAR_PERCENT && (self.has_same_kind || self.column.ty == SqlType::String)
    }

    /// A wrong alias puts values into the wrong column, whereas a missed one only splits them between two. So it needs evidence.
    fn is_likely(&self, is_only_change: bool, situation: &Situation<'_>) -> bool {
        if self.similarity >= SIMILAR_PERCENT {
            return self.is_similar();
        }
        // A field that the statement does not read may have been there all along.
        let is_surely_new = situation.takes_new_columns || self.similarity > 0;
        let has_no_rival = self.is_alone_in_place || (is_only_change && self.is_needed);
        self.has_same_kind && is_surely_new && has_no_rival
    }
}

/// The second field of a name is read as `name_2`. Either may be the one that earlier files had, so evolution must not add it.
fn possibly_repeated_fields<'a>(profile: &'a Profile, situation: &Situation<'_>) -> Vec<&'a Field> {
    if profile.stop.as_ref().is_none_or(|stop| stop.code != Code::PROBABLE_RENAME) {
        return Vec::new();
    }
    let aliases = &situation.field_options.aliases;
    let columns = situation.table.columns.iter();
    let known: HashSet<String> =
        columns.flat_map(|column| aliases.names_of(&column.name)).map(str::to_lowercase).collect();
    let present: HashSet<String> = profile.fields.iter().map(|field| field.name.to_lowercase()).collect();
    let is_repetition = |field: &&Field| {
        let name = field.name.to_lowercase();
        let Some((first, number)) = name.rsplit_once('_') else { return false };
        number.parse::<u8>().is_ok()
            && !known.contains(&name)
            && known.contains(first)
            && present.contains(first)
    };
    profile.fields.iter().filter(is_repetition).collect()
}

fn repetition_question(repeated: &[&Field], situation: &Situation<'_>) -> Option<Question> {
    if repeated.is_empty() || !situation.takes_new_columns {
        return None;
    }
    let fields = listed(repeated.iter().map(|field| describe_field(field, situation)));
    let text =
        format!("{fields} may be the second field of one name. Is the first of the two the existing column?");
    let changes = repeated.iter().map(|field| add_column(field, situation)).collect();
    Some(Question::new(text, vec![Answer::new("yes: add a column for the second", changes)]))
}

/// For a file that has a column's own name beside one of its aliases, which therefore names something else now.
fn separated_aliases_question(profile: &Profile, situation: &Situation<'_>) -> Option<Question> {
    let field_named = |name: &str| profile.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name));
    let mut changes = Vec::new();
    let mut descriptions = Vec::new();
    for column in &situation.table.columns {
        let mut names = situation.field_options.aliases.of_column(&column.name).to_vec();
        let fields: Vec<&Field> = names.iter().filter_map(|name| field_named(name)).collect();
        if fields.is_empty() || field_named(&column.name).is_none() {
            continue;
        }
        names.retain(|name| field_named(name).is_none());
        changes.push(Change::SetAliases { column: column.name.clone(), names });
        changes.extend(fields.iter().map(|field| add_column(field, situation)));
        descriptions.extend(
            fields
                .iter()
                .map(|field| format!("'{}' and its alias {}", column.name, describe_field(field, situation))),
        );
    }
    let text = format!("it has both {}. Are they different columns now?", listed(descriptions));
    (situation.takes_new_columns && !changes.is_empty()).then(|| {
        Question::new(
            text,
            vec![Answer::new("yes: remove the alias, and add a column of that name", changes)],
        )
    })
}

/// Each column and each field is in at most one pair.
fn best_pairs<'a>(profile: &'a Profile, situation: &Situation<'a>, new: &[&'a Field]) -> Vec<Pair<'a>> {
    let names = &profile.names;
    let (column_places, field_places) = places(profile, situation);
    let optional = names.optional.iter().filter(|name| !situation.retired_columns.contains(name));
    let missing = names.needed.iter().map(|name| (name, true)).chain(optional.map(|name| (name, false)));
    let letters: Vec<Vec<char>> = new.iter().map(|field| letters_of(&field.name)).collect();
    let compares_letters = (names.needed.len() + names.optional.len()) * new.len() <= MAX_LETTER_COMPARISONS;
    let mut candidates = Vec::new();
    for (name, is_needed) in missing.take(MAX_PAIRED_NAMES) {
        let Some(column) = situation.table.column(name) else { continue };
        let own_letters = letters_of(&column.name);
        let place = column_places.get(column.name.as_str());
        for (field, letters) in new.iter().zip(&letters).take(MAX_PAIRED_NAMES) {
            let has_same_place = place.is_some() && place == field_places.get(field.name.as_str());
            let pair = Pair {
                column,
                field,
                is_needed,
                similarity: similarity(&own_letters, letters),
                resemblance: if compares_letters { resemblance(&own_letters, letters) } else { 0 },
                has_same_place,
                is_alone_in_place: has_same_place && place.is_some_and(|(_, _, count)| *count == 1),
                has_same_kind: holds_field(&column.ty, field),
            };
            if pair.similarity >= SIMILAR_PERCENT || pair.has_same_place || pair.has_same_kind {
                candidates.push(pair);
            }
        }
    }
    candidates.sort_by_key(|pair| {
        let if_clear = |percent: usize| if percent >= SIMILAR_PERCENT { percent } else { 0 };
        let names = (if_clear(pair.similarity), if_clear(pair.resemblance));
        Reverse((names, pair.has_same_place, pair.is_needed, pair.resemblance))
    });
    let mut paired_columns = HashSet::new();
    let mut paired_fields = HashSet::new();
    candidates.retain(|pair| {
        let is_free = !paired_columns.contains(&pair.column.id) && !paired_fields.contains(&pair.field.name);
        if is_free {
            paired_columns.insert(pair.column.id);
            paired_fields.insert(pair.field.name.clone());
        }
        is_free
    });
    candidates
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
            places.insert(*name, (anchor, number, unmatched.len()));
        }
    }
    places
}

fn letters_of(name: &str) -> Vec<char> {
    name.to_lowercase().chars().filter(|letter| letter.is_alphanumeric()).collect()
}

/// The share of adjacent letters that two names have in common. A name is also like one that it begins or ends, as `lat` does `latitude`.
fn similarity(one: &[char], other: &[char]) -> usize {
    if one == other && !one.is_empty() {
        return 100;
    }
    let shared = one.windows(2).filter(|pair| other.windows(2).any(|candidate| candidate == *pair)).count();
    let pairs = one.len().saturating_sub(1) + other.len().saturating_sub(1);
    let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
    let is_abbreviation =
        short.len() >= MIN_ABBREVIATION && (long.starts_with(short) || long.ends_with(short));
    (200 * shared / pairs.max(1)).clamp(if is_abbreviation { SIMILAR_PERCENT } else { 0 }, 99)
}

/// The share of letters that two names have in common, in the same order.
fn resemblance(one: &[char], other: &[char]) -> usize {
    // The length of the longest common subsequence with each prefix of `other`.
    let mut lengths = vec![0; other.len() + 1];
    for letter in one.iter().take(MAX_COMPARED_LETTERS) {
        let mut diagonal = 0;
        for (index, candidate) in other.iter().enumerate() {
            let above = lengths[index + 1];
            lengths[index + 1] = if letter == candidate { diagonal + 1 } else { above.max(lengths[index]) };
            diagonal = above;
        }
    }
    200 * lengths[other.len()] / (one.len() + other.len()).max(1)
}

fn holds_field(column: &SqlType, field: &Field) -> bool {
    // Many producers quote their numbers.
    let is_number = field.example.as_ref().is_some_and(|example| example.parse::<f64>().is_ok());
    (is_number && column.is_numeric()) || field.ty.as_ref().is_none_or(|ty| is_same_kind(ty, column))
}

fn is_same_kind(one: &SqlType, other: &SqlType) -> bool {
    let is_time = |ty: &SqlType| matches!(ty, SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz);
    one == other || (one.is_numeric() && other.is_numeric()) || (is_time(one) && is_time(other))
}

fn rename_question(pairs: &[Pair<'_>], is_likely: bool, situation: &Situation<'_>) -> Question {
    let mut renames = Vec::new();
    let mut additions = Some(Vec::new());
    for Pair { column, field, is_needed, .. } in pairs {
        renames.push(add_alias(column, field, situation));
        let Some(changes) = &mut additions else { continue };
        if situation.takes_new_columns {
            changes.push(add_column(field, situation));
        }
        match make_optional(column, situation) {
            _ if !is_needed => {}
            Some(change) => changes.push(change),
            None => additions = None,
        }
    }
    let mut answers = vec![Answer::new("renamed: load it into the existing column", renames)];
    answers.extend(
        additions.map(|changes| Answer::new("unrelated: one was dropped, and the other is new", changes)),
    );
    if !is_likely {
        answers.reverse();
    }
    let text = format!(
        "it lacks {} and adds {}. Was that renamed?",
        listed(pairs.iter().map(|pair| format!("'{}' ({})", pair.column.name, pair.column.ty))),
        listed(pairs.iter().map(|pair| describe_field(pair.field, situation)))
    );
    Question::new(text, answers)
}

/// For the case that the column was renamed, but not to the field of its pair.
fn other_name_answers(pair: &Pair<'_>, candidates: &[&Field], situation: &Situation<'_>) -> Vec<Answer> {
    let column = pair.column;
    let letters = letters_of(&column.name);
    let mut fields = candidates.to_vec();
    fields.retain(|field| field.name != pair.field.name && holds_field(&column.ty, field));
    fields.sort_by_cached_key(|field| Reverse(resemblance(&letters, &letters_of(&field.name))));
    let answer = |field: &&Field| {
        let mut changes = vec![add_alias(column, field, situation)];
        changes.extend(situation.takes_new_columns.then(|| add_column(pair.field, situation)));
        Answer::new(format!("renamed, but to {}", describe_field(field, situation)), changes)
    };
    fields.iter().take(MAX_OTHER_NAMES).map(answer).collect()
}

fn add_alias(column: &Column, field: &Field, situation: &Situation<'_>) -> Change {
    let mut names = situation.field_options.aliases.of_column(&column.name).to_vec();
    names.push(field.name.clone());
    Change::SetAliases { column: column.name.clone(), names }
}

/// `None` for a column that every change of a keyed table needs.
fn make_optional(column: &Column, situation: &Situation<'_>) -> Option<Change> {
    (!situation.key_columns.contains(&column.name))
        .then(|| Change::MakeOptional { column: column.name.clone() })
}

/// The question for new fields that have only words such as `NA`.
fn marker_question(fields: &[&Field], situation: &Situation<'_>) -> Option<Question> {
    let marker = fields.first()?.values.markers.first()?;
    let waiting_columns = fields.iter().map(|field| Change::AddColumn {
        column: field.name.clone(),
        ty: SqlType::String,
        null_markers: situation.types.markers(&field.values),
        is_provisional: true,
    });
    let answers = vec![
        Answer::new(
            "missing: it loads as NULL, and the first other values set the type",
            waiting_columns.collect(),
        ),
        Answer::new(
            "text: it loads as it is",
            fields.iter().map(|field| add_column(field, situation)).collect(),
        ),
    ];
    let names = quoted_names(fields.iter().map(|field| field.name.as_str()));
    Some(Question::new(
        format!("it adds {names}, with no value but '{marker}'. Is that a missing value, or text?"),
        answers,
    ))
}

fn add_column(field: &Field, situation: &Situation<'_>) -> Change {
    let InferredType { ty, null_markers, is_provisional } = situation.types.new_column(field, Route::Load);
    Change::AddColumn { column: field.name.clone(), ty, null_markers, is_provisional }
}

fn describe_field(field: &Field, situation: &Situation<'_>) -> String {
    let InferredType { ty, is_provisional, .. } = situation.types.new_column(field, Route::Load);
    match &field.example {
        _ if is_provisional || field.ty.is_none() => format!("'{}' (without values)", field.name),
        Some(example) => format!("'{}' ({ty}, such as '{example}')", field.name),
        None => format!("'{}' ({ty})", field.name),
    }
}
