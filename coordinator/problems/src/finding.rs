//! A problem as a rule reports it, before privileges are applied.

use chrono::DateTime;
use stevedore_access::row_values::error_of_run;
use stevedore_state::accounts::{Object, Rights};
use stevedore_state::alerts::{Kind, Sender};
use stevedore_state::problems::{ProblemKey, Subject};
use stevedore_state::tasks::{Run, Task};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::privilege::Privilege;
use stevedore_types::wording::and_more;

use crate::problem::{ObjectType, Problem, ProblemKind, Severity};
use crate::target::Target;
use crate::warning_summaries::Summary;

pub(crate) const HOUR_MS: i64 = 3_600_000;

/// How long a problem must last before it is sent to webhooks. The list has it at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delay {
    /// For a failure that does not go away without help.
    None,
    /// Ten seconds, so that the intermediate states of a deployment send no alert.
    Short,
    /// One minute, so that a restart sends no alert.
    Long,
    /// Ten minutes, so that an autoscaler can start a machine, or the backlog of an outage can be worked off.
    Extended,
    /// Never sent, because the problem holds up nothing yet.
    Indefinite,
}

impl Delay {
    pub(crate) fn has_passed(self, elapsed_ms: i64) -> bool {
        match self {
            Self::None => true,
            Self::Short => elapsed_ms >= 10_000,
            Self::Long => elapsed_ms >= 60_000,
            Self::Extended => elapsed_ms >= 600_000,
            Self::Indefinite => false,
        }
    }
}

/// A pipe or task whose ERROR_INTEGRATION receives the problem of another object: its table, or its stream.
#[derive(Debug, Clone)]
pub(crate) struct Involved {
    pub(crate) sender: Sender,
    /// Replaces the problem's cause, which may quote the files of other loads.
    pub(crate) own_cause: Option<Cause>,
}

#[derive(Debug, Clone)]
pub(crate) enum Cause {
    Plain(String),
    /// The text may quote values, and needs a privilege.
    Guarded {
        text: String,
        privilege: Privilege,
        object: Object,
        otherwise: &'static str,
    },
    Warnings(Box<Summary>),
    /// The error of a task's run, which may quote values, and what follows it.
    FailedRun {
        run: Option<Box<Run>>,
        suffix: &'static str,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Finding {
    pub(crate) target: Target,
    pub(crate) code: String,
    pub(crate) kind: ProblemKind,
    pub(crate) cause: Cause,
    pub(crate) remedy: Option<String>,
    /// It has a fix, whose recommendation is the remedy. That quotes files, and needs the same privilege as a guarded cause.
    pub(crate) has_fix: bool,
    /// `None` if the state does not show it.
    pub(crate) since_ms: Option<UnixMillis>,
    pub(crate) latest_ms: Option<UnixMillis>,
    /// Set if the problem can be acknowledged. It increases when the problem occurs again.
    pub(crate) occurrence: Option<u64>,
    pub(crate) delay: Delay,
    pub(crate) involved: Vec<Involved>,
    /// How many files have failed. The problem is sent to webhooks again if that number grows.
    pub(crate) failed_files: u64,
    /// Another open problem that causes this one.
    pub(crate) explained_by: Option<ProblemKey>,
}

impl Finding {
    pub(crate) fn new(target: &Target, code: &str, kind: ProblemKind, cause: impl Into<String>) -> Self {
        Self {
            target: target.clone(),
            code: code.to_owned(),
            kind,
            cause: Cause::Plain(cause.into()),
            remedy: None,
            has_fix: false,
            since_ms: None,
            latest_ms: None,
            occurrence: None,
            delay: Delay::Long,
            involved: Vec::new(),
            failed_files: 0,
            explained_by: None,
        }
    }

    /// Shows `otherwise` to users who lack the privilege.
    pub(crate) fn guarded(mut self, privilege: Privilege, object: Object, otherwise: &'static str) -> Self {
        if let Cause::Plain(text) = self.cause {
            self.cause = Cause::Guarded { text, privilege, object, otherwise };
        }
        self
    }

    pub(crate) fn with_remedy(self, remedy: impl Into<Option<String>>) -> Self {
        Self { remedy: remedy.into(), ..self }
    }

    pub(crate) fn with_fix(self, remedy: Option<String>) -> Self {
        Self { remedy, has_fix: true, ..self }
    }

    pub(crate) fn since(self, since_ms: impl Into<Option<UnixMillis>>) -> Self {
        Self { since_ms: since_ms.into(), ..self }
    }

    pub(crate) fn latest(self, latest_ms: impl Into<Option<UnixMillis>>) -> Self {
        Self { latest_ms: latest_ms.into(), ..self }
    }

    pub(crate) fn acknowledgeable(self, occurrence: u64) -> Self {
        Self { occurrence: Some(occurrence), ..self }
    }

    pub(crate) fn delayed(self, delay: Delay) -> Self {
        Self { delay, ..self }
    }

    pub(crate) fn explained_by(self, other: Option<ProblemKey>) -> Self {
        Self { explained_by: other, ..self }
    }

    pub(crate) fn involving(mut self, task: &Task) -> Self {
        self.involved.push(Involved { sender: Sender::Task(task.name.clone()), own_cause: None });
        self
    }

    pub(crate) fn key(&self) -> ProblemKey {
        ProblemKey { subject: self.target.subject.clone(), code: self.code.clone() }
    }

    pub(crate) fn severity(&self) -> Severity {
        if self.kind == ProblemKind::Warning { Severity::Warning } else { Severity::Error }
    }

    /// What EVENTS selects it by.
    pub(crate) fn alert_kind(&self) -> Kind {
        match &self.cause {
            Cause::Warnings(summary) => Kind::of_code(&summary.last.code).unwrap_or(Kind::Warnings),
            _ if self.severity() == Severity::Warning => Kind::Warnings,
            _ => Kind::Stalled,
        }
    }

    /// The problem of a warehouse does not show which objects it stops, so theirs stay in the list.
    pub(crate) fn listed_instead(&self) -> Option<&ProblemKey> {
        self.explained_by.as_ref().filter(|other| !matches!(other.subject, Subject::Warehouse(_)))
    }

    /// Without `rights`, nothing is withheld.
    pub(crate) fn to_problem(
        &self,
        rights: Option<&Rights>,
        since_ms: Option<UnixMillis>,
    ) -> Result<Problem> {
        let acknowledge = self.occurrence.map(|_| self.acknowledge_statement());
        let load = match &self.cause {
            Cause::Warnings(summary) => summary.last.job.map(|job| job.to_string()),
            _ => None,
        };
        let mut remedy = self.remedy.clone();
        let mut has_fix = self.has_fix;
        if let (Cause::Guarded { privilege, object, .. }, Some(rights)) = (&self.cause, rights)
            && self.has_fix
            && !rights.may(*privilege, object)?
        {
            remedy = None;
            has_fix = false;
        }
        Ok(Problem {
            kind: self.kind,
            object_type: self.target.object_type(),
            database: self.target.database.clone(),
            name: self.target.name.clone(),
            code: self.code.clone(),
            severity: self.severity(),
            since: since_ms.and_then(DateTime::from_timestamp_millis),
            cause: self.cause_text(rights)?,
            has_fix,
            remedy: remedy.or_else(|| acknowledge.clone().filter(|_| self.kind == ProblemKind::Warning)),
            acknowledge,
            load,
            time: self.latest_ms.and_then(DateTime::from_timestamp_millis),
        })
    }

    fn acknowledge_statement(&self) -> String {
        let keyword = match self.target.object_type() {
            ObjectType::Integration => "NOTIFICATION INTEGRATION".to_owned(),
            other => other.as_str().to_uppercase(),
        };
        format!("ACKNOWLEDGE {} ON {keyword} {}", self.code, self.target.sql_name)
    }

    fn cause_text(&self, rights: Option<&Rights>) -> Result<String> {
        let may = |privilege, object| rights.map_or(Ok(true), |rights| rights.may(privilege, object));
        Ok(match &self.cause {
            Cause::Plain(text) => text.clone(),
            Cause::Guarded { text, privilege, object, .. } if may(*privilege, object)? => text.clone(),
            Cause::Guarded { otherwise, .. } => (*otherwise).to_owned(),
            Cause::FailedRun { run, suffix } => {
                let error = match (run, rights) {
                    (Some(run), Some(rights)) => error_of_run(rights, run)?,
                    (Some(run), None) => run.error.clone(),
                    (None, _) => None,
                };
                match error {
                    Some(error) => format!("{error}{suffix}"),
                    None => format!("no run has succeeded since one failed{suffix}"),
                }
            }
            Cause::Warnings(summary) => {
                let mut last = summary.last.clone();
                if let Some(rights) = rights {
                    last = last.seen_by(rights, may(Privilege::Select, &self.target.object)?)?;
                }
                let file = last.file.map(|file| format!("file '{file}': ")).unwrap_or_default();
                let more = and_more(", ", summary.count.saturating_sub(1));
                format!("{file}{} ({}{more})", last.message, last.code.as_str())
            }
        })
    }
}

/// A duration in a message, rounded down to its largest unit that occurs at least twice.
pub(crate) fn format_duration(ms: i64) -> String {
    let units = [(24 * HOUR_MS, "days"), (HOUR_MS, "hours"), (60_000, "minutes")];
    let (unit_ms, unit) =
        units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1_000, "seconds"));
    format!("{} {unit}", ms / unit_ms)
}
