//! Decides which changes load a file that does not fit its table, and which of them need a person. Pure logic.

mod first_values;
mod names;
mod renames;
#[cfg(test)]
mod tests;
mod values;

use stevedore_types::diagnostic::Code;
use stevedore_types::diagnostic::setting::{Setting, Settings};
use stevedore_types::drift::{Answer, Change, Fix, Profile, Question};
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::OnChange;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::type_policy::TypePolicy;

pub use self::renames::find_renames;

/// The names or values that a question quotes.
const MAX_QUOTED: usize = 5;
/// Options that say how a file is split into values. Unlike those that skip or tolerate something, they cannot lose a row of a
/// later file without holding it.
const LAYOUT_OPTIONS: [&str; 10] = [
    "FIELD_DELIMITER",
    "RECORD_DELIMITER",
    "ENCODING",
    "COMPRESSION",
    "QUOTE",
    "ESCAPE",
    "TRIM_SPACE",
    "SKIP_REPEATED_HEADERS",
    "SHEET",
    "SHEET_PATTERN",
];

/// The table and the load that a file is judged for.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    pub table: &'a TableSchema,
    pub field_options: &'a FieldOptions,
    pub format: &'a FileFormat,
    pub types: &'a TypePolicy,
    /// The statement would load a column that is added to the table.
    pub takes_new_columns: bool,
    /// The table has schema evolution.
    pub evolves: bool,
    /// It lets evolution rewrite it, and is small enough.
    pub may_rewrite: bool,
    /// The columns by which a keyed table identifies or orders its changes.
    pub key_columns: &'a [String],
    /// The columns by which the table, or a keyed table that follows it, is partitioned or clustered.
    pub partition_columns: &'a [String],
    /// The columns that the feed's newest files did not have either.
    pub retired_columns: &'a [String],
    /// The columns whose values have not loaded under a milder change than to VARCHAR.
    pub stubborn_columns: &'a [String],
}

/// `None` if the file seems to belong to no table like this one, or if no change is known for one of its faults.
///
/// Answers that change the format are only guesses from single values, and come first. The caller must try them.
pub fn decide(profile: &Profile, situation: &Situation<'_>) -> Option<Fix> {
    let mut fix = Fix::default();
    names::decide(profile, situation, &mut fix)?;
    let misfits = first_values::decide(profile, situation, &mut fix);
    values::decide(&misfits, situation, &mut fix)?;
    Some(fix)
}

/// The question for a file that may be written in another way than the format says. `reason` is the error of its load.
pub fn layout_question(profile: &Profile, reason: &str) -> Option<Question> {
    let stop = profile.stop.as_ref()?;
    let options = stop.options.as_deref().unwrap_or_default();
    let Some(changes) =
        Settings::parse(options).and_then(|options| format_changes(&options, &LAYOUT_OPTIONS))
    else {
        return (stop.code == Code::COLUMN_COUNT).then(|| uneven_rows_question(reason));
    };
    let answer = Answer::new(format!("read this and all later files with {options}"), changes);
    Some(Question::new(format!("it can be read only with {options}. Has the format changed?"), vec![answer]))
}

/// A file that breaks off has a short row too, so the likeliest answer dismisses it.
fn uneven_rows_question(reason: &str) -> Question {
    let change =
        Change::SetFormat { option: "ERROR_ON_COLUMN_COUNT_MISMATCH".to_owned(), value: "FALSE".to_owned() };
    let text = "load such rows from all files, even from one that is cut off: missing values become NULL, and extra ones are dropped";
    let answers = vec![Answer::new(text, vec![change])];
    let mut question = Question::new(format!("{reason}. Is the file damaged?"), answers);
    question.answers.reverse();
    question
}

/// The question for new content under a name that is loaded. With `purges`, the earlier file was deleted, so its name is free.
pub fn reused_name_question(purges: bool) -> Question {
    let mut answers = vec![
        Answer::new(
            "it is a correction: from now on, a file's rows replace those that were loaded under its name",
            vec![Change::SetOnChange(OnChange::Replace)],
        ),
        Answer::new(
            "it has new rows: from now on, all rows of a changed file are added, so a row that both versions have is doubled",
            vec![Change::SetOnChange(OnChange::Append)],
        ),
    ];
    if purges {
        answers.reverse();
    }
    Question::new(
        "the file has changed since it was loaded. Does it correct the earlier rows, or add to them?",
        answers,
    )
}

/// The question for a file in a partition whose loaded files are `gone`. If the COPY already `replaces` such files, it has found
/// that this one is a doubtful correction.
pub fn overwritten_partition_question(gone: Vec<String>, replaces: bool) -> Question {
    let correction = if replaces {
        let names = quoted_names(gone.iter().map(String::as_str));
        Answer::new(
            format!("it is a correction: its rows replace those of {names}"),
            vec![Change::RevertFiles(gone)],
        )
    } else {
        replacement_answer("partition")
    };
    let doubt = if replaces { ", and it does not match their rows in the table" } else { "" };
    let text = format!(
        "the loaded files of its partition are gone{doubt}. Does it correct the earlier rows, or add to them?"
    );
    Question { lacks_recommendation: replaces, ..Question::new(text, vec![correction, addition_answer()]) }
}

/// The question for a file of a delivery that was written again under new names.
pub fn rewritten_delivery_question() -> Question {
    let text =
        "its delivery was written again under new names. Does it correct the earlier rows, or add to them?";
    Question::new(text, vec![replacement_answer("delivery"), addition_answer()])
}

fn replacement_answer(unit: &str) -> Answer {
    let text = format!(
        "it is a correction: from now on, new files replace the rows of the vanished files of their {unit}, and a changed file \
         replaces its earlier rows"
    );
    Answer::new(text, vec![Change::SetOnChange(OnChange::Replace)])
}

fn addition_answer() -> Answer {
    Answer::new(
        "it has new rows: from now on, vanished and changed files keep their rows, so a row that is delivered again is doubled",
        vec![Change::SetOnChange(OnChange::Append)],
    )
}

/// The question for a file whose snapshot the `loaded` files have already delivered. If it `is_older`, it hardly corrects them.
pub fn repeated_snapshot_question(loaded: Vec<String>, is_older: bool) -> Question {
    let names = quoted_names(loaded.iter().map(String::as_str));
    let answers = vec![
        Answer::new(
            format!("it is a correction: its rows replace those of {names}"),
            vec![Change::RevertFiles(loaded)],
        ),
        Answer::new(
            "it is another part: from now on, all files of a date form one snapshot, so a row that two of them have is doubled",
            vec![Change::AllowSnapshotParts],
        ),
    ];
    let age = if is_older { ", which was written later" } else { "" };
    let text = format!(
        "its snapshot has already been loaded from {names}{age}. Does it correct that, or is it another part?"
    );
    let mut question = Question::new(text, answers);
    if is_older {
        question.answers.rotate_right(1);
    }
    question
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

/// The first of the descriptions, and their number if there are more.
fn listed(descriptions: impl IntoIterator<Item = String>) -> String {
    let all: Vec<String> = descriptions.into_iter().collect();
    let text = all[..all.len().min(MAX_QUOTED)].join(", ");
    if all.len() > MAX_QUOTED { format!("{text} ({} in all)", all.len()) } else { text }
}

fn quoted_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    listed(names.into_iter().map(|name| format!("'{name}'")))
}
