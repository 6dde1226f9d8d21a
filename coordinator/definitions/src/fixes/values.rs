//! The changes for values that their columns reject. The columns with the same kind of values share one question.

use stevedore_types::diagnostic::setting::{NUMBER_OPTIONS, Setting, Settings};
use stevedore_types::drift::{AffectedColumn, Answer, Change, Fix, Misfits, Question};
use stevedore_types::schema::evolution::extends_to;
use stevedore_types::schema::{Column, converts_to};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::wider_type;

use super::bad_rows::{Extent, extent, has_figures, mild_answers, was_accepted, words_recur};
use super::{Situation, listed, nested_values};

pub(super) const DATE_OPTIONS: [&str; 3] = ["DATE_ORDER", "DATE_FORMAT", "TIMESTAMP_FORMAT"];
/// Notations that read some of the same text differently. A hint names only one of them.
const RIVALS: [(Setting, Setting); 4] = [
    (Setting::DAY_FIRST, Setting::MONTH_FIRST),
    (Setting::THOUSANDS_COMMA, Setting::DECIMAL_COMMA),
    (Setting::DECIMAL_COMMA, Setting::DECIMAL_POINT),
    (Setting::DECIMAL_COMMA, Setting::THOUSANDS_COMMA),
];
pub(super) const REWRITE: &str = ", which rewrites the table";
/// More columns with text than this share one question for each extent.
const MAX_SEPARATE_COLUMNS: usize = 12;

pub(super) type Case<'a> = (&'a Column, &'a Misfits);

#[derive(Default)]
struct Groups<'a> {
    without_keys: Vec<Case<'a>>,
    without_values: Vec<Case<'a>>,
    with_markers: Vec<Case<'a>>,
    /// With their new types.
    too_narrow: Vec<(Case<'a>, SqlType)>,
    /// Numbers that are neither too large nor too fine, such as `9.91214E+15`, which a spreadsheet has made of an id.
    with_damaged_numbers: Vec<Case<'a>>,
    with_number_notation: Vec<Case<'a>>,
    with_date_notation: Vec<Case<'a>>,
    with_text: Vec<Case<'a>>,
    with_nested_text: Vec<Case<'a>>,
}

/// `rows` is the number of all rows of the file.
pub(super) fn decide(misfits: &[Misfits], rows: u64, situation: &Situation<'_>, fix: &mut Fix) -> Option<()> {
    let mut groups = Groups::default();
    for found in misfits {
        let column = situation.table.column(&found.column)?;
        if let Some(wider) = groups.add(column, found, situation) {
            let is_free = extends_to(&column.ty, &wider)
                || (situation.may_rewrite && !situation.key_columns.contains(&column.name));
            if situation.evolves && is_free {
                fix.changes.push(set_type(column, wider));
            } else {
                groups.too_narrow.push(((column, found), wider));
            }
        }
    }
    groups.ask(rows, situation, &mut fix.questions)
}

impl<'a> Groups<'a> {
    /// Returns the wider type that the column needs, if any.
    fn add(&mut self, column: &'a Column, found: &'a Misfits, situation: &Situation<'_>) -> Option<SqlType> {
        let case = (column, found);
        if found.has_nulls && situation.key_columns.contains(&column.name) {
            self.without_keys.push(case);
            return None;
        }
        if found.has_nulls {
            self.without_values.push(case);
        }
        if !found.parts.is_empty() {
            let (ty, with_text) = nested_values::type_for_all_values(column, found);
            if with_text.is_empty() {
                return Some(ty);
            }
            self.with_nested_text.push(case);
            return None;
        }
        let wider = wider_type(&column.ty, found);
        let is_damaged =
            found.digits.is_some_and(|digits| !digits.are_integers && digits.scale == 0) && wider.is_none();
        if is_damaged && column.ty.is_integer() {
            self.with_damaged_numbers.push(case);
        } else if situation.stubborn_columns.contains(&column.name)
            || (found.digits.is_some() && wider.is_none())
            || (!found.has_text && !found.markers.is_empty() && situation.key_columns.contains(&column.name))
        {
            self.with_text.push(case);
        } else if !found.has_text {
            if !found.markers.is_empty() {
                self.with_markers.push(case);
            }
            return wider;
        } else if found.notations.is_empty() {
            self.with_text.push(case);
        } else if column.ty.is_numeric() {
            self.with_number_notation.push(case);
        } else {
            self.with_date_notation.push(case);
        }
        None
    }

    fn ask(&self, rows: u64, situation: &Situation<'_>, questions: &mut Vec<Question>) -> Option<()> {
        if let cases @ [_, ..] = self.without_keys.as_slice() {
            let answers = mild_answers(cases, rows, false, situation);
            if answers.is_empty() {
                return None;
            }
            let cause = format!("some rows have no value for the key or sequence {}", describe_nulls(cases));
            questions.push(question_about(cases, cause, "Is the file wrong?", answers).recommended_if(false));
        }
        if let cases @ [_, ..] = self.without_values.as_slice() {
            let changes = cases.iter().map(|(column, _)| Change::AllowNull { column: column.name.clone() });
            let mut answers = vec![Answer::new("allow NULL", changes.collect())];
            if cases
                .iter()
                .all(|(_, found)| !found.has_text && found.markers.is_empty() && found.digits.is_none())
            {
                answers.extend(mild_answers(cases, rows, false, situation));
            }
            let cause = format!("some rows have no value for {}", describe_nulls(cases));
            questions.push(question_about(cases, cause, "May it be NULL?", answers));
        }
        if !self.with_markers.is_empty() {
            questions.push(marker_question(&self.with_markers, situation));
        }
        if !self.too_narrow.is_empty() {
            questions.push(widening_question(&self.too_narrow));
        }
        if let cases @ [_, ..] = self.with_damaged_numbers.as_slice() {
            let cause = format!("it has {}, which seems to have lost digits", describe_values(cases));
            // Whatever loads such a row makes different ids equal.
            let mut question = question_about(cases, cause, "Will it be corrected?", Vec::new());
            question.answers.extend(mild_answers(cases, rows, false, situation));
            question.answers.extend(as_text(cases, situation));
            questions.push(question.recommended_if(harm_of_text(cases, situation).is_none()));
        }
        for (cases, options) in
            [(&self.with_number_notation, &NUMBER_OPTIONS), (&self.with_date_notation, &DATE_OPTIONS)]
        {
            if !cases.is_empty() {
                let mut question =
                    text_question(cases, rows, false, "Is that another notation, or text?", situation)?;
                // Only trying the notations shows whether exactly one of them fits.
                let (safe, risky) = notation_answers(cases, options, situation);
                // They are never the first answer.
                let place = question.answers.iter().position(Answer::dismisses)?.max(1);
                question.answers.splice(place..place, risky);
                question.answers.splice(..0, safe);
                questions.push(question);
            }
        }
        for (column, found) in &self.with_nested_text {
            questions.push(nested_values::text_question(column, found, rows, situation));
        }
        let mut cases = self.with_text.clone();
        cases.sort_by_key(|(_, found)| extent(found, rows));
        let share_questions = cases.len() > MAX_SEPARATE_COLUMNS;
        for group in
            cases.chunk_by(|one, other| share_questions && extent(one.1, rows) == extent(other.1, rows))
        {
            let is_shifted =
                group.iter().any(|case| !words_recur(case.1) && shares_bad_row(case, &self.with_text));
            questions.push(text_question(group, rows, is_shifted, "Is that a mistake, or text?", situation)?);
        }
        Some(())
    }
}

pub(super) fn question_about(
    cases: &[Case<'_>],
    cause: String,
    question: &str,
    answers: Vec<Answer>,
) -> Question {
    let affected = cases.iter().map(|(column, found)| AffectedColumn {
        column: Some(column.name.clone()),
        field: Some(column.name.clone()),
        examples: found.examples.iter().map(|example| example.value.clone()).collect(),
    });
    Question::new(cause, question, answers).about(affected)
}

/// Whether another column has other text in one of the same rows. Markers for missing values would be equal.
fn shares_bad_row((column, found): &Case<'_>, all: &[Case<'_>]) -> bool {
    let others = all.iter().filter(|(other, _)| other.id != column.id);
    let mut examples = others.flat_map(|(_, other)| &other.examples);
    examples.any(|other| found.examples.iter().any(|own| own.line == other.line && own.value != other.value))
}

fn marker_question(cases: &[Case<'_>], situation: &Situation<'_>) -> Question {
    let changes =
        cases.iter().map(|(column, found)| set_null_if(column, &found.markers, situation)).collect();
    let answers = vec![Answer::new("load it as NULL, in no other column", changes)];
    let markers = cases.iter().map(|(column, found)| {
        let markers: Vec<String> = found.markers.iter().map(|marker| format!("'{marker}'")).collect();
        format!("{} in '{}' ({})", markers.join(" and "), column.name, column.ty)
    });
    let mut question =
        question_about(cases, format!("it has {}", listed(markers)), "Is that a missing value?", answers);
    // A column cannot get two types.
    if cases.iter().all(|(_, found)| found.digits.is_none() && !found.has_times) {
        offer_text(&mut question, cases, situation);
    }
    question
}

/// `None` if no answer loads the file. VARCHAR comes first only if much of each column is text.
fn text_question(
    cases: &[Case<'_>],
    rows: u64,
    is_shifted: bool,
    text: &str,
    situation: &Situation<'_>,
) -> Option<Question> {
    let extents: Vec<Extent> = cases.iter().map(|(_, found)| extent(found, rows)).collect();
    let is_text = extents.iter().all(|extent| *extent == Extent::Most);
    let answers = if is_text { Vec::new() } else { mild_answers(cases, rows, is_shifted, situation) };
    let has_mild_answers = !answers.is_empty();
    let has_new_figures = cases.iter().any(|case| has_figures(case.1) && !was_accepted(case, situation));
    let is_mistake =
        has_mild_answers && !has_new_figures && extents.iter().all(|extent| *extent <= Extent::Markers);
    // Only text is ever NULL, and a keyed table would miss the change of a rejected row.
    let loses_rows = answers.first().is_some_and(Answer::rejects_rows);
    let is_safe =
        !loses_rows || situation.key_columns.is_empty() && cases.iter().all(|(_, found)| found.has_text);
    let mut count = String::new();
    if let [(_, found)] = cases
        && found.text_rows > 1
    {
        count = format!(" ({} of {rows} rows)", found.text_rows);
    }
    let mut question =
        question_about(cases, format!("it has {}{count}", describe_values(cases)), text, answers);
    let can_be_text = offer_text(&mut question, cases, situation);
    if !can_be_text && !has_mild_answers {
        return None;
    }
    // Only text keeps such values.
    if has_new_figures && can_be_text && harm_of_text(cases, situation).is_none() {
        let dismissal = question.answers.len() - 1;
        question.answers[..dismissal].rotate_right(1);
    }
    Some(
        question.recommended_if(is_mistake && is_safe || is_text && harm_of_text(cases, situation).is_none()),
    )
}

fn widening_question(columns: &[(Case<'_>, SqlType)]) -> Question {
    let cases: Vec<Case<'_>> = columns.iter().map(|(case, _)| *case).collect();
    let changes = columns.iter().map(|((column, _), ty)| set_type(column, ty.clone())).collect();
    let rewrites = columns.iter().any(|((column, _), ty)| !extends_to(&column.ty, ty));
    let types = listed(columns.iter().map(|(_, ty)| ty.to_string()));
    let answer = Answer::new(format!("widen it to {types}{}", if rewrites { REWRITE } else { "" }), changes);
    let cause = format!("it has {}, which that type cannot hold", describe_values(&cases));
    question_about(&cases, cause, "Is the value right?", vec![answer])
}

/// A format applies to all columns, so a notation that reads valid values differently is safe only if every column that it
/// could affect needs it. Returns the safe answers, and the others.
fn notation_answers(
    cases: &[Case<'_>],
    allowed: &[&str],
    situation: &Situation<'_>,
) -> (Vec<Answer>, Vec<Answer>) {
    let is_affected = |column: &&Column| match column.ty {
        SqlType::Float32 | SqlType::Float64 | SqlType::Decimal(_, 1..) => allowed == NUMBER_OPTIONS,
        SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => allowed == DATE_OPTIONS,
        _ => false,
    };
    let mut affected = situation.table.columns.iter().filter(is_affected);
    let is_unanimous = affected.all(|column| cases.iter().any(|(other, _)| other.id == column.id));
    let mut candidates: Vec<Settings> = Vec::new();
    for options in cases.iter().flat_map(|(_, found)| &found.notations) {
        let rivals = RIVALS.into_iter().filter(|(hinted, _)| options.0 == std::slice::from_ref(hinted));
        for candidate in [options.clone()].into_iter().chain(rivals.map(|(_, rival)| Settings(vec![rival]))) {
            if !candidates.contains(&candidate) {
                candidates.push(candidate);
            }
        }
    }
    let (mut safe, mut risky) = (Vec::new(), Vec::new());
    for options in candidates {
        let Some(mut changes) = format_changes(&options, allowed) else { continue };
        let reads_differently = changes.iter().any(|change| {
            matches!(change, Change::SetFormat { option, .. } if option == "DECIMAL_SEPARATOR" || situation.format.is_explicit(option))
        });
        let with_markers = cases.iter().filter(|(_, found)| !found.markers.is_empty());
        changes.extend(with_markers.map(|(column, found)| set_null_if(column, &found.markers, situation)));
        let mut answer = Answer::new(format!("read this and all later files with {options}"), changes);
        if options.0 == [Setting::DECIMAL_POINT] && !situation.evolves {
            for (column, found) in cases {
                let Some(wider) = wider_type(&column.ty, found) else { continue };
                answer.text += &format!(", and widen '{}' to {wider}", column.name);
                if !extends_to(&column.ty, &wider) {
                    answer.text += REWRITE;
                }
                answer.changes.push(set_type(column, wider));
            }
        }
        if may_change_scale(&answer) {
            answer.text += ", so that 9% loads as 9, not as 0.09";
        }
        if is_unanimous || !reads_differently {
            safe.push(answer);
        } else {
            answer.text += ", which also changes the values of other columns";
            risky.push(answer);
        }
    }
    (safe, risky)
}

/// Whether the answer drops a percent sign. The loaded rows may have fractions instead.
pub fn may_change_scale(answer: &Answer) -> bool {
    answer.changes.iter().any(|change| {
        matches!(change, Change::SetFormat { option, value } if option == "CURRENCY_SYMBOL" && value == "'%'")
    })
}

/// `None` unless there are options, and all have allowed names.
fn format_changes(options: &Settings, allowed: &[&str]) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    for Setting { name, value } in &options.0 {
        if !allowed.contains(&name.as_ref()) {
            return None;
        }
        changes.push(Change::SetFormat { option: name.to_string(), value: value.to_string() });
    }
    (!changes.is_empty()).then_some(changes)
}

/// Adds the answer that makes the columns VARCHAR, if they can become that. It follows the dismissal if it changes the meaning of
/// loaded rows.
fn offer_text(question: &mut Question, cases: &[Case<'_>], situation: &Situation<'_>) -> bool {
    let Some(answer) = as_text(cases, situation) else { return false };
    if harm_of_text(cases, situation).is_some() {
        question.answers.push(answer);
    } else {
        question.answers.insert(question.answers.len() - 1, answer);
    }
    true
}

/// What VARCHAR does to the first of the columns that identifies, orders or groups rows.
fn harm_of_text(cases: &[Case<'_>], situation: &Situation<'_>) -> Option<String> {
    let mut names = cases.iter().map(|(column, _)| &column.name);
    if let Some(name) = names.clone().find(|name| situation.key_columns.contains(name)) {
        return Some(format!(
            "'{name}' is a key or sequence, and is then compared as text, also in loaded rows: 9 wins over 10, and two notations \
             of one value are different keys"
        ));
    }
    let name = names.find(|name| situation.partition_columns.contains(name))?;
    Some(format!(
        "'{name}' partitions or sorts the rows, and is then compared as text: 10 comes before 9, and two notations of one \
         value are different partitions"
    ))
}

/// `None` if one of the columns cannot become VARCHAR.
fn as_text(cases: &[Case<'_>], situation: &Situation<'_>) -> Option<Answer> {
    let mut changes = Vec::new();
    for (column, _) in cases {
        if !converts_to(&column.ty, &SqlType::String) {
            return None;
        }
        changes.push(set_type(column, SqlType::String));
    }
    let mut text = format!(
        "keep it as written: make the column VARCHAR{REWRITE}, so that its loaded values sort as text"
    );
    if let Some(harm) = harm_of_text(cases, situation) {
        text += &format!(". {harm}");
    }
    Some(Answer::new(text, changes))
}

pub(super) fn set_type(column: &Column, ty: SqlType) -> Change {
    Change::SetType { column: column.name.clone(), ty }
}

pub(super) fn set_null_if<'a>(
    column: &Column,
    new: impl IntoIterator<Item = &'a String>,
    situation: &Situation<'_>,
) -> Change {
    let mut markers = situation.field_options.null_markers.of_column(&column.name).to_vec();
    for marker in new {
        if !markers.contains(marker) {
            markers.push(marker.clone());
        }
    }
    Change::SetNullIf { column: column.name.clone(), markers }
}

fn describe_values(cases: &[Case<'_>]) -> String {
    listed(cases.iter().map(|(column, found)| {
        let mut examples = found.examples.iter().filter(|example| !example.value.is_empty());
        let example = examples
            .clone()
            .find(|example| !found.markers.contains(&example.value))
            .or_else(|| examples.next());
        let place = format!("in '{}' ({})", column.name, column.ty);
        match example {
            Some(example) => format!("'{}' {place} on line {}", example.value, example.line),
            None => format!("invalid values {place}"),
        }
    }))
}

fn describe_nulls(cases: &[Case<'_>]) -> String {
    listed(cases.iter().map(|(column, found)| {
        match found.examples.iter().find(|example| example.value.is_empty()) {
            Some(example) => format!("'{}' (line {})", column.name, example.line),
            None => format!("'{}'", column.name),
        }
    }))
}
