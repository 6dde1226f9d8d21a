//! The changes under which a held file loads, and the questions among them. The replicated state stores these types.

use serde::{Deserialize, Serialize};

use super::statements::{copy_clauses, format_options, table_statements};
use crate::checksum::Checksum;
use crate::diagnostic::{Note, Remedy};
use crate::file_identity::OnChange;
use crate::sql_type::SqlType;
use crate::{Error, Result, quote, remedy};

/// A problem's cause has to stay readable.
const MAX_QUESTIONS_IN_SUMMARY: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// With DEFAULT NULL, so that files without it still load.
    AddColumn {
        column: String,
        ty: SqlType,
        /// These two are set only in the second edition.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        null_markers: Vec<String>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_provisional: bool,
    },
    /// Includes the aliases that the column already has.
    SetAliases {
        column: String,
        names: Vec<String>,
    },
    /// Includes the markers that the column already has.
    SetNullIf {
        column: String,
        markers: Vec<String>,
    },
    /// Files may lack the column.
    MakeOptional {
        column: String,
    },
    AllowNull {
        column: String,
    },
    SetType {
        column: String,
        ty: SqlType,
    },
    /// An option of the COPY's file format, and its value in SQL.
    SetFormat {
        option: String,
        value: String,
    },
    SetOnChange(OnChange),
    /// Removes the rows of the files that the held one corrects.
    RevertFiles(Vec<String>),
    /// A snapshot may have several files.
    AllowSnapshotParts,
    Dismiss,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// States all effects that reach beyond the file, such as a rewrite of the table.
    pub text: String,
    pub changes: Vec<Change>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    pub text: String,
    /// The likeliest is first. One of them dismisses the file.
    pub answers: Vec<Answer>,
    /// Even the first answer may do harm, so nothing suggests or chooses it. Feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_recommendation: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fix {
    /// They need no question.
    pub changes: Vec<Change>,
    pub questions: Vec<Question>,
}

impl Answer {
    pub fn new(text: impl Into<String>, changes: Vec<Change>) -> Self {
        Self { text: text.into(), changes }
    }

    pub fn dismisses(&self) -> bool {
        self.changes.contains(&Change::Dismiss)
    }

    pub fn changes_format(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, Change::SetFormat { .. }))
    }
}

impl Question {
    /// Appends the answer that dismisses the file.
    pub fn new(text: impl Into<String>, mut answers: Vec<Answer>) -> Self {
        answers.push(Answer::new("dismiss the file: none of its rows is loaded", vec![Change::Dismiss]));
        Self { text: text.into(), answers, lacks_recommendation: false }
    }
}

impl Fix {
    /// For a file that no change of the table or its format loads.
    pub fn dismissal(reason: &str) -> Self {
        let text = format!("{reason}. Will it be corrected, or should it be dismissed?");
        Self { changes: Vec::new(), questions: vec![Question::new(text, Vec::new())] }
    }

    /// The changes for one answer to each question, by its index. A question without one gets its likeliest answer.
    ///
    /// # Errors
    /// Invalid input for an answer or a question that does not exist.
    pub fn changes_for(&self, answers: &[usize]) -> Result<Vec<Change>> {
        if answers.len() > self.questions.len() {
            return Err(Error::invalid(format!("question {} does not exist", answers.len())));
        }
        let mut changes = self.changes.clone();
        for (number, question) in self.questions.iter().enumerate() {
            let index = answers.get(number).copied().unwrap_or_default();
            let answer = question.answers.get(index).ok_or_else(|| {
                Error::invalid(format!("question {} has {} answers", number + 1, question.answers.len()))
            })?;
            changes.extend_from_slice(&answer.changes);
        }
        // One answer may make an alias of the field for which another would add a column.
        let mut aliases = Vec::new();
        for change in &changes {
            if let Change::SetAliases { names, .. } = change {
                aliases.extend_from_slice(names);
            }
        }
        changes
            .retain(|change| !matches!(change, Change::AddColumn { column, .. } if aliases.contains(column)));
        Ok(if changes.contains(&Change::Dismiss) { vec![Change::Dismiss] } else { changes })
    }

    /// Whether the likeliest answers give up on the file.
    pub fn dismisses(&self) -> bool {
        self.questions.iter().any(|question| question.answers.first().is_some_and(Answer::dismisses))
    }

    /// Whether the first answers may be suggested as a remedy.
    pub fn has_recommendation(&self) -> bool {
        self.questions.iter().all(|question| !question.lacks_recommendation)
    }

    /// Whether both offer the same choices, although their questions may quote other values.
    pub fn has_same_choices(&self, other: &Self) -> bool {
        if self.dismisses() {
            // Otherwise one statement would dismiss files for a reason that nobody has seen.
            return self == other;
        }
        self.changes == other.changes && self.choices() == other.choices()
    }

    fn choices(&self) -> Vec<Vec<&[Change]>> {
        let mut choices = Vec::new();
        for question in &self.questions {
            choices.push(question.answers.iter().map(|answer| answer.changes.as_slice()).collect());
        }
        choices
    }

    pub fn summary(&self) -> String {
        if self.questions.is_empty() {
            return "schema evolution could not change the table as the file needs.".to_owned();
        }
        let shown = self.questions.iter().take(MAX_QUESTIONS_IN_SUMMARY);
        let mut text = shown.map(|question| question.text.as_str()).collect::<Vec<_>>().join(" And ");
        if self.questions.len() > MAX_QUESTIONS_IN_SUMMARY {
            text += &format!(" There are {} questions in all.", self.questions.len());
        }
        text
    }
}

/// A fix, and the held files of one pipe that share it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PipeFix {
    pub pipe: String,
    /// As a name in SQL.
    pub table: String,
    /// At least one. The questions quote the first.
    pub files: Vec<String>,
    pub fix: Fix,
    /// Whether the cluster has ALTER PIPE … REPLACE FILES. Otherwise a correction takes two commits.
    #[serde(default)]
    pub can_replace_files: bool,
}

impl PipeFix {
    /// Changes with the choices and the files, so that an answer never applies to questions that its author has not seen.
    pub fn id(&self) -> String {
        let identity = serde_json::json!([self.pipe, self.files, self.fix.changes, self.fix.choices()]);
        format!("{:08x}", Checksum::of(identity.to_string().as_bytes()) as u32)
    }

    /// The statements of the first answers, unless one of those may do harm.
    pub fn recommended_statements(&self) -> Result<Option<Vec<String>>> {
        self.fix.has_recommendation().then(|| self.statements(&[])).transpose()
    }

    /// The statements for these [answers](Fix::changes_for), in the order in which they must run.
    pub fn statements(&self, answers: &[usize]) -> Result<Vec<String>> {
        let mut changes = self.fix.changes_for(answers)?;
        let pipe = quote::identifier(&self.pipe);
        let files: Vec<String> = self.files.iter().map(|file| quote::literal(file)).collect();
        if changes == [Change::Dismiss] {
            return Ok(vec![format!("ALTER PIPE {pipe} DISMISS FILES = ({})", files.join(", "))]);
        }
        let mut statements = Vec::new();
        if let Some(clauses) = copy_clauses(&changes) {
            statements.push(format!("ALTER PIPE {pipe} MODIFY COPY {clauses}"));
        }
        let mut replaced = Vec::new();
        for change in &changes {
            if let Change::RevertFiles(names) = change {
                replaced.extend(names.iter().map(|name| quote::literal(name)));
            }
        }
        if self.can_replace_files {
            changes.retain(|change| !matches!(change, Change::RevertFiles(_)));
        }
        statements.extend(table_statements(&self.table, &changes));
        if replaced.is_empty() {
            return Ok(statements);
        }
        let files = files.join(", ");
        if self.can_replace_files {
            statements
                .push(format!("ALTER PIPE {pipe} REPLACE FILES = ({}) WITH ({files})", replaced.join(", ")));
        } else {
            // Only a change of definitions makes the pipe try its files again.
            statements.push(format!("ALTER PIPE {pipe} RETRY FILES = ({files})"));
        }
        Ok(statements)
    }
}

/// What became of a file that has failed a COPY.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LoadFix {
    /// Schema evolution has changed the table, so the COPY can run again.
    Applied {
        #[serde(flatten)]
        change: Note,
        /// About other objects that the change affects. Clients of 0.6.0 ignore them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<Note>,
    },
    /// `table` is a name in SQL.
    Held { table: String, fix: Fix },
    /// Nothing in the file's content explains the failure.
    Unknown,
}

impl LoadFix {
    /// The questions and their likeliest answers, for the error of the COPY. `None` if no change loads the file.
    pub fn hint(&self) -> Option<Remedy> {
        if let Self::Held { table, fix } = self
            && let Some(question) = fix.questions.iter().find(|question| question.lacks_recommendation)
        {
            let mut hint = remedy!("{} Correct the file", question.text);
            for Answer { text, changes } in question.answers.iter().filter(|answer| !answer.dismisses()) {
                let steps = describe_steps(format_options(changes), &table_statements(table, changes));
                hint = remedy!("{}, or {}; for that, {}", hint, text, steps);
            }
            return Some(hint);
        }
        let (summary, options, statements) = self.likeliest()?;
        Some(remedy!("{} For the likeliest answer, {}", summary, describe_steps(options, &statements)))
    }

    /// As [`Self::hint`], but as lines of SQL that precede the COPY.
    pub fn script(&self) -> Option<String> {
        let (summary, options, statements) = self.likeliest()?;
        // A value must not end the comment.
        let comment = |text: String| format!("-- {}\n", text.replace(char::is_control, " "));
        let mut script = comment(format!("The file is held: {summary} This is the likeliest answer."));
        script.extend(statements.iter().map(|sql| format!("{sql};\n")));
        script.extend(options.map(|options| comment(format!("Add {options} to the file format."))));
        Some(script)
    }

    /// The summary, the format options and the statements.
    fn likeliest(&self) -> Option<(String, Option<String>, Vec<String>)> {
        let Self::Held { table, fix } = self else { return None };
        if !fix.has_recommendation() {
            return None;
        }
        let changes = fix.changes_for(&[]).ok().filter(|changes| *changes != [Change::Dismiss])?;
        Some((fix.summary(), format_options(&changes), table_statements(table, &changes)))
    }
}

fn describe_steps(format_options: Option<String>, statements: &[String]) -> Remedy {
    match (format_options, statements.join("; ")) {
        (Some(options), sql) if sql.is_empty() => remedy!("add `{}` to the file format", options),
        (Some(options), sql) => remedy!("add `{}` to the file format, and run {}", options, sql),
        (None, sql) if sql.is_empty() => Remedy::default(),
        (None, sql) => remedy!("run {}", sql),
    }
}
