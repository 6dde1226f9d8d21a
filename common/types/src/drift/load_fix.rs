//! The fix of a file that has failed a COPY, and the advice for its error.

use serde::{Deserialize, Serialize};

use super::statements::{accepted_rows, format_options, table_statements};
use super::{Answer, Change, Fix, Question};
use crate::diagnostic::{Code, Note, Remedy};
use crate::{Error, remedy};

/// Only a pipe can accept the bad rows of one file.
const SKIP_BAD_ROWS: &str = "ON_ERROR = CONTINUE";

/// What became of a file that has failed a COPY.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadFix {
    /// Schema evolution has changed the table, so the COPY can run again.
    Applied {
        #[serde(flatten)]
        change: Note,
        /// About other objects that the change affects.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<Note>,
    },
    /// `table` is a name in SQL.
    Held { table: String, fix: Fix },
    /// Nothing in the file's content explains the failure.
    Unknown,
}

impl LoadFix {
    /// Replaces the advice in the error of the COPY, which knows only the first fault of the file, by that of the fix. `render` spells
    /// the hint for the client.
    pub fn advise(&self, error: Error, render: impl FnOnce(Remedy) -> Remedy) -> Error {
        let (Self::Held { fix, .. }, Some(mut hint)) = (self, self.hint()) else { return error };
        match error.diagnostic() {
            Some(found) if found.value.as_deref() == Some(Code::UNMATCHED_FIELDS.as_str()) => {
                hint = remedy!(
                    "to drop such fields, set `ERROR_ON_UNKNOWN_FIELD = FALSE` in the file format. {}",
                    hint
                );
            }
            Some(found) if found.code == Code::MISSING_FIELD => {
                hint = remedy!(
                    "to load defaults for all missing fields, set `MISSING_FIELD_AS = FIELD_DEFAULT` in the file format. {}",
                    hint
                );
            }
            _ => {}
        }
        let states_only_cause = error.diagnostic().is_some_and(|found| {
            [Code::INVALID_VALUE, Code::NULL_VALUE].contains(&found.code) && found.option.is_none()
        });
        let error = match (fix.reason(), error.file()) {
            (Some(reason), Some(file)) if !states_only_cause || fix.questions.len() > 1 => {
                error.with_text(reason).context(format!("file '{file}'"))
            }
            _ => error,
        };
        error.suggest(render(hint))
    }

    /// Whether some answer alters the table, and none can do with another format instead.
    pub fn needs_table(&self) -> bool {
        let Self::Held { table, fix } = self else { return false };
        let mut choices = fix.choices().into_iter().flatten().chain([fix.changes.as_slice()]);
        choices.clone().all(|changes| format_options(changes).is_none())
            && choices.any(|changes| !table_statements(table, changes).is_empty())
    }

    /// What the user can do. `None` if no change loads the file.
    pub fn hint(&self) -> Option<Remedy> {
        let Self::Held { table, fix } = self else { return None };
        let mut open = fix.questions.iter().filter(|question| question.lacks_recommendation);
        if let Some(question) = open.next() {
            return describe_answers(table, question);
        }
        let changes = likeliest_changes(fix)?;
        let steps = describe_steps(table, &changes);
        match fix.questions.as_slice() {
            [question] if question.answers.iter().any(Answer::rejects_rows) => {
                describe_answers(table, question)
            }
            [question] => Some(remedy!("{} For the likeliest answer, {}", question.without_cause(), steps)),
            [] => Some(remedy!("{} To load it, {}", fix.summary(), steps)),
            questions => {
                Some(remedy!("for the likeliest answers to {} questions, {}", questions.len(), steps))
            }
        }
    }

    /// The likeliest answers, as lines of SQL that precede the COPY.
    pub fn script(&self) -> Option<String> {
        let Self::Held { table, fix } = self else { return None };
        let changes = likeliest_changes(fix)?;
        // A value must not end the comment.
        let comment = |text: String| format!("-- {}\n", text.replace(char::is_control, " "));
        let mut script =
            comment(format!("The file is held: {} This is the likeliest answer.", fix.summary()));
        script.extend(table_statements(table, &changes).iter().map(|sql| format!("{sql};\n")));
        if let Some(options) = format_options(&changes) {
            script += &comment(format!("Add {options} to the file format."));
        }
        if accepted_rows(&changes).is_some() {
            script += &comment(format!("Load only this file with {SKIP_BAD_ROWS}."));
        }
        Some(script)
    }
}

fn likeliest_changes(fix: &Fix) -> Option<Vec<Change>> {
    let changes = fix.changes_for(&[]).ok()?;
    (fix.has_recommendation() && changes != [Change::Dismiss]).then_some(changes)
}

/// `None` if the file can only be dismissed.
fn describe_answers(table: &str, question: &Question) -> Option<Remedy> {
    let mut answers = question.answers.iter().filter(|answer| !answer.dismisses()).peekable();
    answers.peek()?;
    let mut hint = remedy!("{} Correct the file, or choose", question.without_cause());
    for (number, Answer { text, changes }) in (1..).zip(answers) {
        hint = remedy!("{} ({}) {}: {}.", hint, number, text, describe_steps(table, changes));
    }
    Some(hint)
}

fn describe_steps(table: &str, changes: &[Change]) -> Remedy {
    let mut steps = Vec::new();
    if let Some(options) = format_options(changes) {
        steps.push(remedy!("add `{}` to the file format", options));
    }
    let statements = table_statements(table, changes);
    if !statements.is_empty() {
        steps.push(remedy!("run {}", statements.join("; ")));
    }
    if accepted_rows(changes).is_some() {
        steps.push(remedy!("load only this file with `{}`", SKIP_BAD_ROWS));
    }
    steps.into_iter().reduce(|first, next| remedy!("{}, and {}", first, next)).unwrap_or_default()
}
