//! The questions about a file that fits its table, but may repeat, replace or remove loaded rows.

use stevedore_types::diagnostic::Code;
use stevedore_types::diagnostic::warnings::OnWarning;
use stevedore_types::drift::{Answer, Change, Question};
use stevedore_types::file_identity::OnChange;

use super::quoted_names;

const CORRECT_OR_ADD: &str = "Does it correct the earlier rows, or add to them?";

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
    Question::new("the file has changed since it was loaded", CORRECT_OR_ADD, answers)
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
    let cause = format!("the loaded files of its partition are gone{doubt}");
    Question::new(cause, CORRECT_OR_ADD, vec![correction, addition_answer()]).recommended_if(!replaces)
}

/// The question for a file of a delivery that was written again under new names.
pub fn rewritten_delivery_question() -> Question {
    let cause = "its delivery was written again under new names";
    Question::new(cause, CORRECT_OR_ADD, vec![replacement_answer("delivery"), addition_answer()])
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
    let cause = format!("its snapshot has already been loaded from {names}{age}");
    let mut question = Question::new(cause, "Does it correct that, or is it another part?", answers);
    if is_older {
        question.answers.rotate_right(1);
    }
    question
}

/// The question for a sound file that was held for another one of its snapshot, which has not loaded.
pub fn failed_rival_question() -> Question {
    let answer = Answer::new(
        "yes: load it; a corrected version of the other file can still replace it",
        vec![Change::Retry],
    );
    Question::new(
        "it arrived with another file for its snapshot, which has not loaded",
        "Should this one load?",
        vec![answer],
    )
}

/// The question for a snapshot without records. A failed export looks the same, so nothing is recommended. The `keyed_tables` have no
/// DELETE WHEN yet, and the `required` columns would refuse the row that stands for the file.
pub fn empty_snapshot_question(column: &str, keyed_tables: Vec<String>, required: Vec<String>) -> Question {
    let mut changes: Vec<Change> = required.into_iter().map(|column| Change::AllowNull { column }).collect();
    changes.push(Change::AllowEmptyFiles { column: column.to_owned(), keyed_tables });
    let text = format!(
        "it is really empty: from now on, a file without records removes all current rows; the new column '{column}' marks it"
    );
    let question = "Is the snapshot really empty, or has the export failed?";
    Question::new(
        "it has no records, so the previous snapshot stays",
        question,
        vec![Answer::new(text, changes)],
    )
    .recommended_if(false)
}

/// The question for a file that only a warning holds, such as that for merged cells. `reason` is its error.
pub fn warning_question(code: &Code, on_warning: &OnWarning, reason: &str) -> Option<Question> {
    let change = Change::SetOnWarning(on_warning.accepting(code)?.to_string());
    let text = format!("load it as it is: from now on, {} is only a warning", code.as_str());
    let question = Question::about_error(
        reason,
        "Should such files load anyway?",
        vec![Answer::new(text, vec![change])],
    );
    Some(question.recommended_if(false))
}
