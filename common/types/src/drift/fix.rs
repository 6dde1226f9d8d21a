//! The changes under which a held file loads, and the questions among them. The replicated state stores these types.

use serde::{Deserialize, Serialize};

use super::Acceptance;
use crate::diagnostic::Code;
use crate::file_identity::OnChange;
use crate::sql_type::SqlType;
use crate::wording::and_more;
use crate::{Error, Result};

/// A problem's cause has to stay readable.
const MAX_QUESTIONS_IN_SUMMARY: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// With DEFAULT NULL, so that files without it still load.
    AddColumn {
        column: String,
        ty: SqlType,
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
    /// For the held files alone. This and the following changes need feature level 6.
    Accept(Acceptance),
    /// Nothing holds the files any longer.
    Retry,
    /// The value of ON_WARNING, in SQL.
    SetOnWarning(String),
    /// A file without records loads as a delete. The names of the keyed tables, which have no DELETE WHEN yet, are SQL.
    AllowEmptyFiles {
        column: String,
        keyed_tables: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// States all effects that reach beyond the file, such as a rewrite of the table.
    pub text: String,
    pub changes: Vec<Change>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    pub text: String,
    /// The first does least harm if it is wrong, unless evidence favors another. One of them dismisses the file.
    pub answers: Vec<Answer>,
    /// No evidence supports the first answer, so nothing suggests or chooses it. This and the following fields need feature level 6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_recommendation: bool,
    /// The start of `text`, which states what was found. Empty if the text quotes the file's error instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cause: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<AffectedColumn>,
}

/// What a question is about. It has values of the file, but none of the table, which need another privilege.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AffectedColumn {
    /// `None` for a field that has no column.
    pub column: Option<String>,
    /// `None` if the file lacks the column.
    pub field: Option<String>,
    pub examples: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fix {
    /// They need no question.
    pub changes: Vec<Change>,
    pub questions: Vec<Question>,
    /// The warning for which the file is held, if any. Feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<Code>,
}

impl Answer {
    pub fn new(text: impl Into<String>, changes: Vec<Change>) -> Self {
        Self { text: text.into(), changes }
    }

    pub fn dismisses(&self) -> bool {
        self.changes.contains(&Change::Dismiss)
    }

    pub fn rejects_rows(&self) -> bool {
        let rejects =
            |accepted: &Acceptance| accepted.rejects_records || !accepted.rejecting_columns.is_empty();
        self.changes.iter().any(|change| matches!(change, Change::Accept(accepted) if rejects(accepted)))
    }

    pub fn changes_format(&self) -> bool {
        self.changes.iter().any(|change| matches!(change, Change::SetFormat { .. }))
    }
}

impl Question {
    /// Appends the answer that dismisses the file.
    pub fn new(cause: impl Into<String>, question: &str, mut answers: Vec<Answer>) -> Self {
        let cause = cause.into();
        answers.push(Answer::new("dismiss the file: none of its rows is loaded", vec![Change::Dismiss]));
        Self { text: format!("{cause}. {question}"), answers, cause, ..Self::default() }
    }

    /// For a file whose error, the `reason`, says more than any question could. It stays the file's reason.
    pub fn about_error(reason: &str, question: &str, answers: Vec<Answer>) -> Self {
        Self { cause: String::new(), ..Self::new(reason, question, answers) }
    }

    #[must_use]
    pub fn recommended_if(self, has_evidence: bool) -> Self {
        Self { lacks_recommendation: !has_evidence, ..self }
    }

    #[must_use]
    pub fn about(self, columns: impl IntoIterator<Item = AffectedColumn>) -> Self {
        Self { columns: columns.into_iter().collect(), ..self }
    }

    /// The rest of `text`.
    pub fn without_cause(&self) -> &str {
        let rest = self.text.strip_prefix(&self.cause).and_then(|rest| rest.strip_prefix(". "));
        rest.unwrap_or(&self.text)
    }
}

impl Fix {
    pub fn asking(question: Question) -> Self {
        Self { questions: vec![question], ..Self::default() }
    }

    /// For a file that no change of the table or its format loads. Dismissing it is recommended only if it `is_worthless`, as a
    /// damaged file or a copy is.
    pub fn dismissal(reason: &str, is_worthless: bool) -> Self {
        let question =
            Question::about_error(reason, "Will it be corrected, or should it be dismissed?", Vec::new());
        Self::asking(question.recommended_if(is_worthless))
    }

    /// Whether the file has no rows that an answer should load, so that a newer snapshot makes it obsolete.
    pub fn can_be_superseded(&self) -> bool {
        let keeps_no_rows = |answer: &Answer| {
            let mut changes = answer.changes.iter();
            changes.any(|change| matches!(change, Change::Dismiss | Change::AllowEmptyFiles { .. }))
        };
        self.dismisses() && self.has_recommendation()
            || self.questions.iter().any(|question| question.answers.iter().all(keeps_no_rows))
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

    pub(super) fn choices(&self) -> Vec<Vec<&[Change]>> {
        let mut choices = Vec::new();
        for question in &self.questions {
            choices.push(question.answers.iter().map(|answer| answer.changes.as_slice()).collect());
        }
        choices
    }

    /// Why the file is held, without advice. `None` if only its error tells that.
    pub fn reason(&self) -> Option<String> {
        let mut causes = self.causes()?;
        if let Some(rest) = causes.strip_prefix("it ") {
            causes = format!("the file {rest}");
        }
        Some(match &self.warning {
            Some(code) => format!("held for {}: {causes}", code.as_str()),
            None => causes,
        })
    }

    fn causes(&self) -> Option<String> {
        let causes: Vec<&str> = self.questions.iter().map(|question| question.cause.as_str()).collect();
        if causes.is_empty() || causes.contains(&"") {
            return None;
        }
        let (shown, others) = causes.split_at(causes.len().min(MAX_QUESTIONS_IN_SUMMARY));
        Some(shown.join("; ") + &and_more("; ", others.len() as u64))
    }

    pub fn summary(&self) -> String {
        if self.questions.is_empty() {
            return "schema evolution could not change the table as the file needs.".to_owned();
        }
        if let Some(causes) = self.causes().filter(|_| self.questions.len() > 1) {
            return format!("{causes}. There are {} questions.", self.questions.len());
        }
        let shown = self.questions.iter().take(MAX_QUESTIONS_IN_SUMMARY);
        let mut text = shown.map(|question| question.text.as_str()).collect::<Vec<_>>().join(" And ");
        if self.questions.len() > MAX_QUESTIONS_IN_SUMMARY {
            text += &format!(" There are {} questions in all.", self.questions.len());
        }
        text
    }
}
