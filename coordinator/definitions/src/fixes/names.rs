//! The changes for a file that lacks columns or has new fields.

use std::cmp::Reverse;
use std::collections::HashSet;

use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{AffectedColumn, Agreement, Answer, Change, Field, Fix, Profile, Question};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::InferredType;

use super::pairs::{Pair, Verdict, are_related, compare_values, find_pairs, holds_field};
use super::similarity::{Name, SIMILAR_PERCENT};
use super::{Situation, listed, quoted_names};

/// The other new fields that a question offers as a column's new name.
const MAX_OTHER_NAMES: usize = 4;
/// More pairs than this share one question for each verdict.
const MAX_SEPARATE_PAIRS: usize = 40;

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
    let pairs = find_pairs(profile, situation, &new);
    let has_only_new_names = !new.is_empty() && new.len() == profile.fields.len();
    if has_only_new_names && !are_related(&pairs, profile, situation) {
        return None;
    }
    new.retain(|field| pairs.iter().all(|pair| pair.field.name != field.name));
    needed.retain(|column| pairs.iter().all(|pair| pair.column.id != column.id));
    decide_pairs(pairs, &new, profile, situation, fix);

    fix.questions.extend(separated_aliases_question(profile, situation));
    if !needed.is_empty() {
        let changes = needed.iter().map(|column| make_optional(column, situation)).collect::<Option<_>>()?;
        let cause = format!("it lacks {}", quoted_names(needed.iter().map(|column| column.name.as_str())));
        let answers = vec![Answer::new("dropped: files may lack it, and get NULL", changes)];
        let question = Question::new(cause, "Was that dropped, or is the file broken?", answers);
        fix.questions.push(question.about(needed.iter().map(|column| affected(Some(column), None, profile))));
    }
    if situation.takes_new_columns && situation.evolves {
        let doubtful: Vec<&Field> =
            new.extract_if(.., |field| situation.types.has_only_doubtful_markers(field)).collect();
        fix.questions.extend(marker_question(&doubtful, profile, situation));
    }
    if !new.is_empty() && situation.takes_new_columns {
        let changes: Vec<Change> = new.iter().map(|field| add_column(field, situation)).collect();
        if situation.evolves {
            fix.changes.extend(changes);
        } else {
            let fields = listed(new.iter().map(|field| describe_field(field, situation)));
            let answers = vec![Answer::new("add it; earlier rows get NULL", changes)];
            let question = Question::new(
                format!("the table has no column for {fields}"),
                "Should it be added?",
                answers,
            );
            fix.questions.push(question.about(new.iter().map(|field| affected(None, Some(field), profile))));
        }
    }
    Some(())
}

fn decide_pairs(
    mut pairs: Vec<Pair<'_>>,
    unpaired: &[&Field],
    profile: &Profile,
    situation: &Situation<'_>,
    fix: &mut Fix,
) {
    if situation.evolves && !situation.types.has_declared_types {
        let proven = pairs.extract_if(.., |pair| pair.verdict == Verdict::Proven);
        fix.changes.extend(proven.map(|pair| add_alias(pair.column, pair.field, situation)));
    }
    while let Some(object) = pairs.iter().find_map(|pair| pair.new_object) {
        let fields: Vec<Pair<'_>> = pairs.extract_if(.., |pair| pair.new_object == Some(object)).collect();
        fix.questions.push(rename_question(&fields, profile, situation));
    }
    // One answer suffices if a producer has changed the style of its names.
    let restyled: Vec<Pair<'_>> =
        pairs.extract_if(.., |pair| pair.is_restyled && pair.verdict >= Verdict::Renamed).collect();
    if !restyled.is_empty() {
        fix.questions.push(rename_question(&restyled, profile, situation));
    }
    if pairs.len() > MAX_SEPARATE_PAIRS {
        pairs.sort_by_key(|pair| Reverse(pair.verdict));
        let groups = pairs.chunk_by(|one, other| one.verdict == other.verdict);
        fix.questions.extend(groups.map(|group| rename_question(group, profile, situation)));
        return;
    }
    let is_open = |pair: &&Pair<'_>| pair.values != Agreement::Same || pair.verdict < Verdict::Renamed;
    let open_fields = pairs.iter().filter(is_open).map(|pair| pair.field);
    let candidates: Vec<&Field> = unpaired.iter().copied().chain(open_fields).collect();
    for pair in &pairs {
        let mut question = rename_question(std::slice::from_ref(pair), profile, situation);
        let dismissal = question.answers.len() - 1;
        question
            .answers
            .splice(dismissal..dismissal, other_name_answers(pair, &candidates, profile, situation));
        fix.questions.push(question);
    }
}

fn affected(column: Option<&Column>, field: Option<&Field>, profile: &Profile) -> AffectedColumn {
    let sample = field.and_then(|field| profile.samples.get(&field.name));
    AffectedColumn {
        column: column.map(|column| column.name.clone()),
        field: field.map(|field| field.name.clone()),
        examples: sample.map(|sample| sample.examples.clone()).unwrap_or_default(),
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
    let cause = format!("{fields} may be the second field of one name");
    let changes = repeated.iter().map(|field| add_column(field, situation)).collect();
    Some(Question::new(
        cause,
        "Is the first of the two the existing column?",
        vec![Answer::new("yes: add a column for the second", changes)],
    ))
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
    let cause = format!("it has both {}", listed(descriptions));
    (situation.takes_new_columns && !changes.is_empty()).then(|| {
        Question::new(
            cause,
            "Are they different columns now?",
            vec![Answer::new("yes: remove the alias, and add a column of that name", changes)],
        )
    })
}

/// The `pairs` have one verdict.
fn rename_question(pairs: &[Pair<'_>], profile: &Profile, situation: &Situation<'_>) -> Question {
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
    let verdict = pairs[0].verdict;
    let has_alternative = additions.is_some();
    let mut answers = vec![Answer::new("renamed: load it into the existing column", renames)];
    let unrelated = "unrelated: one was dropped, and the other is new";
    answers.extend(additions.map(|changes| Answer::new(unrelated, changes)));
    if verdict < Verdict::Renamed {
        answers.reverse();
    }
    let mut cause = format!(
        "it lacks {} and adds {}{}",
        listed(pairs.iter().map(|pair| format!("'{}' ({})", pair.column.name, pair.column.ty))),
        listed(pairs.iter().map(|pair| describe_field(pair.field, situation))),
        if let [pair] = pairs { describe_agreement(pair.values) } else { "" }
    );
    let mut question = "Was that renamed?".to_owned();
    if let [Pair { shifted_name: Some(other), column, .. }] = pairs {
        cause += &format!(", but its '{other}' has the values of '{}'", column.name);
        question = format!(
            "If the names have shifted, do not answer yet: give '{other}' its new name with ALTER TABLE … RENAME COLUMN. \
             Otherwise, was '{}' renamed?",
            column.name
        );
    }
    Question::new(cause, &question, answers)
        .recommended_if(verdict >= Verdict::Renamed || verdict == Verdict::Unrelated && has_alternative)
        .about(pairs.iter().map(|pair| affected(Some(pair.column), Some(pair.field), profile)))
}

fn describe_agreement(values: Agreement) -> &'static str {
    match values {
        Agreement::Different => ", with other values",
        Agreement::Unknown => "",
        Agreement::Alike => ", with similar values",
        Agreement::Shared | Agreement::Same => ", with the same values",
    }
}

/// For the case that the column was renamed, but not to the field of its pair.
fn other_name_answers(
    pair: &Pair<'_>,
    candidates: &[&Field],
    profile: &Profile,
    situation: &Situation<'_>,
) -> Vec<Answer> {
    let column = pair.column;
    let name = Name::of_field(&column.name, situation.format);
    let name_of = |field: &Field| Name::of_field(&field.name, situation.format);
    let mut fields = candidates.to_vec();
    let is_similar = |field: &Field| name.similarity(&name_of(field)) >= SIMILAR_PERCENT;
    fields.retain(|field| {
        field.name != pair.field.name
            && name.is_beside(&name_of(field))
            && (holds_field(&column.ty, field) || is_similar(field))
    });
    fields.sort_by_cached_key(|field| {
        let values = compare_values(column, field, profile, situation);
        let resemblance = name.resemblance(&name_of(field));
        Reverse((values >= Agreement::Shared, is_similar(field), values, resemblance))
    });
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
fn marker_question(fields: &[&Field], profile: &Profile, situation: &Situation<'_>) -> Option<Question> {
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
    let cause = format!("it adds {names}, with no value but '{marker}'");
    let question = Question::new(cause, "Is that a missing value, or text?", answers);
    Some(question.about(fields.iter().map(|field| affected(None, Some(field), profile))))
}

fn add_column(field: &Field, situation: &Situation<'_>) -> Change {
    let InferredType { ty, null_markers, is_provisional } = situation.types.new_column(field);
    Change::AddColumn { column: field.name.clone(), ty, null_markers, is_provisional }
}

fn describe_field(field: &Field, situation: &Situation<'_>) -> String {
    let InferredType { ty, is_provisional, .. } = situation.types.new_column(field);
    match &field.example {
        _ if is_provisional || field.ty.is_none() => format!("'{}' (without values)", field.name),
        Some(example) => format!("'{}' ({ty}, such as '{example}')", field.name),
        None => format!("'{}' ({ty})", field.name),
    }
}
