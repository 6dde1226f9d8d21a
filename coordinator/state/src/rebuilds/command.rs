//! The commands about rebuilt tables.

use serde::{Deserialize, Serialize};
use stevedore_types::Error;
use stevedore_types::ids::{JobId, TableId};

use super::origins::{self, FileSet, QueryInputs};
use super::swap::{self, SwapSide};
use crate::jobs::{self, JobSpec};
use crate::keyed;
use crate::result::CommandResult;
use crate::write_set::{Outcome, WriteSet, refuse};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RebuildCommand {
    /// Like [`Command::CreateQueryJob`](crate::command::Command::CreateQueryJob), for a query that may copy loaded rows.
    CreateCopyingJob {
        job: JobId,
        spec: Box<JobSpec>,
        inputs: QueryInputs,
    },
    /// Ends ALTER TABLE … ADOPT, after its jobs.
    Decide {
        table: TableId,
        generation: u64,
        decision: Decision,
    },
    Swap([SwapSide; 2]),
}

/// Which of the files that its history lacks a table may load from now on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// Those that other tables have loaded.
    OtherHistories,
    Files(FileSet),
    All,
}

impl RebuildCommand {
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateCopyingJob { .. } => "create_copying_job",
            Self::Decide { .. } => "decide_origins",
            Self::Swap(_) => "swap_tables",
        }
    }
}

pub(crate) fn run(writes: &mut WriteSet<'_>, command: &RebuildCommand) -> Outcome<CommandResult> {
    match command {
        RebuildCommand::CreateCopyingJob { job, spec, inputs } => {
            let was_missing = jobs::job(writes.view(), *job)?.is_none();
            let created = jobs::create::create_for_query(writes, *job, spec)?;
            if was_missing && matches!(created, CommandResult::JobCreated { existing: false, .. }) {
                origins::record_inputs(writes, *job, inputs)?;
            }
            Ok(created)
        }
        RebuildCommand::Decide { table, generation, decision } => {
            let table = keyed::record(writes.view(), *table)?;
            if table.ledger_generation != *generation {
                return refuse(Error::conflict(format!("table '{}' was truncated meanwhile", table.name)));
            }
            origins::update(writes, &table, |origins| origins.decide(decision))?;
            Ok(CommandResult::Done)
        }
        RebuildCommand::Swap(sides) => swap::run(writes, sides),
    }
}
