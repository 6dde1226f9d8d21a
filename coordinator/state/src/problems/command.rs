//! The commands on problems. Each can be applied twice with the same effect, so none is ever refused.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::StageId;

use super::{
    Acknowledgement, Notice, OpenProblem, Phase, ProblemKey, StageSurvey, announcements, keys, stage_surveys,
};
use crate::command::Command;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProblemCommand {
    /// Records the problems that are not open yet, each with the time at which it began.
    Open(Vec<(ProblemKey, UnixMillis)>),
    /// Also resolves their announcements.
    Close(Vec<ProblemKey>),
    /// Queues the first message about each open problem, unless the webhook has had one that is not outdated.
    Announce {
        integration: String,
        notices: Vec<(ProblemKey, Notice)>,
    },
    /// A message was delivered, or is given up.
    EndMessage {
        integration: String,
        problem: u64,
        phase: Phase,
    },
    /// The outcome of an attempt to send to a webhook.
    RecordDelivery {
        integration: String,
        error: Option<String>,
    },
    Acknowledge(Vec<Acknowledgement>),
    /// Deletes acknowledgements whose problems have ended, unless they were renewed meanwhile.
    Forget(Vec<Acknowledgement>),
    /// `None` for a stage that is no longer monitored. Feature level 5.
    RecordStageSurvey {
        stage: StageId,
        survey: Option<Box<StageSurvey>>,
    },
}

impl From<ProblemCommand> for Command {
    fn from(command: ProblemCommand) -> Self {
        Self::Problem(command)
    }
}

impl ProblemCommand {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Open(_) => "open_problems",
            Self::Close(_) => "close_problems",
            Self::Announce { .. } => "announce_problems",
            Self::EndMessage { .. } => "end_problem_message",
            Self::RecordDelivery { .. } => "record_delivery",
            Self::Acknowledge(_) => "acknowledge_problems",
            Self::Forget(_) => "forget_acknowledgements",
            Self::RecordStageSurvey { .. } => "record_stage_survey",
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &ProblemCommand) -> Outcome<CommandResult> {
    match command {
        ProblemCommand::Open(problems) => {
            for (key, since_ms) in problems {
                open(writes, key, *since_ms)?;
            }
        }
        ProblemCommand::Close(problems) => close(writes, problems)?,
        ProblemCommand::Announce { integration, notices } => {
            for (key, notice) in notices {
                if let Some(problem) = writes.read::<OpenProblem>(&keys::problem(key))? {
                    announcements::announce(writes, &problem, integration, notice)?;
                }
            }
        }
        ProblemCommand::EndMessage { integration, problem, phase } => {
            announcements::end_message(writes, integration, *problem, *phase)?;
        }
        ProblemCommand::RecordDelivery { integration, error } => {
            announcements::record_delivery(writes, integration, error.as_deref())?;
        }
        ProblemCommand::Acknowledge(all) => {
            for acknowledgement in all {
                writes.put(keys::acknowledgement(&acknowledgement.key), acknowledgement)?;
            }
            // Otherwise an occurrence that follows at once would continue the problem, and not be announced.
            let problems: Vec<ProblemKey> = all.iter().map(|known| known.key.clone()).collect();
            close(writes, &problems)?;
        }
        ProblemCommand::RecordStageSurvey { stage, survey } => {
            stage_surveys::record(writes, *stage, survey.as_deref())?
        }
        ProblemCommand::Forget(all) => {
            for acknowledgement in all {
                let key = keys::acknowledgement(&acknowledgement.key);
                if writes.read::<Acknowledgement>(&key)?.as_ref() == Some(acknowledgement) {
                    writes.delete(key);
                }
            }
        }
    }
    Ok(CommandResult::Done)
}

fn open(writes: &mut WriteSet<'_>, key: &ProblemKey, since_ms: UnixMillis) -> Result<()> {
    if writes.read::<OpenProblem>(&keys::problem(key))?.is_some() {
        return Ok(());
    }
    let number = writes.read::<u64>(&keys::last_number())?.unwrap_or_default() + 1;
    writes.put(keys::last_number(), &number)?;
    writes.put(keys::problem(key), &OpenProblem { key: key.clone(), number, since_ms })
}

fn close(writes: &mut WriteSet<'_>, problems: &[ProblemKey]) -> Result<()> {
    let mut numbers = Vec::new();
    for key in problems {
        if let Some(problem) = writes.read::<OpenProblem>(&keys::problem(key))? {
            writes.delete(keys::problem(key));
            numbers.push(problem.number);
        }
    }
    announcements::resolve(writes, &numbers)
}
