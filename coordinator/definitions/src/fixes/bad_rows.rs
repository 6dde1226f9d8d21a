//! The answers for cells and rows that no wider type or notation explains. A few of them never change a column's type.

use stevedore_types::diagnostic::Code;
use stevedore_types::drift::{Acceptance, Answer, BadRecords, Change, Misfits, Question};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::wider_type;
use stevedore_types::wording::counted;

use super::values::{Case, set_null_if, set_type};
use super::{Loader, Situation};

/// In any file, fewer cells than this are few.
const FEW_CELLS: u64 = 5;
/// A load describes no more errors of a block, so it could not tell which of them were accepted.
const MAX_REJECTED_ROWS: u64 = 1_000;
/// With more different words than this, they are not markers for a missing value.
const MAX_MARKERS: usize = 3;
/// No answer sets an encoding, because the bytes do not show which one is right.
const OTHER_ENCODING: &str = "If the file has another encoding, state it in the FILE_FORMAT of the COPY, for example \
    ENCODING = 'windows-1252'. Or is the file damaged?";

/// How much of a column it cannot take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Extent {
    /// Also within their file.
    Few,
    /// A few words that recur, but leave most cells valid.
    Markers,
    /// Too little to call the column text, but too much to call it a mistake.
    Unclear,
    Most,
}

fn is_few(count: u64, rows: u64) -> bool {
    (1..=MAX_REJECTED_ROWS).contains(&count) && (count < FEW_CELLS || 10 * count <= rows)
}

fn bad_cells(found: &Misfits) -> u64 {
    if found.has_text { found.text_rows } else { found.rows }
}

pub(super) fn extent(found: &Misfits, rows: u64) -> Extent {
    let count = bad_cells(found);
    let is_most = 2 * count >= rows;
    let words_recur = words_recur(found);
    match count {
        // Workers below feature level 6 do not count.
        0 => Extent::Most,
        1 => Extent::Few,
        _ if words_recur && !is_most => Extent::Markers,
        _ if is_few(count, rows) && !is_most => Extent::Few,
        _ if is_most && count >= FEW_CELLS && !(words_recur && found.texts.len() == 1) => Extent::Most,
        _ => Extent::Unclear,
    }
}

pub(super) fn words_recur(found: &Misfits) -> bool {
    has_few_words(found) && !has_figures(found) && bad_cells(found) >= 3 * found.texts.len() as u64
}

fn has_few_words(found: &Misfits) -> bool {
    (1..=MAX_MARKERS).contains(&found.texts.len())
}

/// Digits with separators, such as `02134` or `1.103.700`, are a value that NULL would lose. `00.00.0000` and `99.99.9999` are not.
pub(super) fn has_figures(found: &Misfits) -> bool {
    found.texts.iter().any(|text| {
        text.contains(|letter| ('1'..='8').contains(&letter))
            && text.chars().all(|letter| letter.is_ascii_digit() || ".,' ".contains(letter))
    })
}

/// The answers that keep the types of the columns, from the least harmful. If a row `is_shifted`, its other values are in the wrong
/// columns too.
pub(super) fn mild_answers(
    cases: &[Case<'_>],
    rows: u64,
    is_shifted: bool,
    situation: &Situation<'_>,
) -> Vec<Answer> {
    let mut answers = Vec::new();
    if cases.iter().all(|case| can_be_null(case, situation)) {
        if matches!(situation.loader, Loader::Pipe(_)) {
            answers.push(null_for_file(cases));
        }
        if cases.iter().all(|(_, found)| has_few_words(found)) {
            let recur = cases
                .iter()
                .all(|case| extent(case.1, rows) == Extent::Markers || was_accepted(case, situation));
            answers.insert(if recur { 0 } else { answers.len() }, null_for_all_files(cases, situation));
        }
    }
    if cases.iter().all(|(_, found)| is_few(bad_cells(found), rows) && found.rows <= MAX_REJECTED_ROWS) {
        answers.insert(if is_shifted { 0 } else { answers.len() }, rejection_answer(cases, situation));
    }
    answers
}

fn can_be_null((column, found): &Case<'_>, situation: &Situation<'_>) -> bool {
    let has_other_numbers = found.digits.is_some() && wider_type(&column.ty, found).is_none();
    column.nullable
        && !situation.key_columns.contains(&column.name)
        && !situation.stubborn_columns.contains(&column.name)
        && !found.texts.is_empty()
        && !found.has_unlisted_texts
        && !has_other_numbers
}

/// Whether these values were loaded as NULL from an earlier file.
pub(super) fn was_accepted((column, found): &Case<'_>, situation: &Situation<'_>) -> bool {
    let Loader::Pipe(accepted) = situation.loader else { return false };
    accepted
        .null_values
        .get(&column.name)
        .is_some_and(|known| found.texts.iter().all(|text| known.contains(text)))
}

fn null_for_file(cases: &[Case<'_>]) -> Answer {
    let mut acceptance = Acceptance::default();
    for (column, found) in cases {
        acceptance
            .null_values
            .insert(column.name.clone(), found.texts.union(&found.markers).cloned().collect());
    }
    let mut changes = vec![Change::Accept(acceptance)];
    changes.extend(widenings(cases));
    Answer::new(format!("load it as NULL, in this file only{}", describe_widening(cases)), changes)
}

fn null_for_all_files(cases: &[Case<'_>], situation: &Situation<'_>) -> Answer {
    let mut changes = widenings(cases);
    for (column, found) in cases {
        changes.push(set_null_if(column, found.texts.union(&found.markers), situation));
    }
    Answer::new(format!("load it as NULL, in this and all later files{}", describe_widening(cases)), changes)
}

pub(super) fn rejection_answer(cases: &[Case<'_>], situation: &Situation<'_>) -> Answer {
    let rejecting_columns = cases.iter().map(|(column, _)| column.name.clone()).collect();
    let mut changes = vec![Change::Accept(Acceptance { rejecting_columns, ..Acceptance::default() })];
    changes.extend(widenings(cases));
    let has_markers = cases.iter().any(|(_, found)| found.has_text && !found.markers.is_empty());
    let markers = if has_markers { ", and those with a word such as NA" } else { "" };
    let count = cases.iter().map(|(_, found)| bad_cells(found)).sum();
    let text = format!("{}{markers}{}", describe_rejection(count, situation), describe_widening(cases));
    Answer::new(text, changes)
}

fn describe_rejection(count: u64, situation: &Situation<'_>) -> String {
    let effect = if situation.key_columns.is_empty() { "" } else { ", so a keyed table misses that change" };
    format!("reject {}, in this file only{effect}", counted(count, "row"))
}

/// For the columns that also have valid numbers which they cannot hold.
fn wider_columns<'a>(cases: &'a [Case<'a>]) -> impl Iterator<Item = (&'a Column, SqlType)> {
    cases.iter().filter_map(|(column, found)| Some((*column, wider_type(&column.ty, found)?)))
}

fn widenings(cases: &[Case<'_>]) -> Vec<Change> {
    wider_columns(cases).map(|(column, ty)| set_type(column, ty)).collect()
}

fn describe_widening(cases: &[Case<'_>]) -> String {
    wider_columns(cases)
        .map(|(column, ty)| format!("; widen '{}' to {ty} for its other values", column.name))
        .collect()
}

/// A file whose only bad record is an unfinished last line is probably cut off.
///
/// `None` if fields match by position and no row has the expected number. Any of them may have moved, so the error's advice stays.
pub(super) fn records_question(
    records: &BadRecords,
    rows: u64,
    situation: &Situation<'_>,
) -> Option<Question> {
    if records.code == Code::COLUMN_COUNT && records.count == rows && situation.format.is_positional() {
        return None;
    }
    let mut answers = Vec::new();
    let can_reject = is_few(records.count, rows) && !records.swallows_rows;
    if can_reject {
        let acceptance = Acceptance { rejects_records: true, ..Acceptance::default() };
        answers.push(Answer::new(
            describe_rejection(records.count, situation),
            vec![Change::Accept(acceptance)],
        ));
    }
    if records.code == Code::COLUMN_COUNT {
        let change = Change::SetFormat {
            option: "ERROR_ON_COLUMN_COUNT_MISMATCH".to_owned(),
            value: "FALSE".to_owned(),
        };
        let text = "load such rows from all files, even from one that is cut off: missing values become NULL, and extra ones are dropped";
        answers.push(Answer::new(text, vec![change]));
    }
    let is_cut_off = records.is_cut_off && records.count == 1;
    let others = if records.count > 1 {
        format!(" ({} in all)", counted(records.count, "bad row"))
    } else {
        String::new()
    };
    let cause =
        format!("{} {}: {}{others}", situation.format.kind.unit(), records.first.line, records.first.value);
    if records.code == Code::INVALID_ENCODING && !is_cut_off {
        return Some(Question::about_error(&cause, OTHER_ENCODING, answers).recommended_if(false));
    }
    let question = if is_cut_off { "Is the file cut off?" } else { "Is the file damaged?" };
    let mut question = Question::new(cause, question, answers);
    let is_mistake = can_reject && !records.is_cut_off && 2 * records.count < rows;
    if !is_mistake {
        question.answers.rotate_right(1);
    }
    Some(question.recommended_if(is_cut_off || is_mistake && situation.key_columns.is_empty()))
}
